//! Every node accepts every request, and forwards it to the leader if necessary.

use ferry_tests::Cluster;
use serde_json::json;

#[tokio::test]
async fn a_follower_forwards_requests_to_the_leader() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for node in cluster.ids() {
        let client = cluster.client(node);
        let answer = client.post("/v1/queues/mail/tasks", json!({"payload": node})).await;
        assert_eq!(answer.node(), leader, "sent to node {node}");
        let id = answer.expect(201)["id"].as_str().map(str::to_owned).expect("a task has an id");
        let lease = client.dequeue_one("mail", 30_000).await;
        assert_eq!(lease.task, id);
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
    }
}

#[tokio::test]
async fn a_follower_redirects_when_forwarding_is_disabled() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let path = "/v1/queues/mail/tasks?forward=false";
    let answer = cluster.client(follower).post(path, json!({"payload": 1})).await;
    assert_eq!(answer.status, 307, "{}", answer.text);
    let location = answer.header("location").expect("a redirect has a location");
    assert!(location.starts_with(cluster.client(leader).base()), "{location}");
    assert!(location.contains("/v1/queues/mail/tasks"), "{location}");
    let answer = cluster.client(leader).post(path, json!({"payload": 1})).await;
    answer.expect(201);
}

#[tokio::test]
async fn a_rejection_is_the_same_on_every_node() {
    let cluster = Cluster::start(3).await;
    for node in cluster.ids() {
        let client = cluster.client(node);
        let answer = client.post("/v1/queues/none/dequeue", json!({"max": 1})).await;
        answer.expect_problem(404, "queue_not_found");
        client.settle("l99.1", "ack", json!({})).await.expect_problem(404, "lease_not_found");
    }
}

/// Only nodes may send the headers of forwarded requests. A client could otherwise replay the
/// response to a write of another client.
#[tokio::test]
async fn forwarding_headers_from_clients_are_ignored() {
    let cluster = Cluster::start(3).await;
    for node in cluster.ids() {
        let client = cluster.client(node);
        let enqueue = async || {
            let request = client.request("POST", "/v1/queues/mail/tasks");
            let request = request.json(&json!({"payload": 1}));
            let request = request.header("ferry-forward-key", "forged");
            let answer = request.header("ferry-forward-repeat", "true").send().await;
            answer.expect(201)["id"].clone()
        };
        assert_ne!(enqueue().await, enqueue().await, "sent to node {node}");
    }
}

#[tokio::test]
async fn a_write_without_a_majority_fails_within_its_timeout() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [one, two] = cluster.others(leader)[..] else { panic!("not three nodes") };
    cluster.node(leader).kill();
    cluster.node(two).kill();
    let client = cluster.client(one);
    let request = client.request("POST", "/v1/queues/mail/tasks").json(&json!({"payload": 1}));
    let answer = request.header("ferry-timeout-ms", "1000").send().await;
    // The node cannot know whether the old leader has written the task.
    let error = (answer.status, answer.code());
    assert!([(503, "no_leader"), (504, "outcome_unknown")].contains(&error), "{}", answer.text);
    let read = client.request("GET", "/v1/queues").header("ferry-timeout-ms", "1000").send().await;
    assert!(read.header("retry-after").is_some(), "Retry-After is missing");
    read.expect_problem(503, "no_leader");
    client.get("/v1/queues?consistency=stale").await.expect(200);
    client.get("/livez").await.expect(200);
}
