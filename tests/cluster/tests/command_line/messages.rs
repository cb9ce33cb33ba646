//! Messages of `ferry` for empty results, failures and unreachable clusters.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use ferry_tests::{Cluster, Dev, RunningCommand, SecureCluster, ferry, ferry_command, wait};
use serde_json::{Value, json};

#[tokio::test]
async fn empty_lists_and_counts_are_reported() {
    let cluster = Cluster::start(1).await;
    let run = |arguments: &[&str], input: &str| ferry(cluster.client(1).base(), arguments, input);
    assert_eq!(run(&["enqueue", "mail", "-"], "one").ok().stderr, "enqueued 1 task in mail\n");
    assert_eq!(run(&["enqueue", "mail", "-"], "").ok().stderr, "enqueued 0 tasks in mail\n");
    let dead = run(&["tasks", "--queue", "mail", "--state", "dead"], "").ok();
    assert_eq!((dead.stdout.as_str(), dead.stderr.as_str()), ("", "no tasks match\n"));
    assert_eq!(run(&["workers"], "").ok().stderr, "no workers are registered or have tasks\n");

    let mistyped = run(&["tasks", "--queue", "mial", "--state", "dead"], "");
    assert_eq!(mistyped.code, Some(1));
    assert!(mistyped.stderr.contains("mial"), "{}", mistyped.stderr);
}

#[tokio::test]
async fn an_unreachable_cluster_is_reported_at_once_with_what_to_do() {
    let started_at = Instant::now();
    let message = "ferry: cannot reach http://127.0.0.1:1: connection refused; start a local \
                   cluster with `ferry dev`\n";
    for arguments in ["queues", "enqueue mail x", "enqueue mail -", "events"] {
        let arguments: Vec<_> = arguments.split(' ').collect();
        let failed = ferry("http://127.0.0.1:1", &arguments, "x");
        assert_eq!((failed.code, failed.stderr.as_str()), (Some(1), message), "{arguments:?}");
    }
    let several = ferry("http://127.0.0.1:1,http://localhost:1", &["queues"], "").stderr;
    assert!(several.starts_with("ferry: cannot reach any of the 2 nodes (http://"), "{several}");
    // The time limits of the requests are 70 seconds together.
    assert!(started_at.elapsed() < Duration::from_secs(20), "{:?}", started_at.elapsed());
}

#[tokio::test]
async fn a_worker_reports_an_unreachable_cluster_and_waits_for_it() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    cluster.node(1).kill();
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let log = folder.path().join("log");
    let mut command = ferry_command(&["work", "mail", "--", "cat"]);
    command.env("FERRY_SERVER", client.base());
    command.stderr(File::create(&log).expect("the folder is writable"));
    let worker = RunningCommand::with_streams(command);
    let message = async || fs::read_to_string(&log).expect("the log exists").contains("retrying");
    wait::until("the worker to report the failure", message).await;
    cluster.restart(1).await;
    client.wait_for_state(&id, "succeeded").await;
    worker.kill();
}

