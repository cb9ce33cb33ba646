//! Checks that `docs/internals/storage.md` matches the code, and generates `messages.md` beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use ferry_core::Change;
use ferry_types::NodeId;

use crate::log::KINDS;
use crate::state::keyspace::{APPLIED_KEY, CORRUPT_KEY, Keyspace, MEMBERSHIP_KEY};
use crate::{Identity, Log, LogEntry, LogId, LogOptions, Payload, State, StateOptions};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn page() -> String {
    fs::read_to_string(root().join("docs/internals/storage.md"))
        .expect("docs/internals/storage.md exists")
}

/// Returns the rows of the table below a heading.
fn table(page: &str, heading: &str) -> Vec<Vec<String>> {
    let after = page.lines().skip_while(|line| *line != heading).skip(1);
    let section = after.take_while(|line| !line.starts_with('#'));
    section.filter_map(cells).collect()
}

/// Returns the cells of a table row; `None` for headers and other lines.
fn cells(line: &str) -> Option<Vec<String>> {
    let inner = line.strip_prefix("| ")?.strip_suffix(" |")?;
    let cells: Vec<String> = inner.split(" | ").map(|cell| cell.replace('`', "")).collect();
    let is_head = ["tag", "path", "type", "kind", "bytes"].contains(&cells[0].as_str());
    (!is_head).then_some(cells)
}

/// Path prefix of source files and the heading for their messages. The first match counts.
const SECTIONS: [(&str, &str); 7] = [
    ("core/src/command", "Commands"),
    ("core/src/reply", "Replies"),
    ("core/src/rejection", "Rejections"),
    ("core/src", "Rows of the state"),
    ("store/src/row.rs", "Rows of the log"),
    ("store/src/backup", "Messages of backups"),
    ("store/src", "Messages of atomic files"),
];

/// The page is generated from the first heading in [`SECTIONS`] on. Run this test with
/// `FERRY_BLESS=1` to update it.
#[test]
fn the_format_page_describes_every_message() {
    let crates = root().join("crates");
    let mut sections: BTreeMap<usize, String> = BTreeMap::new();
    for file in
        sources(&crates.join("core/src")).into_iter().chain(sources(&crates.join("store/src")))
    {
        let path = file.strip_prefix(&crates).expect("a source of a crate").to_string_lossy();
        let section = SECTIONS.iter().position(|(prefix, _)| path.starts_with(prefix));
        let section = sections.entry(section.expect("every source has a section")).or_default();
        read_source(&fs::read_to_string(&file).expect("a source is text"), section);
    }
    let generated: String = sections
        .iter()
        .map(|(section, messages)| format!("## {}\n{messages}\n", SECTIONS[*section].1))
        .collect();
    let names: Vec<&str> = generated.lines().filter(|line| line.starts_with("### ")).collect();
    assert!(names.len() > 40, "found too few messages in the sources:\n{generated}");
    assert_eq!(names.len(), names.iter().collect::<BTreeSet<_>>().len(), "a name is used twice");

    let path = root().join("docs/internals/messages.md");
    let page = fs::read_to_string(&path).expect("the page exists");
    let start = page.find(&format!("## {}\n", SECTIONS[0].1)).expect("the page has the heading");
    let expected = format!("{}{}\n", &page[..start], generated.trim_end());
    if std::env::var_os("FERRY_BLESS").is_some() {
        fs::write(path, &expected).expect("the page can be written");
    } else {
        assert!(page == expected, "messages.md is outdated; run this test with FERRY_BLESS=1");
    }
}

/// Returns all Rust sources below a directory, sorted.
fn sources(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("list the sources");
    let mut paths: Vec<PathBuf> =
        entries.map(|entry| entry.expect("list a source").path()).collect();
    paths.sort();
    paths
        .into_iter()
        .flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] })
        .collect()
}

