//! A feature of a level that the cluster has not reached gets a clear error.

use ferry_api::routes::{PUT_API_KEY, PUT_QUEUE};
use ferry_core::Command;
use hyper::StatusCode;
use serde_json::json;

use super::{Node, OPERATOR, sha256};
use crate::operations::explain_rejection;

/// API keys are a feature of level 1.
#[tokio::test]
async fn the_error_names_the_feature_and_the_old_node() {
    let node = Node::start_with(0..=0).await;
    let key = json!({"secret_sha256": [sha256("secret")], "admin": true});
    let (status, problem) =
        node.send(PUT_API_KEY, &PUT_API_KEY.path_with("a"), OPERATOR, &key).await;
    assert_eq!((status, &problem["code"]), (412, &json!("precondition_failed")), "{problem}");
    let detail = "nothing was written: managing API keys needs format level 1 on every node, but \
                  node 1 has only level 0; upgrade and start all nodes, without a lower \
                  format_level_max";
    assert_eq!(problem["detail"], detail);
    node.replica.shutdown().await;
}

#[tokio::test]
async fn an_old_leader_that_does_not_know_a_feature_is_explained() {
    let node = Node::start_with(0..=0).await;
    node.as_operator(PUT_QUEUE, "mail", json!({})).await;
    let is_explained = async |status, command: &Command| {
        explain_rejection(&node.replica, status, || Some(command.clone())).await.is_err()
    };
    let (new, old) = (Command::PutApiKey(Box::default()), Command::PutQueue(Box::default()));
    assert!(is_explained(StatusCode::BAD_REQUEST, &new).await);
    assert!(is_explained(StatusCode::NOT_FOUND, &new).await);
    assert!(!is_explained(StatusCode::FORBIDDEN, &new).await);
    assert!(!is_explained(StatusCode::BAD_REQUEST, &old).await);
    node.replica.shutdown().await;
}
