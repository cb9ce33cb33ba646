//! Reads text as editors, shells and spreadsheets save it. Every file of a user passes through
//! [`Decoder`].

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

/// Maximum size of a file that is read as a whole, in bytes of UTF-8.
const FILE_BYTES_MAX: u64 = 16 << 20;
const CHUNK_BYTES: usize = 64 << 10;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The first bytes of files that are mistaken for text, and what to tell the user.
const OTHER_FORMATS: [(&[u8], &str); 9] = [
    (b"\xff\xfe\0\0", "it is UTF-32; save it as UTF-8"),
    (b"\0\0\xfe\xff", "it is UTF-32; save it as UTF-8"),
    (b"\x1f\x8b", "it is compressed with gzip; unpack it, for example with zcat"),
    (b"\x28\xb5\x2f\xfd", "it is compressed with zstd; unpack it, for example with zstdcat"),
    (b"\xfd7zXZ", "it is compressed with xz; unpack it, for example with xzcat"),
    (b"PK\x03\x04", "it is a workbook or a ZIP archive; save it as CSV, or unpack it"),
    (b"\xd0\xcf\x11\xe0", "it is a workbook or an Office document; save it as CSV or plain text"),
    (b"{\\rtf", "it is rich text (RTF); save it as plain text"),
    (b"%PDF-", "it is a PDF document, not text"),
];

/// The byte order of text in UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Utf16 {
    /// As `>` in Windows PowerShell writes it.
    LittleEndian,
    /// The high byte of each unit comes first.
    BigEndian,
}

impl Utf16 {
    /// Recognizes UTF-16 by its byte-order mark, or by two first characters in Latin-1.
    pub const fn detect(start: &[u8]) -> Option<Self> {
        match start {
            [0xff, 0xfe, ..] | [1..=0xff, 0, 1..=0xff, 0, ..] => Some(Self::LittleEndian),
            [0xfe, 0xff, ..] | [0, 1..=0xff, 0, 1..=0xff, ..] => Some(Self::BigEndian),
            _ => None,
        }
    }

    const fn unit(self, pair: [u8; 2]) -> u16 {
        match self {
            Self::LittleEndian => u16::from_le_bytes(pair),
            Self::BigEndian => u16::from_be_bytes(pair),
        }
    }
}

/// Converts UTF-16 to UTF-8, drops the byte-order mark, and ends all lines with `\n`. Other bytes
/// pass unchanged, even if they are not UTF-8. It never waits for input beyond the end of a line.
#[derive(Debug)]
pub struct Decoder<R> {
    input: R,
    is_started: bool,
    utf16: Option<Utf16>,
    /// Bytes that were read, but not yet converted.
    raw: Vec<u8>,
    text: Vec<u8>,
    /// Number of bytes of `text` that the caller has taken.
    consumed: usize,
    /// True if the last byte was `\r`, so that a `\n` belongs to the same line end.
    is_after_return: bool,
    line: u64,
    /// True if invalid UTF-16 follows `text`.
    is_broken: bool,
}

impl<R: Read> Decoder<R> {
    /// Creates a decoder, which buffers the input.
    pub const fn new(input: R) -> Self {
        Self {
            input,
            is_started: false,
            utf16: None,
            raw: Vec::new(),
            text: Vec::new(),
            consumed: 0,
            is_after_return: false,
            line: 1,
            is_broken: false,
        }
    }

    /// Reads once and converts what has arrived. Returns false at the end of the input.
    fn advance(&mut self) -> io::Result<bool> {
        if self.is_broken {
            return Err(invalid(format!("line {} is not valid UTF-16", self.line)));
        }
        let length = self.raw.len();
        self.raw.resize(length + CHUNK_BYTES, 0);
        let read = self.input.read(&mut self.raw[length..]);
        self.raw.truncate(length + read.as_ref().unwrap_or(&0));
        let has_more = read? > 0;
        if !self.is_started {
            if has_more && is_undecided(&self.raw) {
                return Ok(true);
            }
            self.start()?;
        }
        let converted = match self.utf16 {
            Some(order) => self.take_utf16(order, has_more).into_bytes(),
            None => std::mem::take(&mut self.raw),
        };
        for byte in converted {
            let was_after_return = std::mem::replace(&mut self.is_after_return, byte == b'\r');
            match byte {
                b'\n' if was_after_return => {}
                b'\n' | b'\r' => {
                    self.line += 1;
                    self.text.push(b'\n');
                }
                _ => self.text.push(byte),
            }
        }
        Ok(has_more || self.is_broken)
    }

