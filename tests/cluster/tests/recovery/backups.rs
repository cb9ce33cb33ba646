//! A backup is consistent, does not disturb the cluster, and never looks complete unless it is.

use std::fs;
use std::io::{self, Read};
use std::process::Stdio;
use std::time::Duration;

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{
    Client, Cluster, RunningCommand, SecureCluster, Workload, ferry, ferry_command, millis,
};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::fixtures::{
    assert_has, assert_refused, backup, command, confirmed, enqueue_noise, inspect, run,
    single_node, text,
};

const BACKUP: &str = "/v1/cluster/backup";
const METRIC: &str = "ferry_last_backup_at_seconds";
/// 24 MB, which is more than the buffers between a node and a client hold.
const LARGE_TASKS: usize = 120;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_comes_from_a_follower_and_has_the_digest_of_its_index() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (client, follower) = (cluster.client(leader), cluster.client(cluster.others(leader)[0]));
    let term = client.get("/v1/cluster").await.body["term"].as_u64().expect("there is a term");
    let load = Workload::new(&cluster, "mail").start();
    load.wait_for_enqueues(150).await;

    let (file, before) = (cluster.folder().join("backup.ferry"), confirmed(load.history()));
    ferry(client.base(), &["backup", text(&file)], "").ok();
    assert_ne!(inspect(&file)["node"], leader);

    // A node may pass the index before the request arrives.
    let (digest, bytes) = wait::for_value("both at one index", TIMEOUT, async || {
        let index = client.get("/v1/queues").await.index() + 50;
        let digest = client.request("GET", &format!("/v1/cluster/digest?index={index}"));
        let backup = follower.request("GET", &format!("{BACKUP}?index={index}"));
        let (digest, backup) = tokio::join!(digest.send(), backup.download());
        let are_taken = digest.status == 200 && backup.status() == 200;
        are_taken.then_some((digest.body, backup.bytes().await.expect("it is complete")))
    })
    .await;
    let at_index = cluster.folder().join("at-index.ferry");
    fs::write(&at_index, bytes).expect("the folder is writable");
    let report = inspect(&at_index);
    assert_eq!((&report["index"], &report["digest"]), (&digest["index"], &digest["digest"]));
    load.wait_for_enqueues(20).await;
    assert_eq!(client.get("/v1/cluster").await.body["term"], term);
    drop(load);

    let mut new = single_node().prepare();
    run(&mut command("restore", &file, &mut new, 1)).ok();
    new.restart(1).await;
    assert_has(&new.client(1), &before).await;
}

#[tokio::test]
async fn the_metric_shows_the_last_complete_backup_and_a_stale_one_needs_no_leader() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", 10).await;
    assert_refused(&ferry(client.base(), &["backup", "/dev/full"], ""), "No space left");
    client.queue("mail").await;
    assert_eq!(client.metric(METRIC).await, 0.0);

    let (reader, writer) = io::pipe().expect("a pipe can be created");
    let mut take = ferry_command(&["backup", "-", "--server", client.base()]);
    take.stdout(writer);
    let take = RunningCommand::with_streams(take);
    let report = run(ferry_command(&["inspect", "-", "--json"]).stdin(reader)).ok().json_lines();
    take.wait().await.ok();
    assert_eq!(report[0]["tasks"], 10);
    let seconds = (millis(&report[0]["time"]) / 1_000) as f64;
    for _ in 0..2 {
        for client in cluster.ids().into_iter().map(|id| cluster.client(id)) {
            wait::until("the metric", async || client.metric(METRIC).await == seconds).await;
        }
        cluster.kill_all();
        cluster.start_all();
        cluster.wait_all_ready().await;
    }

    client.queue("mail").await;
    cluster.node(2).kill();
    cluster.node(3).kill();
    let is_alone = async || client.get("/v1/cluster").await.body["leader"].is_null();
    wait::until("node 1 to have no leader", is_alone).await;
    let file = cluster.folder().join("stale.ferry");
    let output = ferry(client.base(), &["backup", text(&file), "--timeout-ms", "300"], "");
    assert_refused(&output, "leader");
    assert!(!file.exists());
    ferry(client.base(), &["backup", text(&file), "--stale"], "").ok();
    assert_eq!(inspect(&file)["tasks"], 10);
    assert_eq!(client.metric(METRIC).await, seconds);
}

