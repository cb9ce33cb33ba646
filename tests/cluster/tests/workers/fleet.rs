//! Fifty workers of three sizes run tasks with mixed requirements: in a simulation that compares
//! schedulers, and on a cluster whose leader and ten workers are killed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ferry_client::Client;
use ferry_client::api::{AckRequest, WorkerSettings};
use ferry_client::worker::{Event, Outcome, RunningTask, Worker};
use ferry_scheduler::Policy;
use ferry_tests::fleet::{
    self, ByPolicy, Job, LeaseRecord, ListScheduler, QUEUE, Record, RoundRobin, WorkerLoss,
    makespan,
};
use ferry_tests::{Cluster, assert_replicas_equal, millis, wait};
use serde_json::json;
use tokio::task::JoinHandle;

const CLUSTER_TASKS: usize = 20_000;
/// Makes a task take almost a second on average, so that the workers are the bottleneck and not the
/// cluster.
const TIME_UNIT: u64 = 4;
const SESSION_MS: u64 = 3_000;
/// Maximum time from the end of a lost worker's session until its tasks are leased again.
const RECOVERY_MS_MAX: u64 = 2_000;
/// Time limit for each wait until a number of tasks are done.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Number of successful acks, by task id.
type Acked = Arc<Mutex<BTreeMap<String, u32>>>;

/// Starts a worker with the Rust client. For the cluster, aborting it looks like a kill.
fn start_worker(urls: &[String], worker: &ferry_scheduler::Worker, acked: Acked) -> JoinHandle<()> {
    let client = Client::builder().servers(urls).build().expect("the URLs are valid");
    let settings = WorkerSettings {
        slots: worker.slots,
        resources: worker.resources.0.clone(),
        labels: worker.labels.clone(),
        session_ms: SESSION_MS,
        ..WorkerSettings::default()
    };
    let listener = move |event: Event<'_>| {
        if let Event::Settled(item) = event
            && item.code.is_none()
        {
            let task = item.lease.task.to_string();
            *acked.lock().expect("no worker panics").entry(task).or_default() += 1;
        }
    };
    let queues = vec![QUEUE.parse().expect("the name is valid")];
    let worker = Worker::new(client, queues)
        .registered(worker.name.parse().expect("the name is valid"), settings)
        .listener(listener);
    let handler = async |task: RunningTask| {
        let payload = task.payload.as_deref().map(|payload| payload.get().parse());
        let millis = payload.expect("there is a payload").expect("the payload is a number");
        wait::work(Duration::from_millis(millis)).await;
        Outcome::Done(AckRequest::default())
    };
    tokio::spawn(async move {
        let ended = worker.run(handler, std::future::pending()).await;
        panic!("a worker ended by itself: {ended:?}");
    })
}

async fn enqueue(client: &ferry_tests::Client, jobs: &[Job]) -> Vec<String> {
    let mut ids = Vec::with_capacity(jobs.len());
    for jobs in jobs.chunks(1_000) {
        let task = |Job { task, millis }: &Job| {
            json!({"payload": millis, "type": task.kind, "resources": task.resources.0,
                "selector": task.selector})
        };
        let tasks: Vec<_> = jobs.iter().map(task).collect();
        let path = format!("/v1/queues/{QUEUE}/tasks");
        let answer = client.post(&path, json!({"tasks": tasks})).await.expect(201);
        let tasks = answer["tasks"].as_array().expect("the answer lists the tasks");
        ids.extend(
            tasks.iter().map(|task| task["id"].as_str().expect("a task has an id").to_owned()),
        );
    }
    ids
}

async fn until_acked(acked: &Acked, tasks: usize) {
    wait::for_value(&format!("{tasks} tasks to be done"), TIMEOUT, async || {
        (acked.lock().expect("no worker panics").len() >= tasks).then_some(())
    })
    .await;
}

