//! Pages and forms stay within the limits of the API, and never keep a node from answering.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;

use ferry_tests::{Answer, Client, Cluster};
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use serde_json::json;

async fn submit(client: &Client, path: &str, form: &str) -> Answer {
    client.request("POST", path).raw("application/x-www-form-urlencoded", form).send().await
}

#[tokio::test]
async fn forms_cannot_build_more_than_the_api_accepts() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let enqueue = "request=POST+/v1/queues/mail/tasks&payload=1";
    let in_path = "request=POST+/v1/queues/{q}/tasks";
    for (form, detail) in [
        (format!("{enqueue}&{}a=1", "a.".repeat(20_000)), "at most 4 parts"),
        (format!("{enqueue}{}", "&type=a".repeat(20_000)), "at most 300 fields"),
        (format!("{enqueue}&labels:labels={}a=b", "a=b,".repeat(64)), "at most 64 labels"),
        (format!("{enqueue}&next=/{}", "{id}".repeat(5_000)), "longer than 8192 bytes"),
        (format!("{enqueue}&notice={}", "a".repeat(9_000)), "longer than 8192 bytes"),
        (format!("{in_path}{}&q={}", "{q}".repeat(3_000), "a".repeat(3_000)), "longer than 8192"),
        (format!("{in_path}&q={}", "a".repeat(9_000)), "invalid path"),
        (format!("{in_path}{}&payload={}", "&q=a".repeat(200), "a".repeat(30_000)), "than 4 MiB"),
    ] {
        let answer = submit(&client, "/forms", &form).await;
        assert!(
            answer.status == 400 && answer.text.contains(detail),
            "{detail}: {}",
            answer.status
        );
    }
    assert_eq!(client.get("/v1/queues").await.expect(200)["queues"], json!([]));

    let form = format!("{in_path}{}&payload=1&notice={}", "&q=a".repeat(200), "%FF".repeat(2_000));
    let answer = submit(&client, "/forms", &form).await;
    assert!(answer.header("set-cookie").is_some_and(|cookie| cookie.len() < 4_096));
    assert_eq!(client.count("a", "ready").await, 200);
}

#[tokio::test]
async fn the_page_of_a_workflow_with_the_most_dependencies_is_shown() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let task = |number: u32| {
        let before = [number + 1].into_iter().chain(201..691).filter(|_| number < 200);
        let before: BTreeSet<_> = before.map(|it| format!("s{it}")).collect();
        json!({"ref": format!("s{number}"), "queue": "q", "payload": 1, "depends_on": before})
    };
    let tasks: Vec<_> = (0..691).map(task).collect();
    let workflow = client.post("/v1/workflows", json!({"tasks": tasks})).await.expect(201);
    let id = workflow["id"].as_str().expect("a workflow has an id");
    let page = client.get(&format!("/workflows/{id}")).await;
    // The 200 steps of the page form a chain.
    assert!(page.status == 200 && page.text.contains("width=40000 height=56"));
}

/// The template is a pipe, so the page is not finished until the test allows it.
#[tokio::test]
async fn a_cluster_works_while_its_leader_renders_a_page() {
    let mut cluster = Cluster::builder(3).prepare();
    let templates = cluster.folder().join("templates");
    fs::create_dir(&templates).expect("the folder is writable");
    let pipe = templates.join("queues.html");
    mkfifo(&pipe, Mode::S_IRWXU).expect("the folder is writable");
    for id in cluster.ids() {
        let mut command = cluster.node(id).command();
        command.env("FERRY_DASHBOARD_TEMPLATES", &templates);
        cluster.node(id).start_as(command);
    }
    cluster.wait_all_ready().await;
    let leader = cluster.client(cluster.leader().await);
    let page = tokio::spawn(leader.request("GET", "/queues").send());
    let opened = tokio::task::spawn_blocking(|| File::options().write(true).open(pipe)).await;
    let mut template = opened.expect("opening does not panic").expect("the node reads the pipe");

    let id = leader.enqueue("mail", json!({"payload": 1})).await;
    assert_eq!(leader.dequeue_one("mail", 30_000).await.task, id);
    template.write_all(b"finished").expect("the node reads the pipe");
    drop(template);
    assert_eq!(page.await.expect("the page arrives").text, "finished");
}

#[tokio::test]
async fn a_form_leads_only_to_pages_of_the_node() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({})).await;
    for next in ["/%09/other.invalid/", "/{id}/other.invalid/", "//other.invalid/"] {
        let form = format!("request=POST+/v1/queues/mail/pause&next={next}");
        assert_eq!(submit(&client, "/forms", &form).await.header("location"), Some("/"), "{next}");
    }
}
