//! Commands that operators need in an incident.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use ferry_tests::{Cluster, RunningCommand, ferry, ferry_command, wait};
use serde_json::{Value, json};

/// Starts `ferry` with its output in a file.
fn start(server: &str, arguments: &[&str], output: &Path) -> RunningCommand {
    let mut command = ferry_command(arguments);
    let file = File::create(output).expect("the folder is writable");
    command.env("FERRY_SERVER", server).stdout(file.try_clone().expect("a file can be duplicated"));
    command.stderr(file);
    RunningCommand::with_streams(command)
}

async fn wait_for_output(output: &Path, expected: &str) {
    let has_output = async || fs::read_to_string(output).expect("it exists").contains(expected);
    wait::until(&format!("the output to contain {expected:?}"), has_output).await;
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[tokio::test]
async fn tables_of_tasks_show_what_matters_in_each_state() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let run = |arguments: &[&str]| ferry(client.base(), arguments, "").ok().stdout;
    for task_type in ["send", "print"] {
        let task = json!({"payload": 1, "type": task_type, "max_attempts": 1});
        client.enqueue("mail", task).await;
    }
    let lease = run(&["dequeue", "mail", "--worker", "w-a", "--json"]);
    let lease: Value = serde_json::from_str(&lease).expect("it is JSON");
    let lease = lease["lease"]["id"].as_str().expect("a leased task has a lease");
    run(&["nack", lease, "--error", "ValueError: no route\n  at send\n"]);
    run(&["dequeue", "mail", "--worker", "w-b", "--lease-ms", "1h"]);

    let dead = run(&["tasks", "list", "--queue", "mail", "--state", "dead"]);
    let rows: Vec<_> = dead.lines().map(words).collect();
    assert_eq!(rows[0], ["TASK", "QUEUE", "TYPE", "ATTEMPT", "AGE", "ERROR"]);
    assert_eq!((rows[1][2], &rows[1][5..]), ("send", &["ValueError:", "no", "route"][..]));
    let leased = run(&["tasks", "--state", "leased"]);
    let rows: Vec<_> = leased.lines().map(words).collect();
    assert_eq!(rows[0][4..7], ["AGE", "WORKER", "LEASE"]);
    assert_eq!((rows[1][2], rows[1][5]), ("print", "w-b"));

    let pages = run(&["tasks", "--limit", "1", "--all"]);
    assert_eq!(pages.matches("TASK").count(), 1, "{pages}");
    assert_eq!(pages.lines().count(), 3, "{pages}");
}

#[tokio::test]
async fn events_are_followed_through_a_killed_node() {
    let mut cluster = Cluster::start(3).await;
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let output = folder.path().join("events");
    let follower = cluster.others(cluster.leader().await)[0];
    let survivor = cluster.client(cluster.others(follower)[0]);
    survivor.put_queue("mail", json!({})).await;
    let arguments = ["events", "--queue", "mail"];
    let events = start(cluster.client(follower).base(), &arguments, &output);
    wait_for_output(&output, "TIME").await;
    let first = survivor.enqueue("mail", json!({"payload": 1})).await;
    wait_for_output(&output, &first).await;
    cluster.node(follower).kill();
    let second = survivor.enqueue("mail", json!({"payload": 2})).await;
    wait_for_output(&output, &second).await;
    let lease = survivor.dequeue_one("mail", 60_000).await;
    survivor.settle(&lease.id, "nack", json!({"error": "no route"})).await.expect(200);
    wait_for_output(&output, "no route").await;
    events.kill();
    let text = fs::read_to_string(&output).expect("it exists");
    assert_eq!(text.matches("enqueued").count(), 2, "{text}");
}

#[tokio::test]
async fn stale_reads_need_no_majority() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1})).await;
    let run = |arguments: &[&str]| ferry(client.base(), arguments, "");
    wait::until("node 1 to have the task", async || {
        run(&["queues", "--stale"]).ok().stdout.contains("mail")
    })
    .await;
    cluster.node(2).kill();
    cluster.node(3).kill();
    for arguments in ["queues", "tasks", "tasks show t1", "tasks history t1", "workers", "cluster"]
    {
        let arguments: Vec<_> = arguments.split(' ').chain(["--stale"]).collect();
        run(&arguments).ok();
    }
    assert!(run(&["tasks", "--stale"]).ok().stdout.contains("mail"));
    assert_eq!(run(&["queues", "--timeout-ms", "300"]).code, Some(1));
}

