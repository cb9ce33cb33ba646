//! `ferry work` runs tasks as a registered worker, and can be interrupted and restarted.

use std::fs;
use std::time::Duration;

use ferry_tests::{Client, Cluster, RunningCommand, SecureCluster, ferry, wait};
use serde_json::json;

/// Starts `ferry work QUEUES... --worker NAME OPTIONS -- sh -c SCRIPT`.
fn start_worker(
    client: &Client,
    queues: &[&str],
    name: &str,
    options: &[&str],
    script: &str,
) -> RunningCommand {
    let named = ["--worker", name];
    let command = ["--", "sh", "-c", script];
    RunningCommand::start(client.base(), &[&["work"], queues, &named, options, &command].concat())
}

async fn until_done(client: &Client, queue: &str, count: u64) {
    wait::until("tasks to be done", async || client.count(queue, "succeeded").await >= count).await;
}

#[tokio::test]
async fn an_interrupted_worker_uses_no_attempt() {
    const TASKS: u64 = 3_000;
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    for (queue, assign) in [("assigned", "least_loaded"), ("pulled", "pull")] {
        client.put_queue(queue, json!({"assign": assign, "max_lost_leases": 1})).await;
        client.enqueue_many(queue, usize::try_from(TASKS).expect("the number is small")).await;
        for _ in 0..6 {
            let done = client.count(queue, "succeeded").await;
            let worker = start_worker(&client, &[queue], "w", &["--slots", "16"], "true");
            until_done(&client, queue, done + 30).await;
            worker.interrupt();
            worker.wait().await.ok();
            // A worker that polls is listed for a moment after its last poll.
            assert_ne!(client.get("/v1/workers/w").await.body["registered"], true);
            let counts = client.queue(queue).await["counts"].clone();
            let count = |state: &str| counts[state].as_u64().unwrap_or(0);
            assert_eq!(count("ready") + count("succeeded"), TASKS, "{queue}: {counts}");
            assert!(count("ready") > 0, "{queue}: the worker was not under load");
        }
    }
}

#[tokio::test]
async fn a_restarted_worker_replaces_its_registration() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("video", json!({"assign": "best_fit"})).await;
    client.put_queue("audio", json!({"assign": "best_fit"})).await;
    let options = ["--slots", "2", "--labels", "zone=a", "--session-ms", "600000"];
    let first = start_worker(&client, &["video"], "w", &options, "true");
    client.enqueue("video", json!({"payload": 1})).await;
    until_done(&client, "video", 1).await;
    ferry(client.base(), &["workers", "drain", "w"], "").ok();
    first.kill();
    let options = ["--slots", "3", "--resources", "gpu=1", "--labels", "zone=b"];
    let second = start_worker(&client, &["audio"], "w", &options, "true");
    let task = json!({"payload": 1, "resources": {"gpu": 1}, "selector": {"zone": "b"}});
    client.enqueue("audio", task).await;
    until_done(&client, "audio", 1).await;
    let worker = client.get("/v1/workers/w").await.expect(200);
    for (field, value) in [
        ("queues", json!(["audio"])),
        ("slots", json!(3)),
        ("labels", json!({"zone": "b"})),
        ("session_ms", json!(10_000)),
        ("draining", json!(false)),
    ] {
        assert_eq!(worker[field], value, "{field}");
    }
    second.interrupt();
    second.wait().await.ok();
}

#[tokio::test]
async fn an_interrupted_worker_keeps_its_session_until_its_last_task_ends() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(cluster.others(leader)[0]);
    client.put_queue("video", json!({"assign": "best_fit", "max_attempts": 1})).await;
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let file = folder.path().join("running");
    let script = format!("touch {0}; while [ -e {0} ]; do sleep 0.02; done", file.display());
    let id = client.enqueue("video", json!({"payload": 1})).await;
    let worker =
        start_worker(&client, &["video"], "w", &["--slots", "2", "--session-ms", "1000"], &script);
    // The task is leased before the worker receives it, and an idle worker would exit at once.
    wait::until("the command to start", async || file.exists()).await;
    worker.interrupt();
    let is_draining = async || {
        let worker = client.get("/v1/workers/w").await;
        worker.body["draining"] == true
    };
    wait::until("the worker to drain", is_draining).await;
    // Ends the assignment stream. A worker that is stopping does not open it again.
    cluster.node(leader).kill();
    wait::until("another node to lead", async || client.get("/v1/workers/w").await.status == 200)
        .await;
    wait::holds("the session", Duration::from_secs(4), async || {
        let worker = client.get("/v1/workers/w").await;
        match (worker.status, worker.body["load"]["slots"].as_u64()) {
            // There may be no leader for a moment.
            (200, Some(1)) | (503 | 504, _) => Ok(()),
            _ => Err(worker.text),
        }
    })
    .await;
    fs::remove_file(&file).expect("the file exists");
    worker.wait().await.ok();
    let task = client.task(&id).await;
    assert_eq!((&task["state"], &task["attempt"]), (&json!("succeeded"), &json!(1)));
}

