//! Checks the order of the folders in `crates/core/src/machine`.
//!
//! A folder may use only the folders that precede it in [`ORDER`]. The rules of a queue can
//! therefore be read and tested without the commands, and a change to a command cannot break them.

use std::fs;
use std::path::Path;

use ferry_tests::{files_under, repository};

/// The modules of the state machine from the lowest to the highest. `machine` stands for
/// `machine.rs`, which holds the state that commands change.
const ORDER: &[&[&str]] = &[
    &["task"],
    &["collections"],
    &["workers"],
    &["queue"],
    &["stats"],
    &["tables"],
    &["machine"],
    &["select"],
    &["search"],
    &["apply"],
    &["commands"],
    &["invariants", "queues_of", "explain", "query", "restore"],
];

#[test]
fn modules_of_the_state_machine_use_only_those_below_them() {
    let source = repository().join("crates/core/src");
    let mut violations = Vec::new();
    for (path, _) in files_under(&source) {
        let file = path.strip_prefix(&source).expect("the file is in this folder");
        let text = fs::read_to_string(&path).expect("a source file is readable");
        violations.extend(violations_in(file, &text));
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn a_use_of_a_higher_module_is_found() {
    let violations = |file: &str, text: &str| violations_in(Path::new(file), text);
    let text = "use crate::machine::{task::Task, select::{Scan, next as first}};";
    let found = ["machine/queue/locks.rs: queue may not use select"];
    assert_eq!(violations("machine/queue/locks.rs", text), found);
    assert_eq!(violations("machine/commands/ack.rs", text), [""; 0]);

    let found = ["machine/stats/mod.rs: stats may not use machine"];
    assert_eq!(violations("machine/stats/mod.rs", "fn a(of: &super::Machine) {}"), found);
    assert_eq!(violations("machine/stats/mod.rs", "/// See [`super::Machine`]."), [""; 0]);
    assert_eq!(violations("machine/stats/mod.rs", "#[cfg(test)] use super::Machine;"), [""; 0]);

    let found = ["machine.rs: machine may not use apply"];
    assert_eq!(violations("machine.rs", "mod apply; use apply::Context; use task::Task;"), found);
    let found = ["machine/query.rs: query may not use restore"];
    assert_eq!(violations("machine/query.rs", "use super::restore::read;"), found);
    let found = ["machine/word.rs: word is not in ORDER"];
    assert_eq!(violations("machine/word.rs", ""), found);
    assert_eq!(violations("reply/task.rs", "use crate::machine::query::read;"), [""; 0]);
}

/// Returns a message for each use of a module that is not below the module of `file`. The path of
/// `file` is relative to the `src` folder.
fn violations_in(file: &Path, text: &str) -> Vec<String> {
    let module = file.with_extension("");
    let module: Vec<&str> =
        module.iter().filter_map(|part| part.to_str()).filter(|part| *part != "mod").collect();
    let own = match module[..] {
        ["machine"] => "machine",
        ["machine", child, ..] => child,
        _ => return Vec::new(),
    };
    let place = file.display();
    let Some(own_rank) = rank(own) else { return vec![format!("{place}: {own} is not in ORDER")] };
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    let mut violations = Vec::new();
    for path in paths(&without_comments(code)) {
        let used = match resolve(&module, &path)[..] {
            ["machine", child, ..] if rank(child).is_some() => child,
            ["machine", ..] => "machine",
            _ => continue,
        };
        if used != own && rank(used) >= Some(own_rank) {
            violations.push(format!("{place}: {own} may not use {used}"));
        }
    }
    violations.dedup();
    violations
}

fn rank(module: &str) -> Option<usize> {
    ORDER.iter().position(|modules| modules.contains(&module))
}

fn without_comments(code: &str) -> String {
    code.lines().filter_map(|line| line.split("//").next()).collect::<Vec<_>>().join("\n")
}

/// Returns the absolute form of a path that occurs in `module`.
fn resolve<'a>(module: &[&'a str], path: &[&'a str]) -> Vec<&'a str> {
    let mut absolute = module.to_vec();
    for name in path {
        match *name {
            "crate" => absolute.clear(),
            "super" => drop(absolute.pop()),
            "self" => {}
            name => absolute.push(name),
        }
    }
    absolute
}

/// Returns all paths of two names or more, with `a::{b, c}` as `a::b` and `a::c`.
fn paths(code: &str) -> Vec<Vec<&str>> {
    let mut found = Vec::new();
    let mut rest = code;
    while let Some(start) = rest.find(is_in_name) {
        rest = read_paths(&rest[start..], &[], &mut found);
    }
    found.retain(|path| path.len() > 1);
    found
}

/// Reads the path or tree of paths at the start of `text` and returns the rest.
fn read_paths<'a>(text: &'a str, prefix: &[&'a str], found: &mut Vec<Vec<&'a str>>) -> &'a str {
    let (name, rest) = text.split_at(text.find(|letter| !is_in_name(letter)).unwrap_or(text.len()));
    let path = [prefix, &[name]].concat();
    let Some(rest) = rest.strip_prefix("::") else {
        found.push(path);
        return rest;
    };
    let Some(mut rest) = rest.strip_prefix('{') else { return read_paths(rest, &path, found) };
    loop {
        rest = rest.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
        if rest.is_empty() || rest.starts_with('}') {
            return rest;
        }
        rest = read_paths(rest, &path, found);
        // Skips `as name` and `*`.
        rest = &rest[rest.find([',', '}']).unwrap_or(rest.len())..];
    }
}

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}
