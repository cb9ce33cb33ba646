//! Repairs in bulk, and the pause of one key.

use std::collections::BTreeSet;

use ferry_client::api::{TaskChanges, TaskFilter};
use ferry_client::tasks::App;
use ferry_tests::{Client, Cluster, ferry, wait};
use serde_json::{Value, json};

use super::durable::{append, kill, seen, take};

/// More tasks than fit in a page.
const MANY: usize = 11_000;

pub(super) async fn change(client: &Client, body: Value) -> Value {
    client.post("/v1/tasks/change", body).await.expect(200)
}

pub(super) fn run(client: &Client, line: &str) -> String {
    ferry(client.base(), &Vec::from_iter(line.split(' ')), "").ok().stdout
}

/// Ends all ready tasks of a queue with these fields of a settlement.
pub(super) async fn settle_all(client: &Client, queue: &str, fields: &Value) {
    loop {
        let leases = client.dequeue(queue, json!({"max": 100})).await;
        let settle = |lease: &ferry_tests::Lease| {
            let mut item = fields.clone();
            item["lease"] = lease.id.clone().into();
            item
        };
        let items: Vec<_> = leases.iter().map(settle).collect();
        if items.is_empty() {
            return;
        }
        client.post("/v1/leases/settle", json!({"settle": items})).await.expect(200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_task_is_copied_once_although_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(cluster.others(leader)[0]);
    let ids = client.enqueue_many("mail", MANY).await;
    settle_all(&client, "mail", &json!({"action": "ack"})).await;
    let mut body = json!({"action": "copy", "filter": {"queue": "mail", "max_age_ms": 600_000}, "paged": true});
    let send = |body: &Value, key| {
        client.request("POST", "/v1/tasks/change").json(body).header("idempotency-key", key).send()
    };
    let copying = tokio::spawn(send(&body, "first"));
    wait::until("a copy", async || client.count("mail", "ready").await > 0).await;
    cluster.node(leader).kill();
    copying.await.expect("the request does not panic");
    // After a timeout, the same key goes on where the request has stopped.
    let finish = async |body: &Value, key| {
        let attempt = async || Some(send(body, key).await).filter(|it| it.status != 504);
        wait::for_value("a page", wait::TIMEOUT * 4, attempt).await.expect(200)
    };
    let first = finish(&body, "first").await;
    assert_eq!(finish(&body, "first").await["changed"], first["changed"]);
    body["page_token"] = first["next_page_token"].clone();
    assert_eq!(finish(&body, "second").await, json!({"changed": MANY}));

    let copies = client.all_pages("/v1/tasks", "tasks", "&state=ready").await;
    let originals: Vec<_> =
        copies.iter().filter_map(|it| it["labels"]["copy_of"].as_str()).collect();
    assert_eq!(originals, ids);
    assert_eq!(copies[7]["payload"], client.task(&ids[7]).await["payload"]);
    body["page_token"] = format!("1.0.9.{}.0.0.0.0.0.0.0", u64::MAX).into();
    send(&body, "forged").await.expect_problem(400, "invalid_argument");
}

#[tokio::test]
async fn a_copy_has_the_options_of_its_call_but_not_its_identity() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"ttl_ms": 600_000, "max_tasks": 4})).await;
    let task = json!({
        "payload_base64": "AAE=", "priority": 7, "key": "acme", "max_attempts": 3,
        "unique": {"key": "u", "until": 600_000}, "labels": {"tenant": "acme"},
    });
    client.enqueue("mail", task).await;
    let tasks = json!([
        {"ref": "a", "queue": "mail", "payload": "x".repeat(900_000)},
        {"ref": "b", "queue": "mail", "payload": 2, "depends_on": ["a"]},
    ]);
    client.post("/v1/workflows", json!({"tasks": tasks})).await.expect(201);
    settle_all(&client, "mail", &json!({"action": "ack"})).await;
    client.put_queue("mail", json!({"max_tasks": 3})).await;
    let unbounded = ferry(client.base(), &["tasks", "copy", "--queue", "mail"], "");
    assert!(unbounded.stderr.contains("a copy repeats all effects"), "{}", unbounded.stderr);
    assert_eq!(
        run(&client, "tasks copy --queue mail --since 2999-01-01T00:00:00Z"),
        "copied 0 tasks\n"
    );

    let line = "tasks copy --queue mail --since 2020-01-01T00:00:00Z";
    let skipped = "\nskipped 1 task whose input came from a workflow\n  t3\n";
    assert_eq!(
        run(&client, &format!("{line} --dry-run")),
        format!("would copy 2 tasks: t1, t2{skipped}")
    );
    assert_eq!(run(&client, line), format!("copied 2 tasks{skipped}"));
    let copy = client.task("t4").await;
    let fields =
        ["payload_base64", "priority", "key", "max_attempts", "unique", "ttl_ms", "labels"];
    assert_eq!(
        json!(fields.map(|field| &copy[field])),
        json!(["AAE=", 7, "acme", 3, null, null, {"tenant": "acme", "copy_of": "t1"}])
    );
    assert_eq!(run(&client, line), "copied 1 task; the queue is full\n");
}

