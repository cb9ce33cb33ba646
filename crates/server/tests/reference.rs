//! Generates `docs/reference/configuration.md` from the table of settings.

use ferry_pages::{Page, grouped, size};
use ferry_server::{ConfigKey, Fallback, KEYS, Kind};

const INTRODUCTION: &str = "\
This page lists all settings of a node, which `ferry serve` runs. `deploy/ferry.toml` is an example \
file that has all of them.

Settings come from a TOML file (`--config`), from environment variables and from flags. Flags \
override environment variables, and both override the file. For example, you can set `data_dir` \
with `FERRY_DATA_DIR` or `--data-dir`. Durations and sizes can have a [unit](values.md), as in \
`snapshot_bytes = \"1GiB\"`.

If settings are invalid, the node reports all errors together and does not start.";

/// The first setting of each section, its heading, and the text below its table.
const SECTIONS: &[(&str, &str, &str)] = &[
    ("cluster", "Identity and addresses", ""),
    (
        "tls_certificate",
        "Security",
        "Relative paths of these files in the configuration file start in the folder of that file.\n\n\
         A running node loads new certificates and a new `operator_key_sha256`, as \
         [Security](../operate/security.md) explains.",
    ),
    (
        "join",
        "Membership",
        "In `FERRY_MEMBERS`, write the members as `1@http://a:7101@a:7201;2@http://b:7101@b:7201`. \
         On the command line, you can also repeat `--members` for each node.",
    ),
    (
        "auto_create_queues",
        "Stored data",
        "Use the same values on all nodes for `idempotency_keys_max`, `finished_tasks_max`, \
         `table_bytes_max` and `events_max`, because only the values of the leader take effect.",
    ),
    ("waiters_max", "Connections", ""),
    (
        "heartbeat_ms",
        "Elections",
        "Use the same values on all nodes. If the process of the leader dies, its connections \
         close, and the other nodes start an election without waiting for the timeout.",
    ),
    ("snapshot_entries", "Snapshots, disk and memory", ""),
    ("format_level_max", "Upgrades and repairs", ""),
    ("worker_threads", "Threads and logging", ""),
];

#[test]
fn the_configuration_reference_is_up_to_date() {
    let mut page = Page::new(file!(), "Configuration");
    page.text(INTRODUCTION);
    let sections = KEYS.chunk_by(|_, next| SECTIONS.iter().all(|(first, ..)| *first != next.name));
    assert_eq!(sections.clone().count(), SECTIONS.len());
    for (keys, (first, heading, note)) in sections.zip(SECTIONS) {
        assert_eq!(keys[0].name, *first, "the sections must have the order of the settings");
        page.text(&format!("## {heading}"));
        page.table(["setting", "default", "allowed", "meaning"], keys.iter().map(row));
        page.text(note);
    }
    page.check("docs/reference/configuration.md");
}

fn row(key: &ConfigKey) -> [String; 4] {
    let is_size = key.name.contains("_bytes");
    let number = |value| if is_size && value > 0 { size(value) } else { grouped(value) };
    let default = match key.default {
        Fallback::Required => "**required**".to_owned(),
        Fallback::Absent(text) => with_code(text),
        Fallback::Text(text) => format!("`{text}`"),
        Fallback::Number(value) if is_size => format!("`{value}` ({})", size(value)),
        Fallback::Number(value) => format!("`{value}`"),
    };
    let allowed = if let Kind::Integer { min, max } = key.kind {
        format!("{} to {}", number(min), number(max))
    } else {
        with_code(&key.kind.allowed())
    };
    [format!("`{}`", key.name), default, allowed, with_code(key.meaning)]
}

/// Puts the names of settings and URLs in backticks, which the texts omit for `--help`.
fn with_code(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        let name = word.trim_end_matches(['.', ',']);
        let is_code = name.contains(['_', '@']) || name.contains("://");
        if is_code { word.replace(name, &format!("`{name}`")) } else { word.to_owned() }
    });
    words.collect::<Vec<_>>().join(" ")
}
