//! A write that was stored is never reported as rejected because its API key is deleted afterwards.

use std::process::Stdio;

use ferry_tests::{Client, Cluster, RunningCommand, ferry_command, wait};
use serde_json::json;
use tokio::io::{AsyncReadExt, copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::borders::{SECRET, put_key};

/// Passes connections on to a node. Deletes the API key in place of passing on the first response.
async fn lose_first_response(proxy: TcpListener, node: Client) {
    let connect = async || {
        let (client, _) = proxy.accept().await.expect("the client connects");
        let server = TcpStream::connect(node.base().trim_start_matches("http://")).await;
        (client, server.expect("the node is running"))
    };
    let (mut client, server) = connect().await;
    let (mut responses, mut requests) = server.into_split();
    tokio::select! {
        _ = copy(&mut client, &mut requests) => panic!("the client did not wait for the response"),
        _ = responses.read_u8() => {}
    }
    node.delete("/v1/api-keys/app").await.expect(204);
    drop(client);
    loop {
        let (mut client, mut server) = connect().await;
        let _ = copy_bidirectional(&mut client, &mut server).await;
    }
}

#[tokio::test]
async fn the_command_line_reports_an_unknown_outcome() {
    let cluster = Cluster::start(1).await;
    let node = cluster.client(1);
    put_key(&node, json!({"produce": ["mail"]})).await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let url = format!("http://{}", proxy.local_addr().expect("the proxy has an address"));
    tokio::spawn(lose_first_response(proxy, node.clone()));

    let mut command = ferry_command(&["--server", &url, "enqueue", "mail", "hello"]);
    command.env("FERRY_API_KEY", SECRET).stderr(Stdio::piped());
    let output = RunningCommand::with_streams(command).wait().await;
    assert_eq!((output.code, node.count("mail", "ready").await), (Some(3), 1), "{}", output.stderr);
    assert!(output.stderr.contains("no valid API key"), "{}", output.stderr);
}

#[tokio::test]
async fn a_purge_that_loses_its_key_between_two_steps_is_not_rejected() {
    const TASKS: u64 = 40_000;
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    put_key(&client, json!({"manage": ["mail"]})).await;
    client.enqueue_many("mail", TASKS as usize).await;
    let purge = client.request("POST", "/v1/queues/mail/purge").json(&json!({"state": "ready"}));
    let purge = tokio::spawn(purge.header("authorization", &format!("Bearer {SECRET}")).send());
    wait::until("the first step", async || client.count("mail", "ready").await < TASKS).await;
    client.delete("/v1/api-keys/app").await.expect(204);
    let answer = purge.await.expect("the node responds");
    let is_finished = client.count("mail", "ready").await == 0;
    assert_eq!(answer.status, if is_finished { 200 } else { 504 }, "{}", answer.text);
}
