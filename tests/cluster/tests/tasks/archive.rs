//! Finished tasks on disk.

use ferry_client::tasks::{App, BoxError, Task, group};
use ferry_tests::{Client, Cluster, assert_digests_equal, ferry, wait};
use serde_json::{Value, json};

use super::durable::{append, column, kill, take};
use super::repairs::{change, run, settle_all};
use crate::security::borders::{SECRET, put_key};

const MONTH: u64 = 30 * 86_400_000;

async fn archived(client: &Client) -> usize {
    client.metric("ferry_archived_tasks").await as usize
}

/// Runs `count` tasks of the queue `mail` to their success.
async fn finish(client: &Client, count: usize) -> Vec<String> {
    let ids = client.enqueue_many("mail", count).await;
    settle_all(client, "mail", &json!({"action": "ack", "result": "sent"})).await;
    ids
}

async fn ids(client: &Client, query: &str) -> Vec<String> {
    let tasks = client.all_pages("/v1/tasks", "tasks", query).await;
    tasks.iter().map(|it| it["id"].as_str().expect("an id").to_owned()).collect()
}

#[tokio::test]
async fn a_task_reads_the_same_after_a_full_table_has_archived_it() {
    let mut cluster = Cluster::builder(3).setting("finished_tasks_max", 1_000).start().await;
    let client = cluster.client(1);
    let task = json!({
        "payload": "x".repeat(5_000), "type": "send", "key": "acme", "labels": {"tenant": "acme"},
        "retry": {"initial_ms": 1},
    });
    client.enqueue("mail", task).await;
    let mut lease = String::new();
    for (attempt, end, body) in
        [("first", "nack", json!({"error": "no"})), ("second", "ack", json!({"result": 7}))]
    {
        client.wait_for_state("t1", "ready").await;
        lease = take(&client, "mail").await;
        append(&client, &lease, json!({"name": attempt, "value": 1})).await;
        client.settle(&lease, "extend", json!({"report": {"log": [attempt]}})).await.expect(200);
        client.settle(&lease, end, body).await.expect(200);
    }
    let tasks = json!([
        {"ref": "a", "queue": "mail", "payload": 1},
        {"ref": "b", "queue": "mail", "payload": 2, "depends_on": ["a"]},
    ]);
    client.post("/v1/workflows", json!({"tasks": tasks})).await.expect(201);
    settle_all(&client, "mail", &json!({"action": "ack", "result": 8})).await;
    let read = async |client: &Client| {
        let mut answers = Vec::new();
        for path in [
            "tasks/t1",
            "tasks/t1/history",
            "tasks/t1/records",
            "tasks/t1/result",
            "tasks?type=send",
            "tasks?key=acme&queue=mail",
            "tasks?labels=tenant=acme",
            "workflows",
            "workflows/w2",
            "workflows/w2/results",
        ] {
            let mut answer = client.get(&format!("/v1/{path}")).await.expect(200);
            answer["now"].take();
            answers.push((path, answer));
        }
        let ack = client.settle(&lease, "ack", json!({})).await;
        let cancel = client.delete("/v1/tasks/t1").await;
        (answers, ack.status, cancel.status, run(client, "tasks logs t1"))
    };
    let before = read(&client).await;
    assert_eq!((before.1, before.2, archived(&client).await), (200, 409, 0));
    assert!(before.3.contains("\n  first\n\nAttempt 2"), "{}", before.3);

    let mut all = vec!["t1".to_owned(), "t2".to_owned(), "t3".to_owned()];
    all.extend(finish(&client, 2_500).await);
    let client = cluster.kill_leader().await;
    assert_eq!(read(&client).await, before);
    assert_eq!((archived(&client).await, client.count("mail", "succeeded").await), (1_503, 2_503));
    assert_eq!(ids(&client, "&state=succeeded").await, all);

    client.enqueue("next", json!({"payload": 1, "depends_on": ["t1"]})).await;
    assert_eq!(client.count("next", "ready").await, 1);
    let copy = json!({"action": "copy", "filter": {"type": "send"}, "max": 5});
    assert_eq!(change(&client, copy).await["changed"], 1);
    assert_eq!(client.dequeue_payloads("mail").await, [json!("x".repeat(5_000))]);
    assert!(client.post("/v1/tasks/t1/delete", json!({})).await.status < 300);
    client.get("/v1/tasks/t1").await.expect_problem(404, "task_not_found");
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_all_ready().await;
    assert_digests_equal(&cluster).await;
    client.delete("/v1/queues/mail?force=true").await.expect(204);
    wait::until("an empty archive", async || archived(&client).await == 0).await;
}

