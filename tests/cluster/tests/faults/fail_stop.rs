//! A node that cannot trust its configuration or its disk reports the reason and stops.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use ferry_tests::wait::TIMEOUT;
use ferry_tests::{Cluster, ferry_command, log_segments};
use serde_json::json;

#[tokio::test]
async fn a_port_in_use_is_reported() {
    for http in [true, false] {
        let mut cluster = Cluster::builder(1).prepare();
        let address = match http {
            true => cluster.client(1).base().trim_start_matches("http://").to_owned(),
            false => cluster.peer_address(1),
        };
        let _taken = TcpListener::bind(&address).expect("the test has reserved this port");
        cluster.node(1).start();
        let output = cluster.node(1).wait_error_exit(0, TIMEOUT).await;
        let port = address.rsplit(':').next().expect("an address has a port");
        assert!(only_line(&output).contains(port), "output:\n{output}");
    }
}

#[tokio::test]
async fn an_unusable_data_directory_is_reported() {
    let mut cluster = Cluster::builder(1).prepare();
    // The test replaces the directory with a file, because root can write to a read-only directory.
    let path = cluster.node(1).data_dir();
    fs::write(&path, "not a directory").expect("the test's folder is writable");
    cluster.node(1).start();
    let output = cluster.node(1).wait_error_exit(0, TIMEOUT).await;
    assert!(only_line(&output).contains(&path.display().to_string()), "output:\n{output}");
}

#[tokio::test]
async fn all_configuration_errors_are_reported_together() {
    let mut cluster = Cluster::builder(1).prepare();
    let path = cluster.node(1).config();
    let wrong = "cluster = \"c\"\nnode = 0\nhttp_lisen = \"127.0.0.1:1\"\nheartbeat_ms = \"x\"\n";
    fs::write(&path, wrong).expect("the test's folder is writable");
    cluster.node(1).start();
    let output = cluster.node(1).wait_error_exit(0, TIMEOUT).await;
    for word in ["node", "http_lisen", "http_listen", "heartbeat_ms", "data_dir"] {
        assert!(output.contains(word), "{word} is missing:\n{output}");
    }
}

#[tokio::test]
async fn a_corrupt_log_stops_the_node_and_is_not_truncated() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    for number in 0..200 {
        client.enqueue("mail", json!({"payload": format!("{number}-{}", "x".repeat(500))})).await;
    }
    cluster.node(1).kill();
    let segments = log_segments(&cluster.node(1).data_dir());
    let (path, bytes) = segments.iter().max_by_key(|(_, bytes)| *bytes).expect("there is a log");
    let mut content = fs::read(path).expect("the test's folder is readable");
    // Flips a bit in the middle of the log, within an acknowledged entry.
    let middle = usize::try_from(*bytes).expect("a segment fits into memory") / 2;
    let text = content[..middle]
        .iter()
        .rposition(|&byte| byte == b'x')
        .expect("the log contains the payloads");
    content[text] ^= 1;
    fs::write(path, content).expect("the test's folder is writable");
    let printed = cluster.node(1).log().len();
    cluster.node(1).start();
    let output = cluster.node(1).wait_error_exit(printed, TIMEOUT).await;
    let line = only_line(&output);
    assert!(line.contains("corrupt") || line.contains("checksum"), "output:\n{output}");
    let folder = cluster.node(1).data_dir().display().to_string();
    assert!(line.contains(&folder), "the path is missing:\n{output}");
}

#[tokio::test]
async fn a_torn_write_at_the_end_of_the_log_is_discarded() {
    let mut cluster = Cluster::start(1).await;
    let ids = cluster.client(1).enqueue_many("mail", 50).await;
    let segments = log_segments(&cluster.node(1).data_dir());
    let (path, _) = segments.last().expect("there is a log");
    let read = || fs::read(path).expect("the test's folder is readable");
    let mut torn = read();
    cluster.client(1).enqueue_many("mail", 1_000).await;
    cluster.node(1).kill();
    let whole = read();
    // Simulates a power failure after which only the last sector of the last write is on disk.
    let mut sectors = (0..torn.len()).step_by(512).map(|at| at..at + 512).rev();
    let kept = sectors.find(|sector| torn[sector.clone()] != whole[sector.clone()]);
    let kept = kept.expect("the enqueue is in the log");
    torn[kept.clone()].copy_from_slice(&whole[kept]);
    fs::write(path, torn).expect("the test's folder is writable");
    cluster.restart(1).await;
    assert_eq!(cluster.client(1).count("mail", "ready").await, ids.len() as u64);
}

