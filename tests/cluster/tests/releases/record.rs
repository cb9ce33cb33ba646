//! Records a stopped cluster of the binary under test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ferry_tests::{Client, CommandOutput, assert_digests_equal, features, ferry_command};
use serde_json::{Map, Value, json};

use ferry_tests::stored::{self, BACKUP, CONTENTS, EXPORT, Stored};

const HOUR_MS: u64 = 3_600_000;
const MONTH_MS: u64 = 30 * 24 * HOUR_MS;

/// With `FERRY_RECORD=ARCHIVE`, this test also writes the archive for a new release.
#[tokio::test]
async fn the_data_of_this_version_opens_with_equal_contents() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let archive = std::env::var_os("FERRY_RECORD").map(PathBuf::from);
    let archive = archive.unwrap_or_else(|| folder.path().join("data.tar.gz"));
    record(&archive).await;
    let mut stored = Stored::unpack(&archive, Duration::from_secs(60)).await;
    let client = stored.start_all().await;
    stored.assert_same_contents(&client).await;
    assert_digests_equal(&stored.cluster).await;
}

/// The nodes stop at different entries. The state of node 1 has three of the four rounds, that of
/// node 2 has one, and node 3 has stopped in order after two.
async fn record(archive: &Path) {
    let mut cluster = stored::prepare().await;
    cluster.start_all();
    cluster.wait_all_ready().await;
    let mut recorder = Recorder::new(cluster.client(1));
    for round in 1..=4 {
        recorder.fill(round).await;
        let snapshot_at: &[u64] = [&[1, 2, 3][..], &[], &[1], &[]][round - 1];
        for id in snapshot_at {
            let answer = cluster.client(*id).request("POST", "/v1/cluster/snapshot").send().await;
            assert!(answer.status < 300, "{}", answer.text);
        }
        if round == 2 {
            features::use_all(&recorder.client).await;
            cluster.node(3).terminate();
            cluster.node(3).wait_exit(Duration::from_secs(15)).await;
        }
    }
    let contents = recorder.contents().await;
    for arguments in [&["backup", BACKUP][..], &["export", "--output", EXPORT]] {
        let mut command = ferry_command(arguments);
        command.env("FERRY_SERVER", cluster.client(1).base());
        CommandOutput::of(command.current_dir(cluster.folder())).ok();
    }
    cluster.kill_all();
    fs::write(cluster.folder().join(CONTENTS), contents.to_string()).expect("it is writable");
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "-czf"]).arg(archive).current_dir(cluster.folder());
    stored::run(tar.args([CONTENTS, BACKUP, EXPORT, "node-1/data", "node-2/data", "node-3/data"]));
}

struct Recorder {
    client: Client,
    /// Paths that show the contents.
    paths: Vec<String>,
    /// Writes with an idempotency key, and their answers.
    writes: Vec<Value>,
    /// Leases that have not ended, and the `max_attempts` of their tasks.
    leases: Vec<Value>,
}

impl Recorder {
    fn new(client: Client) -> Self {
        let lists = [
            "tasks?limit=1000",
            "queues",
            "limits",
            "schedules?details=true",
            "workflows",
            "api-keys",
        ];
        let paths = lists.map(|list| format!("/v1/{list}")).into();
        Self { client, paths, writes: Vec::new(), leases: Vec::new() }
    }

    async fn fill(&mut self, round: usize) {
        let queue = format!("mail-{round}");
        let retry = json!({"initial_ms": MONTH_MS, "max_ms": MONTH_MS});
        let settings = json!({"max_attempts": 3, "result_retention_ms": MONTH_MS, "retry": retry});
        self.write("PUT", &format!("/v1/queues/{queue}"), settings).await;
        self.fill_with_attempts(&queue).await;
        self.fill_with_waiting_tasks(&queue).await;
        self.fill_with_other_items(round).await;
    }

