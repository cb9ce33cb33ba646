//! Checks the rules of `docs/internals/architecture.md`: dependencies between crates, use of heavy
//! dependencies, and layout of files.

mod layers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ferry_tests::{files_under, repository};
use toml::{Table, Value};

/// The crates that each crate may depend on. A new dependency between crates is a design decision,
/// so a change to a manifest alone is not enough.
const CRATES: &[(&str, &[&str])] = &[
    ("types", &["pages"]),
    ("forecast", &[]),
    ("system", &[]),
    ("core", &["types", "fuzz", "pages"]),
    ("api", &["types", "pages"]),
    ("tls", &["types", "test-certificates"]),
    ("store", &["types", "system", "core", "fuzz", "pages"]),
    ("client", &["types", "api", "tls", "test-certificates"]),
    ("replica", &["types", "system", "core", "store", "tls", "test-certificates", "fuzz"]),
    ("scheduler", &[]),
    ("dashboard", &["types", "api"]),
    ("sqs", &["types", "api", "fuzz"]),
    (
        "server",
        &[
            "types",
            "system",
            "core",
            "store",
            "tls",
            "replica",
            "api",
            "dashboard",
            "sqs",
            "scheduler",
            "forecast",
            "test-certificates",
            "pages",
        ],
    ),
    ("push", &["types", "api", "tls", "client"]),
    ("relay", &["types", "api", "tls", "client"]),
    ("local-cluster", &["system"]),
    ("bench", &["types", "system", "api", "tls", "client", "local-cluster"]),
    ("prove", &["types", "system", "tls", "local-cluster"]),
    (
        "cli",
        &[
            "types",
            "system",
            "api",
            "tls",
            "client",
            "dashboard",
            "server",
            "bench",
            "prove",
            "push",
            "relay",
            "local-cluster",
            "pages",
        ],
    ),
];

/// The crates that may use each heavy dependency. A dependency with few users is easy to upgrade.
const HEAVY_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("rocksdb", &["store"]),
    ("openraft", &["replica"]),
    ("rustls", &["tls"]),
    ("rcgen", &["cli"]),
    ("object_store", &["cli"]),
    ("axum", &["server"]),
    ("reqwest", &["client", "prove", "push"]),
    ("tokio-postgres", &["relay"]),
    ("clap", &["cli"]),
    ("hdrhistogram", &["bench"]),
];

const TOP_LEVEL: &[&str] =
    &["Cargo.lock", "Cargo.toml", "README.md", "crates", "deploy", "docs", "scripts", "tests"];

/// A longer file usually holds more than one concept.
const FILE_LINES_MAX: usize = 400;

#[test]
fn crates_depend_only_on_those_below_them() {
    let allowed: BTreeMap<_, _> = CRATES.iter().copied().collect();
    let crates = crate_names();
    let listed: BTreeSet<_> = allowed.keys().map(|&name| name.to_owned()).collect();
    assert_eq!(crates, listed, "CRATES must list every crate");
    for name in &crates {
        let manifest = manifest(&repository().join("crates").join(name));
        // The tests of a crate may not depend on more crates than the crate itself.
        for section in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for dependency in dependencies(&manifest, section) {
                let Some(target) = dependency.strip_prefix("ferry-") else { continue };
                let is_allowed = allowed[name.as_str()].contains(&target);
                assert!(is_allowed, "{name} may not depend on {target} ({section})");
            }
        }
    }
}

/// Tools for tests belong below `tests`.
#[test]
fn every_crate_is_part_of_the_binary() {
    let mut shipped = BTreeSet::new();
    let mut left = vec!["cli".to_owned()];
    while let Some(name) = left.pop() {
        let manifest = manifest(&repository().join("crates").join(&name));
        if shipped.insert(name) {
            let names = dependencies(&manifest, "dependencies").into_iter();
            left.extend(names.filter_map(|name| Some(name.strip_prefix("ferry-")?.to_owned())));
        }
    }
    assert_eq!(shipped, crate_names());
}

#[test]
fn every_dependency_is_used() {
    let sources = rust_sources();
    let mut unused = Vec::new();
    for package in packages() {
        let manifest = manifest(&repository().join(&package));
        let own = || sources.iter().filter(|(path, _)| path.starts_with(&package));
        for name in dependencies(&manifest, "dependencies") {
            let path = format!("{}::", name.replace('-', "_"));
            let import = format!("use {}", name.replace('-', "_"));
            if !own().any(|(_, text)| text.contains(&path) || text.contains(&import)) {
                unused.push(format!("{}: {name}", package.display()));
            }
        }
    }
    assert!(unused.is_empty(), "{unused:#?}");
}

#[test]
fn heavy_dependencies_are_used_in_one_place() {
    for name in crate_names() {
        let manifest = manifest(&repository().join("crates").join(&name));
        for dependency in dependencies(&manifest, "dependencies") {
            let users = HEAVY_DEPENDENCIES.iter().find(|(heavy, _)| *heavy == dependency);
            if let Some((heavy, users)) = users {
                let is_allowed = users.contains(&name.as_str());
                assert!(is_allowed, "only {users:?} may use {heavy}, not {name}");
            }
        }
    }
}

