//! `ferry prove` passes only if enough happened and nothing was lost.

use ferry_tests::{Client, Cluster, ferry_command, wait};
use serde_json::{Value, json};

/// Runs `ferry prove`. Returns its verdict and its report.
async fn prove(arguments: &[&str]) -> (Value, String) {
    let folder = tempfile::tempdir().expect("the temporary folder is writable");
    let mut command = ferry_command(&["prove", "--json"]);
    command.args(arguments).current_dir(&folder).env("TMPDIR", folder.path());
    let output = tokio::process::Command::from(command).output().await.expect("ferry starts");
    let verdict = serde_json::from_slice(&output.stdout);
    let verdict: Value = verdict.unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(verdict["passed"], output.status.success());
    let files = ferry_tests::files_under(folder.path());
    let [(report, _)] = &files[..] else { panic!("files are left after {verdict}") };
    (verdict, std::fs::read_to_string(report).expect("the report is text"))
}

async fn temporary_queue(client: &Client) -> String {
    let find = async || {
        let queues = client.get("/v1/queues").await.body;
        Some(queues["queues"][0]["queue"].as_str()?.to_owned())
    };
    wait::for_value("the queue", wait::TIMEOUT, find).await
}

#[tokio::test]
async fn a_local_cluster_survives_kills_freezes_and_partitions() {
    let _alone = ferry_tests::alone();
    let (verdict, report) = prove(&["--minutes", "0"]).await;
    assert_eq!(verdict["passed"], true, "{verdict}");
    assert_ne!(verdict["rejected_calls"], 0, "no ack was late");
    for (fault, kind) in [(1, "frozen"), (2, "cut_off")] {
        let fault = &verdict["faults"][fault];
        assert_eq!(fault["kind"], kind);
        // These faults are only noticed after a silence of the leader.
        assert!(fault["max_ms"].as_u64() >= Some(150), "the fault had no effect: {fault}");
    }
    assert!(report.contains("Passed") && report.contains(": cut off</title>"));
}

#[test]
fn faults_that_need_linux_are_refused_by_name() {
    let portable = ["killed", "terminated", "frozen", "cut-off"];
    for fault in ferry_prove::FaultKind::NAMES.iter().filter(|name| !portable.contains(name)) {
        let mut command = ferry_command(&["prove", "--faults", &format!("killed,{fault}")]);
        let output = ferry_tests::CommandOutput::of(command.env(ferry_system::FALLBACKS, "1"));
        let expected = format!("ferry: cannot cause the fault {fault}: it needs Linux\n");
        assert_eq!((output.code, output.stderr), (Some(1), expected));
    }
}

#[tokio::test]
async fn a_run_with_few_tasks_is_inconclusive() {
    let cluster = Cluster::start(1).await;
    let (verdict, report) = prove(&["--minutes", "0", "--server", cluster.client(1).base()]).await;
    assert_eq!(verdict["passed"], false);
    assert!(report.contains("Inconclusive"), "{verdict}");
}

#[tokio::test]
async fn tasks_that_vanish_from_an_existing_cluster_are_reported() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let arguments = ["--minutes", "0.1", "--server", client.base()];
    let lose_tasks = async {
        let queue = temporary_queue(&client).await;
        client.post(&format!("/v1/queues/{queue}/pause"), json!({})).await.expect(200);
        wait::until("waiting tasks", async || client.count(&queue, "ready").await >= 5).await;
        let purge = json!({"state": "ready"});
        client.post(&format!("/v1/queues/{queue}/purge"), purge).await.expect(200);
        client.post(&format!("/v1/queues/{queue}/resume"), json!({})).await.expect(200);
    };
    let ((verdict, report), ()) = tokio::join!(prove(&arguments), lose_tasks);
    let lost = verdict["properties"][0]["violations"].as_array().map(Vec::len);
    assert!(
        lost >= Some(5) && verdict["passed"] == false && report.contains("Failed"),
        "{verdict}"
    );
    assert_eq!(client.get("/v1/queues").await.body["queues"], json!([]));
}

#[tokio::test]
async fn a_cluster_that_stops_gets_a_verdict_and_a_report() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let arguments = ["--server", client.base()];
    let stop = async {
        let queue = temporary_queue(&client).await;
        wait::until("enough tasks", async || client.count(&queue, "succeeded").await >= 600).await;
        cluster.node(1).kill();
    };
    let ((verdict, report), ()) = tokio::join!(prove(&arguments), stop);
    assert_eq!((&verdict["passed"], &verdict["too_little"]), (&json!(false), &json!([])));
    assert_eq!(verdict["properties"][0]["violations"], json!([]), "{verdict}");
    assert!(report.contains("ended early") && report.contains("to accept tasks"), "{verdict}");
}
