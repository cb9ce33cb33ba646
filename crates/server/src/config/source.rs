//! Reads settings from a file, the environment and command-line flags. Later sources take
//! precedence.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use ferry_types::values::{parse_duration, parse_size};
use ferry_types::{NodeAddress, NodeId, encoding};

use super::keys::{ConfigKey, Fallback, KEYS, Kind};
use super::protection::digests;
use crate::request::suggest;

/// The sources of a configuration besides the environment.
#[derive(Clone, Debug, Default)]
pub struct ConfigSource {
    /// A TOML file.
    pub file: Option<PathBuf>,
    /// Names and values of command-line flags, with dashes or underscores. `members` may be
    /// repeated.
    pub flags: Vec<(String, String)>,
}

#[derive(Debug, thiserror::Error)]
pub struct ConfigProblems(pub Vec<ConfigProblem>);

impl fmt::Display for ConfigProblems {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "invalid configuration")?;
        if let [problem] = &self.0[..] {
            return write!(out, ": {problem}");
        }
        for problem in &self.0 {
            write!(out, "\n  {problem}")?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The name of the setting, or `file` if the file cannot be read or parsed.
    pub key: String,
    /// The file, environment variable or flag that contains the value, `default` or `not set`.
    pub origin: String,
    /// The error, for example `must be true or false`.
    pub detail: String,
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} ({}): {}", self.key, self.origin, self.detail)
    }
}

/// A value that the [`Kind`] of its setting allows.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Text(String),
    Integer(u64),
    Boolean(bool),
    Members(BTreeMap<NodeId, NodeAddress>),
}

