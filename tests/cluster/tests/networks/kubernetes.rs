//! Kubernetes sets variables for each Service. Their names can begin like those of the settings.

use ferry_tests::Cluster;
use ferry_tests::wait::TIMEOUT;

#[tokio::test]
async fn the_variables_of_services_are_not_taken_for_misspelled_settings() {
    let mut cluster = Cluster::builder(1).prepare();
    let mut command = cluster.node(1).command();
    command.env("FERRY_HTTP_PORT", "7101");
    cluster.node(1).start_as(command);
    let output = cluster.node(1).wait_error_exit(0, TIMEOUT).await;
    assert!(output.contains("unknown setting"), "{output}");

    let mut command = cluster.node(1).command();
    for service in ["FERRY", "FERRY_HTTP", "FERRY_PEER", "FERRY_LOG", "FERRY_HTTP_LISTEN"] {
        for (name, value) in [
            ("SERVICE_HOST", "127.0.0.9"),
            ("SERVICE_PORT", "80"),
            ("SERVICE_PORT_HTTP", "80"),
            ("PORT", "tcp://127.0.0.9:80"),
            ("PORT_80_TCP", "tcp://127.0.0.9:80"),
            ("PORT_80_TCP_PROTO", "tcp"),
            ("PORT_80_TCP_PORT", "80"),
            ("PORT_80_TCP_ADDR", "127.0.0.9"),
        ] {
            command.env(format!("{service}_{name}"), value);
        }
    }
    cluster.node(1).start_as(command);
    cluster.wait_ready(1).await;
}
