/// Bits of a length in one character.
const BITS: usize = 6;
/// Marks a character of a length that another one follows.
const MORE: usize = 1 << BITS;

/// A list of optional texts in one allocation. Each begins with its length plus one, in ASCII
/// characters so that the whole is a valid string. 0 stands for a missing text.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Texts(
    /// `None` instead of an empty text, for which `memcmp` is slow.
    Option<Box<str>>,
);

impl Texts {
    /// The list is empty if all texts are missing.
    pub(super) fn new<'a>(texts: impl Iterator<Item = Option<&'a str>> + Clone) -> Self {
        if texts.clone().all(|text| text.is_none()) {
            return Self::default();
        }
        let bytes = |text: Option<&str>| prefix(text).count() + text.map_or(0, str::len);
        let mut all = String::with_capacity(texts.clone().map(bytes).sum());
        for text in texts {
            all.extend(prefix(text));
            all += text.unwrap_or_default();
        }
        Self(Some(all.into()))
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.as_deref().map_or(0, str::len)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Option<&str>> {
        let mut rest = self.0.as_deref().unwrap_or_default();
        std::iter::from_fn(move || {
            let start = 1 + rest.bytes().position(|byte| usize::from(byte) < MORE)?;
            let digits = rest.as_bytes()[..start].iter().map(|byte| usize::from(*byte) % MORE);
            let length = digits.rfold(0, |sum, digit| sum * MORE + digit).checked_sub(1);
            let text;
            (text, rest) = rest[start..].split_at(length.unwrap_or(0));
            Some(length.map(|_| text))
        })
    }
}

fn prefix(text: Option<&str>) -> impl Iterator<Item = char> {
    let length = text.map_or(0, |text| text.len() + 1);
    let rests = std::iter::successors(Some(length), |rest| (*rest >= MORE).then_some(rest >> BITS));
    rests.map(|rest| char::from(rest.min(MORE + rest % MORE) as u8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_any_length_are_read_back() {
        for length in (0..200).chain(4_090..4_100).chain([300_000]) {
            let (text, wide) = ("\0".repeat(length), "é".repeat(length));
            let list = [None, Some(&*text), Some(""), Some(&*wide), None];
            assert!(Texts::new(list.into_iter()).iter().eq(list), "{length}");
        }
    }
}
