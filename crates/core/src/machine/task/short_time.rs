use ferry_types::Timestamp;

/// A time in six bytes without alignment. Every [`Timestamp`] fits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ShortTime([u8; 6]);

impl ShortTime {
    pub(super) const fn new(time: Timestamp) -> Self {
        let [low @ .., _, _] = time.as_millis().to_le_bytes();
        Self(low)
    }

    pub(super) fn get(self) -> Timestamp {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.0);
        Timestamp::from_millis(u64::from_le_bytes(bytes))
    }
}

const _: () = assert!(Timestamp::MAX.as_millis() < 1 << 48);
