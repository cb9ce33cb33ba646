//! `ferry cluster add` waits for a node that needs longer than one request.

#[expect(dead_code, reason = "these tests need only a part of the server")]
#[path = "../../client/tests/client/fake_server.rs"]
mod fake_server;

use ferry_api::Code;
use tokio::process::Command;

use fake_server::{FakeServer, Reply};

/// Runs the command, which has to fail, and returns the number of its requests.
async fn requests(node: &FakeServer, options: &[&str]) -> usize {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferry"));
    command.env_clear().args(["--server", &node.url]).args(options).kill_on_drop(true);
    let output = command.args(["cluster", "add", "4", "http://a:1", "a:2"]).output().await;
    assert!(!output.expect("the command starts").status.success());
    node.seen().len()
}

#[tokio::test]
async fn the_request_is_repeated_until_its_result_is_final() {
    let node = FakeServer::start(|number, _| match number {
        0 => Reply::problem(Code::WrongState),
        1 => Reply::Close,
        _ => Reply::problem(Code::AlreadyExists),
    });
    assert_eq!(requests(&node.await, &[]).await, 3);
}

#[tokio::test]
async fn the_command_gives_up_after_its_time_limit() {
    let node = FakeServer::start(|_, _| Reply::problem(Code::WrongState)).await;
    assert!(requests(&node, &["--request-timeout", "500ms"]).await <= 3);
}
