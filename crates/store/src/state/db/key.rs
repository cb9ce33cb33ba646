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
        let head = self.head.to_be_bytes();
        [&head[..head[HEAD_BYTES].into()], self.tail.as_deref().unwrap_or_default()].concat()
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
