//! A cluster behind nginx with TLS, configured as in `docs/operate/deploy.md`.

use std::fs;
use std::process::Command;

use ferry_tests::{Client, Cluster, RunningCommand, SecureCluster, repository, wait};
use serde_json::json;
use tokio::time::timeout;

const OPERATOR: &str = "billing-secret";
const OPERATOR_SHA256: &str = "12d043d4bd516bc34ea9e95648e9a12329d2d851840fb60b83822997f1382e17";

struct Proxied {
    cluster: Cluster,
    /// A client of nginx, which sends requests to the nodes in turn.
    client: Client,
    _nginx: RunningCommand,
    /// Provides the port and the certificate of nginx. Its node does not run.
    _setup: SecureCluster,
}

impl Proxied {
    async fn start() -> Self {
        let cluster = Cluster::builder(3).setting("operator_key_sha256", OPERATOR_SHA256);
        let cluster = cluster.start().await;
        let setup = SecureCluster::prepare(1);
        let folder = setup.folder();
        let page = fs::read_to_string(repository().join("docs/operate/deploy.md"));
        let page = page.expect("the page exists");
        let site = page.split("```").find_map(|block| block.strip_prefix("nginx"));
        let mut site = site.expect("the page configures nginx").to_owned();
        let mut replace = |example: &str, real: &str| {
            assert!(site.contains(example), "the configuration lacks {example}");
            site = site.replace(example, real);
        };
        replace("listen 443", &format!("listen {}", setup.host(1)));
        replace("/etc/nginx/ferry", &folder.join("node-1").to_string_lossy());
        for id in cluster.ids() {
            replace(
                &format!("10.0.0.{id}:7101"),
                &cluster.client(id).base().replace("http://", ""),
            );
        }
        // A single process, which uses no files of the system.
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary.map(|module| format!("{module}_temp_path {module};")).concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
             http {{ access_log off; {temporary} {site} }}"
        );
        fs::write(folder.join("nginx.conf"), config).expect("the folder is writable");
        let mut nginx = Command::new("nginx");
        nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(folder);
        let nginx = RunningCommand::with_streams(nginx);
        let client = setup.client(1, OPERATOR);
        let responds = async || client.request("GET", "/livez").attempt().await.is_ok();
        wait::until("nginx to start", responds).await;
        Self { cluster, client, _nginx: nginx, _setup: setup }
    }
}

/// Panics if nginx keeps a stream in its buffer.
async fn arrives<T>(item: impl Future<Output = T>) -> T {
    timeout(wait::TIMEOUT, item).await.expect("the stream is not buffered")
}

#[tokio::test]
async fn streams_arrive_from_every_node() {
    let Proxied { cluster, client, .. } = &Proxied::start().await;
    client.put_queue("mail", json!({"assign": "least_loaded"})).await;
    let worker = json!({"queues": ["mail"], "slots": 10, "session_ms": 600_000});
    client.put("/v1/workers/w", worker).await.expect(201);
    // Each round has four requests, so the next one opens its streams on other nodes.
    for _ in cluster.ids() {
        let mut events = arrives(client.request("GET", "/v1/events").events()).await;
        let assignments = client.request("GET", "/v1/workers/w/assignments").assignments();
        let mut assignments = arrives(assignments).await.expect("the worker is registered");
        let id = client.enqueue("mail", json!({"payload": 1})).await;
        let event = arrives(events.next()).await.expect("the stream stays open");
        let lease = arrives(assignments.lease()).await;
        assert_eq!((&event.changes()[0].0, &lease.task), (&id, &id));
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
    }
}

#[tokio::test]
async fn the_dashboard_knows_that_the_browser_uses_tls() {
    let Proxied { client, .. } = &Proxied::start().await;
    let login = client.request("POST", "/login");
    let login = login.raw("application/x-www-form-urlencoded", format!("key={OPERATOR}"));
    let login = login.send().await;
    let cookie = login.header("set-cookie").expect("the key is valid");
    assert!(cookie.ends_with("; Secure"), "{cookie}");
    let page = client.request("GET", "/start").header("cookie", cookie).send().await;
    assert!(page.text.replace("&#x2f;", "/").contains(client.base()), "{}", page.text);

    let form = client.request("POST", "/forms").header("cookie", cookie);
    let form = form.header("origin", client.base());
    let form =
        form.raw("application/x-www-form-urlencoded", "request=PUT+/v1/queues/a&fair:json=true");
    assert_eq!(form.send().await.status, 303);
    assert_eq!(client.queue("a").await["settings"]["fair"], true);
}

#[tokio::test]
async fn the_limits_of_the_api_apply_and_a_node_can_fail() {
    let Proxied { cluster, client, .. } = &mut Proxied::start().await;
    let batch = |tasks| json!({"tasks": vec![json!({"payload": "a".repeat(1_000_000)}); tasks]});
    client.post("/v1/queues/mail/tasks", batch(4)).await.expect(201);
    client.post("/v1/queues/mail/tasks", batch(5)).await.expect_problem(413, "body_too_large");

    let leader = client.get("/v1/cluster").await.expect(200)["leader"].as_u64();
    cluster.node(leader.expect("there is a leader")).kill();
    for number in 0..3 {
        client.enqueue("mail", json!({"payload": number})).await;
    }
    assert_eq!(client.count("mail", "ready").await, 7);
}
