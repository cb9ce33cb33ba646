//! Checks the documentation against the program and the repository.

use ferry_tests::{Cluster, ferry_command, repository};

#[tokio::test]
async fn every_documented_route_exists() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let document = client.get("/openapi.json").await.expect(200);
    for (path, operations) in document["paths"].as_object().expect("a document has paths") {
        let path = path.replace("{queue}", "q").replace("{task}", "t1").replace("{lease}", "l1.1");
        // With an invalid index, the route returns an error and not an endless stream.
        let path = path.replace("{id}", "99").replace("/v1/events", "/v1/events?after_index=x");
        let path = path.replace("/watch", "/watch?after=x");
        for method in operations.as_object().expect("a path has methods").keys() {
            let answer = client.request(&method.to_uppercase(), &path).send().await;
            let exists = answer.code() != "not_found" && answer.status != 405;
            assert!(exists && answer.status < 500, "{method} {path}: {}", answer.text);
        }
    }
}

#[tokio::test]
async fn the_example_configuration_loads() {
    // Flags replace the paths and ports of the example, which may be in use, and its certificates.
    let mut cluster = Cluster::builder(1).prepare();
    let example = repository().join("deploy/ferry.toml");
    let (data, http) = (cluster.node(1).data_dir(), cluster.client(1).base().to_owned());
    let mut command = ferry_command(&["serve", "--config"]);
    let listen = http.trim_start_matches("http://").to_owned();
    let members = format!("1@{http}@{}", cluster.peer_address(1));
    command.arg(example).arg("--data-dir").arg(data).args(["--node", "1"]);
    command.args(["--http-listen", &listen, "--peer-listen", &cluster.peer_address(1)]);
    command.args(["--http-advertise", &http, "--peer-advertise", &cluster.peer_address(1)]);
    command.args(["--members", &members, "--operator-key-sha256", ""]);
    command.args(["--tls-certificate", "", "--tls-key", "", "--tls-authority", ""]);
    cluster.node(1).start_as(command);
    cluster.wait_ready(1).await;
}
