//! Flips bits in every file of a real node. The node must report the damage or be unaffected by it.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use ferry_tests::{Cluster, files_under, rounds, wait};
use serde_json::{Value, json};

/// Starts the node. Returns all its tasks, or the message with which it stops.
async fn start_and_read(cluster: &mut Cluster) -> Result<Value, String> {
    let (client, printed) = (cluster.client(1), cluster.node(1).log().len());
    cluster.node(1).start();
    let get = async |path| {
        let answer = client.request("GET", path).attempt().await.ok()?;
        (answer.status == 200).then_some(answer.body)
    };
    wait::for_value("the tasks or an error", wait::TIMEOUT, async || {
        if !cluster.node(1).is_running() {
            return Some(Err(cluster.node(1).log()[printed..].to_owned()));
        }
        // The digest reads every row.
        get("/v1/cluster/digest").await?;
        get("/v1/tasks?queue=mail&limit=1000").await.map(Ok)
    })
    .await
}

#[tokio::test]
async fn damaged_data_is_never_served() {
    let cluster = Cluster::builder(1).setting("heartbeat_ms", 20).setting("election_min_ms", 50);
    let mut cluster = cluster.setting("election_max_ms", 400).start().await;
    let (client, data_dir) = (cluster.client(1), cluster.node(1).data_dir());
    client.enqueue_many("mail", 200).await;
    client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
    client.enqueue_many("mail", 200).await;
    cluster.node(1).kill();
    let read = |(path, _): (PathBuf, _)| (fs::read(&path).expect("the file is readable"), path);
    let files: Vec<_> = files_under(&data_dir).into_iter().map(read).collect();
    let tasks = start_and_read(&mut cluster).await.expect("the files are not damaged yet");

    let (flips, mut reported) = (rounds(3) as usize, BTreeSet::new());
    for (content, path) in files.iter().filter(|(content, _)| !content.is_empty()) {
        let used = content.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        for flip in 1..=flips {
            if cluster.node(1).is_running() {
                cluster.node(1).kill();
            }
            fs::remove_dir_all(&data_dir).expect("the folder is writable");
            let (mut damaged, at) = (content.clone(), used * flip / flips);
            damaged[at] ^= 1 << (flip % 8);
            for (content, path) in files.iter().chain([&(damaged, path.clone())]) {
                let created = fs::create_dir_all(path.with_file_name(""));
                created.and_then(|()| fs::write(path, content)).expect("the folder is writable");
            }
            let place = format!("byte {at} of {}", path.display());
            match start_and_read(&mut cluster).await {
                Ok(found) => assert!(found == tasks, "{place} has changed the tasks"),
                Err(log) => {
                    let names_file = log.contains(&*data_dir.to_string_lossy());
                    assert!(names_file && !log.contains("panicked"), "{place}: {log}");
                    reported.insert(path.display().to_string());
                }
            }
        }
    }
    for kind in ["identity", "current", "newest", "1.log", "manifest", "MANIFEST", ".sst"] {
        assert!(reported.iter().any(|path| path.contains(kind)), "{kind} is not in {reported:?}");
    }
}
