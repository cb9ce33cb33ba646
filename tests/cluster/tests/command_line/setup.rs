//! `ferry setup`: the files that it writes, and a cluster that uses them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use ferry_tests::{SecureCluster, ferry, ferry_command};
use ferry_tls::rustls::pki_types::CertificateDer;
use ferry_tls::rustls::pki_types::pem::PemObject;
use ferry_tls::{CertificateFiles, Certificates, is_valid_for};

/// Returns the certificate of a node, after checking that its files belong together.
fn certificate(folder: &Path) -> CertificateDer<'static> {
    let files = CertificateFiles {
        certificate: folder.join("certificate.pem"),
        key: folder.join("key.pem"),
        authority: folder.join("authority.pem"),
    };
    let path = files.certificate.clone();
    Certificates::load(files).expect("a node can use the files");
    CertificateDer::from_pem_file(path).expect("the file contains a certificate")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("the file was written")
}

/// Runs `ferry setup` in a folder.
fn setup_in(folder: &Path, arguments: &str) {
    let mut command = ferry_command(&["setup"]);
    let output = command.args(arguments.split(' ')).current_dir(folder).output();
    let output = output.expect("the executable can be started");
    assert!(output.status.success(), "{output:?}");
}

/// Makes a folder a repository. Returns the files that `git add --all` would add.
fn untracked_files(folder: &Path) -> Vec<String> {
    let git = |arguments: &str| {
        let mut git = Command::new("git");
        // The variables of a git hook and the settings of the user would change the result.
        git.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        let output = git.args(arguments.split(' ')).current_dir(folder).output();
        let output = output.expect("git is installed");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    git("init");
    let status = git("status --porcelain --untracked-files=all");
    status.lines().map(|line| line.trim_start_matches("?? ").to_owned()).collect()
}

#[test]
fn git_ignores_the_whole_folder() {
    let project = tempfile::tempdir().expect("the temporary folder is writable");
    fs::write(project.path().join("main.py"), "").expect("the folder is writable");
    setup_in(project.path(), "--cluster x 10.0.0.1");
    setup_in(project.path(), "add 10.0.0.2");
    assert_eq!(untracked_files(project.path()), ["main.py"]);
    assert_eq!(read(&project.path().join("ferry-setup/.gitignore")), "*\n");
}

#[test]
fn git_ignores_the_keys_but_not_the_other_files_of_a_shared_folder() {
    let project = tempfile::tempdir().expect("the temporary folder is writable");
    for (file, text) in [(".gitignore", "*.log"), ("app.log", ""), ("main.py", "")] {
        fs::write(project.path().join(file), text).expect("the folder is writable");
    }
    setup_in(project.path(), "--cluster x 10.0.0.1 --to .");
    let ignored = read(&project.path().join(".gitignore"));
    setup_in(project.path(), "renew --new-authority --to .");
    let public = ["client/authority.pem", "client/ferry.env", "cluster.toml"];
    assert_eq!(
        untracked_files(project.path()),
        [&[".gitignore"], &public[..], &["main.py"]].concat()
    );
    assert_eq!(read(&project.path().join(".gitignore")), ignored);
}

#[test]
fn git_ignores_new_keys_in_a_folder_without_a_gitignore() {
    for arguments in ["add 10.0.0.2", "renew", "renew --new-authority", "renew --new-operator-key"]
    {
        let project = tempfile::tempdir().expect("the temporary folder is writable");
        setup_in(project.path(), "--cluster x 10.0.0.1");
        fs::remove_file(project.path().join("ferry-setup/.gitignore")).expect("the file exists");
        setup_in(project.path(), arguments);
        let files = untracked_files(project.path());
        assert!(!files.iter().any(|file| file.contains("key")), "{arguments}: {files:?}");
    }
}

#[test]
fn certificates_are_valid_for_one_node_and_keys_are_private() {
    let cluster = SecureCluster::prepare(3);
    for id in 1..=3 {
        let certificate = certificate(&cluster.folder().join(format!("node-{id}")));
        for host in 1..=3 {
            assert_eq!(is_valid_for(&certificate, &format!("127.0.0.{host}")), host == id);
        }
        assert!(!is_valid_for(&certificate, "localhost"));
    }
    for file in ["client/operator.key", "authority-1/key.pem", "node-1/key.pem"] {
        let access = fs::metadata(cluster.folder().join(file)).expect("the file was written");
        assert_eq!(access.permissions().mode() & 0o777, 0o600, "{file}");
    }
    let key = read(&cluster.folder().join("client/operator.key"));
    let config = read(&cluster.folder().join("node-2/ferry.toml"));
    assert!(key.starts_with("ferry_") && !config.contains(key.trim()));
}

#[tokio::test]
async fn a_cluster_of_ferry_setup_serves_clients_over_tls() {
    let cluster = SecureCluster::start(3).await;
    cluster.run(&[1, 2, 3], &["enqueue", "mail", "hello"]).ok();
    let plain = format!("http://{}", cluster.host(1));
    let refused = ferry(&plain, &["queues", "--timeout-ms", "500"], "");
    assert_eq!(refused.code, Some(1), "{}", refused.stdout);
    // With this address, clients would send their API keys in plain text.
    let added = cluster.run(&[1], &["cluster", "add", "4", "http://127.0.0.4:7101", "127.0.0.4:1"]);
    assert!(added.stderr.contains("must begin with https://"), "{}", added.stderr);
}

#[test]
fn a_removed_node_is_forgotten_but_its_id_is_not_used_again() {
    let cluster = SecureCluster::prepare(2);
    let (first, second) = (cluster.host(1), cluster.host(2));
    let replaced = cluster.setup(&["add", &first]);
    let command = format!("ferry setup remove 1 --to {}", cluster.folder().display());
    assert!(replaced.stderr.contains(&command), "{}", replaced.stderr);

    cluster.setup(&["remove", "1"]).ok();
    cluster.setup(&["add", &first]).ok();
    let config = read(&cluster.folder().join("node-3/ferry.toml"));
    assert!(config.contains("node = 3") && config.contains(&first), "{config}");
    let environment = read(&cluster.folder().join("client/ferry.env"));
    let servers = format!("FERRY_SERVER=https://{second},https://{first}\n");
    assert!(environment.contains(&servers), "{environment}");
    let old = certificate(&cluster.folder().join("node-1"));
    cluster.setup(&["renew"]).ok();
    assert_eq!(certificate(&cluster.folder().join("node-1")), old);
}

#[test]
fn two_nodes_cannot_run_on_the_same_machine() {
    let cluster = SecureCluster::prepare(1);
    let folder = cluster.folder().join("other").display().to_string();
    let arguments = ["setup", "--cluster", "x", "a:7101", "a:7102", "--to", &folder];
    let refused = ferry("", &arguments, "");
    assert!(refused.stderr.contains("the host a is given twice"), "{}", refused.stderr);
}

#[test]
fn existing_files_are_not_overwritten() {
    let cluster = SecureCluster::prepare(1);
    let key = read(&cluster.folder().join("client/operator.key"));
    let again = cluster.setup(&["--cluster", "other", "127.0.0.1"]);
    assert_eq!(again.code, Some(1));
    assert!(again.stderr.contains("choose another folder with --to"), "{}", again.stderr);
    assert_eq!(read(&cluster.folder().join("client/operator.key")), key);
}

#[test]
fn an_authority_is_replaced_in_three_steps() {
    let cluster = SecureCluster::prepare(2);
    let node = cluster.folder().join("node-2");
    let (old, authority) = (certificate(&node), read(&node.join("authority.pem")));

    cluster.setup(&["renew", "--new-authority"]).ok();
    assert_eq!(certificate(&node), old, "other nodes do not trust the new authority yet");
    let both = read(&node.join("authority.pem"));
    assert!(both.starts_with(&authority) && both.len() > authority.len());
    let early = cluster.setup(&["renew", "--finish"]);
    assert!(early.stderr.contains("first run `ferry setup renew"), "{}", early.stderr);

    cluster.setup(&["renew"]).ok();
    assert_ne!(certificate(&node), old);
    assert_eq!(read(&node.join("authority.pem")), both);

    cluster.setup(&["renew", "--finish"]).ok();
    let new = read(&node.join("authority.pem"));
    assert!(both.ends_with(&new) && new != authority);
    assert_eq!(read(&cluster.folder().join("client/authority.pem")), new);
}

#[test]
fn the_operator_has_two_keys_while_one_is_replaced() {
    let cluster = SecureCluster::prepare(1);
    let digests = || {
        let config = read(&cluster.folder().join("node-1/ferry.toml"));
        let line = config.lines().find_map(|line| line.strip_prefix("operator_key_sha256 = "));
        line.expect("the configuration has digests").trim_matches('"').to_owned()
    };
    let old = digests();
    let started = cluster.setup(&["renew", "--new-operator-key"]).ok();
    let finish = format!("ferry setup renew --finish --to {}", cluster.folder().display());
    assert!(started.stderr.contains(&finish), "{}", started.stderr);
    let both = digests();
    let (new, kept) = both.split_once(',').expect("there are two digests");
    assert!(kept == old && new != old);
    let finished = cluster.setup(&["renew", "--finish"]).ok();
    assert!(!finished.stderr.contains("authority"), "{}", finished.stderr);
    assert_eq!(digests(), new);
    let again = cluster.setup(&["renew", "--finish"]);
    assert!(again.stderr.contains("nothing to finish"), "{}", again.stderr);
}

#[test]
fn further_names_are_valid_for_every_node_and_are_remembered() {
    let project = tempfile::tempdir().expect("the temporary folder is writable");
    let node = |id: u32| project.path().join(format!("ferry-setup/node-{id}"));
    setup_in(project.path(), "--cluster x a b --name LB.example --name fd00::9");
    setup_in(project.path(), "add c");
    assert!(is_valid_for(&certificate(&node(3)), "lb.example"));
    let edited = read(&node(1).join("ferry.toml")).replace("lb.example", "lb.example, mine");
    fs::write(node(1).join("ferry.toml"), edited).expect("the folder is writable");
    setup_in(project.path(), "renew --name later");
    setup_in(project.path(), "renew");
    for (id, hosts) in [(1, "lb.example,mine,later"), (3, "lb.example,later")] {
        let certificate = certificate(&node(id));
        for name in ["lb.example", "fd00::9", "later"] {
            assert!(is_valid_for(&certificate, name), "{name}");
        }
        assert!(!is_valid_for(&certificate, "b"));
        let config = read(&node(id).join("ferry.toml"));
        assert!(config.contains(&format!("\nhttp_hosts = \"{hosts}\"\n")), "{config}");
    }
}

#[test]
fn wrong_names_and_pods_are_rejected_before_anything_is_written() {
    let project = tempfile::tempdir().expect("the temporary folder is writable");
    let refused = |arguments: &str, message: &str| {
        let mut command = ferry_command(&["setup"]);
        let output = command.args(arguments.split(' ')).current_dir(project.path()).output();
        let output = output.expect("the executable can be started");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(message), "{arguments}: {stderr}");
    };
    refused("--cluster x a b --name A", "both the host of a node and a --name");
    refused("--cluster x fd00:0::1 --name fd00::1", "both the host of a node and a --name");
    refused("--cluster x a --name lb:443", "without a port");
    refused("--cluster x a --namespace jobs", "--kubernetes");
    refused("--cluster x --kubernetes q-0 --namespace Jobs", "lowercase");
    refused("--cluster x --kubernetes 10.0.0.1", "not the name of a pod");
    refused("--cluster x --kubernetes q-0 r-1", "a pod of the StatefulSet q");
    refused("--cluster x --kubernetes q-0:80", "without a port");
    refused("--cluster x --kubernetes q-1 q-2 q-3", "numbered from 0");
    assert!(!project.path().join("ferry-setup").exists());
    setup_in(project.path(), "--cluster x a --name lb");
    refused("add lb", "both the host of a node and a --name");
    refused("renew --name a", "both the host of a node and a --name");
    assert!(!project.path().join("ferry-setup/node-2").exists());
}

