//! The configuration file of a node.

use std::path::{Path, PathBuf};

use ferry_types::ClusterId;
use serde::Serialize;

use super::host::Name;
use super::plan::{Node, Plan};

const HEAD: &str = "\
# Written by `ferry setup`. docs/reference/configuration.md describes all settings.
# Relative paths start in the folder of this file.

";
/// The data directory of `deploy/ferry.service` and of the image.
const DATA_DIR: &str = "/var/lib/ferry";

#[derive(Serialize)]
struct Settings<'a> {
    cluster: &'a ClusterId,
    node: u32,
    data_dir: PathBuf,
    http_listen: String,
    peer_listen: String,
    tls_certificate: &'a str,
    tls_key: &'a str,
    tls_authority: &'a str,
    operator_key_sha256: String,
}

/// The way in which a node becomes a member.
#[derive(Clone, Copy)]
pub(super) enum Start {
    /// Creates the cluster together with the other nodes of the plan.
    Found,
    Join,
}

/// Returns the configuration of a node whose files are in `folder`.
pub(super) fn text(plan: &Plan, node: &Node, folder: &Path, start: Start) -> String {
    let (http_listen, peer_listen) = node.host.listen();
    // The files of a node on this machine need not be copied, so its data is next to them.
    let data_dir = if node.host.is_loopback() { folder.join("data") } else { DATA_DIR.into() };
    let settings = Settings {
        cluster: &plan.cluster,
        node: node.id,
        data_dir,
        http_listen,
        peer_listen,
        tls_certificate: "certificate.pem",
        tls_key: "key.pem",
        tls_authority: "authority.pem",
        operator_key_sha256: plan.operator_keys.join(","),
    };
    let settings = toml::to_string(&settings).expect("all settings can be written as TOML");
    let membership = match start {
        // An inline list, because a setting that is appended after a `[[members]]` table would
        // belong to that table.
        Start::Found => {
            let line = |Node { id, host }: &Node| {
                let (http, peer) = (quoted(&host.url()), quoted(&host.peer()));
                format!("  {{ id = {id}, http = {http}, peer = {peer} }},\n")
            };
            format!("members = [\n{}]\n", plan.nodes.iter().map(line).collect::<String>())
        }
        Start::Join => {
            let (http, peer) = (quoted(&node.host.url()), quoted(&node.host.peer()));
            format!("http_advertise = {http}\npeer_advertise = {peer}\njoin = true\n")
        }
    };
    with_names(&format!("{HEAD}{settings}{membership}"), &plan.names)
}

/// Adds names to `http_hosts` in a configuration, and keeps everything else. Leaves out IP
/// addresses, which nodes always accept.
pub(super) fn with_names(config: &str, names: &[Name]) -> String {
    let setting = |line: &str| {
        let table = line.parse::<toml::Table>().ok()?;
        Some(table.get("http_hosts")?.as_str()?.to_owned())
    };
    let mut lines: Vec<_> = config.lines().map(str::to_owned).collect();
    let old = lines.iter().enumerate().find_map(|(index, line)| Some((index, setting(line)?)));
    let known = old.iter().flat_map(|(_, hosts)| hosts.split(',')).map(str::trim);
    let known: Vec<_> = known.filter(|host| !host.is_empty()).collect();
    let new = names.iter().filter(|name| !name.is_address()).map(Name::as_str);
    let new: Vec<_> = new.filter(|name| !known.contains(name)).collect();
    if new.is_empty() {
        return config.to_owned();
    }
    let line = format!("http_hosts = {}", quoted(&[known, new].concat().join(",")));
    match old {
        Some((index, _)) => lines[index] = line,
        None => {
            let after = lines.iter().position(|line| line.starts_with("http_listen"));
            lines.insert(after.map_or(0, |index| index + 1), line);
        }
    }
    lines.join("\n") + "\n"
}

fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}
