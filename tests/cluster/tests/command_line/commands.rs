//! The commands of `ferry` for local clusters, tasks, queues and workflows.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;

use ferry_tests::{Cluster, Dev, ferry, ferry_command};
use serde_json::{Value, json};

#[tokio::test]
async fn a_dev_cluster_survives_the_loss_of_its_leader() {
    let mut dev = Dev::start(3).await;
    for node in 1..=3 {
        assert!(dev.output().contains(&dev.url(node)), "{}", dev.output());
    }
    let lines: Vec<_> = (0..300).map(|number| format!("line {number}")).collect();
    dev.run(&["enqueue", "mail", "-"], &lines.join("\n")).ok();
    let client = dev.client(1);
    assert_eq!(client.count("mail", "ready").await, 300);

    let leader = dev.status(1).await.and_then(|status| status.body["leader"].as_u64());
    let leader =
        u16::try_from(leader.expect("a ready cluster has a leader")).expect("node ids are small");
    dev.node_command("kill", leader).ok();
    dev.wait_down(leader).await;
    let survivor = if leader == 1 { 2 } else { 1 };
    let worker = ["work", "mail", "--drain", "--concurrency", "4", "--", "cat"];
    ferry(&dev.url(survivor), &worker, "").ok();
    dev.node_command("start", leader).ok();
    dev.wait_ready(leader).await;

    let tasks = client.all_pages("/v1/tasks", "tasks", "&queue=mail").await;
    let results: BTreeSet<_> = tasks.iter().map(|task| text(&task["result"])).collect();
    let payloads: BTreeSet<_> = lines.iter().map(|line| json!(line).to_string()).collect();
    let plain: BTreeSet<_> = lines.iter().cloned().collect();
    assert!(results == payloads || results == plain, "the results are {results:?}");
    assert!(tasks.iter().all(|task| task["state"] == "succeeded"), "some tasks have not succeeded");

    dev.interrupt().await;
    for node in 1..=3 {
        dev.wait_down(node).await;
    }
}

#[tokio::test]
async fn dev_nodes_end_when_their_parent_is_killed() {
    let mut dev = Dev::start(3).await;
    dev.kill();
    for node in 1..=3 {
        dev.wait_down(node).await;
    }
}

#[tokio::test]
async fn ferry_dev_keeps_running_without_nodes() {
    let dev = Dev::start(3).await;
    for node in 1..=3 {
        dev.node_command("kill", node).ok();
        dev.wait_down(node).await;
    }
    for node in 1..=3 {
        dev.node_command("start", node).ok();
    }
    for node in 1..=3 {
        dev.wait_ready(node).await;
    }
    let rejected = dev.node_command("kill", 9);
    assert_eq!(rejected.code, Some(1), "{}", rejected.stderr);
}

#[tokio::test]
async fn every_command_can_print_json() {
    let cluster = Cluster::start(1).await;
    let run = |arguments: &[&str]| ferry(cluster.client(1).base(), arguments, "").ok();
    let enqueued =
        one(&run(&["enqueue", "mail", "{\"a\": 1}", "--priority", "7", "--json"]).json_lines());
    let id = text(&enqueued["id"]);
    assert!(id.starts_with('t'), "{enqueued}");
    let task = one(&run(&["tasks", "show", &id, "--json"]).json_lines());
    assert_eq!((&task["payload"], &task["priority"]), (&json!({"a": 1}), &json!(7)));

    let leased = one(&run(&["dequeue", "mail", "--json"]).json_lines());
    let lease = text(&leased["lease"]["id"]);
    let acked = one(&run(&["ack", &lease, "--result", "[1]", "--json"]).json_lines());
    assert_eq!(acked["state"], "succeeded");
    let listed = one(&run(&["tasks", "--queue", "mail", "--json"]).json_lines());
    assert_eq!(listed["id"], id.as_str());
    assert_eq!(listed["result"], json!([1]));
    let queue = one(&run(&["queues", "--json"]).json_lines());
    assert_eq!(queue["queue"], "mail");
    let status = one(&run(&["cluster", "--json"]).json_lines());
    assert_eq!(status["leader"], 1);
    assert_eq!(run(&["cluster", "snapshot"]).stderr, "snapshot taken\n");
}

