//! Checks that the files in `deploy` protect a cluster.

use std::fs;

use ferry_tests::{ferry, repository};

#[test]
fn the_example_configuration_needs_certificates() {
    let dir = tempfile::tempdir().expect("the temporary folder is writable");
    let config = repository().join("deploy/ferry.toml").display().to_string();
    let data = dir.path().display().to_string();
    let started = ferry("", &["serve", "--config", &config, "--data-dir", &data], "");
    assert_eq!(started.code, Some(1), "{}", started.stderr);
    assert!(started.stderr.contains("certificate.pem"), "{}", started.stderr);
}

#[test]
fn no_example_disables_the_protection() {
    for name in ["Dockerfile", "compose.yaml", "ferry.service", "ferry.toml"] {
        let text = fs::read_to_string(repository().join("deploy").join(name));
        let text = text.expect("the file exists").to_lowercase().replace([' ', '"'], "");
        for setting in ["allow_plaintext", "allow_anonymous"] {
            for value in ["=true", ":true"] {
                assert!(!text.contains(&format!("{setting}{value}")), "{name} sets {setting}");
            }
        }
    }
}

/// Containers mount the folders that `ferry setup` writes, and read files in them.
#[test]
fn the_compose_file_matches_the_files_of_ferry_setup() {
    let compose = fs::read_to_string(repository().join("deploy/compose.yaml"));
    let compose = compose.expect("the file exists");
    let command = compose.lines().find_map(|line| line.split_once("|| ferry "));
    let (_, command) = command.expect("a container runs ferry setup");
    let dir = tempfile::tempdir().expect("the temporary folder is writable");
    let folder = dir.path().join("setup").display().to_string();
    let command = command.replace("/var/lib/ferry", &folder);
    ferry("", &command.split_whitespace().collect::<Vec<_>>(), "").ok();
    let folder = std::path::Path::new(&folder);
    assert!(folder.join("cluster.toml").is_file(), "the next start would run ferry setup again");
    let after =
        |text| compose.split(text).skip(1).filter_map(|rest| rest.split([' ', '\n']).next());
    let mut mounted: Vec<_> = after("subpath: ").collect();
    mounted.sort_unstable();
    assert_eq!(mounted, ["client", "node-1", "node-2", "node-3"]);
    let is_written =
        |file: &str| mounted.iter().any(|mount| folder.join(mount).join(file).is_file());
    let files: Vec<_> = after(" /etc/ferry/").collect();
    assert!(files.len() >= 3 && files.iter().all(|file| is_written(file)), "{files:?}");
}
