//! Puts every feature of the log to use, for the tests with the data and the clients of releases.

use std::fs;

use serde_json::{Value, json};

use crate::{Client, Lease, repository, wait};

const HOUR_MS: u64 = 3_600_000;

/// Some examples use the queues of earlier ones.
const EXAMPLES: &str = "ApiKeys TaskChanges Import FailureDetails WorkflowOptions ExactRates \
    FailureFilter ScheduleRuns Annotations MovedTasks SettlementOptions KeyBatches QueueIfAbsent \
    ForcedDelete SigningKeys HeldUniqueKeys WholeImports Declines Declarations FailureTasks \
    UniqueEnds KeyRates LossRules LateChanges MoveOptions Records FreedUniqueKeys Spilling \
    MoveRules Revivals RetriesFromSteps StartOver BackoffResets CancelHandlers RecordDetails \
    Processes TaskTypes StoredRequests NackOptions LeasesAhead Output BackupKeys Quota Orphans \
    Compensation HeldKeys Outages Precedence PausedKeys Repairs Archive AttemptReports Sums \
    ManualRuns Sealing";

/// Every cluster uses these features, or they leave nothing that a client can read.
const INVISIBLE: &str = "LostLeases ErrorHistory TextBytes Search UnregisteredDrain BoundedWork \
    TableShares WorkerOwners NumberedKeys FirstStart DeadLetters WorkerReplies SplitRequests \
    PastLeases RealAges CrowdedLocks Retiming LeaseQueues NumberedNodeKeys FreeFailureTasks \
    DeletedBuckets DurableReturns KeptUniqueKeys Histories JobKeys RetiredChildren Reservations \
    FreshPayloads Retentions Prefetch FailureSums Logouts";

/// Creates each example in a queue with its name. Panics if a [`ferry_core::Feature`] has none.
pub async fn use_all(client: &Client) {
    let source = fs::read_to_string(repository().join("crates/core/src/feature.rs"));
    let source = source.expect("the file exists");
    let lines = source.lines().skip_while(|line| *line != "pub enum Feature {");
    let lines = lines.take_while(|line| *line != "}").filter(|line| !line.contains("//"));
    let names: Vec<_> = lines.filter_map(|line| line.trim().strip_suffix(',')).collect();
    assert!(names.contains(&"LostLeases"), "only {names:?} were found");
    for name in names {
        let is_known = EXAMPLES.split(' ').chain(INVISIBLE.split(' ')).any(|known| known == name);
        assert!(is_known, "add an example of the feature {name} to {}", file!());
    }
    for name in EXAMPLES.split(' ') {
        Box::pin(Example { client, name }.create()).await;
    }
}

struct Example<'a> {
    client: &'a Client,
    name: &'a str,
}