/// Prereleases of openraft change its behaviour, so each one must be tested before it is used.
#[test]
fn openraft_versions_are_pinned() {
    let root = manifest(repository());
    let dependencies = &root["workspace"]["dependencies"];
    for (name, dependency) in dependencies.as_table().expect("dependencies are a table") {
        if !name.starts_with("openraft") {
            continue;
        }
        let version = dependency.get("version").unwrap_or(dependency).as_str().unwrap_or_default();
        assert!(version.starts_with('='), "{name} {version} must be pinned with =");
    }
    assert!(
        dependencies.get("openraft").is_some(),
        "the root manifest must set openraft's version"
    );
}

#[test]
fn the_top_level_has_only_the_known_entries() {
    let files = project_files();
    let entries = files.iter().filter_map(|path| path.iter().next()?.to_str());
    let names: BTreeSet<_> = entries.filter(|name| !name.starts_with('.')).collect();
    let expected: BTreeSet<_> = TOP_LEVEL.iter().copied().collect();
    assert_eq!(names, expected);
}

#[test]
fn files_are_short_and_crates_explain_themselves() {
    for (path, text) in sources() {
        let lines = text.lines().count();
        assert!(lines <= FILE_LINES_MAX, "{} has {lines} lines", path.display());
        let is_python = path.extension().is_some_and(|extension| extension == "py");
        let is_root = is_python || path.ends_with("src/lib.rs") || path.ends_with("src/main.rs");
        let is_explained = text.starts_with(if is_python { "\"\"\"" } else { "//!" });
        assert!(is_explained || !is_root, "{} must begin with its purpose", path.display());
    }
}

/// A vague name does not describe the content of a file, so unrelated code collects in the file.
#[test]
fn no_file_has_a_vague_name() {
    for (path, _) in sources() {
        let name = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let name = name.unwrap_or_default();
        let is_vague =
            ["util", "utils", "common", "helper", "helpers", "manager", "misc"].contains(&&*name);
        assert!(!is_vague, "{} must be named after its concept", path.display());
    }
}

/// A test that sleeps wastes time on a fast machine and fails on a slow one.
#[test]
fn tests_wait_for_conditions_and_none_is_ignored() {
    let call = ["sle", "ep("].concat();
    let ignored = ["#[ign", "ore"].concat();
    for (path, text) in rust_sources() {
        assert!(!text.contains(&ignored), "{} has an ignored test", path.display());
        let tests = match text.find("#[cfg(test)]") {
            _ if is_test(&path) => text.as_str(),
            Some(begin) => &text[begin..],
            None => continue,
        };
        // Other tests wait by calling the functions of this file.
        let is_exempt = path.ends_with("tests/cluster/src/wait.rs");
        // A durable step takes no time in a capture.
        let tests = tests.replace(&format!("job.{call}"), "");
        assert!(is_exempt || !tests.contains(&call), "{} sleeps in a test", path.display());
    }
}

/// A file that no suite names is not even compiled.
#[test]
fn every_file_of_cluster_tests_is_in_one_suite_and_the_guarantees_are_in_the_quick_one() {
    let read = |path: &str| fs::read_to_string(repository().join(path)).expect(path);
    let suites = ["quick", "slow"].map(|name| read(&format!("tests/cluster/tests/{name}.rs")));
    let map = read("docs/internals/test-map.md");
    let rows =
        map.lines().filter(|line| line.starts_with("| G") && line.as_bytes()[3].is_ascii_digit());
    let guarantees: Vec<_> = rows.flat_map(|row| row.split('`').skip(1).step_by(2)).collect();
    assert!(guarantees.len() >= 12, "only {guarantees:?} were found");
    for (path, text) in rust_sources() {
        let path = path.with_extension("");
        let parts: Vec<_> = path.iter().filter_map(|part| part.to_str()).collect();
        let ["tests", "cluster", "tests", folder, file] = parts[..] else { continue };
        if ["architecture", "upgrade"].contains(&folder) {
            continue;
        }
        let [is_quick, is_slow] = suites.each_ref().map(|suite| {
            let modules = suite.split('}').find(|part| part.contains(&format!("mod {folder} {{")));
            modules.is_some_and(|modules| modules.contains(&format!("mod {file};")))
        });
        assert_ne!(is_quick, is_slow, "{folder}::{file}");
        assert!(is_quick || !guarantees.iter().any(|test| text.contains(test)), "{folder}::{file}");
    }
}

/// `scripts/test planted` takes too long to run for every change.
#[test]
fn planted_bugs_still_fit_the_source() {
    let patches = files_under(&repository().join("tests/planted"));
    let mut git = Command::new("git");
    let patches = patches.iter().map(|(path, _)| path).filter(|path| !path.ends_with("run"));
    git.args(["apply", "--check"]).args(patches);
    let status = git.current_dir(repository()).status().expect("git is installed");
    assert!(status.success(), "update the patches in tests/planted");
}