#[tokio::test]
async fn commands_know_their_task_and_end_at_the_time_limit() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let labels = json!({"team-name": "blue"});
    let task = json!({"payload": 1, "type": "send", "labels": labels, "max_attempts": 1});
    let done = client.enqueue("mail", task.clone()).await;
    let script = "echo $FERRY_TYPE $FERRY_LABEL_TEAM_NAME $FERRY_DEADLINE";
    let work = ["work", "mail", "--drain", "--timeout", "1h", "--", "sh", "-c", script];
    ferry(client.base(), &work, "").ok();
    let result = client.task(&done).await["result"].as_str().map(str::to_owned);
    let result = result.expect("the result is text");
    assert!(result.starts_with("send blue 20") && result.ends_with('Z'), "{result}");

    let hung = client.enqueue("mail", task).await;
    let work = ["work", "mail", "--drain", "--timeout", "200ms", "--", "sleep", "600"];
    ferry(client.base(), &work, "").ok();
    let task = client.task(&hung).await;
    assert_eq!(task["state"], "dead");
    assert_eq!(task["last_error"], "killed after the time limit of 0.2 seconds");
}

#[tokio::test]
async fn running_commands_show_their_progress_and_their_log() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let finish = folder.path().join("finish");
    let script = format!(
        "echo started >&2; echo 40 > $FERRY_PROGRESS; \
         until [ -e {} ]; do sleep 0.02; done; echo finished",
        finish.display()
    );
    let id = client.enqueue("mail", json!({"payload": 1, "lease_ms": 1_000})).await;
    let work = ["work", "mail", "--slots", "1", "--drain", "--", "sh", "-c", &script];
    let worker = RunningCommand::start(client.base(), &work);
    let has_progress = async || client.task(&id).await["report"]["progress"] == 40;
    wait::until("the progress of the running command", has_progress).await;
    let run = |arguments: &[&str]| ferry(client.base(), arguments, "").ok().stdout;
    let leased = run(&["tasks", "--state", "leased"]);
    let rows: Vec<_> = leased.lines().map(words).collect();
    assert_eq!((rows[0][7], rows[1][7]), ("PROGRESS", "40"), "{leased}");
    assert!(run(&["tasks", "show", &id]).contains("\"started\"\n"));
    fs::write(&finish, "").expect("the folder is writable");
    worker.wait().await.ok();
    let task = client.task(&id).await;
    assert_eq!((&task["state"], &task["result"]), (&json!("succeeded"), &json!("finished")));
    assert_eq!(task["report"]["progress"], 40);
    assert_eq!(task["report"]["log"], json!(["started", "finished"]));
}

#[tokio::test]
async fn an_interrupted_enqueue_reports_where_to_continue() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let output = folder.path().join("log");
    let (reader, mut writer) = std::io::pipe().expect("a pipe can be created");
    let mut command = ferry_command(&["enqueue", "mail", "-"]);
    command.env("FERRY_SERVER", client.base()).stdin(reader);
    command.stderr(File::create(&output).expect("the folder is writable"));
    let enqueue = RunningCommand::with_streams(command);
    writer.write_all(b"one\n\nthree\n").expect("the command reads");
    client.put_queue("mail", json!({})).await;
    wait::until("both tasks", async || client.count("mail", "ready").await == 2).await;
    enqueue.interrupt();
    assert_eq!(enqueue.wait().await.code, Some(1));
    let message = "enqueued 2 tasks in mail\n\
                   to continue, repeat the command with --skip 2\n\
                   ferry: interrupted\n";
    assert_eq!(fs::read_to_string(&output).expect("it exists"), message);
}

#[test]
fn shells_can_complete_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = ferry("", &["completions", shell], "").ok().stdout;
        assert!(script.contains("history") && script.contains("redrive"), "{shell}");
    }
}
