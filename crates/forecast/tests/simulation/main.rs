//! Compares the formulas with simulated queues.

mod queue;
mod random;
use ferry_forecast::Station;
use queue::{Outcome, Source, simulate};
use random::{Distribution, Random};

/// Mean service time in milliseconds.
const MEAN: f64 = 200.0;
const UTILISATIONS: [f64; 5] = [0.5, 0.6, 0.7, 0.8, 0.9];

fn source(utilisation: f64, servers: u32) -> Source {
    let gap = MEAN / f64::from(servers) / utilisation;
    Source {
        gaps: Distribution::Exponential,
        gap,
        batch: 1,
        services: Distribution::Exponential,
        service: MEAN,
    }
}

/// Simulates a queue. From 400,000 tasks on, the random error of the mean wait is a few percent.
fn run(source: &Source, servers: u32, tasks: u64) -> Outcome {
    let seed = std::env::var("FERRY_SEED").map_or(0, |it| it.parse().expect("it is a number"));
    println!("seed {seed}");
    simulate(source, servers, tasks, &mut Random::new(seed))
}

fn assert_near(forecast: f64, observed: f64, tolerance: f64, what: &str) {
    let error = (forecast - observed).abs() / observed;
    println!("{what}: forecast {forecast:.1} ms, observed {observed:.1} ms, error {error:.3}");
    assert!(error <= tolerance, "{what}: forecast {forecast} ms, observed {observed} ms");
}

/// Computes the forecast from observations, as a node does, and compares it with the waits of the
/// same tasks.
#[test]
fn the_mean_wait_of_poisson_arrivals_has_an_error_below_15_percent() {
    for servers in [1, 3, 10] {
        for utilisation in UTILISATIONS {
            let outcome = run(&source(utilisation, servers), servers, 1_000_000);
            let station =
                outcome.observed.station(outcome.millis, servers).expect("tasks are completed");
            let forecast = station.mean_wait().expect("the queue is stable");
            let what = format!("{servers} servers at {utilisation}");
            assert_near(forecast, outcome.mean_wait(), 0.15, &what);
        }
    }
}

#[test]
fn the_share_of_long_waits_matches_the_formula() {
    for servers in [1, 5] {
        let source = source(0.8, servers);
        let station = Station::markovian(1.0 / source.gap, 1.0 / MEAN, servers);
        for time in [0, 100, 500] {
            let outcome = run(&source, servers, 400_000);
            // Waits are rounded down to milliseconds, so the formula uses the middle of the
            // interval.
            let (forecast, observed) =
                (station.probability_over(time as f64 + 0.5), outcome.share_over(time));
            assert!(
                (forecast - observed).abs() < 0.02,
                "{servers} servers: forecast {forecast}, observed {observed}"
            );
        }
    }
}

#[test]
fn the_mean_length_matches_the_formula() {
    let source = source(0.8, 4);
    let outcome = run(&source, 4, 400_000);
    let station = Station::markovian(1.0 / source.gap, 1.0 / MEAN, 4);
    // The sum of all waits is the area under the curve of the number of waiting tasks.
    let observed = outcome.observed.waits.sum as f64 / outcome.millis as f64;
    assert_near(station.mean_length().expect("the queue is stable"), observed, 0.1, "length");
}

/// The approximation of Allen and Cunneen is known to have errors of up to 25 % at high load.
#[test]
fn other_distributions_have_an_error_below_25_percent() {
    let distributions = [
        Distribution::Fixed,
        Distribution::Erlang2,
        Distribution::Exponential,
        Distribution::Hyper4,
    ];
    for (gaps, services) in
        distributions.iter().flat_map(|gaps| distributions.map(|services| (*gaps, services)))
    {
        // Without random variation no task waits, and there is nothing to compare.
        if (gaps, services) == (Distribution::Fixed, Distribution::Fixed) {
            continue;
        }
        let source = Source { gaps, services, ..source(0.9, 4) };
        let outcome = run(&source, 4, 1_000_000);
        let station = outcome.observed.station(outcome.millis, 4).expect("tasks are completed");
        let forecast = station.mean_wait().expect("the queue is stable");
        assert_near(forecast, outcome.mean_wait(), 0.25, &format!("{gaps:?} {services:?}"));
    }
}

#[test]
fn arrivals_in_batches_have_an_error_below_25_percent() {
    for batch in [2, 10, 100] {
        let single = source(0.9, 4);
        let source = Source { batch, gap: single.gap * batch as f64, ..single };
        // The random error depends on the number of batches.
        let outcome = run(&source, 4, 300_000 * batch);
        let station = outcome.observed.station(outcome.millis, 4).expect("tasks are completed");
        let forecast = station.mean_wait().expect("the queue is stable");
        assert_near(forecast, outcome.mean_wait(), 0.25, &format!("batches of {batch}"));
    }
}
