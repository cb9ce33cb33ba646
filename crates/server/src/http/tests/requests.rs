//! Slow, oversized and invalid requests.

use super::*;

#[tokio::test]
async fn an_incomplete_head_times_out() {
    let (address, _guard) = serve(10).await;
    let starts = ["GET /livez HTTP/1.1\r\nhost: a\r\nx", "P", "PRI * HT"];
    futures::future::join_all(starts.map(|start| async move {
        let mut raw = Raw::connect(address).await;
        raw.send(start).await;
        assert_problem(&raw.read_to_end().await, 408, "request_timeout");
    }))
    .await;
}

#[tokio::test]
async fn an_idle_connection_is_not_closed_by_the_head_timeout() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    assert!(raw.is_usable().await);
    let mut byte = [0; 1];
    let idle_time = HEAD_TIMEOUT + Duration::from_millis(500);
    let read = timeout(idle_time, raw.0.read(&mut byte)).await;
    assert!(read.is_err(), "an idle connection was closed or written to: {read:?}");
    assert!(raw.is_usable().await);
}

#[tokio::test]
async fn a_slow_body_times_out_although_bytes_arrive() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    raw.send("POST /echo HTTP/1.1\r\nhost: a\r\ncontent-length: 60000\r\n\r\n").await;
    let started = Instant::now();
    let mut first = [0];
    while timeout(Duration::from_millis(500), raw.0.peek(&mut first)).await.is_err() {
        assert!(started.elapsed() < TIMEOUT, "the time limit was extended");
        raw.send([b'x'; 1024]).await;
    }
    assert_problem(&raw.response().await, 408, "request_timeout");
}

#[tokio::test]
async fn too_many_or_too_long_headers_are_rejected() {
    let (address, _guard) = serve(10).await;
    let many: String = (0..65).map(|number| format!("x-{number}: a\r\n")).collect();
    for headers in [many, format!("x: {}\r\n", "a".repeat(17 << 10))] {
        let mut raw = Raw::connect(address).await;
        // The server may close the connection before it has read everything.
        let _ = raw.0.write_all(format!("GET /livez HTTP/1.1\r\n{headers}\r\n").as_bytes()).await;
        assert_problem(&raw.response().await, 431, "headers_too_large");
    }
    // hyper rejects heads that exceed its buffer. Its response has no body.
    let mut raw = Raw::connect(address).await;
    let header = format!("x: {}\r\n", "a".repeat(300 << 10));
    let _ = raw.0.write_all(format!("GET /livez HTTP/1.1\r\n{header}\r\n").as_bytes()).await;
    let (response, _) = raw.read_until(|text| text.contains("\r\n\r\n")).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response:?}");
}

#[tokio::test]
async fn a_long_uri_is_rejected() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    let path = "a".repeat(9 << 10);
    raw.send(format!("GET /{path} HTTP/1.1\r\nhost: a\r\n\r\n")).await;
    assert_problem(&raw.response().await, 414, "uri_too_long");
}

#[tokio::test]
async fn a_request_without_exactly_one_host_is_rejected() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    for host in ["", "host: a\r\nhost: b\r\n"] {
        raw.send(format!("GET /livez HTTP/1.1\r\n{host}\r\n")).await;
        assert_problem(&raw.response().await, 400, "invalid_argument");
    }
    assert!(raw.is_usable().await);
    raw.send("GET /livez HTTP/1.0\r\n\r\n").await;
    assert!(raw.read_to_end().await.contains(" 200 OK\r\n"));
}

#[tokio::test]
async fn requests_from_other_sites_are_rejected_on_all_routes() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    for path in ["/livez", "/readyz", "/metrics", "/openapi.json", "/v1/queues", "/nowhere"] {
        for headers in ["host: evil.example", "host: a\r\norigin: http://evil.example"] {
            for method in ["GET", "POST"] {
                let line = format!("{method} {path} HTTP/1.1\r\n{headers}\r\n");
                raw.send(format!("{line}content-length: 0\r\n\r\n")).await;
                assert_problem(&raw.response().await, 403, "forbidden");
            }
        }
    }
    assert!(raw.is_usable().await);
}

