//! Notices the workers that bring a new version to a queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ferry_api::Declaration;
use ferry_core::Machine;
use serde::{Deserialize, Serialize};

/// The label in which users name the version of a worker's code.
const VERSION: &str = "version";
/// Maximum number of deploys that a queue keeps, and of its versions at one time.
const KEPT_MAX: usize = 100;

/// The versions of the registered workers, by queue.
pub(super) type Versions = BTreeMap<String, BTreeSet<String>>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Deploys {
    /// The versions at the last time that the queue had workers.
    versions: BTreeSet<String>,
    /// Replicated times in milliseconds, with the new versions.
    pub(super) marks: VecDeque<(u64, String)>,
}

pub(super) fn versions(machine: &Machine, is_wanted: impl Fn(&str) -> bool) -> Versions {
    let mut all = Versions::new();
    for settings in machine.workers(None).map(|worker| worker.settings) {
        let label =
            settings.labels.get(VERSION).or_else(|| settings.labels.get(Declaration::LABEL));
        let Some(version) = label else { continue };
        for queue in settings.queues.iter().filter(|queue| is_wanted(queue)) {
            if all.get(queue).is_none_or(|it| it.len() < KEPT_MAX && !it.contains(version)) {
                all.entry(queue.clone()).or_default().insert(version.clone());
            }
        }
    }
    all
}

impl Deploys {
    pub(super) fn update(&mut self, at_ms: u64, versions: BTreeSet<String>) {
        if let Some(new) =
            versions.difference(&self.versions).next().filter(|_| !self.versions.is_empty())
        {
            self.marks.drain(..self.marks.len().saturating_sub(KEPT_MAX - 1));
            self.marks.push_back((at_ms, new.clone()));
        }
        self.versions = versions;
    }
}