impl Value {
    /// Makes the path of a file relative to the folder of the configuration file.
    fn relative_to(self, key: &ConfigKey, config_file: &Path) -> Self {
        match (key.kind, self) {
            (Kind::File, Self::Text(text)) if !text.is_empty() => {
                let path = config_file.with_file_name("").join(text);
                Self::Text(path.to_string_lossy().into_owned())
            }
            (_, value) => value,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Given {
    pub(crate) value: Value,
    pub(crate) origin: String,
}

/// The values of all settings, including defaults, and the errors found so far.
#[derive(Default)]
pub(crate) struct Values {
    pub(crate) given: BTreeMap<&'static str, Given>,
    pub(crate) problems: Vec<ConfigProblem>,
}

impl Values {
    pub(crate) fn read(
        source: &ConfigSource,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Self {
        let mut values = Self::default();
        if let Some(path) = &source.file {
            values.file(path);
        }
        values.environment(environment);
        values.flags(&source.flags);
        values.defaults();
        values
    }

    /// Reads a configuration file without the other sources and without defaults.
    pub(crate) fn read_file(path: &Path) -> Self {
        let mut values = Self::default();
        values.file(path);
        values
    }

    pub(crate) fn problem(&mut self, key: &str, origin: &str, detail: impl Into<String>) {
        let (key, origin) = (key.into(), origin.into());
        self.problems.push(ConfigProblem { key, origin, detail: detail.into() });
    }

    fn file(&mut self, path: &Path) {
        let origin = path.display().to_string();
        let text = match std::fs::File::open(path).and_then(encoding::decode) {
            Ok(text) => text,
            Err(error) => return self.problem("file", &origin, format!("cannot be read: {error}")),
        };
        let table = match text.parse::<toml::Table>() {
            Ok(table) => table,
            Err(error) => return self.problem("file", &origin, explain(&text, &error)),
        };
        for (name, mut value) in table {
            match ConfigKey::find(&name) {
                None => self.unknown(&name, &origin),
                Some(key) => {
                    if matches!(key.kind, Kind::Members) {
                        self.remove_stray_keys(&mut value, &origin);
                    }
                    let value = from_toml(key, value).map(|value| value.relative_to(key, path));
                    self.set(key, value, &origin);
                }
            }
        }
    }

    /// Reports and removes the keys that members do not have. A setting at the end of a file belongs
    /// to the last `[[members]]`.
    fn remove_stray_keys(&mut self, members: &mut toml::Value, origin: &str) {
        let members = members.as_array_mut().into_iter().flatten();
        for member in members.filter_map(toml::Value::as_table_mut) {
            member.retain(|name, _| {
                if ["id", "http", "peer"].contains(&name) {
                    return true;
                }
                let detail = match ConfigKey::find(name) {
                    Some(_) => {
                        "is inside a member; move it above `members` or the first [[members]]"
                    }
                    None => "unknown key in members; a member has id, http and peer",
                };
                self.problem(name, origin, detail);
                false
            });
        }
    }

    fn environment(&mut self, environment: impl IntoIterator<Item = (String, String)>) {
        for (variable, text) in environment {
            let Some(name) = variable.strip_prefix("FERRY_") else { continue };
            let name = name.to_ascii_lowercase();
            match ConfigKey::find(&name) {
                Some(key) => self.set(key, from_text(key, &text), &variable),
                None if is_from_kubernetes(&name, &text) => {}
                // Clients and tools use the same prefix, so only likely typos are reported.
                None if name.len() >= 8 && suggest(&name, names()).is_some() => {
                    self.unknown(&name, &variable);
                }
                None => {}
            }
        }
    }

    fn flags(&mut self, flags: &[(String, String)]) {
        let mut members = Vec::new();
        for (flag, text) in flags {
            let name = flag.trim_start_matches('-').replace('-', "_");
            let origin = format!("--{}", name.replace('_', "-"));
            match ConfigKey::find(&name) {
                None => self.unknown(&name, &origin),
                Some(key) if matches!(key.kind, Kind::Members) => members.push(text.as_str()),
                Some(key) => self.set(key, from_text(key, text), &origin),
            }
        }
        if !members.is_empty() {
            let value = members_from_text(&members.join(";")).map(Value::Members);
            let key = ConfigKey::find("members").expect("`members` is a setting");
            self.set(key, value.ok_or_else(|| key.kind.allowed()), "--members");
        }
    }

    fn defaults(&mut self) {
        for key in KEYS {
            if self.given.contains_key(key.name)
                || self.problems.iter().any(|problem| problem.key == key.name)
            {
                continue;
            }
            let value = match key.default {
                Fallback::Absent(_) => continue,
                Fallback::Required => {
                    let detail = format!("is required: {}", key.kind.allowed());
                    self.problem(key.name, "not set", detail);
                    continue;
                }
                Fallback::Text(text) => from_text(key, text),
                Fallback::Number(number) => Ok(Value::Integer(number)),
            };
            self.set(key, value, "default");
        }
    }

    fn set(&mut self, key: &'static ConfigKey, value: Result<Value, String>, origin: &str) {
        match value {
            Ok(value) => {
                self.given.insert(key.name, Given { value, origin: origin.into() });
            }
            Err(allowed) => self.problem(key.name, origin, format!("must be {allowed}")),
        }
    }

    fn unknown(&mut self, name: &str, origin: &str) {
        let detail = match suggest(name, names()) {
            Some(known) => format!("unknown setting; did you mean {known}?"),
            None => "unknown setting".into(),
        };
        self.problem(name, origin, detail);
    }
}

/// Describes a syntax error, and names what is easy to overlook in its line.
fn explain(text: &str, error: &toml::de::Error) -> String {
    let index = error.span().map_or(0, |at| text[..at.start].matches('\n').count());
    let line = text.lines().nth(index).unwrap_or_default();
    let cause = if line.starts_with("```") {
        "remove the code fence of Markdown"
    } else if line.contains('\u{a0}') {
        "replace the no-break space with an ordinary one"
    } else if line.contains(['“', '”', '‘', '’']) {
        "replace the curly quotes with straight ones"
    } else {
        error.message()
    };
    format!("line {}: {cause}", index + 1)
}

/// Returns true for the variables that Kubernetes sets for a Service such as `ferry-http`.
fn is_from_kubernetes(name: &str, text: &str) -> bool {
    let is_url_of_service = name.ends_with("_port") && text.contains("://");
    is_url_of_service
        || ["service_host", "service_port", "port_"].iter().any(|it| name.contains(it))
}

fn names() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.name)
}

/// Converts a value from the configuration file. The error describes the allowed values.
fn from_toml(key: &ConfigKey, value: toml::Value) -> Result<Value, String> {
    let allowed = || key.kind.allowed();
    match (key.kind, value) {
        (Kind::Integer { min, max }, toml::Value::Integer(number)) => u64::try_from(number)
            .ok()
            .filter(|number| (min..=max).contains(number))
            .map(Value::Integer)
            .ok_or_else(allowed),
        (Kind::Boolean, toml::Value::Boolean(value)) => Ok(Value::Boolean(value)),
        (Kind::Members, toml::Value::Array(members)) => {
            members_from_toml(members).map(Value::Members).ok_or_else(allowed)
        }
        (Kind::Integer { .. }, toml::Value::String(text)) => from_text(key, &text),
        (Kind::Integer { .. } | Kind::Boolean, _) => Err(allowed()),
        (_, toml::Value::String(text)) => from_text(key, &text),
        _ => Err(allowed()),
    }
}

/// Parses a value from an environment variable, a flag or a default. The error describes the
/// allowed values.
fn from_text(key: &ConfigKey, text: &str) -> Result<Value, String> {
    let text = text.trim();
    let value = match key.kind {
        Kind::Text => (!text.is_empty()).then(|| Value::Text(text.into())),
        Kind::Integer { min, max } => {
            let number = text.replace('_', "").parse().ok().or_else(|| with_unit(key, text));
            number.filter(|number| (min..=max).contains(number)).map(Value::Integer)
        }
        Kind::Boolean => text.parse().ok().map(Value::Boolean),
        Kind::Choice(words) => words.contains(&text).then(|| Value::Text(text.into())),
        Kind::Address => is_address(text).then(|| Value::Text(text.into())),
        Kind::Url => is_url(text).then(|| Value::Text(text.trim_end_matches('/').into())),
        Kind::Hosts => are_host_names(text).then(|| Value::Text(text.into())),
        Kind::File => Some(Value::Text(text.into())),
        Kind::Digests => digests(text).map(|_| Value::Text(text.into())),
        Kind::Members => members_from_text(text).map(Value::Members),
    };
    value.ok_or_else(|| key.kind.allowed())
}

/// Parses a duration or a size, if the name of the setting has that unit.
fn with_unit(key: &ConfigKey, text: &str) -> Option<u64> {
    key.name.split('_').find_map(|word| match word {
        "ms" => parse_duration(text).ok(),
        "bytes" => parse_size(text).ok(),
        _ => None,
    })
}

fn members_from_toml(members: Vec<toml::Value>) -> Option<BTreeMap<NodeId, NodeAddress>> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Member {
        id: u64,
        http: String,
        peer: String,
    }
    let mut nodes = BTreeMap::new();
    for member in members {
        let Member { id, http, peer } = member.try_into().ok()?;
        add_member(&mut nodes, id, &http, &peer)?;
    }
    Some(nodes)
}

fn members_from_text(text: &str) -> Option<BTreeMap<NodeId, NodeAddress>> {
    let mut nodes = BTreeMap::new();
    for member in text.split(';').map(str::trim).filter(|member| !member.is_empty()) {
        let mut parts = member.split('@');
        let (id, http, peer) = (parts.next()?.parse().ok()?, parts.next()?, parts.next()?);
        if parts.next().is_some() {
            return None;
        }
        add_member(&mut nodes, id, http, peer)?;
    }
    Some(nodes)
}

/// Adds a node. Returns `None` if it is invalid or its id is already used.
fn add_member(
    nodes: &mut BTreeMap<NodeId, NodeAddress>,
    id: u64,
    http: &str,
    peer: &str,
) -> Option<()> {
    let is_valid = (1..=u64::from(u32::MAX)).contains(&id) && is_url(http) && is_address(peer);
    let address = NodeAddress { http: http.trim_end_matches('/').into(), peer: peer.into() };
    (is_valid && nodes.insert(NodeId::new(id), address).is_none()).then_some(())
}

/// Splits a value of [`Kind::Hosts`].
pub(crate) fn host_names(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

fn are_host_names(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    host_names(text).iter().all(|name| name.chars().all(is_allowed))
}

pub(crate) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty()
            && !host.contains(['/', ' ', '@'])
            && port.parse::<u16>().is_ok()
            && !port.starts_with('+')
    })
}

pub(crate) fn is_url(text: &str) -> bool {
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    rest.is_some_and(|rest| {
        let host = rest.trim_end_matches('/');
        !host.is_empty() && !host.contains(['/', ' ', '@', '?', '#'])
    })
}