    async fn fill_with_attempts(&mut self, queue: &str) {
        let client = self.client.clone();
        for (task, action, body) in [
            (json!({"payload": {"to": "Zoë 😀", "n": u64::MAX}}), "ack", json!({"result": [1]})),
            (json!({"payload": 2, "type": "bill"}), "nack", json!({"error": "no", "dead": true})),
            (json!({"payload": 3, "type": "card"}), "nack", json!({"error": "no", "dead": true})),
            (json!({"payload": 4}), "nack", json!({"error": "try\nlater"})),
        ] {
            self.enqueue(queue, task).await;
            let lease = client.dequeue_one(queue, HOUR_MS).await;
            client.settle(&lease.id, action, body).await.expect(200);
        }
        let redrive = json!({"filter": {"type": "card"}});
        self.write("POST", &format!("/v1/queues/{queue}/redrive"), redrive).await;
        // The task loses a lease, and is leased again.
        let lost = client.dequeue_one(queue, 1_000).await;
        client.wait_for_state(&lost.task, "ready").await;
        let lease = client.dequeue_one(queue, HOUR_MS).await;
        self.leases.push(json!({"id": lease.id, "task": lease.task, "max_attempts": 3}));
        self.enqueue(queue, json!({"payload": "once", "max_attempts": 1})).await;
        let lease = client.dequeue_one(queue, HOUR_MS).await;
        self.leases.push(json!({"id": lease.id, "task": lease.task, "max_attempts": 1}));
    }

    async fn fill_with_waiting_tasks(&mut self, queue: &str) {
        let options = json!({
            "payload_base64": "AP8=", "priority": 9, "type": "blob", "key": "k", "locks": ["db"],
            "labels": {"team": "a"}, "lease_ms": 5_000, "retry": {"initial_ms": 7_000},
            "delay_ms": MONTH_MS, "ttl_ms": MONTH_MS, "unique": {"key": "only"},
        });
        let first = self.enqueue(queue, options).await;
        self.enqueue(queue, json!({"payload": "blocked", "depends_on": [first]})).await;
        let needs = json!({"payload": 0, "resources": {"gpu": 1}, "selector": {"zone": "a"}});
        self.enqueue(queue, needs).await;
        let cancelled = self.enqueue(queue, json!({"payload": "no", "max_attempts": 2})).await;
        self.write("DELETE", &format!("/v1/tasks/{cancelled}"), Value::Null).await;
    }

    async fn fill_with_other_items(&mut self, round: usize) {
        let (paused, purged) = (format!("paused-{round}"), format!("purged-{round}"));
        self.client.enqueue_many(&paused, 20).await;
        self.write("POST", &format!("/v1/queues/{paused}/pause"), Value::Null).await;
        self.client.enqueue_many(&purged, 20).await;
        self.write("POST", &format!("/v1/queues/{purged}/purge"), json!({"state": "all"})).await;
        let limit = json!({"match": {"type": "bill"}, "max_concurrency": 2});
        self.write("PUT", &format!("/v1/limits/bills-{round}"), limit).await;
        let task = json!({"payload": "report", "max_attempts": 2, "labels": {"team": "b"}});
        let schedule = json!({"queue": "reports", "every_ms": 12 * MONTH_MS, "task": task});
        self.write("PUT", &format!("/v1/schedules/report-{round}"), schedule).await;
        let tasks = json!([
            {"ref": "a", "queue": "flow", "payload": 1, "type": "first"},
            {"ref": "b", "queue": "flow", "payload": 2, "depends_on": ["a"]},
        ]);
        let workflow = self.write("POST", "/v1/workflows", json!({"tasks": tasks})).await;
        self.paths.push(format!("/v1/workflows/{}", workflow["id"].as_str().expect("an id")));
        // The first release has no API keys.
        let path = format!("/v1/api-keys/billing-{round}");
        let key = json!({"produce": ["mail*"], "secret_sha256": [round.to_string().repeat(64)]});
        if self.client.put(&path, key).await.status == 201 {
            self.paths.push(path);
        }
    }

    async fn enqueue(&mut self, queue: &str, task: Value) -> String {
        let task = self.write("POST", &format!("/v1/queues/{queue}/tasks"), task).await;
        let id = task["id"].as_str().expect("a task has an id");
        self.paths.extend([format!("/v1/tasks/{id}"), format!("/v1/tasks/{id}/history")]);
        id.to_owned()
    }

    async fn write(&mut self, method: &str, path: &str, body: Value) -> Value {
        let key = format!("write-{}", self.writes.len());
        let mut write = json!({"method": method, "path": path, "key": key, "body": body});
        write["answer"] = stored::send(&self.client, &write).await.body;
        self.writes.push(write.clone());
        write["answer"].take()
    }

    async fn contents(self) -> Value {
        let mut reads = Map::new();
        for path in self.paths {
            reads.insert(path.clone(), self.client.get(&path).await.expect(200));
        }
        let (writes, leases, now) = (self.writes, self.leases, stored::seconds_now());
        json!({"recorded_at_s": now, "reads": reads, "writes": writes, "leases": leases})
    }
}
