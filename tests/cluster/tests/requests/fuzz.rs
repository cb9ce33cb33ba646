//! Sends mutations of valid requests to a real node.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use ferry_fuzz::Format;
use ferry_tests::Cluster;
use ferry_tests::wait::TIMEOUT;
use reqwest::Url;
use serde_json::json;

/// Sends a line of the form `METHOD PATH BODY`, and returns the response.
fn send(address: &str, line: &[u8]) -> String {
    let mut parts = line.splitn(3, |byte| *byte == b' ');
    let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let headers = format!(
        " HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(address).expect("the node is running");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the timeout is not zero");
    let request = [method, b" ", path, headers.as_bytes(), body].concat();
    stream.write_all(&request).expect("the request fits into the buffer");
    let mut response = Vec::new();
    // The node may reset the connection after its response to an invalid request.
    let _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn fuzzed_requests_cause_no_server_error() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let corpus: Vec<_> = include_str!("../../corpus/requests.txt").lines().map(Vec::from).collect();
    ferry_fuzz::run(Format::Text, &corpus, 10_000, |line| {
        let response = send(client.base().trim_start_matches("http://"), line);
        let status = response.get(9..12).and_then(|status| status.parse::<u16>().ok());
        assert!(status.is_some_and(|status| status < 500), "the response is {response:?}");
        matches!(status, Some(..300 | 409)) || response.contains("_not_found")
    });
    assert!(!cluster.node(1).log().contains("panicked"));
    // The node must also be able to load everything that it has stored.
    client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
    cluster.node(1).kill();
    cluster.restart(1).await;
}

#[tokio::test]
async fn fuzzed_pages_and_forms_cause_no_server_error_and_lead_to_no_other_site() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let corpus = include_str!("../../corpus/dashboard.txt").lines().map(Vec::from);
    ferry_fuzz::run(Format::Text, &corpus.collect::<Vec<_>>(), 3_000, |line| {
        let response = send(client.base().trim_start_matches("http://"), line);
        let status = response.get(9..12).and_then(|status| status.parse::<u16>().ok());
        assert!(status.is_some_and(|status| status < 500), "the response is {response:?}");
        assert!(!response.contains("The page cannot be shown"), "the response is {response:?}");
        if let Some(location) = response.lines().find_map(|line| line.strip_prefix("location: ")) {
            let target = Url::parse(client.base()).and_then(|base| base.join(location));
            assert!(target.is_ok_and(|url| url.as_str().starts_with(client.base())), "{location}");
        }
        matches!(status, Some(..400 | 409))
    });
    assert!(!cluster.node(1).log().contains("panicked"));
}

#[tokio::test]
async fn a_body_that_is_too_large_to_discard_is_rejected_before_it_arrives() {
    let cluster = Cluster::start(1).await;
    for path in ["/v1/queues/mail/tasks", "/forms", "/login"] {
        let address = cluster.client(1).base().replace("http://", "");
        let mut stream = TcpStream::connect(address).expect("the node is running");
        // The node waits at least 10 seconds for a body.
        stream.set_read_timeout(Some(Duration::from_secs(9))).expect("the timeout is not zero");
        write!(stream, "POST {path} HTTP/1.1\r\nhost: localhost\r\n").expect("the node reads");
        write!(stream, "content-length: {}\r\n\r\n", 1_u64 << 40).expect("the node reads");
        let mut status = [0; 12];
        stream.read_exact(&mut status).expect("the node does not wait for the body");
        assert_eq!(&status, b"HTTP/1.1 413", "{path}");
    }
}

#[tokio::test]
async fn a_quote_in_the_path_of_a_page_is_not_found() {
    let cluster = Cluster::start(1).await;
    let response = send(cluster.client(1).base().trim_start_matches("http://"), b"GET /queues/\"");
    assert!(response.starts_with("HTTP/1.1 404"), "{response}");
}
