/// SplitMix64. A seed gives the same numbers with every version of every dependency.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        values[((mixed ^ (mixed >> 31)) % values.len() as u64) as usize]
    }

    pub(crate) fn flag(&mut self) -> bool {
        self.pick(&[false, true])
    }
}