#[tokio::test]
async fn operators_manage_queues_and_tasks() {
    let cluster = Cluster::start(1).await;
    let run = |arguments: &[&str]| ferry(cluster.client(1).base(), arguments, "").ok();
    let json = |arguments: &[&str]| one(&run(&[arguments, &["--json"]].concat()).json_lines());
    let put = json(&["queues", "put", "mail", "--max-attempts", "1", "--ttl-ms", "3600000"]);
    assert_eq!(put["settings"]["ttl_ms"], 3_600_000);
    assert_eq!(json(&["queues", "pause", "mail"])["paused"], true);
    let enqueue = ["enqueue", "mail", "x", "--delay-ms", "1h", "--ttl-ms", "5s"];
    let enqueued = json(&enqueue);
    assert_eq!(enqueued["ttl_ms"], 5_000);
    let id = text(&enqueued["id"]);
    let set = ["tasks", "set", &id, "--payload", "y", "--priority", "9", "--delay", "2h"];
    let changed = json(&set);
    assert_eq!((&changed["payload"], &changed["priority"]), (&"y".into(), &9.into()));
    let replace = ["--unique", "u", "--on-conflict", "replace", "--max-delay-ms", "1h"];
    let first = run(&[&["enqueue", "other", "x"], &replace[..]].concat());
    let second = run(&[&["enqueue", "other", "y"], &replace[..]].concat());
    assert_eq!((first.stdout, first.stderr.as_str()), (second.stdout, ""));
    assert_eq!(second.stderr, "the task already exists\n");
    assert_eq!(json(&["tasks", "run-now", &id])["state"], "ready");
    let history = run(&["tasks", "history", &id, "--json"]).json_lines();
    let changes: Vec<_> = history.iter().map(|change| text(&change["change"])).collect();
    assert_eq!(changes, ["enqueued", "changed", "run_now"]);
    assert!(
        run(&["queues"]).stdout.lines().any(|line| line.contains("is paused")),
        "the queue must be listed as paused"
    );
    assert_eq!(json(&["queues", "resume", "mail"])["paused"], false);

    let lease = text(&json(&["dequeue", "mail"])["lease"]["id"]);
    json(&["nack", &lease, "--error", "no route"]);
    assert_eq!(json(&["failures", "--queue", "mail"])["error"], "no route");
    let dry_run = ["queues", "redrive", "mail", "--error", "route", "--dry-run"];
    assert_eq!(run(&dry_run).stdout.trim(), "would redrive 1 task in mail");
    assert_eq!(json(&["queues", "redrive", "mail", "--label", "a=b"])["redriven"], 0);
    assert_eq!(json(&["tasks", "retry", &id])["state"], "ready");
    assert_eq!(json(&["tasks", "cancel", &id])["state"], "cancelled");
    let again = ferry(cluster.client(1).base(), &["tasks", "cancel", &id], "");
    assert_eq!(again.code, Some(1), "{}", again.stderr);
    assert_eq!(json(&["queues", "purge", "mail", "dead"])["purged"], 0);
    let purged = run(&["queues", "purge", "mail", "all"]);
    assert_eq!(purged.stdout.trim(), "removed 1 task from mail");
}

#[tokio::test]
async fn limits_are_put_shown_and_deleted() {
    let cluster = Cluster::start(1).await;
    let run = |arguments: &[&str]| ferry(cluster.client(1).base(), arguments, "").ok();
    let json = |arguments: &[&str]| one(&run(&[arguments, &["--json"]].concat()).json_lines());
    let flags = ["--queue", "mail", "--key", "ann", "--max-concurrency", "3"];
    json(&[&["limits", "put", "ann"][..], &flags].concat());
    let put = ["limits", "put", "smtp", "--type", "send", "--rate", "2.5", "--burst", "4"];
    let put = json(&put);
    let rate = json!({"per_second": 2.5, "burst": 4});
    assert_eq!((&put["match"], &put["rate"]), (&json!({"type": "send"}), &rate));
    assert_eq!(json(&["limits", "show", "smtp"]), put);
    let table = run(&["limits"]).stdout;
    let rows: Vec<Vec<_>> = table.lines().map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(rows[1], ["ann", "mail", "ann", "-", "0", "3", "-", "-"]);
    assert_eq!(rows[2], ["smtp", "-", "-", "send", "0", "-", "2.5/s", "4"]);
    run(&["limits", "delete", "smtp"]);
    assert_eq!(json(&["limits"])["limit"], "ann");
}

