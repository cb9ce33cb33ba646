//! Queues and messages that a release has stored through SQS.

use ferry_tests::{Client, Cluster, FORMAT_LEVEL};

use super::nodes::{Binary, start};

const RETENTION: &str = "SetQueueAttributes&Attribute.Name=MessageRetentionPeriod&Attribute.Value";

async fn call(client: &Client, action: &str) -> String {
    let response = client.get(&format!("/?QueueUrl=q&Action={action}")).await;
    assert_eq!(response.status, 200, "{}", response.text);
    response.text
}

mod older {
    use super::*;

    #[tokio::test]
    async fn stored_messages_keep_their_life_and_follow_the_new_rules() {
        let mut cluster = Cluster::builder(1).prepare();
        start(&mut cluster, 1, Binary::Release("0.1.0"));
        cluster.wait_all_ready().await;
        let client = cluster.client(1);
        client.wait_for_level(2).await;
        let shorten = format!("{RETENTION}=60");
        for action in [
            "CreateQueue&QueueName=q",
            "SendMessage&MessageBody=first",
            "SendMessage&MessageBody=second",
            &shorten,
        ] {
            call(&client, action).await;
        }
        cluster.node(1).kill();
        cluster.restart(1).await;
        let client = cluster.client(1);
        client.wait_for_level(FORMAT_LEVEL).await;

        call(&client, &shorten).await;
        assert_eq!(client.task("t1").await["ttl_ms"], 345_600_000);
        call(&client, &format!("{RETENTION}=1209600")).await;
        assert_eq!(client.task("t1").await["ttl_ms"], 1_209_600_000);
        for body in ["first", "first", "first", "second"] {
            assert!(call(&client, "ReceiveMessage&VisibilityTimeout=0").await.contains(body));
        }
    }
}
