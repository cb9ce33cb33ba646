//! The text of users stays text in the output of commands, in the dashboard and in the log.

use std::fs::{self, File};
use std::path::Path;

use ferry_tests::{Client, Cluster, RunningCommand, ferry, ferry_command, wait};
use serde_json::{Value, json};

/// Clears the screen, begins rows and reverses text. Its letters and the emoji are harmless.
const HOSTILE: &str =
    "é\u{1b}[2J\u{9b}\u{7f}\u{202e}\u{2066}\u{2028}\t\rFORGED\nFORGED שלום 👩\u{200d}💻";
const HARMLESS: &str = "שלום 👩\u{200d}💻";

fn is_control(character: char) -> bool {
    let is_layout = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    is_layout || (character.is_control() && character != '\n')
}

fn assert_is_text(output: &str, source: &str) {
    assert!(!output.contains(is_control), "{source}: {output:?}");
    assert!(!output.contains("\nFORGED"), "{source}: {output:?}");
}

/// Returns true if a value is in a document at any depth.
fn contains(document: &Value, value: &Value) -> bool {
    let mut items = document.as_array().into_iter().flatten();
    let mut fields = document.as_object().into_iter().flat_map(|object| object.values());
    document == value || items.any(|it| contains(it, value)) || fields.any(|it| contains(it, value))
}

fn payload() -> Value {
    json!({HOSTILE: [HOSTILE]})
}

/// Sends JSON as a Windows editor indents it.
async fn send(client: &Client, method: &str, path: &str, body: Value) {
    let indented = format!("{body:#}").replace('\n', "\r\n\t");
    let answer = client.request(method, path).raw("application/json", indented).send().await;
    assert!(answer.status < 300, "{path}: {}", answer.text);
}

/// Creates t1 (dead), t2 (leased), t3 (waits for a lock), the workflow w4 and other things.
async fn fill(client: &Client) {
    let task = json!({"payload": payload(), "type": HOSTILE, "key": HOSTILE, "locks": [HOSTILE],
        "labels": {"label": HOSTILE}, "max_attempts": 1});
    let report = json!({"progress": payload(), "log": [HOSTILE]});
    for _ in 0..3 {
        send(client, "POST", "/v1/queues/mail/tasks", task.clone()).await;
    }
    let lease = client.dequeue_one("mail", 600_000).await.id;
    let nack = json!({"error": HOSTILE, "report": report});
    send(client, "POST", &format!("/v1/leases/{lease}/nack"), nack).await;
    let worker = json!({"queues": ["idle"], "slots": 1, "labels": {"label": HOSTILE}});
    client.put_queue("idle", json!({})).await;
    send(client, "PUT", "/v1/workers/w", worker).await;
    let lease = client.dequeue_one("mail", 600_000).await.id;
    send(client, "POST", &format!("/v1/leases/{lease}/extend"), json!({"report": report})).await;

    let step = json!({"ref": "a", "queue": "steps", "payload": payload(), "type": HOSTILE});
    let workflow = json!({"name": HOSTILE, "keep_results": true, "tasks": [step]});
    send(client, "POST", "/v1/workflows", workflow).await;
    let lease = client.dequeue_one("steps", 600_000).await.id;
    send(client, "POST", &format!("/v1/leases/{lease}/ack"), json!({"result": payload()})).await;

    let limit = json!({"match": {"type": HOSTILE, "key": HOSTILE}, "max_concurrency": 9});
    send(client, "PUT", "/v1/limits/limit", limit).await;
    let schedule = json!({"queue": "idle", "cron": "0 0 1 1 *", "paused": true, "task": task});
    send(client, "PUT", "/v1/schedules/yearly", schedule).await;
    for _ in 0..2 {
        send(client, "POST", "/v1/queues/next/tasks", json!({"payload": payload()})).await;
    }
}

fn check_commands(server: &str, backup: &str) {
    let run = |command: &str, option: Option<&str>| {
        let arguments: Vec<&str> = command.split(' ').chain(option).collect();
        let output = ferry(server, &arguments, "").ok();
        assert_is_text(&format!("{}\n{}", output.stdout, output.stderr), command);
        output
    };
    let (text, payload) = (Some(json!(HOSTILE)), Some(payload()));
    run("api-keys create billing --produce mail", None);
    run("backup", Some(backup));
    // Each command with its number of documents, and a value that one of them contains.
    for (command, count, value) in [
        ("tasks --queue mail", 3, &payload),
        ("tasks --queue mail --state leased", 1, &payload),
        ("tasks --state dead", 1, &text),
        ("tasks show t1", 1, &text),
        ("tasks show t2", 1, &payload),
        ("tasks show t3", 1, &payload),
        ("tasks set t3 --priority 5", 1, &payload),
        ("tasks history t1", 3, &None),
        ("failures", 1, &text),
        ("workers", 2, &text),
        ("workers show w", 1, &text),
        ("limits", 1, &text),
        ("schedules", 1, &payload),
        ("schedules show yearly", 1, &payload),
        ("workflows", 1, &text),
        ("workflows show w4", 1, &text),
        ("workflows results w4", 1, &payload),
        ("dequeue next", 1, &payload),
        ("queues", 4, &None),
        ("queues show mail", 1, &None),
        ("audit --limit 3", 3, &None),
        ("api-keys", 1, &None),
        (&format!("inspect {backup}"), 1, &None),
    ] {
        let shown = run(command, None).stdout;
        let documents = run(command, Some("--json")).json_lines();
        assert_eq!(documents.len(), count, "{command}");
        if let Some(value) = value {
            assert!(contains(&json!(documents), value), "{command}: {documents:?}");
        }
        if shown.starts_with('{') {
            let document: Value = serde_json::from_str(&shown).expect("the output is JSON");
            assert!(value.iter().all(|value| contains(&document, value)), "{command}: {shown}");
        } else if count > 1 {
            assert_eq!(shown.lines().count(), 1 + count, "{command}: {shown}");
        }
    }
    assert!(run("tasks", None).stdout.contains(HARMLESS));
    let missing = ferry(server, &["inspect", "a\u{1b}\u{202e}"], "").stderr;
    assert!(missing.contains(r"a\u{1b}\u{202e}"), "{missing:?}");
}