#[tokio::test]
async fn unfinished_rotations_and_changes_by_administrators_are_listed() {
    let cluster = Cluster::start(1).await;
    let run = |arguments: &[&str]| ferry(cluster.client(1).base(), arguments, "").ok();
    let create = ["api-keys", "create", "billing", "--produce", "billing"];
    assert_ne!(run(&create).stdout, run(&["api-keys", "rotate", "billing"]).stdout);
    let finish = "ferry api-keys rotate billing --finish";
    assert!(run(&["api-keys"]).stdout.contains(finish));
    run(&["api-keys", "rotate", "billing", "--finish"]);
    assert!(!run(&["api-keys"]).stdout.contains(finish));

    let requests = |arguments: &[&str]| {
        let changes = run(&[&["audit", "--json"][..], arguments].concat()).json_lines();
        changes.iter().map(|change| text(&change["request"])).collect::<Vec<_>>()
    };
    run(&["queues", "put", "mail"]);
    run(&["queues", "pause", "mail"]);
    assert_eq!(requests(&["--limit", "1"]), ["POST /v1/queues/mail/pause"]);
    assert_eq!(requests(&["--since", "2000-01-01T00:00:00Z"]).len(), 5);
    assert_eq!(requests(&["--since", "2100-01-01T00:00:00Z"]), [""; 0]);
    assert_eq!(requests(&["--api-key", "billing"]), [""; 0]);
}

#[tokio::test]
async fn a_secret_in_use_stays_valid_while_its_api_key_changes() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let run =
        |arguments: &[&str]| ferry(client.base(), &[&["api-keys"][..], arguments].concat(), "");
    let status = async |secret: &str, path: &str| {
        let authorization = format!("Bearer {}", secret.trim());
        client.request("GET", path).header("authorization", &authorization).send().await.status
    };
    let old = run(&["create", "billing", "--produce", "mail"]).ok().stdout;
    assert_eq!(status(&old, "/metrics").await, 403);
    let changed = run(&["set", "billing", "--read", "*"]).ok().stdout;
    assert!(changed.contains("billing") && !changed.contains("mail"), "{changed}");
    assert_eq!(status(&old, "/metrics").await, 200);

    let new = run(&["rotate", "billing"]).ok().stdout;
    let again = run(&["rotate", "billing"]);
    assert!(again.stderr.contains("rotate billing --finish"), "{}", again.stderr);
    assert_eq!((status(&old, "/metrics").await, status(&new, "/metrics").await), (200, 200));
    run(&["rotate", "billing", "--finish"]).ok();
    assert_eq!((status(&old, "/metrics").await, status(&new, "/metrics").await), (401, 200));
}

#[tokio::test]
async fn only_the_owner_can_read_the_file_of_a_secret() {
    let cluster = Cluster::start(1).await;
    let dir = tempfile::tempdir().expect("the temporary folder is writable");
    let path = dir.path().join("billing.key");
    let file = File::create(&path).expect("the folder is writable");
    file.set_permissions(fs::Permissions::from_mode(0o644)).expect("the file has this owner");
    let arguments = ["api-keys", "create", "billing", "--read", "*"];
    let mut command = ferry_command(&arguments);
    command.env("FERRY_SERVER", cluster.client(1).base()).stdout(file);
    assert!(command.status().expect("the executable can be started").success());
    assert!(fs::read_to_string(&path).expect("the file was written").starts_with("ferry_"));
    let access = fs::metadata(&path).expect("the file was written").permissions();
    assert_eq!(access.mode() & 0o777, 0o600);
}

