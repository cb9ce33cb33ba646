//! One seed: start a cluster, cause faults under load, repair everything, and check the history.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use ferry_prove::check::STEADY_TIME;
use ferry_prove::{Error, Experiment, Limits, Orders, Workload, send_expensive_requests};
use nix::sys::resource::{Resource, setrlimit};
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::faults::{self, Fault};
use crate::{Arguments, kernel, libc, random, splits, timeline};

/// Milliseconds between the enqueues of a producer, and seconds during which new faults begin. Most
/// runs have a light load, because that allows more faults in the same real time.
const LOADS: [(u64, u64); 8] = [
    (150, 30),
    (600, 60),
    (2_000, 120),
    (2_000, 120),
    (3_000, 180),
    (3_000, 180),
    (4_000, 180),
    (4_000, 180),
];
/// A run that takes longer is stuck.
const RUN_TIME_MAX: Duration = Duration::from_secs(600);
/// Ends a run in which a thread loops without waiting.
const CPU_SECONDS_MAX: u64 = 120;

pub(crate) fn run(seed: u64, arguments: Arguments) -> ExitCode {
    let Arguments { faults, splits, interrupt_at, log, json, .. } = arguments;
    let directory = match tempfile::Builder::new().prefix("ferry-sim-").tempdir_in("/dev/shm") {
        Ok(directory) => directory.keep(),
        Err(error) => {
            eprintln!("cannot create a directory in /dev/shm: {error}");
            return ExitCode::FAILURE;
        }
    };
    timeline::start(log, json, directory.clone());
    // Fails only if the limit is already lower.
    let _ = setrlimit(Resource::RLIMIT_CPU, CPU_SECONDS_MAX, CPU_SECONDS_MAX);
    // Runs that start side by side should not all choose the same core.
    libc::use_one_core(std::process::id() as usize);
    // This thread already has random keys for hash tables, so the simulation needs a new one.
    let simulation = std::thread::spawn(move || {
        kernel::boot(seed);
        kernel::with(|kernel| {
            kernel.hosts.iter_mut().for_each(|host| host.disk.hangs_at = interrupt_at.clone());
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("the simulation provides all resources");
        let run = async {
            match splits {
                Some(size) => Ok(splits::check(directory, size as usize).await),
                None => timeout(RUN_TIME_MAX, simulate(directory, faults)).await,
            }
        };
        match runtime.block_on(run) {
            Ok(Ok(())) => timeline::end(),
            Ok(Err(error)) => timeline::fail(error),
            Err(_) => timeline::fail("the cluster is stuck"),
        }
    });
    simulation.join().unwrap_or(ExitCode::FAILURE)
}

async fn simulate(directory: PathBuf, mut faults: Vec<Fault>) -> Result<(), Error> {
    // Some bugs only appear if certain faults are frequent and others absent.
    let rarity = random::pick(&[1, 3, 6]);
    while faults.is_empty() {
        faults.extend(Fault::value_variants().iter().filter(|_| random::one_in(rarity)));
    }
    // A full disk removes archived tasks, which the checks would count as lost.
    let archives = random::one_in(2)
        && !faults.iter().any(|it| matches!(it, Fault::FullDisk | Fault::FullDiskAll));
    let cluster = Cluster::start(directory, random::pick(&[3, 3, 5]), archives)?;
    let (interval_ms, seconds) = random::pick(&LOADS);
    let workload = Workload {
        queue: "tasks".into(),
        servers: cluster.servers.clone(),
        producers: 3,
        workers: 2,
        interval: Duration::from_millis(interval_ms),
        lease_ms: random::pick(&[2_000, 5_000]),
        is_varied: true,
    };
    let limits = Limits { tasks: random::pick(&[8, 100]), leases: random::pick(&[3, 20]) };
    let mut experiment = Experiment::start(workload, limits, true).await?;
    let orders = Orders::new(cluster.servers.clone());
    let under_faults = async {
        tokio::select! {
            () = faults::run(&cluster, &faults, Duration::from_secs(seconds)) => {}
            Err(error) = expensive_requests(&cluster) => return Err(error),
        }
        orders.end();
        Ok(())
    };
    let checked = async {
        let ((), of_orders) = tokio::try_join!(under_faults, Box::pin(orders.run()))?;
        experiment.load.wait_for_enqueues(5).await?;
        Ok::<Vec<_>, Error>(experiment.finish().await?.into_iter().chain(of_orders).collect())
    };
    let mut properties = tokio::select! {
        properties = Box::pin(checked) => properties?,
        never = cluster.supervise() => match never {},
    };
    timeline::record(|outcome| outcome.calls = experiment.load.history().calls().len());
    // Time jumps together with the clocks of a majority (decision 5).
    properties.retain(|it| it.name != STEADY_TIME || !cluster.clocks.have_all_jumped());
    for property in properties {
        if let Some(first) = property.violations.first() {
            timeline::fail(format!("\"{}\" does not hold: {first}", property.name));
        }
    }
    faults::set_time(&cluster).await
}

/// Sends expensive requests at random times, in some runs.
async fn expensive_requests(cluster: &Cluster) -> Result<(), Error> {
    for round in 0..random::pick(&[0, 0, 2]) {
        sleep(random::millis(2_000..32_000)).await;
        send_expensive_requests(&random::pick(&cluster.servers), round).await?;
    }
    Ok(())
}