#[tokio::test]
async fn dead_tasks_run_again_from_a_step_unless_they_lack_it_or_were_handled() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    for (on_failure, steps) in [(false, "book pay ship"), (false, "book"), (true, "book pay")] {
        client
            .enqueue("jobs", json!({"payload": 1, "type": "order", "on_failure": on_failure}))
            .await;
        let lease = take(&client, "jobs").await;
        for name in steps.split(' ') {
            append(&client, &lease, json!({"name": name})).await;
        }
        kill(&client, &lease).await;
    }
    settle_all(&client, "jobs", &json!({"action": "ack"})).await;
    let mut body = json!({"action": "retry", "filter": {"type": "order"}, "from_step": "pay", "dry_run": true});
    let mut preview = change(&client, body.clone()).await;
    assert_eq!(preview.as_object_mut().and_then(|it| it.remove("examples")), Some(json!(["t1"])));
    assert_eq!(preview["skipped_examples"], json!({"no_such_step": ["t2"], "handled": ["t3"]}));
    body["dry_run"] = false.into();
    assert_eq!(change(&client, body).await, preview);
    assert_eq!(seen(&client, &take(&client, "jobs").await, "name").await, json!(["book"]));
    let again = run(&client, "tasks retry --type order --from pay --records keep");
    assert!(again.starts_with("retried 1 task\nskipped 1 task without a record"), "{again}");
}

#[tokio::test]
async fn new_options_reach_waiting_and_dead_tasks_and_outlast_a_deploy() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"types": {"send": {"max_attempts": 2}}})).await;
    let task = json!({"payload": 1, "type": "send"});
    client.post("/v1/queues/mail/tasks", json!({"tasks": [task, task, task]})).await.expect(201);
    kill(&client, &take(&client, "mail").await).await;
    take(&client, "mail").await;
    let changed =
        run(&client, "tasks set --type send --max-attempts 9 --priority 1 --retry-initial 2h");
    assert_eq!(
        changed,
        "changed 2 tasks\nskipped 1 task whose state does not allow the change\n  t2\n"
    );
    client.put_queue("mail", json!({"types": {"send": {"max_attempts": 3}}})).await;
    run(&client, "tasks set t1 --time-limit 1m");
    run(&client, "tasks retry t1");
    for id in ["t1", "t3"] {
        let task = client.task(id).await;
        assert_eq!(
            [&task["max_attempts"], &task["priority"], &task["retry"]["max_ms"]],
            [9, 1, 7_200_000]
        );
    }
    assert_eq!(client.task("t1").await["time_limit_ms"], 60_000);
    client.put_queue("later", json!({})).await;
    assert_eq!(
        run(&client, "tasks move --queue mail --to later --dry-run"),
        "would move 2 tasks: t1, t3\n"
    );
    assert_eq!(run(&client, "queues move mail --to later --type other"), "moved 0 tasks\n");
    assert_eq!(run(&client, "tasks move --queue mail --to later --type send"), "moved 2 tasks\n");
}

#[tokio::test]
async fn a_paused_key_waits_in_order_through_a_failover_a_move_of_its_type_and_an_export() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let tasks =
        ["acme", "globex", "acme"].map(|key| json!({"payload": key, "key": key, "type": "send"}));
    client.post("/v1/queues/mail/tasks", json!({"tasks": tasks})).await.expect(201);
    client.post("/v1/queues/mial/keys/pause", json!({"key": "acme"})).await.expect(404);
    run(&client, "queues pause mail --key acme");
    let client = cluster.kill_leader().await;
    let keys = client.get("/v1/queues/mail/keys").await.expect(200)["keys"].clone();
    let row = |key: &Value| {
        json!([key["key"], key["paused"], key["counts"]["ready"], key["oldest_task"]])
    };
    assert_eq!(
        [row(&keys[0]), row(&keys[1])],
        [json!(["acme", true, 2, "t1"]), json!(["globex", false, 1, "t2"])]
    );
    assert_eq!(client.task("t1").await["waits_for"]["message"], "The key acme is paused.");

    let other = Cluster::start(1).await;
    ferry(other.client(1).base(), &["import", "-"], &run(&client, "export mail")).ok();
    assert_eq!(other.client(1).dequeue_payloads("mail").await, ["globex"]);

    client.put_queue("post", json!({})).await;
    client.put_queue("mail", json!({"types": {"send": {"queue": "post"}}})).await;
    wait::until("the move", async || client.count("post", "ready").await == 1).await;
    assert_eq!(client.count("mail", "ready").await, 2);
    for _ in 0..2 {
        run(&client, "queues resume mail --key acme");
    }
    wait::until("the move", async || client.count("post", "ready").await == 3).await;
    let leased: BTreeSet<_> =
        client.dequeue("post", json!({"max": 9})).await.into_iter().map(|it| it.task).collect();
    assert_eq!(Vec::from_iter(leased), ["t1", "t2"]);
}

