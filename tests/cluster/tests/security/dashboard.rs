//! People log in to the dashboard with an API key, and can do only what it permits.

use std::fs;

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Answer, Client, SecureCluster};
use serde_json::json;

const FORM: &str = "application/x-www-form-urlencoded";

async fn log_in(client: &Client, secret: &str) -> Answer {
    let form = format!("key={}&next=/queues", secret.trim());
    client.request("POST", "/login").raw(FORM, form).send().await
}

/// Returns the cookie that starts a session, without its options.
fn cookie(answer: &Answer) -> String {
    let cookie = answer.header("set-cookie").expect("the answer starts a session");
    for option in ["HttpOnly", "SameSite=Strict", "Secure"] {
        assert!(cookie.contains(option), "{cookie}");
    }
    cookie.split(';').next().unwrap_or_default().to_owned()
}

async fn page(client: &Client, path: &str, cookie: &str) -> Answer {
    client.request("GET", path).header("cookie", cookie).send().await
}

async fn pause(client: &Client, cookie: &str) -> Answer {
    let form = "request=POST+/v1/queues/mail/pause&next=/queues/mail&notice=Paused";
    client.request("POST", "/forms").header("cookie", cookie).raw(FORM, form).send().await
}

#[tokio::test]
async fn a_session_has_the_permissions_of_its_key_on_every_node() {
    let cluster = SecureCluster::start(3).await;
    // The dashboard ignores the key in the headers of these clients.
    let secret = fs::read_to_string(cluster.folder().join("client/operator.key"));
    let operator = secret.expect("the file was written");
    let [first, second] = [1, 2].map(|id| cluster.client(id, operator.trim()));
    first.put("/v1/queues/mail", json!({})).await.expect(201);
    let viewer = cluster.run(&[1], &["api-keys", "create", "viewer", "--read", "*"]).ok().stdout;

    let answer = page(&first, "/queues", "").await;
    assert_eq!((answer.status, answer.header("location")), (303, Some("/login?next=%2Fqueues")));
    // The browser sends the session only if a page of the node itself asks for the page.
    let link = first.request("GET", "/queues").header("sec-fetch-site", "cross-site");
    let link = link.header("sec-fetch-mode", "navigate").header("sec-fetch-dest", "document");
    let answer = link.send().await;
    assert!(answer.status == 200 && answer.text.contains("0; url=&#x2f;queues"), "{}", answer.text);
    assert_eq!(log_in(&first, "wrong").await.status, 401);
    let answer = log_in(&first, &viewer).await;
    assert_eq!((answer.status, answer.header("location")), (303, Some("/queues")));
    let session = cookie(&answer);
    assert!(!session.contains(viewer.trim()), "the cookie contains the secret");

    let answer = page(&second, "/queues", &session).await;
    assert!(answer.status == 200 && answer.text.contains("/queues/mail"), "{}", answer.text);
    assert_eq!(pause(&second, &session).await.status, 403);
    let forged = format!("{}AAAA", &session[..session.len() - 4]);
    assert_eq!(page(&first, "/queues", &forged).await.status, 303);

    let session_of_operator = cookie(&log_in(&second, &operator).await);
    assert_eq!(pause(&first, &session_of_operator).await.status, 303);
    let answer = page(&first, "/queues/mail", &session_of_operator).await;
    assert!(answer.text.contains("Resume"), "the page does not show the change: {}", answer.text);

    cluster.run(&[1], &["api-keys", "delete", "viewer"]).ok();
    wait::for_value("the session to end", TIMEOUT, async || {
        (page(&second, "/queues", &session).await.status == 303).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_request_without_a_session_is_not_read() {
    let cluster = SecureCluster::start(1).await;
    let client = cluster.client(1, "unused");
    // With a session, the response would explain that this form has no request.
    let answer = client.request("POST", "/forms").raw(FORM, "a=1").send().await;
    assert_eq!((answer.status, answer.header("location")), (303, Some("/login?next=%2F")));
    let answer = page(&client, "/search?text=a", "").await;
    assert_eq!(answer.header("location"), Some("/login?next=%2Fsearch%3Ftext%3Da"));
    log_in(&client, &"a".repeat(40_000)).await.expect_problem(413, "body_too_large");
    assert_eq!(client.get("/assets/dashboard.css").await.status, 200);
}

#[tokio::test]
async fn the_login_leads_only_to_pages_of_the_node() {
    let cluster = SecureCluster::start(1).await;
    let secret = fs::read_to_string(cluster.folder().join("client/operator.key"));
    let secret = secret.expect("the file was written");
    let client = cluster.client(1, "unused");
    for next in ["/%09/other.invalid/", "/%0A/other.invalid/", "/%5Cother.invalid/"] {
        let form = format!("key={}&next={next}", secret.trim());
        let answer = client.request("POST", "/login").raw(FORM, form).send().await;
        assert_eq!(answer.header("location"), Some("/"), "{next}");
        assert!(!client.get(&format!("/login?next={next}")).await.text.contains("other.invalid"));
    }
}