/// A missing definition can silently switch off a feature of RocksDB, such as `sync_file_range`.
#[test]
fn the_script_for_rocksdb_was_compared_with_this_version_of_its_crate() {
    let read = |path| fs::read_to_string(repository().join(path)).expect(path);
    let lock = read("Cargo.lock");
    let (_, rest) = lock.split_once("name = \"librocksdb-sys\"\n").expect("it is a dependency");
    let version = rest.split('"').nth(1).expect("the version follows the name");
    assert!(read("scripts/lib/rocksdb").contains(version), "see docs/internals/storage.md");
}

#[test]
fn every_package_inherits_the_lints() {
    for package in packages().into_iter().map(|path| repository().join(path)) {
        let manifest = manifest(&package);
        let inherits = manifest.get("lints").and_then(|lints| lints.get("workspace"));
        assert_eq!(inherits, Some(&Value::Boolean(true)), "lints of {}", package.display());
    }
}

/// Release builds must also panic on overflow, because a wrapped number would be replicated.
#[test]
fn every_profile_checks_integer_overflow() {
    let add = || std::hint::black_box(u64::MAX) + std::hint::black_box(1);
    assert!(std::panic::catch_unwind(add).is_err(), "a number wrapped without a panic");
}

/// Returns the folders of all Rust packages, relative to the repository.
fn packages() -> Vec<PathBuf> {
    let manifests = project_files().into_iter().filter(|path| path.ends_with("Cargo.toml"));
    let folders = manifests.filter_map(|path| path.parent().map(Path::to_owned));
    folders.filter(|folder| folder.iter().next().is_some()).collect()
}

fn crate_names() -> BTreeSet<String> {
    let entries = fs::read_dir(repository().join("crates")).expect("there are crates");
    let packages = entries.flatten().filter(|entry| entry.path().join("Cargo.toml").is_file());
    packages.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn manifest(package: &Path) -> Table {
    let text = fs::read_to_string(package.join("Cargo.toml")).expect("a package has a manifest");
    text.parse().expect("cargo has parsed this manifest already")
}

/// Returns the packages in a section of a manifest, for all targets. If a dependency was renamed,
/// returns the name of its package.
fn dependencies(manifest: &Table, section: &str) -> BTreeSet<String> {
    let targets = manifest.get("target").and_then(Value::as_table);
    let per_target = targets.into_iter().flat_map(Table::values);
    let tables = per_target.filter_map(|target| target.get(section)).chain(manifest.get(section));
    let name = |(key, value): (&String, &Value)| {
        let renamed = value.get("package").and_then(Value::as_str);
        renamed.unwrap_or(key).to_owned()
    };
    tables.filter_map(Value::as_table).flatten().map(name).collect()
}

/// Returns the paths and contents of all Rust and Python files. The paths are relative to the
/// repository.
fn sources() -> Vec<(PathBuf, String)> {
    let python = sources_in("py");
    assert!(python.len() > 20, "only {} Python files were found", python.len());
    [rust_sources(), python].concat()
}

fn rust_sources() -> Vec<(PathBuf, String)> {
    let sources = sources_in("rs");
    assert!(sources.len() > 50, "only {} Rust files were found", sources.len());
    sources
}

fn sources_in(extension: &str) -> Vec<(PathBuf, String)> {
    let files = project_files().into_iter();
    let files = files.filter(|path| path.extension().is_some_and(|found| found == extension));
    // Git still lists a file whose deletion is not staged.
    let read =
        |path: PathBuf| Some((path.clone(), fs::read_to_string(repository().join(path)).ok()?));
    files.filter_map(read).collect()
}

/// Returns the files that git tracks, so that reports, keys and virtual environments in a clone do
/// not count. An unpacked archive has no such list, and all files of the known entries count.
fn project_files() -> Vec<PathBuf> {
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(repository()).output();
    let listed = String::from_utf8(listed.expect("git is installed").stdout);
    let listed = listed.expect("the paths are text");
    if !listed.is_empty() {
        return listed.split_terminator('\0').map(PathBuf::from).collect();
    }
    let below = TOP_LEVEL.iter().flat_map(|entry| files_under(&repository().join(entry)));
    let below = below.filter_map(|(path, _)| Some(path.strip_prefix(repository()).ok()?.into()));
    let below = below.filter(|path: &PathBuf| !path.iter().any(|part| part == "node_modules"));
    let files = TOP_LEVEL.iter().map(PathBuf::from).filter(|it| repository().join(it).is_file());
    files.chain(below).collect()
}

/// The simulator and the comparison with peers are programs, although they lie below `tests`.
fn is_test(path: &Path) -> bool {
    path.starts_with("tests/cluster") || path.iter().skip(1).any(|part| part == "tests")
}