    /// Recognizes the encoding and removes its mark.
    fn start(&mut self) -> io::Result<()> {
        if let Some((_, advice)) = OTHER_FORMATS.iter().find(|it| self.raw.starts_with(it.0)) {
            return Err(invalid(*advice));
        }
        self.is_started = true;
        self.utf16 = Utf16::detect(&self.raw);
        let marks = [BYTE_ORDER_MARK, b"\xff\xfe", b"\xfe\xff"];
        let mark = marks.into_iter().find(|mark| self.raw.starts_with(mark));
        self.raw.drain(..mark.map_or(0, <[u8]>::len));
        Ok(())
    }

    /// Removes all complete characters from `raw`.
    fn take_utf16(&mut self, order: Utf16, has_more: bool) -> String {
        let units = self.raw.as_chunks().0.iter().map(|pair| order.unit(*pair));
        let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
        self.raw.drain(..2 * text.encode_utf16().count());
        // A character has at most four bytes.
        self.is_broken = self.raw.len() >= if has_more { 4 } else { 1 };
        text
    }
}

/// Returns true if more bytes are needed to recognize the encoding.
const fn is_undecided(start: &[u8]) -> bool {
    matches!(
        start,
        [_] | [0xef, 0xbb] | [0 | 0xfe | 0xff, _] | [0 | 0xff, _, _] | [_, 0] | [_, 0, _]
    )
}

impl<R: Read> BufRead for Decoder<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.consumed == self.text.len() {
            self.text.clear();
            self.consumed = 0;
            while self.text.is_empty() && self.advance()? {}
        }
        Ok(&self.text[self.consumed..])
    }

    fn consume(&mut self, amount: usize) {
        self.consumed += amount;
    }
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let amount = self.fill_buf()?.read(out)?;
        self.consume(amount);
        Ok(amount)
    }
}

/// Removes the byte-order mark from the start of text in UTF-8.
pub fn without_byte_order_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Reads a whole file through a [`Decoder`].
///
/// # Errors
/// The file cannot be read, is larger than 16 MiB, or is not text.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    read_all(File::open(path)?)
}

/// Reads the whole input through a [`Decoder`], and checks that the result is UTF-8.
///
/// # Errors
/// As for [`read`]. The message contains no part of the input.
pub fn decode(input: impl Read) -> io::Result<String> {
    String::from_utf8(read_all(input)?).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        invalid(format!("line {line} is not valid UTF-8; save the file as UTF-8"))
    })
}

fn read_all(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if Decoder::new(input).take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX
    {
        return Err(invalid(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte per read, as a slow pipe does, and panics where the pipe would wait.
    struct Pipe<'a>(&'a [u8]);

    impl Read for Pipe<'_> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            assert!(!self.0.is_empty(), "the decoder waits for more input");
            self.0.read(&mut out[..1])
        }
    }

    fn encodings(text: &str) -> Vec<Vec<u8>> {
        let encode = |text: String| {
            let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            [little, big, text.into_bytes()]
        };
        [text.to_owned(), format!("\u{feff}{text}")].into_iter().flat_map(encode).collect()
    }

    #[test]
    fn all_encodings_and_line_ends_give_the_same_text_without_waiting() {
        for text in ["key = \"é😀\"\n\nnext\n", "1\n"] {
            for bytes in
                ["\n", "\r\n", "\r"].map(|end| encodings(&text.replace('\n', end))).concat()
            {
                assert_eq!(decode(&bytes[..]).expect("the text is valid"), text);
                let mut lines = vec![0; text.len()];
                Decoder::new(Pipe(&bytes)).read_exact(&mut lines).expect("the text is valid");
                assert_eq!(lines, text.as_bytes());
            }
        }
        for text in ["", "a", ".\0./a\0"] {
            assert_eq!(decode(text.as_bytes()).expect("the text is valid"), text);
        }
    }

    #[test]
    fn errors_name_the_encoding() {
        let error = |bytes: &[u8]| decode(bytes).expect_err("it is not text").to_string();
        assert_eq!(error(b"a\nJos\xe9"), "line 2 is not valid UTF-8; save the file as UTF-8");
        assert_eq!(error(b"\xff\xfea\0\n\0b"), "line 2 is not valid UTF-16");
        assert_eq!(error(b"\xff\xfe\0\xd8a\0"), "line 1 is not valid UTF-16");
        assert!(error(b"\xff\xfe\0\0a\0\0\0").contains("UTF-32"));
        assert!(error(b"PK\x03\x04\x14\0").contains("save it as CSV"));
        let endless = decode(io::repeat(b'a')).expect_err("it has no end");
        assert_eq!(endless.to_string(), "it is larger than 16 MiB");
    }
}