#[tokio::test]
async fn workflows_are_submitted_shown_and_cancelled() {
    let cluster = Cluster::start(1).await;
    let submit = json!({"tasks": [
        {"ref": "a", "queue": "mail", "payload": 1},
        {"ref": "b", "queue": "post", "payload": 2, "depends_on": ["a"]},
    ]});
    let base = cluster.client(1).base().to_owned();
    let run = |arguments: &[&str], stdin: &str| ferry(&base, arguments, stdin);
    let id = run(&["workflows", "submit", "-"], &submit.to_string()).ok().stdout;
    let id = id.trim();
    let shown = run(&["workflows", "show", id], "").ok().stdout;
    let rows: Vec<Vec<_>> = shown.lines().map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(rows[0][..3], [id, "running:", "0"]);
    assert_eq!(rows[2], ["a", "t1", "mail", "ready", "0", "-"]);
    assert_eq!(rows[3], ["b", "t2", "post", "blocked", "0", "a"]);
    let listed = run(&["workflows"], "").ok().stdout;
    let row: Vec<_> = listed.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!([row[0], row[1], row[3], row[4]], [id, "running", "2", "0"]);
    let cancelled = one(&run(&["workflows", "cancel", id, "--json"], "").ok().json_lines());
    assert_eq!(cancelled["state"], "cancelled");
    let rejected = run(&["workflows", "submit", "-"], r#"{"tasks": [{"ref": "a"}]}"#);
    assert_eq!(rejected.code, Some(1));
    assert!(rejected.stderr.contains("`tasks[0].queue` is required"), "{}", rejected.stderr);
}

#[tokio::test]
async fn a_forecast_is_printed() {
    let cluster = Cluster::start(1).await;
    let run = |arguments: &[&str]| ferry(cluster.client(1).base(), arguments, "").ok();
    run(&["enqueue", "mail", "1"]);
    let flags = ["forecast", "mail", "--slo-ms", "5000", "--workers", "3"];
    let forecast = one(&run(&[&flags[..], &["--json"]].concat()).json_lines());
    assert_eq!((&forecast["slo_ms"], &forecast["workers"]), (&json!(5_000), &json!(3)));
    let text = run(&flags).stdout;
    for line in ["workers         3", "workers needed  1", "mean wait       -"] {
        assert!(text.lines().any(|other| other == line), "{line} is not in\n{text}");
    }
    let rejected = ferry(cluster.client(1).base(), &["forecast", "mail", "--workers", "0"], "");
    assert_eq!(rejected.code, Some(1), "{}", rejected.stderr);
}

#[tokio::test]
async fn enqueue_accepts_keys_locks_and_dependencies() {
    let cluster = Cluster::start(1).await;
    let server = cluster.client(1).base().to_owned();
    let first = ferry(&server, &["enqueue", "mail", "1"], "").ok().stdout.trim().to_owned();
    let flags = "--key ann --lock smtp --lock disk --unique welcome --unique-ms 5000 --depends-on";
    let flags: Vec<&str> =
        flags.split(' ').chain([&*first, "--run-on-dependency-failure"]).collect();
    let arguments = [&["enqueue", "mail", "2", "--json"][..], &flags].concat();
    let task = one(&ferry(&server, &arguments, "").ok().json_lines());
    let expected = json!({
        "key": "ann", "locks": ["disk", "smtp"], "unique": {"key": "welcome", "until": 5_000},
        "depends_on": [first], "on_dependency_failure": "run", "state": "blocked",
    });
    for (field, value) in expected.as_object().expect("the value is an object") {
        assert_eq!(&task[field], value, "{field} of {task}");
    }
    let again = ferry(&server, &["enqueue", "mail", "3", "--unique", "welcome"], "");
    assert_eq!(again.code, Some(1), "{}", again.stderr);
    let lines = ferry(&server, &["enqueue", "mail", "-", "--unique", "one"], "1\n2\n");
    assert!(lines.stderr.contains("--unique"), "{}", lines.stderr);
    assert_eq!(lines.code, Some(1), "{}", lines.stderr);
}

#[tokio::test]
async fn a_failed_command_nacks_its_task_with_the_end_of_stderr() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1, "max_attempts": 1})).await;
    let script = "echo $FERRY_TASK_ID $FERRY_QUEUE $FERRY_ATTEMPT >&2; exit 3";
    let worker = ["work", "mail", "--drain", "--", "sh", "-c", script];
    ferry(client.base(), &worker, "").ok();
    let task = client.task(&id).await;
    assert_eq!(task["state"], "dead");
    let error = text(&task["last_error"]);
    assert!(error.contains(&format!("{id} mail 1")), "{error}");
}