#[tokio::test]
async fn a_registered_worker_also_dequeues_within_its_capacity() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("assigned", json!({"assign": "least_loaded"})).await;
    client.put_queue("pulled", json!({})).await;
    for queue in ["assigned", "pulled"] {
        for number in 0..20 {
            let task = json!({"payload": number, "resources": {"gpu": 1}});
            client.enqueue(queue, task).await;
        }
    }
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    // Each command prints the number of commands that are running.
    let script = format!(
        "mkdir {0}/$FERRY_TASK_ID; ls {0} | wc -l; sleep 0.05; rmdir {0}/$FERRY_TASK_ID",
        folder.path().display()
    );
    let options = ["--slots", "3", "--resources", "gpu=2", "--drain"];
    let worker = start_worker(&client, &["assigned", "pulled"], "w", &options, &script);
    worker.wait().await.ok();
    let tasks = client.all_pages("/v1/tasks", "tasks", "").await;
    assert_eq!(tasks.len(), 40);
    for task in tasks {
        assert_eq!((&task["state"], &task["attempt"]), (&json!("succeeded"), &json!(1)), "{task}");
        let id = task["id"].as_str().expect("a task has an id");
        let result = client.task(id).await["result"].as_u64();
        assert!(matches!(result, Some(1..=2)), "{result:?} commands shared two GPUs");
    }
}

#[tokio::test]
async fn a_registered_worker_cannot_drain_an_unknown_queue() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let options = ["--slots", "2", "--drain"];
    let ran = start_worker(&client, &["none"], "w", &options, "true").wait().await;
    assert_eq!(ran.code, Some(1), "{}", ran.stderr);
    assert!(ran.stderr.contains("none"), "{}", ran.stderr);
    client.get("/v1/workers/w").await.expect_problem(404, "worker_not_found");
}

#[tokio::test]
async fn a_registered_worker_command_survives_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(cluster.others(leader)[0]);
    let server = client.base().to_owned();
    ferry(&server, &["queues", "put", "video", "--assign", "best_fit"], "").ok();
    let numbers: Vec<String> = (0..60).map(|number| number.to_string()).collect();
    let options = ["--resource", "gpu=1", "--select", "zone=a"];
    let enqueue = [&["enqueue", "video", "-"][..], &options].concat();
    ferry(&server, &enqueue, &numbers.join("\n")).ok();
    let worker = tokio::task::spawn_blocking(move || {
        let registered = ["--slots", "8", "--resources", "gpu=4", "--labels", "zone=a,disk=fast"];
        let named = ["work", "video", "--worker", "encoder", "--drain", "--json"];
        let command = ["--", "sh", "-c", "cat; sleep 0.1"];
        ferry(&server, &[&named[..], &registered, &command].concat(), "")
    });
    wait::until("some tasks to be done", async || {
        let worker = client.get("/v1/workers/encoder").await;
        if worker.status == 200 {
            let used = &worker.body["load"]["resources"]["gpu"];
            assert!(used.as_u64().unwrap_or(0) <= 4, "{}", worker.text);
        }
        client.count("video", "succeeded").await >= 10
    })
    .await;
    let list = ferry(client.base(), &["workers"], "").ok().stdout;
    assert!(
        list.contains("encoder") && list.contains("/4") && list.contains("disk=fast"),
        "{list}"
    );
    cluster.node(leader).kill();
    let ran = worker.await.expect("the worker does not panic").ok();
    let handled = ran.json_lines();
    let done = handled.iter().filter(|line| line["outcome"] == "done").count();
    assert_eq!(done, 60, "each command must run once: {}", ran.stderr);
    assert_eq!(client.count("video", "succeeded").await, 60);
    client.get("/v1/workers/encoder").await.expect_problem(404, "worker_not_found");
    assert_eq!(client.put("/v1/workers/w", json!({})).await.status, 201);
    ferry(client.base(), &["workers", "drain", "w"], "").ok();
    assert_eq!(client.get("/v1/workers/w").await.expect(200)["draining"], true);
    ferry(client.base(), &["workers", "delete", "w"], "").ok();
    assert_eq!(ferry(client.base(), &["workers", "show", "w"], "").code, Some(1));
}

#[tokio::test]
async fn a_worker_continues_while_its_key_and_the_authority_are_replaced() {
    const NODES: [u64; 3] = [1, 2, 3];
    let mut cluster = SecureCluster::start(3).await;
    let key = cluster.folder().join("worker.key");
    let create = ["api-keys", "create", "worker", "--consume", "mail"];
    fs::write(&key, cluster.run(&NODES, &create).ok().stdout).expect("the folder is writable");
    let worker = cluster.start_command(&NODES, &key, &["work", "mail", "--", "true"]);
    run_task(&cluster, &NODES, 1).await;

    let secret = cluster.run(&NODES, &["api-keys", "rotate", "worker"]).ok().stdout;
    fs::write(&key, secret).expect("the folder is writable");
    cluster.run(&NODES, &["api-keys", "rotate", "worker", "--finish"]).ok();
    run_task(&cluster, &NODES, 2).await;

    let steps: [&[&str]; 3] = [&["renew", "--new-authority"], &["renew"], &["renew", "--finish"]];
    for (done, step) in (3..).zip(steps) {
        cluster.setup(step).ok();
        // The worker has to open new connections.
        for id in NODES {
            cluster.node(id).kill();
            cluster.node(id).start();
        }
        run_task(&cluster, &NODES, done).await;
    }
    worker.interrupt();
    worker.wait().await.ok();
    // The permission `consume` is enough to find out that the queue is empty.
    cluster.run_with(&NODES, Some(&key), &["work", "mail", "--drain", "--", "true"]).ok();
}

/// Enqueues a task, and waits until `done` tasks have succeeded.
async fn run_task(cluster: &SecureCluster, nodes: &[u64], done: u64) {
    cluster.run(nodes, &["enqueue", "mail", "hello", "--timeout-ms", "30000"]).ok();
    wait::until("the task to be done", async || {
        let show = cluster.run(nodes, &["queues", "show", "mail", "--json"]);
        show.json_lines().first().is_some_and(|queue| queue["counts"]["succeeded"] == done)
    })
    .await;
}
