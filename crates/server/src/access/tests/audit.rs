use ferry_api::routes::Method;

use super::*;

/// Returns true if a successful request to the route is a change that needs `manage` or `admin`.
fn is_audited(route: Route) -> bool {
    match route.access {
        _ if route.method == Method::Get => false,
        // The test cannot add or remove nodes, and its only node leads already. A snapshot changes
        // no data.
        Access::Admin => {
            ![routes::ADD_NODE, routes::REMOVE_NODE, routes::TRANSFER_LEADER, routes::TAKE_SNAPSHOT]
                .contains(&route)
        }
        Access::Queue(permission) => {
            permission == Permission::Manage || route == routes::PUT_WORKER
        }
        Access::PerOperation => true,
        // Heartbeats are not stored.
        Access::OwnWorker => route != routes::HEARTBEAT,
        Access::Open
        | Access::AnyKey
        | Access::AnyForQueue
        | Access::Listed
        | Access::PerWrite
        | Access::AllQueues(_)
        | Access::ReadWorker => false,
    }
}

/// The key `app` registers the workers. Its own requests are never stored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_change_by_an_administrator_is_in_the_audit_log() {
    let node = Node::start().await;
    node.create_key("app", json!({ "produce": ["*"], "consume": ["*"], "read": ["*"] })).await;
    let count = || node.replica.view(|_, machine| machine.last_audit());
    let mut wrong = Vec::new();
    for (number, &route) in routes::ALL.iter().enumerate() {
        let target = Target::create(&node, format!("q{number}").leak()).await;
        let lease = target.lease.as_str();
        match route {
            routes::RETRY => {
                node.as_operator(routes::NACK, lease, json!({ "dead": true })).await;
            }
            routes::RUN_NOW | routes::CHANGE_TASK | routes::DELETE_TASK => {
                node.as_operator(routes::RELEASE, lease, Value::Null).await;
            }
            routes::DELETE_API_KEY => node.create_key(target.queue, json!({})).await,
            _ => {}
        }
        let is_worker = route.path.contains("{worker}");
        let mut path = route.path_with(if is_worker { "w" } else { target.parameter(route) });
        let mut body = target.body(route);
        if route == routes::DELETE_QUEUE {
            path.push_str("?force=true");
        } else if route == routes::TRANSACT {
            body = json!({ "operations": [{ "cancel": { "task": target.task } }] });
        }
        for secret in ["app", OPERATOR] {
            let worker = json!({ "queues": [target.queue], "session_ms": 600_000 });
            node.send(routes::PUT_WORKER, "/v1/workers/w", "app", &worker).await;
            let before = count();
            let (status, response) = node.send(route, &path, secret, &body).await;
            let (stored, expected) = (count() - before, secret == OPERATOR && is_audited(route));
            if stored != u64::from(expected) || expected && status >= 300 {
                wrong.push(format!("{route} with {secret}: {stored} rows, {status} {response}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    node.replica.shutdown().await;
}