#[tokio::test]
async fn a_body_above_the_limit_is_rejected_with_and_without_a_length() {
    let (address, _guard) = serve(10).await;
    let body = "x".repeat(BODY_BYTES_MAX + 1);
    let length = body.len();
    let chunk = format!("{length:x}\r\n{body}\r\n0\r\n\r\n");
    for request in [
        format!("POST /echo HTTP/1.1\r\nhost: a\r\ncontent-length: {length}\r\n\r\n{body}"),
        format!("POST /echo HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n{chunk}"),
    ] {
        let mut raw = Raw::connect(address).await;
        raw.send(request).await;
        assert_problem(&raw.response().await, 413, "body_too_large");
        assert!(raw.is_usable().await);
    }
    let mut raw = Raw::connect(address).await;
    let head = "POST /echo HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\n";
    raw.send(format!("{head}content-length: 999999999\r\n\r\n")).await;
    assert_problem(&raw.response().await, 413, "body_too_large");
}

#[tokio::test]
async fn a_truncated_body_is_rejected() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    raw.send("POST /echo HTTP/1.1\r\nhost: a\r\ncontent-length: 10\r\n\r\nfew").await;
    raw.0.shutdown().await.expect("the connection is open");
    assert_problem(&raw.response().await, 400, "invalid_argument");
}

#[tokio::test]
async fn wrong_methods_and_paths_are_rejected() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    for (line, status, code, allow) in [
        ("BREW /livez", 405, "method_not_allowed", "allow: GET,HEAD\r\n"),
        ("PATCH /v1/schedules/a", 405, "method_not_allowed", "allow: GET,HEAD,"),
        ("TRACE /livez", 405, "method_not_allowed", "allow: GET,"),
        ("GET /nowhere", 404, "not_found", ""),
        ("GET /v1/queues/", 400, "invalid_argument", ""),
        ("POST /v1/queues//tasks", 400, "invalid_argument", ""),
        ("POST /v1/queues/%2e%2e%2fetc/tasks", 400, "invalid_argument", ""),
        ("GET /v1/queues/../etc", 400, "invalid_argument", ""),
        ("GET /v1/queues/%2E%2e/etc", 400, "invalid_argument", ""),
        ("POST /v1/queues/%00/tasks", 400, "invalid_argument", ""),
        ("POST /v1/queues/%ff/tasks", 400, "invalid_argument", ""),
        ("POST /v1/leases/l1/ack", 400, "invalid_argument", ""),
        ("GET /livez?x=1", 400, "unknown_field", ""),
        ("GET /readyz?consistency=stale", 400, "unknown_field", ""),
        ("GET /metrics?x", 400, "unknown_field", ""),
        ("GET /openapi.json?x=1", 400, "unknown_field", ""),
    ] {
        raw.send(format!("{line} HTTP/1.1\r\nhost: a\r\ncontent-length: 0\r\n\r\n")).await;
        let response = raw.response().await;
        assert_problem(&response, status, code);
        assert!(response.contains(allow), "{response:?} does not contain {allow:?}");
        assert!(response.contains("ferry-node: 7\r\n"), "{response:?}");
    }
    assert!(raw.is_usable().await);
}

#[tokio::test]
async fn bytes_that_are_not_http_are_rejected() {
    let (address, _guard) = serve(10).await;
    let hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".as_slice();
    for garbage in
        [hello, b"\x00\x00\x00\n\n", b"\r\n\r\n\r\nGET\r\n\r\n", b"GET / HTTP/9.9\r\n\r\n"]
    {
        let mut raw = Raw::connect(address).await;
        raw.send(garbage).await;
        let response = raw.read_to_end().await;
        assert!(response.is_empty() || response.starts_with("HTTP/1.1 400 "), "{response:?}");
    }
    assert!(Raw::connect(address).await.is_usable().await);
}

