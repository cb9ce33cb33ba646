//! The record of what code has declared, which the cluster keeps with each queue.
//!
//! `docs/internals/decisions/0028-deploys.md` has its format, which the libraries share.

use std::collections::BTreeMap;

use ferry_types::limits::DECLARED_BYTES_MAX;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

pub(super) type Fields = BTreeMap<String, Value>;
type Digests = BTreeMap<String, String>;

const VERSIONS_MAX: usize = 20;
/// Number of them that differ only in their payloads.
const ALIKE_MAX: usize = 5;
/// Number of schedules that are remembered although the code no longer declares them.
const DROPPED_MAX: usize = 100;
const COMPOUND: [&str; 4] = ["task", "rate", "key_rate", "retry"];

/// Only the queue of an application has more than `settings`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) settings: Digests,
    pub(super) schedules: BTreeMap<String, Digests>,
    pub(super) dropped: Vec<String>,
    pub(super) versions: Vec<String>,
    current: String,
    #[serde(flatten)]
    unknown: Fields,
}

impl Record {
    pub(super) fn of(settings: &Value) -> Self {
        serde_json::from_str(settings["declared"].as_str().unwrap_or_default()).unwrap_or_default()
    }

    /// Returns the earlier version that differs only in its payloads, or else this one.
    pub(super) fn identify(&self, version: &String) -> String {
        let is_known = self.versions.contains(version) || are_alike(&self.current, version);
        self.versions
            .iter()
            .rfind(|it| !is_known && are_alike(it, version))
            .unwrap_or(version)
            .clone()
    }

    pub(super) fn later_than(&self, version: &str) -> &[String] {
        self.versions.iter().position(|it| it == version).map_or(&[], |at| &self.versions[at + 1..])
    }

    /// Returns the versions that came after one, if one of them was applied last.
    pub(super) fn newer_than(&self, version: &str) -> &[String] {
        Some(self.later_than(version)).filter(|it| it.contains(&self.current)).unwrap_or_default()
    }

    /// Notes the version that was applied, and the schedules that it has.
    pub(super) fn set_version(
        &mut self,
        version: &String,
        schedules: &Fields,
        existing: &[String],
    ) {
        if !self.versions.contains(version) {
            // Code without declarations came before all others.
            let first =
                self.versions.is_empty().then(|| version_of(&Fields::new(), &Fields::new()));
            self.versions.extend(first.into_iter().chain([version.clone()]));
            let surplus = self
                .versions
                .iter()
                .rev()
                .filter(|it| are_alike(it, version))
                .nth(ALIKE_MAX)
                .cloned();
            self.versions.retain(|it| Some(it) != surplus.as_ref());
            self.versions.drain(..self.versions.len().saturating_sub(VERSIONS_MAX));
        }
        self.current.clone_from(version);
        let mut dropped: Vec<_> =
            self.schedules.keys().filter(|it| !schedules.contains_key(*it)).cloned().collect();
        dropped.sort_by_key(|name| !existing.contains(name));
        dropped
            .drain(DROPPED_MAX.min(dropped.len())..)
            .for_each(|name| drop(self.schedules.remove(&name)));
        // One that an operator has deleted before must stay deleted if it is declared again.
        dropped.retain(|name| existing.contains(name) || self.dropped.contains(name));
        self.dropped = dropped;
    }

    /// Returns the text to store, if the record has changed and the cluster keeps records.
    pub(super) fn change_of(&mut self, settings: &Value) -> Option<String> {
        // Workers then apply the remaining schedules at every start.
        while json!(self).to_string().len() > DECLARED_BYTES_MAX
            && self.schedules.pop_last().is_some()
        {}
        (settings["declared"].is_string() && *self != Self::of(settings))
            .then(|| json!(self).to_string())
    }
}

/// Returns the digest of a declaration without its payloads, and that of its schedules.
pub(super) fn version_of(queues: &Fields, schedules: &Fields) -> String {
    let (mut settings, mut bare) = (queues.clone(), schedules.clone());
    settings.retain(|_, fields| *fields != json!({}));
    bare.values_mut().for_each(|schedule| schedule["task"]["payload"] = Value::Null);
    format!("{}-{}", digest(json!([settings, bare])), digest(json!(schedules)))
}

/// Returns true for a newer version, even if the record has forgotten its payloads.
pub(super) fn is_among(version: &str, newer: &[String], own: &str) -> bool {
    newer.iter().any(|it| it == version || (are_alike(it, version) && !are_alike(own, version)))
}

fn are_alike(one: &str, other: &str) -> bool {
    one.split('-').next() == other.split('-').next()
}

/// Returns a short text that changes with a JSON value.
pub(in crate::tasks) fn digest(mut value: Value) -> String {
    value.sort_all_objects();
    Sha256::digest(value.to_string())[..5].iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn digests(fields: &Fields) -> Digests {
    fields.iter().map(|(name, value)| (name.clone(), digest(value.clone()))).collect()
}

/// Gives the parts of some fields their own names, such as `rate.burst`.
pub(super) fn flattened(fields: &Value) -> Fields {
    let mut flat = Fields::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        match value.as_object().filter(|_| COMPOUND.contains(&name.as_str())) {
            Some(parts) => {
                flat.extend(parts.iter().map(|(part, it)| (format!("{name}.{part}"), it.clone())))
            }
            None => drop(flat.insert(name.clone(), value.clone())),
        }
    }
    flat
}

/// Reverses [`flattened`].
pub(super) fn nested(flat: Fields) -> Value {
    let mut fields = json!({});
    for (path, value) in flat {
        *path.split('.').fold(&mut fields, |within, name| &mut within[name]) = value;
    }
    fields
}