#[test]
fn a_plan_of_an_earlier_release_opens() {
    let project = tempfile::tempdir().expect("the temporary folder is writable");
    setup_in(project.path(), "--cluster x a");
    let plan = "cluster = \"x\"\noperator_keys = [\"00\"]\nauthorities = [1]\nsigned_by = 1\n\
                last_id = 1\n\n[[nodes]]\nid = 1\nhost = \"a:7101\"\n";
    fs::write(project.path().join("ferry-setup/cluster.toml"), plan).expect("the file exists");
    setup_in(project.path(), "add b");
    assert!(is_valid_for(&certificate(&project.path().join("ferry-setup/node-2")), "b"));
}

#[test]
fn the_secret_follows_the_pods_and_is_hidden_from_others() {
    let project = tempfile::tempdir().expect("the temporary folder is writable");
    let secret = project.path().join("kubernetes-secret.yaml");
    fs::write(project.path().join("main.py"), "").expect("the folder is writable");
    setup_in(project.path(), "--cluster x --kubernetes q-0 q-1 --namespace jobs --to .");
    let first = read(&secret);
    assert!(first.contains("name: q-nodes\n  namespace: \"jobs\""), "{first}");
    setup_in(project.path(), "remove 2 --to .");
    assert!(first.contains("q-1.key.pem") && !read(&secret).contains("q-1."));
    setup_in(project.path(), "add q-1 --to .");
    assert!(read(&secret).contains("q-1.ferry.toml") && read(&secret) != first);
    let certificate = certificate(&project.path().join("node-3"));
    for name in ["q-1.q-nodes.jobs.svc", "q.jobs.svc", "localhost"] {
        assert!(is_valid_for(&certificate, name), "{name}");
    }
    let access = fs::metadata(&secret).expect("the file was written");
    assert_eq!(access.permissions().mode() & 0o777, 0o600);
    assert!(!untracked_files(project.path()).iter().any(|file| file.contains("secret")));
}
