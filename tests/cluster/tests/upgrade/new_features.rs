//! The clients of each release work with a cluster in which every feature is in use.

use std::process::Command;

use ferry_tests::{
    Client, Cluster, CommandOutput, FORMAT_LEVEL, Release, RunningCommand, features, ferry,
    repository,
};

use super::{LEVEL_1, built, release_command, releases_since_level};

/// Queues whose settings or tasks are unknown to some release.
const QUEUES: [&str; 4] = ["Annotations", "Sqs", "MovedTasks", "DeadLetters"];

/// A cluster of this version, and the clients of a release, which use a follower.
struct Mixed {
    release: Release,
    cluster: Cluster,
    client: Client,
}

impl Mixed {
    async fn start(release: Release, legacy_clients: &str) -> Self {
        let cluster = Cluster::builder(3).setting("legacy_clients", legacy_clients).start().await;
        let client = cluster.client(cluster.others(cluster.leader().await)[0]);
        client.wait_for_level(FORMAT_LEVEL).await;
        features::use_all(&client).await;
        Self { release, cluster, client }
    }

    async fn run(&self, mut command: Command) -> CommandOutput {
        command.env("FERRY_SERVER", self.client.base()).current_dir(self.cluster.folder());
        RunningCommand::spawn(command).wait().await
    }

    async fn try_ferry(&self, arguments: &str) -> CommandOutput {
        let mut command = release_command(&self.release.version);
        command.args(arguments.split(' '));
        self.run(command).await
    }

    async fn ferry(&self, arguments: &str) -> String {
        let CommandOutput { code, stdout, stderr } = self.try_ferry(arguments).await;
        assert_eq!(code, Some(0), "ferry {arguments} of {}: {stderr}", self.release.version);
        stdout
    }

    /// Runs commands for each item of a list. Their output must name the item.
    async fn for_each(&self, list: &str, field: &str, commands: &[&str]) {
        let items =
            self.client.all_pages(&format!("/v1/{list}"), &list.replace('-', "_"), "").await;
        assert!(!items.is_empty(), "there are no {list}");
        for name in items.iter().map(|item| item[field].as_str().expect(field)) {
            for command in commands {
                let output = self.ferry(&command.replace('*', name)).await;
                assert!(output.contains(name), "{command} of {:?}: {output}", self.release);
            }
        }
    }

    async fn settings(&self) -> Vec<serde_json::Value> {
        let queues = self.client.all_pages("/v1/queues", "queues", "").await;
        queues.into_iter().map(|mut queue| queue["settings"].take()).collect()
    }
}

#[tokio::test]
async fn the_command_of_each_release_reads_everything_and_works() {
    for release in releases_since_level(0) {
        let level = release.level;
        let mixed = Mixed::start(release, if level == 1 { "*" } else { "" }).await;
        mixed.for_each("tasks", "id", &["tasks", "tasks show *"]).await;
        mixed.for_each("workflows", "id", &["workflows show *"]).await;
        mixed.for_each("limits", "limit", &["limits"]).await;
        mixed.for_each("schedules", "schedule", &["schedules", "schedules pause *"]).await;
        // The first release cannot read the queues and histories of the second.
        if level == 0 {
            continue;
        }
        for task in mixed.client.all_pages("/v1/tasks", "tasks", "").await {
            mixed.ferry(&format!("tasks history {}", task["id"].as_str().expect("an id"))).await;
        }
        for command in ["cluster", "workers", "failures", "audit", "history", "workflows list"] {
            mixed.ferry(command).await;
        }
        mixed.for_each("api-keys", "api_key", &["api-keys"]).await;
        let settings = mixed.settings().await;
        let commands =
            ["queues", "queues show *", "queues pause *", "queues resume *", "forecast *"];
        mixed.for_each("queues", "queue", &commands).await;
        mixed.ferry("queues set MovedTasks --max-attempts 25").await;
        assert_eq!(mixed.settings().await, settings);
        assert_eq!(mixed.ferry("queues show Annotations").await.contains("shop"), level > 1);
        for queue in QUEUES {
            for registration in ["", " --slots 2"] {
                let task = mixed.ferry(&format!("enqueue {queue} 1")).await;
                mixed.ferry(&format!("work {queue}{registration} --drain -- cat")).await;
                let state = mixed.client.get(&format!("/v1/tasks/{}", task.trim())).await;
                // A queue of SQS keeps no finished tasks.
                match queue {
                    "Sqs" => assert_eq!(state.status, 404, "{}", state.text),
                    _ => assert_eq!(state.body["state"], "succeeded", "{}", state.text),
                }
            }
        }
    }
}

#[tokio::test]
async fn the_command_of_each_release_takes_backups_and_exports() {
    for release in releases_since_level(2) {
        let mixed = Mixed::start(release, "").await;
        mixed.ferry("export --output all.jsonl").await;
        let export = std::fs::read_to_string(mixed.cluster.folder().join("all.jsonl"));
        assert!(export.expect("it was written").contains(r#""dead_letter_queue":"DeadLetters""#));

        mixed.ferry("backup all.ferry").await;
        let mut restored = Cluster::builder(1).prepare();
        let config = restored.node(1).config().display().to_string();
        let backup = mixed.cluster.folder().join("all.ferry").display().to_string();
        let restore = ["restore", &backup, "--config", &config];
        if mixed.release.level < FORMAT_LEVEL {
            assert_eq!(mixed.try_ferry(&restore.join(" ")).await.code, Some(1));
        }
        let inspected = ferry("", &["inspect", "--json", &backup], "").ok().json_lines();
        assert_eq!(inspected[0]["format_level"], FORMAT_LEVEL);
        ferry("", &restore, "").ok();
        restored.restart(1).await;
        let tasks = async |client: &Client| client.all_pages("/v1/tasks", "tasks", "").await;
        assert_eq!(tasks(&restored.client(1)).await, tasks(&mixed.client).await);
    }
}

/// These packages must see all settings, even if all Rust clients count as legacy clients.
#[tokio::test]
async fn the_packages_for_python_and_node_of_each_release_work() {
    let program = |name| repository().join("tests/cluster/tests/upgrade").join(name);
    for release in releases_since_level(0) {
        let crates = built(&release).join("source/crates");
        let mixed = Mixed::start(release, "*").await;
        let mut python = super::python();
        python.arg(program("client.py")).args(QUEUES);
        python.env("PYTHONPATH", crates.join("client-python/src"));
        let output = mixed.run(python).await.ok().stdout;
        assert_eq!(output, "Annotations 1\nSqs 1\nMovedTasks 1\nDeadLetters 3\n");
        if mixed.release.level >= 2 {
            let mut node = Command::new("node");
            node.arg(program("client.mjs")).arg(crates.join("client-typescript/dist/index.js"));
            assert_eq!(mixed.run(node).await.ok().stdout, "shop 4\nDeadLetters 4\n");
        }
    }
}

mod older {
    use super::*;

    /// The manual quotes this message.
    #[tokio::test]
    async fn without_the_setting_a_legacy_client_names_the_unknown_field() {
        let mixed = Mixed::start(Release::named(LEVEL_1), "").await;
        let message = mixed.try_ferry("queues show Annotations").await.stderr;
        assert!(message.contains("unknown field `annotations`"), "{message}");
    }
}
