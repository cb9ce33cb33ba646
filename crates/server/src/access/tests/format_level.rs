//! A feature of a level that the cluster has not reached gets a clear error.

use ferry_api::routes::PUT_API_KEY;
use serde_json::json;

use super::{Node, OPERATOR, sha256};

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