#[tokio::test]
async fn the_archive_follows_the_retention_and_is_in_backups_and_exports() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"result_retention_ms": MONTH})).await;
    let all = client.enqueue_many("mail", 1_500).await;
    let waiting = run(&client, "export");
    finish(&client, 0).await;
    assert_eq!(archived(&client).await, all.len());
    assert_eq!(ids(&client, "&since=2020-01-01T00:00:00Z").await, all);
    assert_eq!(ids(&client, "&until=2020-01-01T00:00:00Z").await, [""; 0]);
    let end =
        client.get(&format!("/v1/tasks/{}", all[1_499])).await.expect(200)["finished_at"].take();
    let end = end.as_str().expect("the task has ended");
    let late = ids(&client, &format!("&since={end}")).await;
    let early = ids(&client, &format!("&until={end}&order=newest")).await;
    assert!(early.len() >= 1_000 && !late.is_empty());
    assert_eq!(early.into_iter().rev().chain(late).collect::<Vec<_>>(), all);

    let backup = cluster.folder().join("backup").display().to_string();
    run(&client, &format!("backup {backup}"));
    let export = |from: &str| run(&client, &format!("export --state succeeded{from}"));
    let lines = export("");
    assert_eq!(lines.matches("\"sent\"").count(), all.len());
    let tasks = |text: &str| text.lines().filter(|it| it.contains("\"sent\"")).collect::<String>();
    assert_eq!(tasks(&export(&format!(" --from {backup}"))), tasks(&lines));
    // An import knows the archived originals.
    ferry(client.base(), &["import", "-"], &waiting).ok();
    assert_eq!(client.count("mail", "ready").await, 0);
    let other = Cluster::builder(1).setting("memory_retention_ms", 0).start().await;
    let copies = other.client(1);
    for again in ["1", "2"] {
        ferry(copies.base(), &["import", "-", "--again", again], &waiting).ok();
        finish(&copies, 0).await;
        assert_eq!(archived(&copies).await, 1_500, "an import knows the archived copies");
    }

    put_key(&client, json!({"manage": ["other"], "read": ["other"], "produce": ["other"]})).await;
    let stranger = async |method, path, body: Value| {
        let request = client.request(method, path).json(&body);
        request.header("authorization", &format!("Bearer {SECRET}")).send().await
    };
    assert_eq!(stranger("GET", "/v1/tasks", json!({})).await.expect(200)["tasks"], json!([]));
    let dependant = json!({"payload": 1, "depends_on": ["t1"]});
    for (method, path, body) in [
        ("GET", "/v1/tasks/t1", json!({})),
        ("GET", "/v1/tasks/t1/result", json!({})),
        ("DELETE", "/v1/tasks/t1", json!({})),
        ("POST", "/v1/tasks/t1/delete", json!({})),
        ("POST", "/v1/queues/other/tasks", dependant),
    ] {
        let answer = stranger(method, path, body).await;
        assert!(matches!(answer.status, 403 | 404), "{}", answer.text);
    }

    let set = run(&client, "tasks set --queue mail --state succeeded --priority 1");
    assert!(set.starts_with("changed 0 tasks\nskipped 1500 tasks"), "{set}");
    let delete = json!({"action": "delete", "filter": {"queue": "mail"}, "max": 1_200});
    assert_eq!(change(&client, delete).await["changed"], 1_200);
    assert_eq!(ids(&client, "").await, all[1_200..]);
    let shorten = async |query| {
        client.put(&format!("/v1/queues/mail{query}"), json!({"result_retention_ms": 1})).await
    };
    assert!(shorten("").await.expect(412).to_string().contains("would delete 300"));
    shorten("?force=true").await.expect(200);
    wait::until("the retention to end", async || archived(&client).await == 0).await;
    assert_eq!(client.count("mail", "succeeded").await, 0);
    assert_eq!(client.queue("mail").await["complete_since"], Value::Null);
}

