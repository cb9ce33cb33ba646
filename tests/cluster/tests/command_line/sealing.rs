//! Commands with sealing keys, and the deletion of all queues with a prefix.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;

use ferry_tests::{Client, Cluster, CommandOutput, ferry_command};
use serde_json::Value;

const KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const OTHER_KEY: &str = "+//7//v/+//7//v/+//7//v/+//7//v/+//7//v/+/8=";
const SEALED: &str = "sealed with the key 0f58fe0b";

/// Runs commands in a folder. No command applies the prefix of its environment.
struct Shell<'a>(&'a Client, PathBuf);

impl Shell<'_> {
    fn run(&self, key: Option<&str>, line: &str) -> CommandOutput {
        let mut command = ferry_command(&line.split(' ').collect::<Vec<_>>());
        command.env("FERRY_SERVER", self.0.base()).env("FERRY_PREFIX", "no").current_dir(&self.1);
        if let Some(key) = key {
            std::fs::write(self.1.join("keys"), format!("{key}\r\n")).expect("it can be written");
            command.env("FERRY_SEALING_KEYS_FILE", "keys");
        }
        CommandOutput::of(&mut command)
    }

    fn sealing(&self, line: &str) -> String {
        self.run(Some(KEY), line).ok().stdout.trim().to_owned()
    }

    fn plain(&self, line: &str) -> CommandOutput {
        self.run(None, line)
    }

    async fn get(&self, path: &str) -> Value {
        self.0.get(&format!("/v1/{path}")).await.expect(200)
    }
}

#[tokio::test]
async fn commands_seal_and_open_values() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let shell = Shell(&client, cluster.folder());
    shell.plain("queues put q --sealed").ok();
    assert!(shell.plain("enqueue q secret").stderr.contains("is sealed"));
    let task = shell.sealing("enqueue q draft");
    shell.sealing(&format!("tasks set {task} --payload secret"));
    shell.sealing(&format!("tasks signal {task} go secret"));
    assert!(shell.plain("work q --drain -- cat").stderr.contains("is sealed"));
    let declined = shell.run(Some(OTHER_KEY), "work q --drain -- cat").ok();
    assert!(declined.stderr.contains("needs the key 0f58fe0b"), "{}", declined.stderr);
    shell.sealing("work q --drain -- cat");

    let stored = shell.get(&format!("tasks/{task}")).await;
    assert!(stored["attempt"] == 1 && !stored.to_string().contains("secret"), "{stored}");
    for line in ["tasks".to_owned(), format!("tasks logs {task}"), format!("tasks steps {task}")] {
        assert!(shell.sealing(&line).contains("secret"), "{line}");
        assert!(shell.plain(&line).ok().stdout.contains(SEALED), "{line}");
    }
    assert!(shell.plain(&format!("tasks watch {task}")).ok().stderr.contains(SEALED));
    let shown = shell.plain(&format!("tasks show {task} --json")).json_lines().remove(0);
    assert_eq!(shown["result"], stored["result"]);
    let opened = shell.plain(&format!("tasks show {task} --json --sealing-keys-file keys"));
    assert_eq!(opened.json_lines()[0]["result"], "secret");
    assert!(shell.plain("tasks --payload secret").stderr.contains("cannot read sealed values"));

    shell.sealing("schedules put s secret --queue q --cron @yearly");
    let before = shell.get("schedules/s").await;
    shell.plain("schedules put s --queue q --cron @daily").ok();
    assert_eq!(shell.get("schedules/s").await["task"], before["task"]);
}

#[tokio::test]
async fn exports_imports_and_pushes_leave_envelopes_as_they_are() {
    let (source, target) = tokio::join!(Cluster::start(1), Cluster::start(1));
    let clients = [source.client(1), target.client(1)];
    let [from, to] = clients.each_ref().map(|it| Shell(it, source.folder()));
    from.plain("queues put q --sealed --max-attempts 1").ok();
    let task = from.sealing("enqueue q secret");
    let payload = from.get(&format!("tasks/{task}")).await["payload"].take();
    let export = from.sealing("export");
    assert!(export.contains(&payload.to_string()) && !export.contains("secret"), "{export}");
    std::fs::write(source.folder().join("tasks.jsonl"), export + "\n").expect("it can be written");
    to.sealing("import tasks.jsonl");
    assert_eq!(to.get("tasks").await["tasks"][0]["payload"], payload);

    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let application = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("the pusher connects");
        let mut request = Vec::new();
        BufReader::new(&stream).read_until(b'}', &mut request).expect("it sends a payload");
        let response = b"HTTP/1.1 500 X\r\ncontent-length: 6\r\n\r\nsecret";
        stream.write_all(response).expect("it waits");
        String::from_utf8(request).expect("it is text")
    });
    let push = format!("push q --url http://{address} --raw --unsigned --drain");
    assert!(from.run(Some(KEY), &push).stderr.contains("is sealed"));
    from.sealing(&format!("{push} --sealed"));
    assert!(application.join().expect("no panic").ends_with(&payload.to_string()));
    assert_eq!(from.get(&format!("tasks/{task}")).await["last_error"], "HTTP 500");
}

#[tokio::test]
async fn one_command_deletes_a_copy_and_nothing_else() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let shell = Shell(&client, cluster.folder());
    for copy in ["pr-4", "pr-42"] {
        shell.plain(&format!("queues put {copy}.a")).ok();
        shell.plain(&format!("enqueue {copy}.b 1")).ok();
        shell.plain(&format!("schedules put s-{copy} --queue {copy}.c --cron @yearly")).ok();
        shell.plain(&format!("limits put l-{copy} --queue {copy}.a --max-concurrency 1")).ok();
    }
    let names = || ["queues", "schedules", "limits"].map(|it| shell.plain(it).ok().stdout);
    for prefix in ["", "."] {
        assert_eq!(shell.plain(&format!("queues delete --force --prefix={prefix}")).code, Some(2));
    }
    let refused = shell.plain("queues delete --prefix pr-4");
    assert!(refused.code == Some(1) && refused.stderr.contains("pr-4.b"), "{}", refused.stderr);
    assert!(names().iter().all(|it| it.contains("pr-4.")));

    let deleted = shell.plain("queues delete --prefix pr-4 --force").ok().stderr;
    for name in ["queue pr-4.a", "queue pr-4.b with 1 task", "schedule s-pr-4", "limit l-pr-4"] {
        assert!(deleted.contains(&format!("deleted {name}")), "{deleted}");
    }
    assert!(names().iter().all(|it| !it.contains("pr-4.") && it.contains("pr-42.")));
    assert!(shell.plain("queues delete --prefix pr-4.").ok().stderr.contains("no queue begins"));
    shell.plain("queues delete --prefix pr-42. --force").ok();
    assert_eq!(names(), ["", "", ""]);
}
