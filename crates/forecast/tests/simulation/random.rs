pub(crate) struct Random(fastrand::Rng);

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
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Returns a number above 0, up to 1.
    fn share(&mut self) -> f64 {
        1.0 - self.0.f64()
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
