//! Members with host names keep working while the name server does not.

use std::fs;
use std::process::Command;

use ferry_tests::{Cluster, repository, wait};
use serde_json::json;

/// Prepares three nodes that know each other by name.
fn prepare() -> Cluster {
    let mut cluster = Cluster::builder(3).prepare();
    let source = repository().join("tests/cluster/tests/networks/resolver.c");
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "-o"]).arg(cluster.folder().join("resolver.so")).arg(source);
    assert!(compile.status().expect("a C compiler is installed").success());
    for id in cluster.ids() {
        let path = cluster.node(id).config();
        let mut config = fs::read_to_string(&path).expect("the file was written");
        for member in cluster.ids() {
            let address = cluster.peer_address(member);
            let (_, port) = address.split_once(':').expect("the address has a port");
            let name = format!("peer = \"node-{member}.invalid:{port}\"");
            config = config.replace(&format!("peer = \"{address}\""), &name);
        }
        assert_eq!(config.matches(".invalid").count(), 3, "{config}");
        fs::write(path, config).expect("the folder is writable");
    }
    cluster
}

fn start(cluster: &mut Cluster, id: u64) {
    let mut command = cluster.node(id).command();
    command.env("LD_PRELOAD", cluster.folder().join("resolver.so"));
    command.env("RESOLVER_FILE", cluster.folder().join("resolver"));
    cluster.node(id).start_as(command);
}

/// Sets the answer to all lookups (see `resolver.c`).
fn answer(cluster: &Cluster, answer: &str) {
    fs::write(cluster.folder().join("resolver"), answer).expect("the folder is writable");
}

async fn start_all(cluster: &mut Cluster) {
    answer(cluster, "127.0.0.1");
    cluster.ids().into_iter().for_each(|id| start(cluster, id));
    cluster.wait_all_ready().await;
}

/// Kills the leader, and writes through each of the other nodes.
async fn fail_over(cluster: &mut Cluster) {
    let leader = cluster.leader().await;
    cluster.node(leader).kill();
    cluster.leader_other_than(leader).await;
    for id in cluster.others(leader) {
        cluster.client(id).enqueue("mail", json!({"payload": id})).await;
    }
}

fn has_logged(cluster: &mut Cluster, text: &str) -> bool {
    cluster.ids().into_iter().any(|id| cluster.node(id).log().contains(text))
}

#[tokio::test]
async fn a_leader_is_replaced_while_the_name_server_hangs() {
    let mut cluster = prepare();
    start_all(&mut cluster).await;
    answer(&cluster, "hang");
    fail_over(&mut cluster).await;
}

#[tokio::test]
async fn restarted_followers_elect_a_leader_while_the_name_server_hangs() {
    let mut cluster = prepare();
    start_all(&mut cluster).await;
    let leader = cluster.leader().await;
    for id in cluster.others(leader) {
        cluster.node(id).kill();
        start(&mut cluster, id);
        cluster.wait_ready(id).await;
    }
    answer(&cluster, "hang");
    fail_over(&mut cluster).await;
}

#[tokio::test]
async fn a_leader_is_replaced_while_lookups_fail_and_the_nodes_warn() {
    let mut cluster = prepare();
    start_all(&mut cluster).await;
    answer(&cluster, "fail");
    fail_over(&mut cluster).await;
    wait::until("a warning", async || has_logged(&mut cluster, "cannot resolve")).await;
}

#[tokio::test]
async fn nodes_follow_a_name_to_its_new_address() {
    let mut cluster = prepare();
    // The nodes do not listen at this address.
    answer(&cluster, "127.0.0.2");
    cluster.ids().into_iter().for_each(|id| start(&mut cluster, id));
    for id in cluster.ids() {
        let has_started = async || cluster.node(id).log().contains("node started");
        wait::until("the node to try the first address", has_started).await;
    }
    answer(&cluster, "127.0.0.1");
    cluster.wait_all_ready().await;
}

/// The name server of Podman passes on the name of a container that has not started yet, and on a
/// machine without a network, no answer comes back.
#[tokio::test]
async fn nodes_find_each_other_although_their_first_lookups_get_no_answer() {
    let mut cluster = prepare();
    answer(&cluster, "lose");
    cluster.ids().into_iter().for_each(|id| start(&mut cluster, id));
    cluster.wait_all_ready().await;
}