/// Adds the protobuf messages of a source file to `page`: types that derive a trait of prost, and
/// their fields.
fn read_source(source: &str, page: &mut String) {
    let (mut comment, mut attributes, mut is_in_message) = (Vec::new(), String::new(), false);
    for line in source.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("///") {
            comment.push(text.trim());
            continue;
        }
        if line.starts_with("//") || line.is_empty() {
            continue;
        }
        if line.starts_with("#[") || !is_closed(&attributes) {
            attributes.push_str(line);
            continue;
        }
        let attributes = std::mem::take(&mut attributes);
        // Only the first paragraph describes the format; the others explain the code.
        let comment = std::mem::take(&mut comment);
        let comment = comment.split(|line| line.is_empty()).next().unwrap_or_default().join(" ");
        let comment = comment.replace(['[', ']'], "").replace('|', "\\|");
        let line = line.trim_start_matches("pub(crate) ").trim_start_matches("pub ");
        if let Some(name) = item_name(line) {
            is_in_message = attributes.contains("prost::");
            if is_in_message {
                page.push_str(&format!("\n### {name}\n\n{comment}\n"));
                if !line.ends_with("{}") {
                    page.push_str("\n| tag | field | type | what |\n|---|---|---|---|\n");
                }
            }
        } else if line == "}" {
            is_in_message = false;
        } else if is_in_message && let Some([tag, name, kind]) = field(line, &attributes) {
            page.push_str(&format!("| {tag} | {name} | {kind} | {comment} |\n"));
        }
    }
}

fn is_closed(attributes: &str) -> bool {
    attributes.matches('[').count() == attributes.matches(']').count()
}

fn item_name(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("struct ").or_else(|| line.strip_prefix("enum "))?;
    rest.split([' ', '(', '<', ';']).next()
}

/// Returns the tag, name and type of a field or variant.
fn field(line: &str, attributes: &str) -> Option<[String; 3]> {
    let Some((_, prost)) = attributes.split_once("#[prost(") else {
        let (name, tag) = line.strip_suffix(',')?.split_once(" = ")?;
        return Some([tag.into(), name.into(), String::new()]);
    };
    let (name, rust) = match line.split_once(": ") {
        Some((name, rust)) => (name, rust.trim_end_matches(',')),
        None => line.trim_end_matches("),").split_once('(')?,
    };
    let (before, tag) = prost.split_once("tag")?;
    let tag = tag.split('"').nth(1)?;
    let quoted = |text: &str| text.split('"').nth(1).map(last_segment);
    let words: Vec<&str> =
        before.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    let labels = words[1..].iter().filter(|word| ["optional", "repeated"].contains(word));
    let base = match words[0] {
        "message" => message_type(rust),
        word if word.starts_with("oneof") => format!("one of {}", quoted(word)?),
        word if word.starts_with("enumeration") => quoted(word)?,
        word if word.starts_with("btree_map") => format!("map of {}", before.split('"').nth(1)?),
        word => word.split(' ').next()?.into(),
    };
    let labelled: Vec<&str> = labels.copied().chain([base.as_str()]).collect();
    Some([tag.into(), name.into(), labelled.join(" ")])
}

fn message_type(rust: &str) -> String {
    last_segment(rust.rsplit('<').next().unwrap_or(rust).trim_end_matches('>'))
}

fn last_segment(path: &str) -> String {
    path.rsplit("::").next().unwrap_or(path).into()
}

