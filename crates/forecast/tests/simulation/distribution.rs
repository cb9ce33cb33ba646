use fastrand::Rng;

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

impl Distribution {
    /// Returns a random time with the given mean.
    pub(crate) fn draw(self, mean: f64, random: &mut Rng) -> f64 {
        match self {
            Self::Fixed => mean,
            Self::Erlang2 => exponential(mean / 2.0, random) + exponential(mean / 2.0, random),
            Self::Exponential => exponential(mean, random),
            Self::Hyper4 => {
                let often = (1.0 + (3.0_f64 / 5.0).sqrt()) / 2.0;
                let share = if random.f64() < often { often } else { 1.0 - often };
                exponential(mean / (2.0 * share), random)
            }
        }
    }
}

fn exponential(mean: f64, random: &mut Rng) -> f64 {
    -mean * (1.0 - random.f64()).ln()
}