#[tokio::test]
async fn a_running_command_is_stopped_when_its_task_is_cancelled() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let server = cluster.client(2).base().to_owned();
    let worker = tokio::task::spawn_blocking(move || {
        let arguments = ["work", "mail", "--drain", "--lease-ms", "900", "--", "sleep", "600"];
        ferry(&server, &arguments, "")
    });
    client.wait_for_state(&id, "leased").await;
    client.delete(&format!("/v1/tasks/{id}")).await.expect(200);
    let ran = worker.await.expect("a worker does not panic").ok();
    assert!(ran.stderr.contains("cancelled"), "{}", ran.stderr);
    let task = client.task(&id).await;
    assert_eq!((&task["state"], task.get("lease")), (&json!("cancelled"), None));
}

#[tokio::test]
async fn a_running_command_is_stopped_at_its_time_limit() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let run = |line: &str| ferry(client.base(), &line.split(' ').collect::<Vec<_>>(), "").ok();
    run("queues put mail --time-limit-ms 5m --max-lost-leases 7");
    let settings = client.queue("mail").await["settings"].clone();
    let limits = (&settings["time_limit_ms"], &settings["max_lost_leases"]);
    assert_eq!(limits, (&json!(300_000), &json!(7)));
    let options = "--time-limit-ms 1s --max-attempts 1 --max-lost-leases 0";
    let id = run(&format!("enqueue mail 1 {options}")).stdout.trim().to_owned();
    let worker = run("work mail --drain -- sleep 600");
    assert!(worker.stderr.contains("time limit"), "{}", worker.stderr);
    assert_eq!(client.state(&id).await, "dead");
    for command in [format!("tasks history {id}"), "failures --queue mail".into()] {
        let shown = run(&command).stdout;
        assert!(shown.contains("time limit exceeded"), "{shown}");
    }
}

#[tokio::test]
async fn exit_codes_distinguish_rejections_from_usage_errors() {
    let cluster = Cluster::start(1).await;
    let server = cluster.client(1).base().to_owned();
    let cases: [(&[&str], i32, &str); 7] = [
        (&["ack", "l99.1"], 1, "l99.1"),
        (&["tasks", "show", "t99"], 1, "t99"),
        (&["queues", "show", "none"], 1, "none"),
        (&["dequeue", "none"], 1, "none"),
        (&["frobnicate"], 2, "frobnicate"),
        (&["enqueue"], 2, "QUEUE"),
        (&["serve", "--config", "/nowhere/ferry.toml"], 1, "/nowhere/ferry.toml"),
    ];
    for (arguments, code, word) in cases {
        let ran = ferry(&server, arguments, "");
        assert_eq!(ran.code, Some(code), "ferry {arguments:?}: {}", ran.stderr);
        assert!(ran.stderr.contains(word), "ferry {arguments:?}: {}", ran.stderr);
        assert!(ran.stdout.is_empty(), "an error must not be printed to stdout: {}", ran.stdout);
        assert!(!ran.stderr.contains("backtrace"), "{}", ran.stderr);
    }
    let unreachable = ferry("http://127.0.0.1:9", &["queues"], "");
    assert_eq!(unreachable.code, Some(1), "{}", unreachable.stderr);
    assert_eq!(unreachable.stderr.trim_end().lines().count(), 1, "{}", unreachable.stderr);
}

fn one(lines: &[Value]) -> Value {
    let [line] = lines else { panic!("expected one line, got {lines:?}") };
    line.clone()
}

fn text(value: &Value) -> String {
    value.as_str().map(str::to_owned).unwrap_or_else(|| value.to_string())
}
