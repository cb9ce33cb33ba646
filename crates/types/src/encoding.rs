//! Decodes text as editors and shells save it: UTF-8 or UTF-16, with or without a byte-order mark.

use std::io::{self, BufRead, ErrorKind, Write};

/// The byte order of text in UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Utf16 {
    /// As `>` in Windows PowerShell writes it.
    LittleEndian,
    /// The high byte of each unit comes first.
    BigEndian,
}

impl Utf16 {
    /// Recognizes UTF-16 by its byte-order mark, or by a first character in ASCII.
    pub const fn detect(start: &[u8]) -> Option<Self> {
        match start {
            [0xff, 0xfe, ..] | [1..0x80, 0, ..] => Some(Self::LittleEndian),
            [0xfe, 0xff, ..] | [0, 1..0x80, ..] => Some(Self::BigEndian),
            _ => None,
        }
    }

    /// Copies text and converts it to UTF-8. A byte-order mark is converted too.
    ///
    /// # Errors
    /// Reading or writing fails, or the input is not valid UTF-16.
    pub fn convert(self, input: impl BufRead, out: &mut impl Write) -> io::Result<()> {
        let invalid = || io::Error::new(ErrorKind::InvalidData, "the text is not valid UTF-16");
        let mut bytes = input.bytes();
        let mut read = Ok(());
        let units = std::iter::from_fn(|| {
            let first = bytes.next()?;
            let second = bytes.next().unwrap_or_else(|| Err(invalid()));
            let unit = first.and_then(|first| Ok(self.unit([first, second?])));
            unit.map_err(|error| read = Err(error)).ok()
        });
        for letter in char::decode_utf16(units) {
            write!(out, "{}", letter.map_err(|_| invalid())?)?;
        }
        read
    }

    const fn unit(self, pair: [u8; 2]) -> u16 {
        match self {
            Self::LittleEndian => u16::from_le_bytes(pair),
            Self::BigEndian => u16::from_be_bytes(pair),
        }
    }
}

/// Removes the byte-order mark from the start of text in UTF-8.
pub fn without_byte_order_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Returns the text of a file, without a byte-order mark.
///
/// # Errors
/// The bytes are neither UTF-8 nor UTF-16. The message does not contain them.
pub fn decode(mut bytes: Vec<u8>) -> io::Result<String> {
    if let Some(order) = Utf16::detect(&bytes) {
        order.convert(&std::mem::take(&mut bytes)[..], &mut bytes)?;
    }
    let text = without_byte_order_mark(&bytes);
    std::str::from_utf8(text).map(str::to_owned).map_err(|error| {
        let line = text[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
        let message = format!("line {line} is not valid UTF-8; save the file as UTF-8");
        io::Error::new(ErrorKind::InvalidData, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_give_the_same_text() {
        let text = "key = \"é😀\"\r\n";
        for saved in [text.to_owned(), format!("\u{feff}{text}")] {
            let little = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [little, big, saved.into_bytes()] {
                assert_eq!(decode(bytes).expect("the text is valid"), text);
            }
        }
        assert_eq!(decode(Vec::new()).expect("the text is valid"), "");
    }

    #[test]
    fn errors_name_the_encoding() {
        let error = |bytes: &[u8]| decode(bytes.to_vec()).expect_err("it is not text").to_string();
        assert_eq!(error(b"a\nJos\xe9"), "line 2 is not valid UTF-8; save the file as UTF-8");
        assert_eq!(error(b"\xff\xfea\0b"), "the text is not valid UTF-16");
        assert_eq!(error(b"\xff\xfe\0\xd8a\0"), "the text is not valid UTF-16");
    }
}
