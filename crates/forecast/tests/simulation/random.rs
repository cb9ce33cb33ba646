/// Seeded random numbers from the generator `splitmix64`.
pub(crate) struct Random(u64);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Distribution {
    /// Constant: variability 0.
    Fixed,
    /// Sum of two exponential times: variability 1/2.
    Erlang2,
    /// Exponential: variability 1.
    Exponential,
    /// Hyperexponential with balanced means: mostly short and sometimes long times. Variability 4.
    Hyper4,
}

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a number above 0, up to 1.
    fn share(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1_u64 << 53) as f64 + f64::EPSILON / 2.0
    }

    fn exponential(&mut self, mean: f64) -> f64 {
        -mean * self.share().ln()
    }

    /// Returns a random time from a distribution with the given mean.
    pub(crate) fn time(&mut self, distribution: Distribution, mean: f64) -> f64 {
        match distribution {
            Distribution::Fixed => mean,
            Distribution::Erlang2 => self.exponential(mean / 2.0) + self.exponential(mean / 2.0),
            Distribution::Exponential => self.exponential(mean),
            Distribution::Hyper4 => {
                let often = (1.0 + (3.0_f64 / 5.0).sqrt()) / 2.0;
                let share = if self.share() <= often { often } else { 1.0 - often };
                self.exponential(mean / (2.0 * share))
            }
        }
    }
}