#[tokio::test]
async fn an_almost_full_disk_ends_retentions_early_and_lists_say_so() {
    let disk = nix::sys::statvfs::statvfs(&std::env::temp_dir()).expect("the disk has figures");
    let reserve = disk.blocks_available() * disk.fragment_size() / 10 * 7;
    let cluster = Cluster::builder(1).setting("disk_free_min_bytes", reserve as i64).start().await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"result_retention_ms": MONTH})).await;
    finish(&client, 10).await;
    wait::until("the archive to shrink", async || archived(&client).await == 0).await;
    let since = client.queue("mail").await["complete_since"].take();
    assert_eq!(client.get("/v1/tasks").await.expect(200)["complete_since"], since);
    let notice = ferry(client.base(), &["tasks"], "").ok().stderr;
    assert!(notice.contains(since.as_str().expect("a time")), "{notice}");
    assert!(client.metric("ferry_archive_complete_since_seconds").await > 0.0);
}

#[tokio::test]
async fn summed_children_report_once_when_each_has_ended() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue("jobs", json!({"payload": 1})).await;
    let parent = take(&client, "jobs").await;
    let tasks = vec![json!({"payload": 1}); 1_000];
    let call = json!({"name": "all", "queue": "parts", "tasks": tasks, "summed": true});
    client.settle(&parent, "children", call).await.expect(201);
    let children = async || {
        let task = client.task("t1").await;
        json!([task["children"], task["unfinished_children"]])
    };
    assert_eq!(children().await, json!([1_000, 1_000]));
    kill(&client, &take(&client, "parts").await).await;
    client.post("/v1/tasks/t2/retry", json!({})).await.expect(200);
    settle_all(&client, "parts", &json!({"action": "ack"})).await;
    let values = column(&client, "/v1/tasks/t1/records", "value").await;
    assert_eq!(values, json!([null, {"succeeded": 999, "failed": 1}]));
    assert_eq!(children().await, json!([1_000, null]));
    let steps = run(&client, "tasks steps t1");
    assert!(steps.contains("1,000 started; counted: 999 succeeded, 1 failed"), "{steps}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rust_job_gets_the_sums_of_more_children_than_it_has_records() -> Result<(), BoxError> {
    const WHOLE: Task<(), [u64; 2]> = Task::new("whole");
    const PART: Task<u32, u32> = Task::new("part");
    let cluster = Cluster::start(1).await;
    cluster.client(1).put_queue("jobs", json!({"max_attempts": 1})).await;
    let app = App::builder("jobs", ())
        .client(ferry_client::Client::builder().server(cluster.client(1).base()).build()?)
        .task(
            PART.run(|_, n| async move { 1_u32.checked_div(n % 5_000).ok_or("division by zero") }),
        )
        .task(WHOLE.run(|job, ()| async move {
            let parts = group((0..10_500).map(|n| PART.step(n))).without_results();
            let sums = job.call("parts", parts).await?;
            Ok::<_, BoxError>([sums.succeeded, sums.failed])
        }))
        .build()?;
    tokio::spawn(app.worker().run());
    assert_eq!(app.enqueue(WHOLE.step(())).await?.result().await?, [10_497, 3]);
    Ok(())
}
