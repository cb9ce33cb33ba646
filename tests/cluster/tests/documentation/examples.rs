//! Sends the requests of the API reference to a node, and compares the responses with its examples.
//!
//! Times and counters differ in each run, so only statuses, fields and types are compared. With
//! `FERRY_BLESS=1`, a response that differs replaces the example.

use std::fs;

use ferry_tests::{Cluster, repository};
use serde_json::{Value, json};

#[tokio::test]
async fn the_examples_of_the_api_reference_are_real() {
    let file = repository().join("crates/api/tests/reference/examples.txt");
    let recorded = fs::read_to_string(&file).expect("the examples exist");
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let mut response = String::new();
    let mut lines = Vec::new();
    for mut line in recorded.lines().map(str::to_owned) {
        if let Some(request) = line.strip_prefix("> ").or(line.strip_prefix("+ ")) {
            let (method, rest) = request.split_once(' ').expect("a request has a path");
            let answer = match rest.split_once(' ') {
                Some((path, body)) => client.request(method, path).raw("application/json", body),
                None => client.request(method, rest),
            };
            let answer = answer.send().await;
            let is_shown = line.starts_with('>');
            assert!(is_shown || answer.status < 300, "{line}: {}", answer.text);
            response = format!("< {} {}", answer.status, answer.text).trim_end().to_owned();
        } else if line.starts_with('<') && outline(&line) != outline(&response) {
            assert!(
                ferry_pages::is_blessing(),
                "the example is\n{line}\nbut a node sends\n{response}"
            );
            line.clone_from(&response);
        }
        lines.push(line + "\n");
    }
    if ferry_pages::is_blessing() {
        fs::write(file, lines.concat()).expect("the examples can be written");
    }
}

/// Returns the status and the shape of the body of a line such as `< 200 {"id":"t1"}`.
fn outline(line: &str) -> (Option<&str>, Option<Value>) {
    let mut parts = line.splitn(3, ' ').skip(1);
    let status = parts.next();
    let body = parts.next().map(|body| serde_json::from_str(body).expect("a body is JSON"));
    (status, body.as_ref().map(shape))
}

/// Replaces all strings and numbers by the names of their types.
fn shape(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            // A task has no `run_at` if that is the millisecond of its enqueue.
            let fields = fields.iter().filter(|(name, _)| *name != "run_at");
            fields.map(|(name, field)| (name.clone(), shape(field))).collect()
        }
        Value::Array(items) => items.iter().map(shape).collect(),
        Value::String(_) => json!("string"),
        Value::Number(_) => json!("number"),
        Value::Null | Value::Bool(_) => value.clone(),
    }
}
