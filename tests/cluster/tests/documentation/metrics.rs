//! Generates `docs/reference/metrics.md` from the output of a node.

use std::fs;

use ferry_pages::Page;
use ferry_tests::{SecureCluster, repository, wait};
use serde_json::json;

const INTRODUCTION: &str = "\
This page lists the metrics that each node serves at `GET /metrics`, in the text format of \
Prometheus. [Monitor a cluster](../operate/monitor.md) shows how to collect them and to get alerts.

The request needs an API key with `read` for all queues (`*`). Counters begin at 0 when the node \
starts. `ferry_http_request_seconds` has no samples for a route until it has measured a duration.";

/// The heading of each section, the prefixes of its metrics, and the text above its table.
const SECTIONS: &[(&str, &[&str], &str)] = &[
    ("Health", &["ferry_ready", "ferry_uptime"], ""),
    (
        "Queues",
        &["ferry_queue"],
        "Only the first 200 queues by name have metrics. `ferry_queue_workers_needed` has a sample \
         only for queues with enough traffic for a forecast.",
    ),
    ("Workers", &["ferry_wait", "ferry_worker", "ferry_assignment"], ""),
    ("Schedules", &["ferry_schedule"], ""),
    (
        "Requests",
        &["ferry_http", "ferry_idempotency", "ferry_held"],
        "`route` is the path with its placeholders, such as `/v1/queues/{queue}/tasks`, or `sqs`, or `other`.",
    ),
    ("Consensus", &["ferry_raft", "ferry_format", "ferry_log"], "`group` is always 1."),
    ("Time", &["ferry_time", "ferry_clock"], ""),
    ("Disk and memory", &["ferry_disk", "ferry_memory", "ferry_archive"], ""),
    ("Backups", &["ferry_last_backup"], ""),
    (
        "Security",
        &["ferry_certificate", "ferry_plaintext", "ferry_anonymous"],
        "Only a node with a certificate reports its expiry, in seconds since 1970.",
    ),
];

/// Labels whose values are not listed.
const OPEN_LABELS: [&str; 4] = ["queue", "route", "status", "group"];

/// The files that define metrics.
const SOURCES: [&str; 3] = [
    "crates/server/src/observability/metrics.rs",
    "crates/server/src/schedules/mod.rs",
    "crates/replica/src/metrics.rs",
];

#[tokio::test]
async fn the_metrics_reference_is_up_to_date() {
    let output = output_with_all_labels().await;
    let mut page = Page::new(file!(), "Metrics");
    page.text(INTRODUCTION);
    let bounds = label_values(&output, "ferry_http_request_seconds_bucket", "le");
    page.text(&format!("The buckets of histograms end at these seconds: {}.", bounds.join(", ")));
    let mut listed = Vec::new();
    for (heading, prefixes, text) in SECTIONS {
        page.text(&format!("## {heading}\n\n{text}"));
        let metrics =
            output.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '));
        let metrics =
            metrics.filter(|(name, _)| prefixes.iter().any(|start| name.starts_with(start)));
        listed.extend(metrics.clone().map(|(name, _)| name));
        let rows = metrics.map(|(name, help)| row(&output, name, help));
        page.table(["metric", "type", "labels", "meaning"], rows);
    }
    for source in SOURCES {
        let source = fs::read_to_string(repository().join(source)).expect("the source exists");
        let code = source.split("#[cfg(test)]").next().unwrap_or_default();
        for name in code.split('"').filter(|text| text.starts_with("ferry_")) {
            assert!(listed.contains(&name), "{name} is in no section, or not in the output");
        }
    }
    page.check("docs/reference/metrics.md");
}

/// Returns the metrics of a node with a certificate, once a queue has a forecast.
async fn output_with_all_labels() -> String {
    let cluster = SecureCluster::start(1).await;
    let secret = fs::read_to_string(cluster.folder().join("client/operator.key"));
    let client = cluster.client(1, secret.expect("the key was written").trim());
    client
        .put("/v1/queues/mail", json!({"max_tasks": 100, "max_bytes": 100_000}))
        .await
        .expect(201);
    wait::for_value("a forecast", wait::TIMEOUT, async || {
        client.enqueue("mail", json!({"payload": 1})).await;
        let lease = client.dequeue_one("mail", 60_000).await;
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
        let output = client.get("/metrics").await.text;
        output.contains("ferry_queue_workers_needed{").then_some(output)
    })
    .await
}

fn row(output: &str, name: &str, help: &str) -> [String; 4] {
    let start = format!("# TYPE {name} ");
    let kind =
        output.lines().find_map(|line| line.strip_prefix(&start)).expect("a metric has a type");
    let series = if kind == "histogram" { format!("{name}_count") } else { name.to_owned() };
    let first = samples(output, &series).next().unwrap_or_default();
    let labels = first.into_iter().map(|(label, _)| {
        if OPEN_LABELS.contains(&label) {
            return format!("`{label}`");
        }
        format!("`{label}` (`{}`)", label_values(output, &series, label).join("`, `"))
    });
    [format!("`{name}`"), kind.to_owned(), labels.collect::<Vec<_>>().join(", "), help.to_owned()]
}

/// Returns the different values of a label, in the order of the output.
fn label_values<'a>(output: &'a str, series: &str, label: &str) -> Vec<&'a str> {
    let mut values = Vec::new();
    for (name, value) in samples(output, series).flatten() {
        if name == label && !values.contains(&value) {
            values.push(value);
        }
    }
    values
}

/// Returns the labels and their values for each sample of a series that has labels.
fn samples<'a>(output: &'a str, series: &str) -> impl Iterator<Item = Vec<(&'a str, &'a str)>> {
    output.lines().filter_map(move |line| {
        let (labels, _) = line.strip_prefix(series)?.strip_prefix('{')?.rsplit_once("\"}")?;
        Some(labels.split("\",").filter_map(|label| label.split_once("=\"")).collect())
    })
}