#[tokio::test]
async fn a_backup_needs_the_permission_admin() {
    let mut cluster = SecureCluster::start(3).await;
    let mut create = vec!["api-keys", "create", "app"];
    create.extend(["--read", "*", "--produce", "*", "--consume", "*", "--manage", "*"]);
    let secret = cluster.run(&[1], &create).ok().stdout;
    let (key, file) = (cluster.folder().join("app.key"), cluster.folder().join("backup.ferry"));
    fs::write(&key, &secret).expect("the folder is writable");
    assert_refused(&cluster.run_with(&[1], Some(&key), &["backup", text(&file)]), "admin");
    assert_refused(&cluster.run_with(&[1], None, &["backup", text(&file)]), "API key");
    assert!(!file.exists());
    let client = cluster.client(1, secret.trim());
    client.get(BACKUP).await.expect_problem(403, "forbidden");
    let stored = json!({"taken_at": "2026-01-01T00:00:00Z"});
    client.post(BACKUP, stored).await.expect_problem(403, "forbidden");

    let leader = cluster.run(&[1], &["cluster", "--json"]).ok().json_lines()[0]["leader"].as_u64();
    let leader = leader.expect("there is a leader");
    cluster.run(&[leader], &["backup", text(&file)]).ok();
    assert_ne!(inspect(&file)["node"], leader);

    // The certificates and the keys of the old cluster work in the new one.
    for id in 1..=3 {
        cluster.node(id).kill();
        cluster.node(id).wipe();
    }
    let config = cluster.node(2).config();
    run(&mut ferry_command(&["restore", text(&file), "--config", text(&config)])).ok();
    let (node, client) = (cluster.node(2).log().len(), cluster.client(3, secret.trim()));
    cluster.node(2).start();
    wait::until("node 2", async || cluster.node(2).log()[node..].contains("node started")).await;
    cluster.node(1).start();
    cluster.node(3).start();
    wait::until("node 3 to accept the key", async || {
        let answer = client.request("GET", "/v1/queues").attempt().await;
        answer.is_ok_and(|answer| answer.status == 200)
    })
    .await;
}

/// Starts a proxy that passes the first megabyte from the node, and the rest once `true` is sent.
async fn slow_proxy(node: &Client) -> (String, watch::Sender<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let address = node.base().trim_start_matches("http://").to_owned();
    let (open, is_open) = watch::channel(false);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(node) = TcpStream::connect(&address).await else { continue };
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_node, mut to_node) = node.into_split();
            let mut is_open = is_open.clone();
            tokio::spawn(async move { copy(&mut from_client, &mut to_node).await });
            tokio::spawn(async move {
                copy(&mut (&mut from_node).take(1 << 20), &mut to_client).await?;
                let _ = is_open.wait_for(|is_open| *is_open).await;
                copy(&mut from_node, &mut to_client).await?;
                to_client.shutdown().await
            });
        }
    });
    (url, open)
}

#[tokio::test]
async fn an_interrupted_backup_never_looks_complete() {
    let mut cluster = single_node().start().await;
    // A killed command leaves its temporary file, which the next one replaces.
    let partial = cluster.folder().join("backup.ferry.partial");
    fs::write(&partial, [7; 100_000]).expect("the folder is writable");
    let (client, file) = (cluster.client(1), backup(&cluster));
    assert_eq!(inspect(&file)["tasks"], 0);
    assert!(!partial.exists());
    let (older, seconds) = (fs::read(&file).expect("it exists"), client.metric(METRIC).await);
    enqueue_noise(&client, LARGE_TASKS).await;
    let (proxy, open) = slow_proxy(&client).await;
    let begin = async || {
        let command = RunningCommand::start(&proxy, &["backup", text(&file)]);
        let has_begun = async || fs::metadata(&partial).is_ok_and(|file| file.len() > 500_000);
        wait::until("a part of the backup", has_begun).await;
        command
    };
    let assert_unchanged = || {
        assert!(fs::read(&file).is_ok_and(|bytes| bytes == older), "the older backup has changed");
        assert!(!partial.exists());
    };

    let interrupted = begin().await;
    let second = RunningCommand::start(client.base(), &["backup", text(&file)]);
    assert_refused(&second.wait().await, "another process");
    interrupted.interrupt();
    assert_refused(&interrupted.wait().await, "interrupted");
    assert_unchanged();

    // The reader of a pipe leaves, or it stops reading and the user presses Ctrl-C.
    for leaves in [true, false] {
        let (mut reader, writer) = io::pipe().expect("a pipe can be created");
        let mut command = ferry_command(&["backup", "-", "--server", client.base()]);
        command.stdout(writer).stderr(Stdio::piped());
        let command = RunningCommand::with_streams(command);
        reader.read_exact(&mut [0; 4_096]).expect("the backup begins");
        match leaves {
            true => drop(reader),
            false => command.interrupt(),
        }
        assert_refused(&command.wait().await, if leaves { "Broken pipe" } else { "interrupted" });
    }
    assert_eq!(client.metric(METRIC).await, seconds);

    let (cut, unread) = (begin().await, client.request("GET", BACKUP).download().await);
    assert_eq!(unread.status(), 200);
    cluster.node(1).kill();
    open.send_replace(true);
    assert_refused(&cut.wait().await, "the backup was interrupted");
    assert_unchanged();
    assert!(unread.bytes().await.is_err(), "the response looks complete");

    // A client that does not read delays neither writes nor the end of the node.
    cluster.restart(1).await;
    let unread = client.request("GET", BACKUP).download().await;
    assert_eq!(unread.status(), 200);
    client.enqueue_many("mail", 10).await;
    client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
    cluster.node(1).terminate();
    assert!(cluster.node(1).wait_exit(Duration::from_secs(15)).await.success());
    assert!(unread.bytes().await.is_err(), "the response looks complete");
}
