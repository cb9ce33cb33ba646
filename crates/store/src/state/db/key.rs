use std::ops::{Deref, Range};

/// Number of bytes of a key that fit in [`Key::head`].
const HEAD_BYTES: usize = 15;

/// Key of a row in a memtable. Keys have the same order as their bytes, but most of them need no
/// allocation and are compared as one number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The first bytes, padded with zeros and followed by their number.
    head: u128,
    tail: Option<Box<[u8]>>,
}

impl Key {
    pub(super) const ALL: Range<Self> =
        Self { head: 0, tail: None }..Self { head: u128::MAX, tail: None };

    pub(super) fn new(bytes: &[u8]) -> Self {
        let (first, tail) = bytes.split_at(bytes.len().min(HEAD_BYTES));
        let mut head = [0; HEAD_BYTES + 1];
        head[..first.len()].copy_from_slice(first);
        head[HEAD_BYTES] = first.len() as u8;
        Self { head: u128::from_be_bytes(head), tail: (!tail.is_empty()).then(|| tail.into()) }
    }

    /// Returns the first byte, which is the type of the row.
    pub(super) fn tag(&self) -> u8 {
        self.head.to_be_bytes()[0]
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.copy_to(&mut bytes);
        bytes
    }

    /// Replaces the content of `bytes` with the key.
    pub(super) fn copy_to(&self, bytes: &mut Vec<u8>) {
        let head = self.head.to_be_bytes();
        bytes.clear();
        bytes.extend_from_slice(&head);
        bytes.truncate(head[HEAD_BYTES].into());
        if let Some(tail) = &self.tail {
            bytes.extend_from_slice(tail);
        }
    }

    /// Returns the lowest key above this one.
    pub(super) fn successor(&self) -> Self {
        Self::new(&[self.to_vec(), vec![0]].concat())
    }

    /// Returns true if both keys consist of the same tag and a number, and this number is the next.
    pub(super) fn has_number_after(&self, previous: &Self) -> bool {
        const NUMBERED_BYTES: u8 = 9;
        const ONE: u128 = 1 << (8 * (HEAD_BYTES as u8 + 1 - NUMBERED_BYTES));
        let is_numbered = self.head as u8 == NUMBERED_BYTES;
        is_numbered
            && self.tag() == previous.tag()
            && self.head.checked_sub(ONE) == Some(previous.head)
    }
}

/// Sorted ranges of keys that do not overlap.
pub(super) struct KeyRanges(Vec<Range<Key>>);

impl KeyRanges {
    pub(super) fn contains(&self, key: &Key) -> bool {
        self.around(key).is_some()
    }

    /// Returns the range that contains a key.
    pub(super) fn around(&self, key: &Key) -> Option<&Range<Key>> {
        self.get(self.partition_point(|keys| keys.end <= *key)).filter(|keys| keys.start <= *key)
    }
}

impl Deref for KeyRanges {
    type Target = [Range<Key>];

    fn deref(&self) -> &[Range<Key>] {
        &self.0
    }
}

/// Joins the ranges that overlap.
impl FromIterator<Range<Key>> for KeyRanges {
    fn from_iter<T: IntoIterator<Item = Range<Key>>>(ranges: T) -> Self {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by(|one, other| one.start.cmp(&other.start));
        ranges.dedup_by(|next, last| {
            let overlaps = next.start < last.end;
            if overlaps && next.end > last.end {
                last.end = next.end.clone();
            }
            overlaps
        });
        Self(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_bytes_and_their_order() {
        let ending_with =
            |last: u8| (0..20).map(move |zeros| [vec![0; zeros], vec![last]].concat());
        let keys: Vec<_> = [0, 1, 255].into_iter().flat_map(ending_with).collect();
        for one in &keys {
            assert_eq!(&Key::new(one).to_vec(), one);
            for other in &keys {
                assert_eq!(
                    Key::new(one).cmp(&Key::new(other)),
                    one.cmp(other),
                    "{one:?} {other:?}"
                );
            }
        }
    }
}
