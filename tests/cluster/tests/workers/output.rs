//! The output of commands, and the lines that `ferry work` prints about them.

use ferry_tests::{Cluster, RunningCommand, ferry, ferry_command, wait};
use serde_json::{Value, json};

#[tokio::test]
async fn no_output_stops_the_worker_or_leaves_a_task_leased() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let labels = "a\0b\nFERRY_LABEL_A_B=z";
    let nested = format!("{}{}", "[".repeat(60), "]".repeat(60));
    let surrogate = r#"{"file": "caf\udce9"}"#;
    let numbers = (1..=30_000).map(|number| number.to_string()).collect::<Vec<_>>().join("\n");
    // Each payload is a script. `Err` contains a part of the error.
    let cases: [(String, Result<Value, &str>); 10] = [
        (format!("printf %s '{surrogate}'"), Ok(json!(surrogate))),
        (format!("echo '{nested}'"), Ok(json!(nested))),
        ("seq 30000".into(), Ok(json!(numbers))),
        (r"printf 'a\0b'; echo $FERRY_TYPE; env | grep _LABEL_".into(), Ok(json!(labels))),
        (format!("printf %s '{surrogate}' > $FERRY_PROGRESS; echo 1"), Ok(json!(1))),
        ("mkfifo $FERRY_PROGRESS; echo 2".into(), Ok(json!(2))),
        ("ln -s /dev/zero $FERRY_PROGRESS; echo 3".into(), Ok(json!(3))),
        (r"printf '\377'".into(), Err("not UTF-8")),
        ("cat /dev/zero".into(), Err("too large")),
        (r"head -c 3000000 /dev/zero >&2; printf '\377' >&2; exit 4".into(), Err("exit code 4")),
    ];
    for options in [["--concurrency", "3"], ["--slots", "3"]] {
        let mut ids = Vec::new();
        for (script, _) in &cases {
            let labels = json!({"a=b": "z", "c": "\0z", "d-e": "1", "d_e": "2"});
            let task =
                json!({"payload": script, "max_attempts": 1, "type": "x\0y", "labels": labels});
            ids.push(client.enqueue("mail", task).await);
        }
        let work = [&["work", "mail", "--drain"], &options[..], &["--", "sh"]].concat();
        let ran = RunningCommand::start(client.base(), &work).wait().await.ok();
        assert!(ran.stderr.ends_with("7 done, 3 failed\n"), "{}", ran.stderr);
        assert!(!ran.stderr.contains('\0'), "{:?}", ran.stderr);
        for (id, (script, expected)) in ids.iter().zip(&cases) {
            let task = client.task(id).await;
            match expected {
                Ok(result) => assert_eq!(&task["result"], result, "{script}"),
                Err(reason) => {
                    let error = task["last_error"].as_str().unwrap_or_default();
                    assert!(task["state"] == "dead" && error.contains(reason), "{script}: {error}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_worker_says_what_it_does_in_few_lines() {
    const TASKS: usize = 200;
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", TASKS).await;
    let work = ["work", "mail", "--drain", "--concurrency", "16", "--", "echo", "secret"];
    let ran = ferry(client.base(), &work, "").ok();
    assert!(ran.stderr.starts_with("ferry: serving mail, 16 tasks at a time;"), "{}", ran.stderr);
    assert!(ran.stdout.is_empty() && !ran.stderr.contains("secret"), "{}", ran.stderr);
    let lines = ran.stderr.lines().filter_map(|line| line.strip_suffix(" done"));
    let count = |line: &str| match line.strip_suffix(" more") {
        Some(more) => more.trim_start_matches("ferry: ").parse().expect("a number"),
        None => 1,
    };
    let counts: Vec<usize> = lines.map(count).collect();
    assert!(counts.len() < TASKS && counts.iter().sum::<usize>() == TASKS, "{}", ran.stderr);

    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let work = ["work", "mail", "--drain", "--quiet", "--no-result", "--", "printf", r"\377"];
    assert_eq!(ferry(client.base(), &work, "").ok().stderr, "1 done, 0 failed\n");
    assert_eq!(client.task(&id).await.get("result"), None);
}

#[tokio::test]
async fn a_command_sees_its_firing_and_is_not_stopped_by_the_terminal() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let put = ["schedules", "put", "tick", "--queue", "ticks", "--every", "1s"];
    ferry(client.base(), &put, "").ok();
    // The kernel sends SIGTTIN to a background process that reads from the terminal.
    let script = "kill -TTIN $$; echo $FERRY_FIRING";
    let worker = RunningCommand::start(client.base(), &["work", "ticks", "--", "sh", "-c", script]);
    client.put_queue("ticks", json!({})).await;
    wait::until("a firing", async || client.count("ticks", "succeeded").await > 0).await;
    worker.kill();
    let task = client.task("t1").await;
    assert!(task["result"].is_string() && task["result"] == task["firing"]["at"], "{task}");
}

#[tokio::test]
async fn a_command_that_cannot_start_gets_advice() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1})).await;
    let script = cluster.folder().join("script");
    // Written by another process: a thread of this one could pass the open file on to a child.
    let write = r#"printf '#!/bin/sh\r\n' > "$0"; chmod +x "$0""#;
    let written = std::process::Command::new("sh").args(["-c", write]).arg(&script).status();
    assert!(written.expect("there is a shell").success());
    for (program, advice) in [(&*script.to_string_lossy(), "CRLF"), ("echo a | wc", "sh -c")] {
        let ran = ferry(client.base(), &["work", "mail", "--", program], "");
        assert!(ran.code == Some(1) && ran.stderr.contains(advice), "{}", ran.stderr);
    }
}

#[tokio::test]
async fn a_draining_worker_names_the_pause_that_it_waits_for() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1, "key": "acme"})).await;
    ferry(client.base(), &["queues", "pause", "mail", "--key", "acme"], "").ok();
    let log = tempfile::NamedTempFile::new().expect("a file can be created");
    let mut work =
        ferry_command(&["--server", client.base(), "work", "mail", "--drain", "--", "true"]);
    work.stderr(log.reopen().expect("the file exists"));
    let worker = RunningCommand::with_streams(work);
    let says = |text| std::fs::read_to_string(log.path()).is_ok_and(|it| it.contains(text));
    wait::until("the advice", async || says("the key acme is paused in mail")).await;
    ferry(client.base(), &["queues", "resume", "mail", "--key", "acme"], "").ok();
    worker.wait().await.ok();
    assert!(says("1 done, 0 failed"));
}