#[tokio::test]
async fn the_id_of_a_failure_leads_to_its_dead_letters_and_deletes_no_repaired_task() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("parked", json!({})).await;
    client.put_queue("mail", json!({"dead_letter_queue": "parked"})).await;
    for (key, end) in [("acme", "x"), ("globex", "y"), ("initech", "y")] {
        client.enqueue("mail", json!({"payload": 1, "key": key})).await;
        let error = format!("no route\n{}", end.repeat(3_000));
        settle_all(&client, "mail", &json!({"action": "nack", "dead": true, "error": error})).await;
    }
    let keys = client.get("/v1/queues/parked/keys?error=xx&state=ready").await.expect(200);
    assert_eq!([&keys["keys"][0]["key"], &keys["keys"][1]], [&json!("acme"), &Value::Null]);
    let failure = client.task("t1").await["failure"].as_str().expect("it has failed").to_owned();
    for command in [&["tasks", "retry"][..], &["queues", "keys", "mail"]] {
        let output = ferry(client.base(), &[command, &["--failure", &failure]].concat(), "").ok();
        assert!(output.stderr.contains("ferry tasks move --queue parked"), "{}", output.stderr);
    }
    run(&client, &format!("tasks move --queue parked --failure {failure} --max 1"));
    let preview = run(&client, &format!("tasks delete --failure {failure} --dry-run"));
    assert_eq!(preview, "would delete 2 tasks: t2, t3\n");
    settle_all(&client, "mail", &json!({"action": "ack"})).await;
    client.get("/v1/queues/mail/keys?state=succeeded").await.expect(400);
    assert_eq!(run(&client, "tasks delete t2"), "deleted t2\n");
    let delete = format!("tasks delete --failure {failure}");
    assert_eq!(run(&client, &delete), "deleted 1 task\n");
    assert_eq!(client.task("t1").await["state"], "succeeded");
    assert_eq!(run(&client, &format!("{delete} --state succeeded")), "deleted 1 task\n");
}

#[tokio::test]
async fn dead_letters_return_to_a_step_and_each_attempt_finds_only_its_own_log() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("parked", json!({})).await;
    client.put_queue("jobs", json!({"dead_letter_queue": "parked"})).await;
    for steps in ["book pay ship", "book"] {
        client.enqueue("jobs", json!({"payload": 1})).await;
        let lease = take(&client, "jobs").await;
        for name in steps.split(' ') {
            append(&client, &lease, json!({"name": name})).await;
        }
        let report = json!({"report": {"log": ["old"], "progress": 5}});
        client.settle(&lease, "extend", report).await.expect(200);
        kill(&client, &lease).await;
    }
    let moved = run(&client, "tasks move --queue parked --from pay");
    assert!(moved.starts_with("moved 1 task\nskipped 1 task without a record"), "{moved}");
    assert_eq!(seen(&client, &take(&client, "jobs").await, "name").await, json!(["book"]));
    let report = client.task("t1").await["report"].clone();
    assert_eq!([&report["progress"], &report["log"]], [&json!(5), &Value::Null]);
    assert!(run(&client, "tasks logs t1").ends_with("  old\n"));
    run(&client, "tasks cancel t2");
    assert_eq!(run(&client, "tasks copy --state cancelled --max 9"), "copied 1 task\n");
    assert_eq!(client.task("t3").await["queue"], "jobs");
}

#[tokio::test]
async fn the_rust_library_repairs_a_selection() -> Result<(), ferry_client::tasks::BoxError> {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", MANY).await;
    client.enqueue("mail", json!({"payload": 1, "key": "acme"})).await;
    let servers = ferry_client::Client::builder().server(client.base()).build()?;
    let app = App::builder("mail", ()).client(servers).build()?;
    let (all, changes) =
        (app.jobs(TaskFilter::default()), TaskChanges { priority: Some(9), ..Default::default() });
    assert_eq!(all.dry_run().update(changes).await?, MANY as u64 + 1);
    assert_eq!(client.task("t1").await["priority"], 4);
    assert_eq!(all.update(changes).await?, MANY as u64 + 1);
    assert!(all.pause().await.is_err() && all.move_to(Some("none".parse()?)).await.is_err());
    app.jobs(TaskFilter { key: Some("acme".into()), ..Default::default() }).pause().await?;
    let [key] = &all.count_by_key(9).await?[..] else { panic!("there must be one key") };
    assert_eq!((key.paused, key.counts.ready), (true, 1));
    Ok(())
}