#[tokio::test]
async fn garbage_on_the_peer_port_is_ignored() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut garbage: Vec<Vec<u8>> = vec![
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        vec![0xff; 4_096],
        vec![0; 4_096],
        // The largest possible length prefix.
        [&u32::MAX.to_le_bytes()[..], &u32::MAX.to_be_bytes(), &[1; 64]].concat(),
    ];
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    for _ in 0..50 {
        let byte = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 56) as u8
        };
        garbage.push(std::iter::repeat_with(byte).take(512).collect());
    }
    for node in cluster.ids() {
        for bytes in &garbage {
            let mut peer =
                TcpStream::connect(cluster.peer_address(node)).expect("the port is open");
            peer.set_read_timeout(Some(Duration::from_millis(20)))
                .expect("the timeout is not zero");
            // The node may close the connection at any time.
            let _ = peer.write_all(bytes);
            let _ = peer.read(&mut [0; 64]);
        }
    }
    for node in cluster.ids() {
        assert!(cluster.node(node).is_running(), "node {node} has ended");
        assert!(!cluster.node(node).log().contains("panicked"), "node {node} panicked");
    }
    assert_eq!(cluster.leader().await, leader, "the leader changed");
    cluster.client(1).enqueue("mail", json!({"payload": 1})).await;
}

/// Returns the only line of the output that is not an `INFO` message.
fn only_line(output: &str) -> &str {
    let lines: Vec<_> = output.lines().filter(|line| !line.contains(" INFO ")).collect();
    let [line] = lines[..] else { panic!("expected one line:\n{output}") };
    line
}

/// Maximum size of a file, in the unit of `ulimit -f`, which is 512 or 1,024 bytes depending on the
/// shell. It is enough to start a node, but not for the load.
const FILE_KILOBYTES_MAX: u32 = 1_024;

/// Returns a `ferry serve` command that cannot write files larger than [`FILE_KILOBYTES_MAX`].
fn serve_with_small_files(config: &Path) -> Command {
    let ferry = ferry_command(&["serve"]);
    let mut shell = Command::new("sh");
    let script =
        format!("trap '' XFSZ; ulimit -f {FILE_KILOBYTES_MAX}; exec \"$0\" serve --config \"$1\"");
    shell.args(["-c", &script]).arg(ferry.get_program()).arg(config).stdin(Stdio::null());
    shell
}

#[tokio::test]
async fn a_node_with_a_failing_disk_stops_and_no_task_is_lost() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let victim = cluster.others(leader)[0];
    cluster.node(victim).kill();
    let printed = cluster.node(victim).log().len();
    let command = serve_with_small_files(&cluster.node(victim).config());
    cluster.node(victim).start_as(command);
    cluster.wait_ready(victim).await;

    let client = cluster.client(leader);
    let payload = "x".repeat(10_000);
    let mut acknowledged = 0;
    for _ in 0..30 {
        let tasks: Vec<_> = (0..20).map(|_| json!({"payload": payload})).collect();
        client.post("/v1/queues/mail/tasks", json!({"tasks": tasks})).await.expect(201);
        acknowledged += tasks.len() as u64;
    }
    let output = cluster.node(victim).wait_error_exit(printed, Duration::from_secs(20)).await;
    assert!(output.contains("ferry: "), "there is no error message:\n{output}");

    cluster.node(victim).start();
    cluster.wait_ready(victim).await;
    for node in cluster.ids() {
        assert_eq!(cluster.client(node).count("mail", "ready").await, acknowledged, "node {node}");
    }
}
