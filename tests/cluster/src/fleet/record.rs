use std::collections::BTreeMap;

use ferry_scheduler::Worker;
use serde_json::Value;
use tokio::task::JoinSet;

use super::{Job, free, workers};
use crate::{Client, Event, millis};

/// Number of task histories to request at the same time.
const CONCURRENT_REQUESTS: usize = 16;

/// A lease, as reported by the event stream.
#[derive(Clone, Debug)]
pub struct LeaseRecord {
    /// Index of the job in the list passed to [`Record::read`].
    pub job: usize,
    /// Index of the worker in [`workers`].
    pub worker: usize,
    /// Start of the lease, in replicated time.
    pub from_ms: u64,
    /// End of the lease, in replicated time, and the change that ended it, such as `acked`.
    pub ended: Option<(u64, String)>,
}

/// All leases of the fleet's tasks, read from the event stream and the tasks' histories.
pub struct Record {
    /// The leases in the order of their start.
    pub leases: Vec<LeaseRecord>,
    /// Descriptions of leases that exceeded the capacity of a worker or did not match its labels.
    pub overloads: Vec<String>,
}

impl Record {
    /// Reads the events of tasks that have all succeeded. `ids` are the task ids of the jobs, in
    /// the same order.
    pub async fn read(client: &Client, jobs: &[Job], ids: &[String]) -> Self {
        let names = worker_names(client, ids).await;
        let numbers = ids.iter().enumerate().map(|(job, id)| (id.clone(), job)).collect();
        let mut reader = Reader {
            jobs,
            numbers,
            names,
            free: workers(),
            open: BTreeMap::new(),
            done: 0,
            record: Self { leases: Vec::new(), overloads: Vec::new() },
        };
        let mut events = client.request("GET", "/v1/events?after_index=0").events().await;
        while reader.done < ids.len() {
            reader.event(&events.next().await.expect("the server keeps the stream open"));
        }
        assert!(reader.open.is_empty(), "a lease has not ended");
        reader.record
    }
}

struct Reader<'a> {
    jobs: &'a [Job],
    /// The indexes of the jobs, by task id.
    numbers: BTreeMap<String, usize>,
    /// The names of the workers, by task id and attempt.
    names: BTreeMap<(String, u64), String>,
    /// The workers with their free capacity.
    free: Vec<Worker>,
    /// The index in `record.leases` of the current lease, by job.
    open: BTreeMap<usize, usize>,
    done: usize,
    record: Record,
}

impl Reader<'_> {
    fn event(&mut self, event: &Event) {
        let at_ms = millis(&event.data["at"]);
        for change in event.data["changes"].as_array().expect("an event has changes") {
            let task = text(&change["task"]);
            let Some(&job) = self.numbers.get(&task) else { continue };
            let name = text(&change["change"]);
            if name == "leased" {
                let attempt = change["attempt"].as_u64().expect("a lease has an attempt");
                self.lease_begins(job, (task, attempt), at_ms);
            } else if let Some(lease) = self.open.remove(&job) {
                self.lease_ends(lease, at_ms, name);
            }
        }
    }

    fn lease_begins(&mut self, job: usize, attempt: (String, u64), at_ms: u64) {
        let name = &self.names[&attempt];
        let number = self.free.iter().position(|worker| worker.name == *name);
        let number = number.expect("only workers of the fleet have leases");
        let (worker, task) = (&mut self.free[number], &self.jobs[job].task);
        if worker.has_capacity(task) && worker.is_eligible(task) {
            worker.take(task);
        } else {
            self.record.overloads.push(format!("{name} got {task:?} at {at_ms}"));
        }
        let leases = &mut self.record.leases;
        assert_eq!(self.open.insert(job, leases.len()), None, "a task has two leases");
        leases.push(LeaseRecord { job, worker: number, from_ms: at_ms, ended: None });
    }

    fn lease_ends(&mut self, lease: usize, at_ms: u64, change: String) {
        let lease = &mut self.record.leases[lease];
        free(&mut self.free[lease.worker], &self.jobs[lease.job].task);
        self.done += usize::from(change == "acked");
        lease.ended = Some((at_ms, change));
    }
}

/// Returns the worker of each lease, by task id and attempt. Reads the task histories, because
/// events do not contain the name of the worker.
async fn worker_names(client: &Client, ids: &[String]) -> BTreeMap<(String, u64), String> {
    let mut names = BTreeMap::new();
    for ids in ids.chunks(CONCURRENT_REQUESTS) {
        let read = |id: &String| {
            let (client, id) = (client.clone(), id.clone());
            async move {
                let history = client.get(&format!("/v1/tasks/{id}/history")).await.expect(200);
                (id, history)
            }
        };
        let histories: JoinSet<_> = ids.iter().map(read).collect();
        for (id, history) in histories.join_all().await {
            for change in history["history"].as_array().expect("a history is a list") {
                if change["change"] == "leased" {
                    let attempt = change["attempt"].as_u64().expect("a lease has an attempt");
                    names.insert((id.clone(), attempt), text(&change["worker"]));
                }
            }
        }
    }
    names
}

fn text(value: &Value) -> String {
    value.as_str().expect("the field is a string").to_owned()
}
