//! Checks the order of the modules in `crates/core/src/machine` and in `crates/server/src`.
//!
//! A module may use only the modules that precede it. The rules of a queue can therefore be read
//! and tested without the commands, and a change to a command cannot break them.

use std::fs;
use std::path::Path;

use ferry_tests::{files_under, repository};

/// The order of the modules in a part of a crate.
struct Layers {
    /// The folder of the crate's source files.
    source: &'static str,
    /// The path of the module whose children are ordered. Empty for the root of the crate.
    parent: &'static [&'static str],
    /// The modules from the lowest to the highest.
    order: &'static [&'static [&'static str]],
    /// Modules that may use a path although it is not below them.
    exceptions: &'static [(&'static str, &'static [&'static str])],
}

/// `machine` stands for `machine.rs`, which holds the state that commands change.
const MACHINE: Layers = Layers {
    source: "crates/core/src",
    parent: &["machine"],
    order: &[
        &["task"],
        &["collections"],
        &["workers"],
        &["queue"],
        &["stats"],
        &["tables"],
        &["machine"],
        &["archive", "dead_letter", "stages"],
        &["failure_groups"],
        &["handled", "leases"],
        &["select"],
        &["search"],
        &["apply"],
        &["commands"],
        &["invariants", "queues_of", "explain", "memory", "query", "restore"],
    ],
    exceptions: &[],
};

const SERVER: Layers = Layers {
    source: "crates/server/src",
    parent: &[],
    order: &[
        &["shares", "budget", "time_slices"],
        &["response", "waiters"],
        &["memory"],
        &["request"],
        &["config", "forwarder", "key_catch_up", "retried", "rollbacks", "translate"],
        &["credentials", "hosts", "observability", "workers"],
        &["offline", "schedules"],
        &["state"],
        &["access"],
        &["http", "operations"],
        &["dashboard", "routes", "sqs"],
        &["run"],
        &["lib"],
    ],
    exceptions: &[
        // Documents omit what the caller may not read. `Grants` does not use `state`.
        ("translate", &["access", "Grants"]),
        // The limit is a setting, and errors of settings suggest names as those of requests do.
        ("memory", &["config", "Config"]),
        // The page of metrics reads all parts of a node.
        ("observability", &["state"]),
    ],
};

#[test]
fn modules_of_the_state_machine_use_only_those_below_them() {
    MACHINE.check(|_| true);
}

#[test]
fn modules_of_the_server_use_only_those_below_them() {
    // The tests of a module may start a whole node.
    SERVER.check(|file| !module_of(file).iter().any(|name| name.ends_with("tests")));
}

#[test]
fn an_exception_allows_only_its_own_path() {
    let violations = |text| SERVER.violations_in(Path::new("translate/task.rs"), text);
    assert_eq!(violations("use crate::access::Grants;"), [""; 0]);
    let found = ["translate/task.rs: translate may not use access"];
    assert_eq!(violations("use crate::access::{Grants, view};"), found);
    assert_eq!(violations("#[cfg(test)] mod tests; use crate::access;"), found);
}

#[test]
fn a_use_of_a_higher_module_is_found() {
    let violations = |file: &str, text: &str| MACHINE.violations_in(Path::new(file), text);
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
    let found = ["machine/word.rs: word is not in the order"];
    assert_eq!(violations("machine/word.rs", ""), found);
    assert_eq!(violations("reply/task.rs", "use crate::machine::query::read;"), [""; 0]);
}

impl Layers {
    /// Checks the files that `is_checked` selects by their path in the source folder.
    fn check(&self, is_checked: impl Fn(&Path) -> bool) {
        let source = repository().join(self.source);
        let mut violations = Vec::new();
        for (path, _) in files_under(&source) {
            let file = path.strip_prefix(&source).expect("the file is in this folder");
            if is_checked(file) {
                let text = fs::read_to_string(&path).expect("a source file is readable");
                violations.extend(self.violations_in(file, &text));
            }
        }
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }

    /// Returns a message for each use of a module that is not below the module of `file`. The path
    /// of `file` is relative to the source folder.
    fn violations_in(&self, file: &Path, text: &str) -> Vec<String> {
        let module = module_of(file);
        let Some(below_parent) = module.strip_prefix(self.parent) else { return Vec::new() };
        let own = *below_parent.first().or(self.parent.last()).expect("a file has a name");
        let place = file.display();
        let Some(own_rank) = self.rank(own) else {
            return vec![format!("{place}: {own} is not in the order")];
        };
        let mut violations = Vec::new();
        for path in paths(&without_tests(&without_comments(text))) {
            let path = resolve(&module, &path);
            let Some(used) = self.owner(&path) else { continue };
            let is_exception =
                self.exceptions.iter().any(|(user, start)| *user == own && path.starts_with(start));
            if used != own && self.rank(used) >= Some(own_rank) && !is_exception {
                violations.push(format!("{place}: {own} may not use {used}"));
            }
        }
        violations.dedup();
        violations
    }

    /// Returns the ordered module that an absolute path leads into.
    fn owner<'a>(&self, path: &[&'a str]) -> Option<&'a str> {
        let child = path.strip_prefix(self.parent)?.first().copied();
        child.filter(|child| self.rank(child).is_some()).or(self.parent.last().copied())
    }

    fn rank(&self, module: &str) -> Option<usize> {
        self.order.iter().position(|modules| modules.contains(&module))
    }
}

fn module_of(file: &Path) -> Vec<&str> {
    let parts = file.iter().filter_map(|part| part.to_str());
    parts.map(|part| part.trim_end_matches(".rs")).filter(|part| *part != "mod").collect()
}

/// Removes the declarations that only tests use, and everything from the first such block on.
fn without_tests(code: &str) -> String {
    let mut parts = code.split("#[cfg(test)]");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(';') {
            Some((declaration, rest)) if !declaration.contains('{') => kept.push_str(rest),
            Some(_) | None => break,
        }
    }
    kept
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
