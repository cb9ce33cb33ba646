//! Small replies to numbered idempotency keys, such as `abc#0` and `abc#1`, in one row.

use prost::Message;

use super::Reply;
use crate::row::StoredReply;

/// Maximum size of an encoded reply that shares its row.
const REPLY_BYTES_MAX: usize = 80;

/// The replies of one entry to keys that differ only in their numbers. This is never the reply to a
/// command. The three lists have an item for each key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NumberedReplies {
    /// Number at the end of the key.
    #[prost(uint32, repeated, tag = "1")]
    pub numbers: Vec<u32>,
    /// Fingerprint of the request, folded into four bytes with XOR.
    #[prost(fixed32, repeated, tag = "2")]
    pub fingerprints: Vec<u32>,
    /// Position in `replies` at which the reply ends.
    #[prost(uint32, repeated, tag = "3")]
    pub ends: Vec<u32>,
    /// Encoded `StoredReply` messages, one after another.
    #[prost(bytes = "vec", tag = "4")]
    pub replies: Vec<u8>,
}

/// An idempotency key that ends in `#` and a number without leading zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NumberedKey<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) number: u32,
}

impl<'a> NumberedKey<'a> {
    pub(crate) fn parse(key: &'a str) -> Option<Self> {
        let prefix = key.trim_end_matches(|last: char| last.is_ascii_digit());
        let (prefix, digits) = (prefix.strip_suffix('#')?, &key[prefix.len()..]);
        let number = digits.parse().ok().filter(|_| digits == "0" || !digits.starts_with('0'))?;
        Some(Self { prefix, number })
    }

    /// Returns the key of the row with the replies. No client can send it, because of its space.
    pub(crate) fn row_key(prefix: &str) -> String {
        [prefix, " #"].concat()
    }

    /// Returns the key of a further row, for the part of a request that came in a later entry.
    pub(crate) fn further_row_key(prefix: &str, replies: &NumberedReplies) -> String {
        format!("{}{}", Self::row_key(prefix), replies.numbers.first().unwrap_or(&0))
    }
}

impl NumberedReplies {
    pub(crate) fn accepts(reply: &Reply) -> bool {
        reply.encoded_len() <= REPLY_BYTES_MAX
    }

    pub(crate) fn push(&mut self, number: u32, fingerprint: &[u8], reply: &Reply) {
        self.numbers.push(number);
        self.fingerprints.push(shortened(fingerprint));
        reply.encode(&mut self.replies);
        self.ends.push(u32::try_from(self.replies.len()).expect("entries are smaller than 4 GiB"));
    }

    pub(crate) fn contains(&self, number: u32) -> bool {
        self.numbers.contains(&number)
    }

    /// Returns the reply for a number. The inner option is `None` if it belongs to another request.
    pub(crate) fn get(&self, number: u32, fingerprint: &[u8]) -> Option<Option<Reply>> {
        let position = self.numbers.iter().position(|other| *other == number)?;
        let start = position.checked_sub(1).map_or(Some(&0), |before| self.ends.get(before))?;
        let encoded = self.replies.get(*start as usize..*self.ends.get(position)? as usize)?;
        let is_same = *self.fingerprints.get(position)? == shortened(fingerprint);
        Some(StoredReply::decode(encoded).ok()?.reply.filter(|_| is_same))
    }
}

fn shortened(fingerprint: &[u8]) -> u32 {
    fingerprint.iter().fold(0, |short, byte| short.rotate_left(8) ^ u32::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_has_one_spelling() {
        let parse = |key| NumberedKey::parse(key).map(|key| (key.prefix, key.number));
        assert_eq!(parse("a#0"), Some(("a", 0)));
        assert_eq!(parse(" billing a#1#4294967295"), Some((" billing a#1", u32::MAX)));
        for key in ["a#", "a1", "a#01", "a#00", "a#+1", "a#4294967296", "a#1 lease", "7"] {
            assert_eq!(parse(key), None, "{key}");
        }
    }
}
