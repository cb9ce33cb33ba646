//! Compares the state of the nodes, in detail or by digest.

use std::time::Duration;

use serde_json::Value;

use crate::wait::{self, TIMEOUT};
use crate::{Client, Cluster};

/// The queues and tasks of a node at a log index.
struct Replica {
    node: u64,
    index: u64,
    queues: Vec<Value>,
    tasks: Vec<Value>,
}

/// Checks that all nodes hold the same queues and tasks once they have applied the same entries.
/// Returns the tasks.
pub async fn assert_replicas_equal(cluster: &Cluster) -> Vec<Value> {
    let clients: Vec<_> = cluster.ids().into_iter().map(|id| (id, cluster.client(id))).collect();
    let mut replicas = wait::for_value("all nodes to reach the same index", TIMEOUT, async || {
        let mut replicas = Vec::new();
        for (node, client) in &clients {
            replicas.push(read_replica(*node, client).await?);
        }
        replicas.iter().all(|replica| replica.index == replicas[0].index).then_some(replicas)
    })
    .await;
    let first = replicas.remove(0);
    for other in replicas {
        assert_same("queues", &first, &other, |replica| &replica.queues);
        assert_same("tasks", &first, &other, |replica| &replica.tasks);
    }
    first.tasks
}

/// Returns `None` if the node does not answer yet, or applied an entry during the reads.
async fn read_replica(node: u64, client: &Client) -> Option<Replica> {
    let before = applied_index(client).await?;
    let queues = client.all_pages("/v1/queues", "queues", "&consistency=stale").await;
    let tasks = client.all_pages("/v1/tasks", "tasks", "&consistency=stale").await;
    let queues = queues.into_iter().map(without_local_fields).collect();
    (applied_index(client).await? == before).then_some(Replica {
        node,
        index: before,
        queues,
        tasks,
    })
}

async fn applied_index(client: &Client) -> Option<u64> {
    let request = client.request("GET", "/v1/queues?limit=1&consistency=stale");
    let answer = request.timeout(Duration::from_secs(2)).attempt().await.ok()?;
    (answer.status == 200).then(|| answer.index())
}

/// Removes rates and ages, which each node measures with its own clock.
fn without_local_fields(mut queue: Value) -> Value {
    if let Some(fields) = queue.as_object_mut() {
        fields.remove("rates");
        fields.remove("oldest_ready_age_ms");
    }
    queue
}

fn assert_same(what: &str, one: &Replica, other: &Replica, items: fn(&Replica) -> &[Value]) {
    let nodes = format!("at index {} nodes {} and {}", one.index, one.node, other.node);
    for (left, right) in items(one).iter().zip(items(other)) {
        assert_eq!(left, right, "{nodes} differ in their {what}");
    }
    assert_eq!(items(one).len(), items(other).len(), "{nodes} differ in the number of {what}");
}

/// Time limit for a digest where nodes that do not answer, such as paused ones, are ignored.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of comparisons while the state keeps changing.
const DIGEST_ATTEMPTS: usize = 5;

/// The answer of a node to `GET /v1/cluster/digest`.
struct Digest {
    node: u64,
    index: u64,
    digest: Value,
}

/// Waits until all nodes are at the same index, and checks that they have the same digest there.
pub async fn assert_digests_equal(cluster: &Cluster) {
    let digests = wait::for_value("digests at the same index", TIMEOUT, async || {
        let mut digests = Vec::new();
        for node in cluster.ids() {
            digests.push(read_digest(node, &cluster.client(node), "", TIMEOUT).await?);
        }
        digests.iter().all(|digest| digest.index == digests[0].index).then_some(digests)
    })
    .await;
    for Digest { node, index, digest } in &digests {
        assert_eq!(*digest, digests[0].digest, "node {node} differs at index {index}");
    }
}

/// Compares the digests of all nodes that reach the same index, and returns an error if they
/// differ. `nodes` are ids and URLs.
pub(crate) fn compare_digests(nodes: Vec<(u64, String)>) -> Result<(), String> {
    // The caller may run in an asynchronous runtime, whose threads must not block.
    let compare = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime can be built").block_on(compare(&nodes))
    };
    std::thread::spawn(compare).join().expect("the comparison does not panic")
}

async fn compare(nodes: &[(u64, String)]) -> Result<(), String> {
    let clients: Vec<_> = nodes.iter().map(|(id, url)| (*id, Client::new(url))).collect();
    for _ in 0..DIGEST_ATTEMPTS {
        let mut digests = Vec::new();
        for (node, client) in &clients {
            digests.extend(read_digest(*node, client, "", OPTIONAL_TIMEOUT).await);
        }
        let Some(last) = digests.iter().map(|digest| digest.index).max() else { return Ok(()) };
        for behind in digests.iter_mut().filter(|digest| digest.index < last) {
            let client = clients.iter().find(|(node, _)| *node == behind.node);
            let (node, client) = client.expect("the digest came from one of the clients");
            let query = format!("?index={last}");
            if let Some(digest) = read_digest(*node, client, &query, OPTIONAL_TIMEOUT).await {
                *behind = digest;
            }
        }
        let (compared, rest): (Vec<_>, Vec<_>) =
            digests.into_iter().partition(|digest| digest.index == last);
        for other in &compared[1..] {
            if other.digest != compared[0].digest {
                let (one, two) = (compared[0].node, other.node);
                return Err(format!("nodes {one} and {two} hold different states at index {last}"));
            }
        }
        if rest.is_empty() {
            return Ok(());
        }
    }
    Ok(())
}

async fn read_digest(node: u64, client: &Client, query: &str, timeout: Duration) -> Option<Digest> {
    let request = client.request("GET", &format!("/v1/cluster/digest{query}"));
    let request =
        request.header("ferry-timeout-ms", &(timeout / 2).as_millis().to_string()).timeout(timeout);
    let answer = request.attempt().await.ok().filter(|answer| answer.status == 200)?;
    Some(Digest {
        node,
        index: answer.body["index"].as_u64()?,
        digest: answer.body["digest"].clone(),
    })
}