/// Enqueues a task to read the replicated time, which advances only with writes.
async fn now_ms(client: &ferry_tests::Client) -> u64 {
    let task = client.enqueue("clock", json!({"payload": 0})).await;
    millis(&client.get(&format!("/v1/tasks/{task}")).await.expect(200)["enqueued_at"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mixed_tasks_respect_the_capacity_of_workers_despite_failures() {
    let _alone = ferry_tests::alone();
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let urls: Vec<_> =
        cluster.ids().into_iter().map(|id| cluster.client(id).base().to_owned()).collect();
    let client = cluster.client(cluster.others(leader)[0]);
    client.put_queue(QUEUE, json!({"assign": "best_fit", "max_attempts": 0})).await;
    let jobs = fleet::jobs(CLUSTER_TASKS, TIME_UNIT, &Policy::BestFit);
    let ids = enqueue(&client, &jobs).await;

    let (acked, start) = (Acked::default(), Instant::now());
    let workers: Vec<_> =
        fleet::workers().iter().map(|worker| start_worker(&urls, worker, acked.clone())).collect();
    until_acked(&acked, CLUSTER_TASKS / 4).await;
    cluster.node(leader).kill();
    until_acked(&acked, CLUSTER_TASKS / 2).await;
    let killed: BTreeSet<usize> = (0..fleet::WORKERS).step_by(5).collect();
    killed.iter().for_each(|number| workers[*number].abort());
    let killed_ms = now_ms(&client).await;
    let losses: Vec<_> =
        killed.iter().map(|&worker| WorkerLoss { at_ms: elapsed_ms(start), worker }).collect();
    // A killed worker may have missed the answer to one ack for each of its up to 16 slots.
    until_acked(&acked, CLUSTER_TASKS - 16 * killed.len()).await;
    wait::for_value("all tasks to be done", TIMEOUT, async || {
        (client.count(QUEUE, "succeeded").await == CLUSTER_TASKS as u64).then_some(())
    })
    .await;
    let took_ms = elapsed_ms(start);
    workers.iter().for_each(JoinHandle::abort);

    let record = Record::read(&client, &jobs, &ids).await;
    assert_eq!(record.overloads, Vec::<String>::new(), "a worker received too much");
    let acks = record.leases.iter().filter(|lease| ended_by(lease, "acked"));
    let done: BTreeSet<_> = acks.clone().map(|lease| lease.job).collect();
    assert_eq!(
        (acks.count(), done.len()),
        (CLUSTER_TASKS, CLUSTER_TASKS),
        "each task must be completed once"
    );
    let twice =
        acked.lock().expect("no worker panics").values().filter(|times| **times > 1).count();
    assert_eq!(twice, 0, "a task was acked by two workers");
    check_recovery(&record, &killed, killed_ms);
    check_makespan(took_ms, &jobs, &losses);
    cluster.restart(leader).await;
    assert_replicas_equal(&cluster).await;
}

fn elapsed_ms(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).expect("the duration fits in 64 bits")
}

fn ended_by(lease: &LeaseRecord, change: &str) -> bool {
    lease.ended.as_ref().is_some_and(|(_, ended)| ended == change)
}

/// Checks that the tasks of killed workers were leased again soon after the end of their sessions.
fn check_recovery(record: &Record, killed: &BTreeSet<usize>, killed_ms: u64) {
    let abandoned: Vec<_> = record
        .leases
        .iter()
        .filter(|lease| killed.contains(&lease.worker) && ended_by(lease, "lease_expired"))
        .collect();
    assert!(abandoned.len() > 20, "ten workers had only {} tasks", abandoned.len());
    let delay = |lease: &&LeaseRecord| {
        let after = |next: &&LeaseRecord| next.job == lease.job && next.from_ms > lease.from_ms;
        let next = record.leases.iter().find(after).expect("the task was leased again");
        next.from_ms.saturating_sub(killed_ms)
    };
    let mut delays: Vec<u64> = abandoned.iter().map(delay).collect();
    delays.sort_unstable();
    let (median, longest) = (delays[delays.len() / 2], delays[delays.len() - 1]);
    println!(
        "{} abandoned tasks ran again after {median} ms in the median, {longest} ms at most",
        delays.len()
    );
    assert!(
        longest <= SESSION_MS + RECOVERY_MS_MAX,
        "a task was leased again after {longest} ms: {delays:?}"
    );
}

/// Compares the duration with simulated schedulers that lose the same workers at the same time.
fn check_makespan(took_ms: u64, jobs: &[Job], losses: &[WorkerLoss]) {
    let known = makespan(jobs, losses, &mut ListScheduler::new(jobs));
    let robin = makespan(jobs, losses, &mut RoundRobin::new(jobs));
    let result =
        format!("{took_ms} ms, {known} ms with known durations, {robin} ms with round robin");
    println!("{result}");
    assert!(took_ms as f64 <= 1.15 * known as f64, "{result}");
    assert!(robin as f64 >= 1.3 * took_ms as f64, "{result}");
}

/// So many that it hardly matters whether a long task happens to come last.
const SIMULATED_TASKS: usize = 12_000;

/// Compares each policy with a scheduler that knows all durations, and with round robin.
fn compare_policies(losses: &[WorkerLoss]) {
    for policy in [Policy::LeastLoaded, Policy::BestFit, Policy::Spread("zone".into())] {
        let jobs = fleet::jobs(SIMULATED_TASKS, 1, &policy);
        let ours = makespan(&jobs, losses, &mut ByPolicy::new(&jobs)) as f64;
        let known = makespan(&jobs, losses, &mut ListScheduler::new(&jobs)) as f64;
        let robin = makespan(&jobs, losses, &mut RoundRobin::new(&jobs)) as f64;
        let result = format!(
            "{policy:?}: {ours} ms, {known} ms with known durations, {robin} ms with round robin"
        );
        println!("{result}");
        assert!(ours <= 1.15 * known, "{result}");
        assert!(robin >= 1.3 * ours, "{result}");
    }
}

#[test]
fn mixed_tasks_finish_almost_as_soon_as_with_known_durations() {
    compare_policies(&[]);
}

#[test]
fn mixed_tasks_finish_almost_as_soon_when_ten_workers_are_lost() {
    let losses: Vec<_> =
        (0..10).map(|lost| WorkerLoss { at_ms: 1_500, worker: 5 * lost }).collect();
    compare_policies(&losses);
}
