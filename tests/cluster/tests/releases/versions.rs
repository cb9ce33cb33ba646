//! The source has one version, and each release has all its guards.

use std::fs;

use ferry_tests::{FORMAT_LEVEL, Release, repository};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).expect(path)
}

#[test]
fn all_packages_have_the_same_version() {
    let places = read("tests/releases/versions.txt");
    for place in places.lines().filter(|line| !line.starts_with('#')) {
        let (path, before) = place.split_once(' ').expect(place);
        assert!(read(path).contains(&format!("{before}{VERSION}\"")), "{place}");
    }
}

#[test]
fn the_source_is_newer_than_every_release() {
    let numbers = |version: &str| -> Vec<u32> {
        version.split('.').map(|number| number.parse().expect(version)).collect()
    };
    let mut newer = (numbers(VERSION), FORMAT_LEVEL);
    for release in Release::all() {
        assert!(numbers(&release.version) < newer.0 && release.level <= newer.1, "{release:?}");
        newer = (numbers(&release.version), release.level);
    }
}

#[test]
fn every_release_has_its_changes_recorded_and_only_the_last_one_its_names() {
    let last = Release::last().commit;
    let changes = read("docs/changelog.md");
    for release in Release::all() {
        let Release { version, commit, .. } = &release;
        assert!(changes.contains(&format!("\n## {version}\n")), "{version}");
        for list in ["names.txt", "typescript.txt", "libraries.txt"] {
            assert_eq!(release.file(list).exists(), *commit == last, "{list} of {version}");
        }
    }
    let programs = read("crates/client/tests/releases/main.rs");
    assert!(programs.contains(&format!("mod release_{last};")));
}