#[tokio::test]
async fn failures_of_tls_and_api_keys_say_what_to_do() {
    let (plain, secure) = (Cluster::start(1).await, SecureCluster::start(1).await);
    let other = SecureCluster::prepare(1);
    let run = |url: &str, cluster: &SecureCluster| {
        let authority = cluster.folder().join("client/authority.pem");
        let authority = authority.to_str().expect("the path is valid UTF-8");
        ferry(url, &["queues", "--timeout-ms", "500", "--authority", authority], "").stderr
    };
    let url = format!("https://{}", secure.host(1));
    let plain_url = plain.client(1).base().replace("http:", "https:");
    for (message, expected) in [
        (run(&url, &secure), "FERRY_API_KEY_FILE"),
        (run(&url, &other), "FERRY_AUTHORITY"),
        (run(&plain_url, &secure), "use a URL with http://"),
    ] {
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn a_chosen_time_limit_also_covers_the_wait_for_a_node_that_is_down() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    cluster.node(1).kill();
    let start = std::time::Instant::now();
    let ran = ferry(client.base(), &["queues", "--timeout-ms", "3s"], "");
    assert!(ran.stderr.contains("cannot reach"), "{}", ran.stderr);
    assert!(start.elapsed().as_secs() >= 2);
}

#[tokio::test]
async fn a_task_whose_ack_failed_is_not_counted_as_done() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1})).await;
    let pid = cluster.node(1).pid();
    // Kills the node, so that the worker cannot ack this task, and interrupts the worker.
    let command = format!("kill -9 {pid}; kill -INT $PPID");
    let arguments = ["work", "mail", "--timeout-ms", "500", "--", "sh", "-c", &command];
    let ran = ferry(client.base(), &arguments, "");
    assert!(ran.stderr.contains("0 done, 0 failed"), "{}", ran.stderr);
    assert!(ran.stderr.contains("1 task finished without confirmation"), "{}", ran.stderr);
}

#[tokio::test]
async fn a_failed_start_leaves_no_cluster_behind() {
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let data = folder.path().join("data");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let port = listener.local_addr().expect("the listener is bound").port().to_string();
    let start = [
        "dev",
        "--http-port",
        &port,
        "--data-dir",
        data.to_str().expect("the path is valid UTF-8"),
    ];
    let failed = ferry("", &start, "");
    assert_eq!(failed.code, Some(1));
    assert!(failed.stderr.contains(&port), "{}", failed.stderr);
    assert!(!data.join("layout.json").exists(), "the folder contains a cluster that never ran");
}

#[tokio::test]
async fn a_killed_dev_node_can_be_started_again_at_once() {
    let dev = Dev::start(1).await;
    for _ in 0..5 {
        let status = dev.status(1).await.expect("the node answers");
        let pid = status.body["nodes"][0]["pid"].as_i64().expect("a node has a process");
        let pid =
            nix::unistd::Pid::from_raw(i32::try_from(pid).expect("process ids are 32-bit numbers"));
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).expect("the process exists");
        dev.node_command("start", 1).ok();
        dev.wait_ready(1).await;
    }
}

#[tokio::test]
async fn a_schedule_sets_the_type_of_its_tasks() {
    let cluster = Cluster::start(1).await;
    let put = ["schedules", "put", "digest", "--queue", "mailer", "--every-ms", "3000"];
    let put = [&put[..], &["--type", "jobs:digest", r#"{"hello": 1}"#, "--json"]].concat();
    let put = ferry(cluster.client(1).base(), &put, "").ok().json_lines();
    assert_eq!(put[0]["task"]["type"], "jobs:digest");
}

#[tokio::test]
async fn a_put_keeps_the_settings_that_it_is_not_given() {
    let cluster = Cluster::start(1).await;
    let run = |line: &str| {
        let arguments: Vec<&str> = line.split(' ').collect();
        ferry(cluster.client(1).base(), &arguments, "").ok()
    };
    let put = "queues put pay --max-attempts 3 --max-tasks 10 --retry-initial-ms 500 --fair";
    assert_eq!(run(put).stderr, "");
    assert_eq!(run("queues set pay --rate 20 --fair=false --reset max-tasks").stderr, "");
    let settings = cluster.client(1).queue("pay").await["settings"].clone();
    assert_eq!((&settings["max_attempts"], &settings["fair"]), (&json!(3), &json!(false)));
    assert_eq!(
        (&settings["rate"]["per_second"], &settings["max_tasks"]),
        (&json!(20.0), &Value::Null)
    );
    assert_eq!(run("queues put pay --max-attempts 5").stderr, "");
    let mut expected = settings;
    expected["max_attempts"] = json!(5);
    assert_eq!(cluster.client(1).queue("pay").await["settings"], expected);
}
