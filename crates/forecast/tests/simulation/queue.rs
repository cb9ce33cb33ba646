use ferry_forecast::{Observed, Sums};

use crate::random::{Distribution, Random};

/// Arrivals and service times. Times are in milliseconds.
pub(crate) struct Source {
    pub(crate) gaps: Distribution,
    pub(crate) gap: f64,
    /// Number of tasks that arrive together.
    pub(crate) batch: u64,
    pub(crate) services: Distribution,
    pub(crate) service: f64,
}

pub(crate) struct Outcome {
    pub(crate) observed: Observed,
    pub(crate) millis: u64,
    waits: Vec<u64>,
}

impl Outcome {
    pub(crate) fn mean_wait(&self) -> f64 {
        self.observed.waits.mean().expect("there are tasks")
    }

    pub(crate) fn share_over(&self, millis: u64) -> f64 {
        let over = self.waits.iter().filter(|wait| **wait > millis).count();
        over as f64 / self.waits.len() as f64
    }
}

/// Simulates a queue that serves tasks in order of arrival. Times are rounded to milliseconds, as
/// in the log.
pub(crate) fn simulate(source: &Source, servers: u32, tasks: u64, random: &mut Random) -> Outcome {
    let mut free_at = vec![0.0_f64; servers as usize];
    let mut observed = Observed::default();
    let (mut now, mut last, mut batch) = (0.0, None, 0);
    let mut waits = Vec::new();
    for task in 0..tasks {
        if task % source.batch == 0 {
            now += random.time(source.gaps, source.gap);
        }
        let stamp = now as u64;
        match last {
            Some(before) if before == stamp => batch += 1,
            Some(before) => {
                add(&mut observed.batches, batch);
                add(&mut observed.gaps, stamp - before);
                batch = 1;
            }
            None => batch = 1,
        }
        last = Some(stamp);
        let next_free =
            free_at.iter_mut().min_by(|a, b| a.total_cmp(b)).expect("there are servers");
        let start = next_free.max(now);
        *next_free = start + random.time(source.services, source.service);
        add(&mut observed.services, *next_free as u64 - start as u64);
        add(&mut observed.waits, start as u64 - stamp);
        waits.push(start as u64 - stamp);
    }
    add(&mut observed.batches, batch);
    Outcome { observed, millis: now as u64, waits }
}

fn add(sums: &mut Sums, number: u64) {
    sums.add(&Sums { count: 1, sum: number, squares: u128::from(number).pow(2) });
}
