//! Plans the changes of queues: those that the code names, and those that it has named before.

use std::collections::BTreeMap;

use ferry_api::{Code, QueueSettings};
use ferry_core::{Command, command};
use ferry_types::QueueName;
use ferry_types::values::format_duration;

use super::{Planner, Restraint, Step, Subject};
use crate::request::parse_body;
use crate::response::ApiError;
use crate::routes::applications::fields::{Fields, flattened, members, raw};
use crate::routes::applications::merge::{self, Merged};
use crate::routes::applications::owner::{Owner, functions, queues_of};
use crate::routes::applications::record::Records;

impl Planner<'_> {
    pub(super) async fn queues(&mut self) -> Result<Vec<Step>, ApiError> {
        let mut steps = Vec::new();
        for (name, wanted) in self.wanted_queues() {
            if self.code.queues.contains_key(&name) || self.queue_settings(&name)?.is_some() {
                steps.extend(self.queue(&name, wanted).await?);
            }
        }
        Ok(steps)
    }

    /// A function that has moved stays declared in its earlier queues, with the new one. That waits
    /// until the new one has it, so that tasks never move in a circle.
    fn wanted_queues(&self) -> BTreeMap<QueueName, Fields> {
        let named = self.code.queues.iter().map(|(name, it)| (name.clone(), flattened(it)));
        let (mut wanted, functions) = (named.collect::<BTreeMap<_, _>>(), functions(self.code));
        self.services.replica.view(|_, machine| {
            let has_arrived = |name: &str, queue: &QueueName| {
                let types = machine.queue_settings(queue.as_str()).and_then(|it| it.types.as_ref());
                types
                    .is_some_and(|it| it.by_name.contains_key(name) && !it.moved.contains_key(name))
            };
            for (queue, records) in queues_of(machine, self.home.as_str()) {
                let Some(own) = records.applications.get(&self.owner.0) else { continue };
                let mut fields = wanted.remove(&queue).unwrap_or_default();
                for field in own.settings.keys() {
                    let function =
                        field.strip_prefix("types.").and_then(|it| functions.get_key_value(it));
                    let Some((name, target)) = function.filter(|_| !fields.contains_key(field))
                    else {
                        continue;
                    };
                    let mut options = members(&wanted[target][field]);
                    let types =
                        machine.queue_settings(queue.as_str()).and_then(|it| it.types.as_ref());
                    let target = match self.restraint.is_some() || has_arrived(name, target) {
                        true => Some(target.as_str()),
                        false => types.and_then(|it| it.moved.get(name)).map(String::as_str),
                    };
                    options.extend(target.map(|it| ("queue".into(), raw(&it))));
                    fields.insert(field.clone(), raw(&options));
                }
                wanted.insert(queue, fields);
            }
        });
        wanted
    }

    async fn queue(&mut self, name: &QueueName, wanted: Fields) -> Result<Option<Step>, ApiError> {
        let (subject, stored) = (Subject::Queue(name.clone()), self.queue_settings(name)?);
        let (mut records, names_any) = (Records::of(stored.as_ref()), !wanted.is_empty());
        self.services.replica.view(|_, machine| {
            records
                .applications
                .retain(|key, _| *key == self.owner.0 || Owner(key.clone()).exists(machine));
        });
        if name == self.home {
            let record = self.owner.record_mut(&mut records);
            if let Some(name) =
                self.code.name.as_ref().filter(|it| !it.is_empty() && self.is_upgraded)
            {
                record.name.clone_from(name);
            }
        }
        let text = self.code.queues.get(name).map_or("{}", |it| it.get());
        let (owner, is_forced) = (self.owner, self.code.force);
        let merge = |held: &[&str]| {
            merge::queue(
                name,
                wanted.clone(),
                held,
                (stored.as_ref(), records.clone()),
                owner,
                is_forced,
            )
        };
        let merged = parse_body::<QueueSettings>(text.as_bytes()).and_then(|_| merge(&[]));
        let Some(mut merged) = self.checked(&subject, name.as_str(), merged)? else {
            return Ok(None);
        };
        let deletions = self.deletions(&merged);
        if !is_forced && !deletions.is_empty() {
            merged = merge(&deletions.iter().map(|it| it.0).collect::<Vec<_>>())?;
            self.report.unapplied.extend(deletions.iter().map(|(field, count)| {
                subject.item(format!(
                    "{field} of {subject} stays, because the code's would delete {count} of its tasks at \
                     once; apply it with `always`, or with `ferry queues set --force`"
                ))
            }));
        }
        if let Some(kept_ms) = self.code.values_kept_ms.filter(|_| names_any) {
            let new = if let Some(Command::PutQueue(put)) = &merged.command {
                Some(&put.settings)
            } else {
                None
            };
            check_store(new.or(stored.as_ref()), kept_ms).map_err(|it| subject.failed(&it))?;
        }
        for (field, other) in &merged.contested {
            self.contest(&subject, field, other)?;
        }
        let is_needed = if stored.is_some() { !merged.changed.is_empty() } else { names_any };
        let Some(mut step) = self.step(subject, merged, stored.is_some(), true) else {
            return Ok(None);
        };
        for (field, count) in deletions.into_iter().filter(|_| is_forced) {
            let detail = format!(
                "{} {count} of the tasks of {}, by {field}",
                self.verb("delete"),
                step.subject
            );
            step.changed.push(step.subject.item(detail));
        }
        let creates = stored.is_none() && matches!(self.restraint, Some(Restraint::Earlier { .. }));
        let restraint = self.restraint.take_if(|_| creates);
        let admitted = self.admit(step, is_needed).await;
        self.restraint = self.restraint.or(restraint);
        admitted
    }

    /// Returns the retentions that would delete tasks at once, with their numbers.
    fn deletions(&self, merged: &Merged) -> Vec<(&'static str, usize)> {
        let Some(Command::PutQueue(put)) = &merged.command else { return Vec::new() };
        let counts =
            self.services.replica.view(|_, it| it.tasks_outlasting(&put.queue, &put.settings));
        ["result_retention_ms", "dead_retention_ms"]
            .into_iter()
            .zip(counts)
            .filter(|it| it.1 > 0)
            .collect()
    }
}

/// Fails if a queue keeps an ended task for as long as the store keeps its values.
fn check_store(settings: Option<&command::QueueSettings>, kept_ms: u64) -> Result<(), ApiError> {
    let retentions = settings.into_iter().flat_map(|it| {
        [
            ("result_retention", Some(it.result_retention_ms)),
            ("dead_retention", it.dead_retention_ms),
        ]
    });
    retentions.filter(|(_, ms)| ms.is_none_or(|ms| ms >= kept_ms)).try_for_each(|(field, ms)| {
        let (kept, retention) =
            (format_duration(kept_ms), ms.map_or("unlimited".into(), format_duration));
        let detail = format!(
            "the store drops large values after {kept}, but its {field} is {retention}; \
             declare a shorter one, or keep the values longer"
        );
        Err(ApiError::new(Code::InvalidArgument, detail))
    })
}