async fn check_dashboard(client: &Client) {
    let pages = "/ /queues /queues/mail /tasks /tasks?state=dead /tasks/t1 /tasks/t2 /tasks/t3 \
                 /tasks/t4 /failures /workers /workers/w /schedules /workflows /workflows/w4 /limits";
    for path in pages.split(' ') {
        let page = client.request("GET", path).header("accept", "text/html").send().await;
        assert_eq!(page.status, 200, "{path}");
        let texts = page.text.split('<').filter_map(|part| Some(part.split_once('>')?.1));
        let text = texts.collect::<String>().replace('\t', " ");
        assert!(!text.contains(is_control), "{path}: {text:?}");
        if path == "/tasks/t3" {
            assert!(text.contains(r"\u{202e}") && text.contains(HARMLESS), "{text}");
            let form = page.text.split_once("<textarea").expect("the payload can be changed").1;
            let form = form.split("</textarea>").next().unwrap_or_default();
            assert!(form.contains(r"\u202e") && !form.contains(r"\u{"), "{form}");
        }
    }
}

async fn check_events(client: &Client, file: &Path) {
    let mut command = ferry_command(&["events", "--server", client.base()]);
    command.stdout(File::create(file).expect("the folder is writable"));
    let events = RunningCommand::with_streams(command);
    let output = || fs::read_to_string(file).expect("it exists");
    wait::until("the headings", async || output().contains("TIME")).await;
    client.enqueue("events", json!({"payload": 1})).await;
    let lease = client.dequeue_one("events", 600_000).await.id;
    client.settle(&lease, "nack", json!({"error": HOSTILE})).await.expect(200);
    wait::until("the error", async || output().contains("FORGED")).await;
    events.kill();
    assert_is_text(&output(), "events");
}

#[tokio::test]
async fn no_output_contains_the_control_characters_of_users() {
    let mut cluster = Cluster::builder(1).setting("log", "debug").start().await;
    let client = cluster.client(1);
    fill(&client).await;
    check_dashboard(&client).await;
    check_commands(client.base(), &cluster.folder().join("backup").to_string_lossy());
    check_events(&client, &cluster.folder().join("events")).await;
    assert_is_text(&cluster.node(1).log(), "the log");
}

#[tokio::test]
async fn failures_and_blocked_tasks_name_their_cause() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let run = |command: &str| ferry(client.base(), &command.split(' ').collect::<Vec<_>>(), "");
    let fail = async |queue: &str, error: &str| {
        let lease = client.dequeue_one(queue, 600_000).await.id;
        client.settle(&lease, "nack", json!({"error": error, "dead": true})).await.expect(200);
    };
    let step = |name: &str, after: &[&str]| {
        json!({"ref": name, "queue": "steps", "payload": 1,
            "depends_on": after})
    };
    let steps = [step("a", &[]), step("b", &["a"]), step("c", &["b"])];
    send(&client, "POST", "/v1/workflows", json!({"wait_for_retry": true, "tasks": steps})).await;
    let traceback = "Traceback (most recent call last):\n  File \"a.py\", line 3\nKeyError: 'to'\n";
    fail("steps", traceback).await;
    for command in ["tasks show t3", "tasks retry t3"] {
        let output = run(command);
        let text = output.stdout + &output.stderr;
        assert!(text.contains("It depends on t1, which is dead"), "{command}: {text}");
    }
    for command in ["failures", "tasks history t1", "tasks retry t1", "tasks history t1"] {
        let text = run(command).ok().stdout;
        assert!(text.contains("KeyError: 'to'"), "{command}: {text}");
    }

    for error in ["HTTP 404 for u1", "HTTP 429 for u2", "HTTP 404 for u3\n    at async mail.js:3"] {
        client.enqueue("mail", json!({"payload": 1})).await;
        fail("mail", error).await;
    }
    let groups = run("failures --queue mail").ok().stdout;
    for (count, example) in [('2', "HTTP 404 for u3  "), ('1', "HTTP 429 for u2  ")] {
        let is_row = |row: &str| row.starts_with(count) && row.contains(example);
        assert!(groups.lines().any(is_row), "{groups}");
    }
}