impl Example<'_> {
    async fn create(&self) {
        let Self { client, name } = *self;
        match name {
            "Spilling" => {
                let nack = json!({"error": "no route to the host ".repeat(20), "dead": true});
                self.attempt("nack", nack).await;
                self.post("queues/*/redrive", json!({"filter": {"error": "no route"}})).await;
            }
            "MoveRules" => {
                client.enqueue(name, json!({"payload": 1, "delay_ms": HOUR_MS})).await;
                let filter = json!({"state": "scheduled"});
                self.post("queues/*/move", json!({"to": "Spilling", "filter": filter})).await;
            }
            "ApiKeys" => self.put("api-keys/*", json!({"secret_sha256": ["a".repeat(64)]})).await,
            "SigningKeys" => {
                let key = json!({"id": "FERRYABCDEFGHIJKLMNO", "secret": "s".repeat(40)});
                let settings = json!({"secret_sha256": ["b".repeat(64)], "signing_keys": [key]});
                self.put("api-keys/*", settings).await;
            }
            "BackupKeys" => {
                self.put("api-keys/*", json!({"secret_sha256": ["c".repeat(64)], "backup": true}))
                    .await;
            }
            "Annotations" => {
                let settings = json!({"annotations": {"owner": "shop"}, "assign": "least_loaded"});
                self.put("queues/*", settings).await;
                client.get("/?Action=CreateQueue&QueueName=Sqs").await.expect(200);
            }
            "QueueIfAbsent" => self.put("queues/*?if_absent=true", json!({})).await,
            "ExactRates" => {
                let rate = json!({"per_second": 0.000_25, "burst": 5});
                self.put("queues/*", json!({"rate": rate})).await;
                self.put("limits/*", json!({"match": {"queue": name}, "rate": rate})).await;
            }
            "MovedTasks" => {
                self.put("queues/DeadLetters", json!({})).await;
                self.put("queues/*", json!({"dead_letter_queue": "DeadLetters"})).await;
                self.attempt("nack", json!({"error": "no stock", "dead": true})).await;
                client.enqueue_many(name, 1).await;
                self.post("queues/*/move", json!({"to": "DeadLetters"})).await;
            }
            "SettlementOptions" => {
                self.attempt("ack", json!({"late": true})).await;
                self.attempt("release", json!({"lost": true})).await;
            }
            "FailureDetails" | "FailureFilter" => {
                let error =
                    "Traceback (most recent call last):\n  File \"a.py\"\nOSError: HTTP 503";
                let task = self.attempt("nack", json!({"error": error, "dead": true})).await;
                let filter = json!({"failure": client.task(&task).await["failure"]});
                self.post("queues/*/redrive", json!({"filter": filter})).await;
            }
            "TaskChanges" => {
                let task = client.enqueue(name, json!({"payload": 1})).await;
                self.send("PATCH", &format!("tasks/{task}"), json!({"priority": 7})).await;
            }
            "KeyBatches" => self.lease_batch().await,
            "ForcedDelete" => {
                self.lease_batch().await;
                self.post("queues/*/purge?force=true", json!({"state": "all"})).await;
            }
            "Import" => self.import().await,
            "WholeImports" => self.import_dead_letter().await,
            "HeldUniqueKeys" | "FreedUniqueKeys" => {
                client
                    .enqueue(name, json!({"payload": 1, "unique": {"key": "k", "until": HOUR_MS}}))
                    .await;
                let query = if name == "FreedUniqueKeys" { "?free_unique_keys=true" } else { "" };
                self.post(&format!("queues/*/purge{query}"), json!({"state": "all"})).await;
            }
            "Declines" => {
                let nack = json!({"error": "unknown", "decline_ms": HOUR_MS, "delay_ms": HOUR_MS});
                self.attempt("nack", nack).await;
            }
            "TaskTypes" => self.put("queues/*", json!({"types": {"t": {"max_attempts": 1}}})).await,
            "Precedence" => {
                client.enqueue(name, json!({"payload": 1, "declared": {"undo": true}})).await;
            }
            "Processes" => {
                self.put("workers/*", json!({"process": "p", "session_ms": 600_000})).await
            }
            "NackOptions" => {
                _ = self.attempt("nack", json!({"lost": true, "min_delay_ms": HOUR_MS})).await
            }
            "LeasesAhead" => {
                client.enqueue(name, json!({"payload": 1, "time_limit_ms": HOUR_MS})).await;
                self.post("queues/*/dequeue", json!({"ahead": true, "lease_ms": HOUR_MS})).await;
            }
            "Output" => {
                let report = json!({"output": ["a"], "output_offset": 0, "steps": [{"name": "b"}]});
                self.attempt("extend", json!({"report": report})).await;
            }
            "StoredRequests" => {
                let body = json!({"payload": 1, "unique": {"key": "k", "until": HOUR_MS}});
                let path = format!("/v1/queues/{name}/tasks?age_ms=5");
                self.post(
                    "writes",
                    json!({"writes": [{"path": path, "idempotency_key": name, "body": body}]}),
                )
                .await;
            }
            "Quota" => {
                let lease = self.record_step().await.id;
                let request = client.request("POST", "/v1/queues/Quota/tasks");
                let successor = request.header("Ferry-Lease", &lease).json(&json!({"payload": 1}));
                successor.send().await.expect(201);
            }
            "Orphans" => {
                let first = client.enqueue(name, json!({"payload": 1})).await;
                client.enqueue(name, json!({"payload": 2, "depends_on": [first]})).await;
                self.post("queues/*/purge", json!({"state": "ready"})).await;
            }
            "Compensation" => {
                client.enqueue(name, json!({"payload": 1, "on_failure": true})).await;
                let parent = self.record_step().await.id;
                let call = json!({"name": "book", "queue": "Orphans", "tasks": [{"payload": 1}]});
                self.post(&format!("leases/{parent}/children"), call).await;
                self.post(&format!("leases/{parent}/nack"), json!({"dead": true})).await;
            }
            "HeldKeys" => {
                client.enqueue(name, json!({"payload": 1, "key": "k"})).await;
                self.attempt("release", json!({"wake": {"retry": true}, "delay_ms": HOUR_MS}))
                    .await;
            }
            "Outages" | "ManualRuns" => {
                let schedule = json!({"queue": name, "cron": "0 0 29 2 *", "task": {"payload": 1}});
                self.put("schedules/*", schedule).await;
                if name == "ManualRuns" {
                    self.post("schedules/*/run-now", json!({})).await;
                }
            }
            "Sealing" => _ = client.put_queue(name, json!({"sealed": true})).await,
            "PausedKeys" => {
                client.enqueue(name, json!({"payload": 1, "key": "k"})).await;
                self.post("queues/*/keys/pause", json!({"key": "k"})).await;
            }
            "Archive" => {
                self.put("queues/*", json!({"result_retention_ms": 720 * HOUR_MS})).await;
                self.attempt("ack", json!({"result": 1})).await;
            }
            "AttemptReports" => {
                let nack = json!({"delay_ms": 0, "report": {"log": ["failed"]}});
                for _ in 0..2 {
                    self.attempt("nack", nack.clone()).await;
                }
            }
            "Sums" => {
                let (parent, tasks) = (self.record_step().await.id, [json!({"payload": 1})]);
                let call = json!({"name": "all", "queue": name, "tasks": tasks, "summed": true});
                self.post(&format!("leases/{parent}/children"), call).await;
            }
            "Repairs" => {
                self.attempt("ack", json!({})).await;
                let filter = json!({"queue": name});
                self.post("tasks/change", json!({"action": "copy", "filter": filter, "max": 1}))
                    .await;
                let set = json!({"action": "set", "filter": filter, "set": {"time_limit_ms": 9}});
                self.post("tasks/change", set).await;
            }
            "Declarations" => self.put("queues/*", json!({"declared": "{}"})).await,
            "FailureTasks" => {
                client.enqueue(name, json!({"payload": 1, "on_failure": true})).await;
                self.attempt("nack", json!({"error": "no", "dead": true})).await;
            }
            "UniqueEnds" => {
                let task = json!({"payload": 1, "unique": {"key": "k"}, "unique_ends": "start"});
                client.enqueue(name, task).await;
            }
            "KeyRates" => {
                self.put("queues/*", json!({"key_rate": {"per_second": 0.001, "burst": 2}})).await;
                self.lease_batch().await;
            }
            "LossRules" | "LateChanges" => {
                client.enqueue_many(name, 1).await;
                let options = json!({"on_loss": {"yield_after": 1}});
                let leased = client.post(&format!("/v1/queues/{name}/dequeue"), options).await;
                let lease = leased.body["tasks"][0]["lease"]["id"].as_str().expect("a lease");
                self.post(&format!("leases/{lease}/release"), json!({"lost": true})).await;
                self.post(
                    &format!("leases/{lease}/extend"),
                    json!({"late": true, "lease_ms": HOUR_MS}),
                )
                .await;
            }
            "MoveOptions" => {
                client.enqueue_many(name, 1).await;
                self.post("queues/*/move", json!({"to": "LossRules", "per_second": 1})).await;
            }
            "Records" => self.wait_for_children().await,
            "Revivals" => self.revive_child().await,
            "RetriesFromSteps" => self.retry_from_step().await,
            "StartOver" => _ = self.attempt("release", json!({"start_over": {"payload": 2}})).await,
            "BackoffResets" => {
                self.attempt("nack", json!({"delay_ms": 0})).await;
                self.record_step().await;
            }
            "RecordDetails" => _ = self.record_step().await,
            "CancelHandlers" => self.cancel_with_handler().await,
            "ScheduleRuns" => self.run_schedule().await,
            "WorkflowOptions" => self.stall_workflow().await,
            _ => panic!("the example {name} is missing"),
        }
    }

    async fn lease_batch(&self) {
        let task = json!({"payload": 1, "key": "k"});
        self.post("queues/*/tasks", json!({"tasks": [task, task]})).await;
        let options = json!({"max": 2, "key_batch": true, "lease_ms": HOUR_MS});
        assert_eq!(self.client.dequeue(self.name, options).await.len(), 2);
    }

    async fn import(&self) {
        self.put("queues/*", json!({})).await;
        let task = json!({
            "queue": self.name, "task": {"payload": 1}, "dead": {"attempt": 2, "last_error": "no"},
            "original": {"id": "t900000", "enqueued_at": "2026-01-31T12:00:00Z"},
        });
        self.post("tasks/import", json!({"tasks": [task]})).await;
    }

    async fn import_dead_letter(&self) {
        let time = "2026-01-31T12:00:00Z";
        let task = json!({
            "queue": self.name, "task": {"payload": 1}, "firing": {"schedule": "old", "at": time},
            "original": {"id": "t900001", "enqueued_at": time}, "follow_moves": true,
            "dead_letter": {"moved_from": "Import", "earlier_attempts": 2, "last_error": "no"},
        });
        self.post("tasks/import", json!({"tasks": [task]})).await;
    }

    async fn run_schedule(&self) {
        let mut schedule = json!({"queue": self.name, "every_ms": 1_000, "task": {"payload": 1}});
        self.put("queues/*", json!({})).await;
        self.put("schedules/*", schedule.clone()).await;
        wait::until("a firing", async || self.client.count(self.name, "ready").await > 0).await;
        schedule["paused"] = true.into();
        self.put("schedules/*", schedule).await;
    }

    async fn stall_workflow(&self) {
        let tasks = json!([
            {"ref": "a", "queue": self.name, "payload": 1},
            {"ref": "b", "queue": self.name, "payload": 2, "depends_on": ["a"]},
        ]);
        let workflow =
            json!({"name": "report", "keep_results": true, "wait_for_retry": true, "tasks": tasks});
        self.post("workflows", workflow).await;
        self.attempt("nack", json!({"dead": true})).await;
    }

    /// Leaves a waiting parent with one of two outcomes, a sleeping child, and a task that has woken.
    async fn wait_for_children(&self) {
        let Self { client, name } = *self;
        client.enqueue_many(name, 1).await;
        let parent = client.dequeue_one(name, HOUR_MS).await.id;
        let tasks = json!([{"payload": 1}, {"payload": 2}]);
        for (action, body) in [
            ("extend", json!({"records": [{"name": "charge", "value": 7, "duration_ms": 5}]})),
            ("children", json!({"name": "render", "queue": name, "tasks": tasks})),
            ("release", json!({"wake": {"signals": 1, "outcomes": 2}})),
        ] {
            self.post(&format!("leases/{parent}/{action}"), body).await;
        }
        self.attempt("ack", json!({"result": 1})).await;
        self.attempt("release", json!({"wake": {}, "delay_ms": HOUR_MS})).await;
        let task = self.attempt("release", json!({"wake": {"signals": 1}})).await;
        self.post(&format!("tasks/{task}/signals"), json!({"name": "approved", "value": 1})).await;
    }

    async fn revive_child(&self) {
        let parent = self.record_step().await.id;
        let call = json!({"name": "render", "queue": self.name, "tasks": [{"payload": 1}]});
        self.post(&format!("leases/{parent}/children"), call).await;
        let child = self.attempt("nack", json!({"dead": true})).await;
        self.post(&format!("leases/{parent}/retry-children"), json!({"tasks": [child]})).await;
    }

    async fn retry_from_step(&self) {
        let Lease { id, task, .. } = self.record_step().await;
        self.post(&format!("leases/{id}/nack"), json!({"dead": true})).await;
        self.post(&format!("tasks/{task}/retry"), json!({"from": "charge"})).await;
    }

    async fn cancel_with_handler(&self) {
        self.post("queues/*/tasks", json!({"payload": 1, "on_cancel": true})).await;
        let Lease { id, task, .. } = self.record_step().await;
        self.post(&format!("leases/{id}/release"), json!({})).await;
        self.send("DELETE", &format!("tasks/{task}"), json!({})).await;
    }

    /// Enqueues a task, and records a step of the first one of the queue.
    async fn record_step(&self) -> Lease {
        self.client.enqueue_many(self.name, 1).await;
        let lease = self.client.dequeue_one(self.name, HOUR_MS).await;
        let records =
            json!([{"name": "charge", "digest": "0a1b"}, {"name": "$ferry:order", "value": []}]);
        self.post(&format!("leases/{}/extend", lease.id), json!({"records": records})).await;
        lease
    }

    /// Enqueues a task, and settles the first one of the queue. Returns the id of that one.
    async fn attempt(&self, action: &str, body: Value) -> String {
        self.client.enqueue_many(self.name, 1).await;
        let lease = self.client.dequeue_one(self.name, HOUR_MS).await;
        self.client.settle(&lease.id, action, body).await.expect(200);
        lease.task
    }

    async fn put(&self, path: &str, body: Value) {
        self.send("PUT", path, body).await;
    }

    async fn post(&self, path: &str, body: Value) {
        self.send("POST", path, body).await;
    }

    /// In the path, `*` stands for the name of the feature.
    async fn send(&self, method: &str, path: &str, body: Value) {
        let path = format!("/v1/{}", path.replace('*', self.name));
        let answer = self.client.request(method, &path).json(&body).send().await;
        assert!(answer.status < 300, "{method} {path}: {}", answer.text);
    }
}