#[tokio::test]
async fn pipelined_requests_are_answered_in_order() {
    let (address, _guard) = serve(10).await;
    let (mut input, mut output) = Raw::connect(address).await.0.into_split();
    let requests: String = (0..1_000)
        .map(|number| {
            format!("POST /echo HTTP/1.1\r\nhost: a\r\ncontent-length: 8\r\n\r\n<{number:06}>")
        })
        .collect();
    let sender = tokio::spawn(async move {
        output.write_all(requests.as_bytes()).await.expect("the connection is open");
        output // Dropping it would close the connection.
    });
    let mut text = String::new();
    let read = async {
        let mut part = [0; 4096];
        while !text.ends_with("<000999>") {
            let count = input.read(&mut part).await.expect("the connection is open");
            assert_ne!(count, 0, "closed after {} bytes", text.len());
            text.push_str(&String::from_utf8_lossy(&part[..count]));
        }
    };
    timeout(TIMEOUT, read).await.expect("all requests are answered in time");
    drop(sender.await);
    let positions: Vec<_> = (0..1_000).map(|number| text.find(&format!("<{number:06}>"))).collect();
    assert!(positions.iter().all(Option::is_some) && positions.is_sorted());
}

#[tokio::test]
async fn a_response_that_is_not_accepted_is_not_sent() {
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    for (path, accept, status) in [
        ("/livez", "application/json;q=0", 406),
        ("/openapi.json", "text/html", 406),
        ("/metrics", "application/json", 406),
        ("/readyz", "text/plain", 406),
        ("/metrics", "application/openmetrics-text;q=0.5, text/plain;version=0.0.4;q=0.3", 200),
        ("/livez", "text/html, */*;q=0.1", 200),
    ] {
        raw.send(format!("GET {path} HTTP/1.1\r\nhost: a\r\naccept: {accept}\r\n\r\n")).await;
        let response = raw.read_until(|text| text.ends_with(['}', '\n'])).await.0;
        if status == 406 {
            assert_problem(&response, 406, "not_acceptable");
        } else {
            assert!(response.starts_with("HTTP/1.1 200 "), "{path} {accept}: {response:?}");
        }
    }
}

#[tokio::test]
async fn many_reset_http2_streams_end_the_connection_with_goaway() {
    const GOAWAY: u8 = 7;
    let (address, _guard) = serve(10).await;
    let mut raw = Raw::connect(address).await;
    raw.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    raw.send(frame(4, 0, 0, &[])).await;
    // HPACK for `POST /` with the scheme http and the authority `a`.
    let head = [0x83, 0x86, 0x84, 0x01, 0x01, b'a'];
    let burst: Vec<u8> = (0..2_000)
        .flat_map(|number| {
            let stream = number * 2 + 1;
            [frame(1, 4, stream, &head), frame(3, 0, stream, &[0, 0, 0, 8])].concat()
        })
        .collect();
    let mut bytes = Vec::new();
    let (mut input, mut output) = raw.0.into_split();
    let sender = tokio::spawn(async move {
        // The server may close the connection before it has read everything.
        let _ = output.write_all(&burst).await;
        output
    });
    let read = input.read_to_end(&mut bytes);
    let _ = timeout(TIMEOUT, read).await.expect("the server closes in time");
    drop(sender.await);
    let mut kinds = Vec::new();
    let mut rest = bytes.as_slice();
    while let [a, b, c, kind, ..] = *rest {
        kinds.push(kind);
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        rest = rest.get(9 + length..).unwrap_or_default();
    }
    assert!(kinds.contains(&GOAWAY), "no GOAWAY among the frames {kinds:?}");
    assert!(Raw::connect(address).await.is_usable().await);
}

#[tokio::test]
async fn requests_wait_until_their_timeout_while_the_node_starts() {
    let (address, _guard) = serve(10).await;
    let started = Instant::now();
    let mut raw = Raw::connect(address).await;
    raw.send("GET /v1/queues/a HTTP/1.1\r\nhost: x\r\nferry-timeout-ms: 300\r\n\r\n").await;
    let response = raw.response().await;
    assert!(started.elapsed() >= Duration::from_millis(300), "{response}");
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("no_leader"), "{response}");
    assert!(response.contains("retry-after: 1\r\n"), "{response}");
    for path in ["/livez", "/readyz"] {
        let started = Instant::now();
        let mut raw = Raw::connect(address).await;
        raw.send(format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")).await;
        let response = raw.response().await;
        assert!(started.elapsed() < limits::REQUEST_TIMEOUT, "{path}: {response}");
    }
}