#[test]
fn the_format_page_lists_every_keyspace() {
    let tag = |keyspace: Keyspace| [format!("{:#04x}", keyspace as u8), format!("{keyspace:?}")];
    let mut coded = BTreeSet::new();
    for keyspace in Keyspace::ALL {
        match keyspace {
            Keyspace::Meta => {
                for key in [APPLIED_KEY, MEMBERSHIP_KEY, CORRUPT_KEY] {
                    assert_eq!(key[0], Keyspace::Meta as u8);
                    coded.insert((tag(keyspace), format!("{:#04x}", key[1])));
                }
            }
            Keyspace::Counters | Keyspace::Leaders | Keyspace::Logouts => {
                coded.insert((tag(keyspace), "nothing".into()));
            }
            Keyspace::Queue => drop(coded.insert((tag(keyspace), "u32".into()))),
            Keyspace::Limit
            | Keyspace::Worker
            | Keyspace::Schedule
            | Keyspace::ApiKey
            | Keyspace::ReleasedLock => {
                coded.insert((tag(keyspace), "text".into()));
            }
            Keyspace::Record
            | Keyspace::Error
            | Keyspace::History
            | Keyspace::Output
            | Keyspace::LaterReport => {
                coded.insert((tag(keyspace), "u64, u32".into()));
            }
            Keyspace::Index => drop(coded.insert((tag(keyspace), "u64, u32, u64".into()))),
            Keyspace::Leftover => drop(coded.insert((tag(keyspace), "u8, u64".into()))),
            Keyspace::Wait => drop(coded.insert((tag(keyspace), "u64, u64".into()))),
            Keyspace::Failure => drop(coded.insert((tag(keyspace), "u32, u32".into()))),
            Keyspace::Lane | Keyspace::KeyBucket => {
                coded.insert((tag(keyspace), "u32, text".into()));
            }
            Keyspace::Task
            | Keyspace::Payload
            | Keyspace::Result
            | Keyspace::Report
            | Keyspace::Idempotency
            | Keyspace::Events
            | Keyspace::Ended
            | Keyspace::Workflow
            | Keyspace::Segment
            | Keyspace::Archived
            | Keyspace::Audit => {
                coded.insert((tag(keyspace), "u64".into()));
            }
        }
    }
    let rest = |key: &str| match key.split_once('(') {
        Some((_, inside)) => inside.trim_end_matches(')').to_owned(),
        None => key.split(':').next().unwrap_or(key).to_owned(),
    };
    let page = page();
    let written = table(&page, "## Keys").into_iter();
    let written = written.map(|cells| ([cells[0].clone(), cells[1].clone()], rest(&cells[2])));
    assert_eq!(written.collect::<BTreeSet<_>>(), coded);
}

#[test]
fn the_format_page_lists_every_kind_of_record() {
    let page = page();
    let rows = table(&page, "## The log");
    let kinds = rows.iter().filter(|cells| cells.len() == 2).map(|cells| cells[0].clone());
    let coded = KINDS.map(|kind| format!("{kind:#04x} {}", kind as char));
    assert_eq!(kinds.collect::<BTreeSet<_>>(), coded.into());
}

#[test]
fn the_format_page_lists_every_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = "c".parse().expect("a cluster id");
    let _identity = Identity::open(dir.path(), &cluster, NodeId::new(1)).expect("an identity");
    crate::write_committed(dir.path(), LogId::default()).expect("a committed entry");
    let group = dir.path().join("group-1");
    crate::migrate(&group).expect("a group");
    let options = LogOptions { segment_bytes: 4096, ..LogOptions::default() };
    let log = Log::open(&group.join("log"), options).expect("a log");
    let done = || Box::new(|result: std::io::Result<()>| result.expect("the write succeeds"));
    let payload = Payload::Commands(vec![0; 4000].into());
    log.append(vec![LogEntry { id: LogId::default(), payload }], done()).expect("append");
    log.purge(LogId::default(), done()).expect("purge");
    drop(log);
    let state = State::open(&group, StateOptions::default()).expect("a state").state;
    let changes = [Change::PutResult(ferry_types::TaskId::new(1), "x".into())];
    state.commit(LogId::default(), None, &changes).expect("commit");
    state.snapshot().expect("a snapshot");

    let mut found = BTreeSet::new();
    list(dir.path(), "", &mut found);
    let page = page();
    let written = table(&page, "## Files").into_iter().map(|mut cells| cells.remove(0));
    assert_eq!(written.collect::<BTreeSet<_>>(), found);
}

/// Collects the files under `dir`, in the notation of the documentation.
fn list(dir: &Path, prefix: &str, found: &mut BTreeSet<String>) {
    let is_database = prefix.starts_with("group-1/state/<n>") || prefix.ends_with("/files/");
    for entry in fs::read_dir(dir).expect("list a directory") {
        let entry = entry.expect("list an entry");
        let name = entry.file_name().into_string().expect("names are text");
        let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
        if entry.path().is_dir() {
            let name = if is_number { "<n>" } else { &name };
            list(&entry.path(), &format!("{prefix}{name}/"), found);
        } else if is_database {
            found.insert(format!("{prefix}*"));
        } else if prefix.ends_with("/segments/") {
            let stem = name.trim_end_matches(|letter: char| letter != '-' && letter != '.');
            let spare = if stem.starts_with("spare-") { "spare-" } else { "" };
            found.insert(format!("{prefix}{spare}<n>.log"));
        } else {
            found.insert(format!("{prefix}{name}"));
        }
    }
}
