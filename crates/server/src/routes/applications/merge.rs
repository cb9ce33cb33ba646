//! Merges the settings of the code into those of the cluster. A value is applied if it differs from
//! the one that was last declared. Otherwise it stays as an operator has set it. A value that the code
//! stops naming is reset, unless an operator has changed it or another application names it.

use std::collections::BTreeSet;

use ferry_core::Command;
use ferry_core::command::{PutQueue, PutSchedule, QueueSettings, ScheduleSettings};
use ferry_core::reply::SchedulePut;
use ferry_types::{QueueName, ScheduleName};
use serde_json::value::RawValue;

use super::fields::{Fields, differ, flattened, nested, raw};
use super::owner::Owner;
use super::record::{Digest, Digests, Records, digests};
use crate::request::{merge_json, parse_body};
use crate::response::ApiError;
use crate::routes::{queues, schedules};
use crate::state::Services;
use crate::translate;

pub(super) const TIMING: [&str; 3] = ["cron", "every_ms", "timezone"];
const OTHER_FIELDS: [&str; 6] = ["catch_up", "overlap", "jitter_ms", "queue", "task", "paused"];

/// A field, with its value in the cluster and in the code.
pub(super) type Difference = (String, [String; 2]);

#[derive(Default)]
pub(super) struct Merged {
    pub(super) command: Option<Command>,
    pub(super) changed: Vec<Difference>,
    pub(super) kept: Vec<Difference>,
    /// The fields that stay as another application declares them, each with that application.
    pub(super) contested: Vec<(String, String)>,
}

impl Merged {
    /// All three have the form in which the API returns them.
    fn new(actual: &Fields, merged: &Fields, code: &Fields, named: &Fields) -> Self {
        let show = |field: &String, new: &Fields| {
            let text = |fields: &Fields| fields.get(field).map_or("null", |it| it.get()).to_owned();
            (field.clone(), [text(actual), text(new)])
        };
        let all: BTreeSet<_> = actual.keys().chain(merged.keys()).collect();
        let changed = all.into_iter().filter(|it| differ(actual, merged, it));
        let kept =
            named.keys().filter(|it| differ(merged, code, it) && !differ(actual, merged, it));
        Self {
            command: None,
            contested: Vec::new(),
            changed: changed.map(|field| show(field, merged)).collect(),
            kept: kept.map(|field| show(field, code)).collect(),
        }
    }
}

/// `records` are those of `stored`, with any changes that the caller has made. `held` fields stay as they are.
pub(super) fn queue(
    name: &QueueName,
    mut wanted: Fields,
    held: &[&str],
    (stored, mut records): (Option<&QueueSettings>, Records),
    owner: &Owner,
    is_forced: bool,
) -> Result<Merged, ApiError> {
    let flat =
        |settings: &QueueSettings| flattened(&raw(&translate::settings_document(settings.clone())));
    wanted.retain(|field, _| !held.contains(&field.as_str()));
    let base = stored.cloned().unwrap_or_else(QueueSettings::standard);
    let actual = flat(&base);
    let apply = |patch: &Fields| {
        let mut document = translate::settings_document(base.clone());
        let types = document.types.iter_mut();
        types.for_each(|all| all.retain(|name, _| !patch.contains_key(&format!("types.{name}"))));
        queues::put_command(name, &merge_json(nested(patch.iter()).get().as_bytes(), &document)?)
    };
    let alone: ferry_api::QueueSettings = parse_body(nested(wanted.iter()).get().as_bytes())?;
    let code = flat(&queues::put_command(name, &alone)?.settings);
    let mut declared = digests(&wanted, &code);
    let earlier = match owner.record(&records) {
        Some(own) => own.settings.clone(),
        None => Digests::new(),
    };
    let is_first = owner
        .record(&records)
        .is_none_or(|it| name.as_str() == owner.home() && it.current.is_empty());
    let is_repeated =
        |field: &String, new: &Digest| earlier.get(field).is_some_and(|it| it.is_like(new));
    let (mut contested, mut others) = (Vec::new(), Digests::new());
    for (other, record) in records.applications.iter_mut().filter(|it| *it.0 != owner.0) {
        record.settings.retain(|field, claim| {
            let differs = declared.get(field).filter(|new| !claim.means(new));
            if differs.is_some_and(|new| !is_forced && !is_repeated(field, new)) {
                contested.push((field.clone(), other.clone()));
            }
            differs.is_none() || !is_forced
        });
        others.extend(record.settings.clone());
    }
    for (field, _) in &contested {
        wanted.remove(field);
        declared.remove(field);
    }
    let unowned = |field: &String| records.unowned.settings.get(field).filter(|_| is_first);
    let known = |field: &String| {
        earlier.get(field).or_else(|| others.get(field)).or_else(|| unowned(field))
    };
    let is_new = |field: &String| {
        let new = &declared[field];
        is_forced || known(field).is_none_or(|old| !old.is_like(new) && !old.means(new))
    };
    // A part cannot stand alone if an operator has removed the whole.
    let is_restored = |field: &String| {
        let is_part = |it: &&String| it.split('.').next() == field.split('.').next();
        field.contains("rate.")
            && !actual.keys().any(|it| is_part(&it))
            && wanted.keys().filter(is_part).any(is_new)
    };
    let is_applied = |it: &String| is_new(it) || is_restored(it) || !differ(&actual, &code, it);
    let mut patch: Fields = wanted
        .iter()
        .filter(|it| is_applied(it.0))
        .map(|(field, it)| (field.clone(), it.clone()))
        .collect();
    let (standard, mut replaced) = (flat(&QueueSettings::standard()), records.replaced.clone());
    for field in patch.keys().filter(|it| owner.owns_settings() && differ(&actual, &code, it)) {
        let is_operators = !known(field).is_some_and(|old| old.is_in(&actual, field));
        if is_operators {
            match actual.get(field).filter(|_| differ(&actual, &standard, field)) {
                Some(value) => replaced.insert(field.clone(), value.get().into()),
                None => replaced.remove(field),
            };
        }
    }
    let is_dropped = |field: &String| {
        // A worker that has lost its keys must not remove the seal.
        field != "sealed"
            && !wanted.contains_key(field)
            && !others.contains_key(field)
            && !held.contains(&field.as_str())
    };
    for (field, old) in earlier.iter().filter(|it| owner.owns_settings() && is_dropped(it.0)) {
        let before = replaced.remove(field).and_then(|it| RawValue::from_string(it).ok());
        if old.is_in(&actual, field) && actual.contains_key(field) {
            patch.insert(field.clone(), before.unwrap_or_else(|| raw(&())));
        }
    }
    for rate in ["rate", "key_rate"] {
        if patch.get(&format!("{rate}.per_second")).is_some_and(|it| it.get() == "null") {
            patch.retain(|field, _| field.split('.').next() != Some(rate));
            patch.insert(rate.into(), raw(&()));
        }
    }
    let mut put = apply(&patch)?;
    let mut merged =
        Merged { contested, ..Merged::new(&actual, &flat(&put.settings), &code, &wanted) };
    records.replaced = replaced;
    declared.extend(
        held.iter()
            .filter_map(|it| earlier.get_key_value(*it))
            .map(|(field, it)| (field.clone(), it.clone())),
    );
    if !owner.owns_settings() {
        records.unowned.settings.extend(declared);
    } else if !declared.is_empty() || !earlier.is_empty() {
        owner.record_mut(&mut records).settings = declared;
    }
    put.settings.declared = records.change_of(stored);
    if stored.is_none() || !merged.changed.is_empty() || put.settings.declared.is_some() {
        let put = PutQueue { expected: stored.cloned(), if_absent: stored.is_none(), ..put };
        merged.command = Some(Command::PutQueue(put.into()));
    }
    Ok(merged)
}

/// `earlier` is `None` if all values apply. Returns the digests of the code, and the settings to store.
/// There are none for a schedule that an operator has deleted, until the code changes its timing.
pub(super) fn schedule(
    services: &Services,
    is_upgraded: bool,
    name: &ScheduleName,
    settings: &RawValue,
    stored: Option<&ScheduleSettings>,
    earlier: Option<&Digests>,
) -> Result<(Merged, Digests, Option<PutSchedule>), ApiError> {
    let build = |body: &RawValue| {
        let settings =
            schedules::checked(services, parse_body(body.get().as_bytes())?, is_upgraded)?;
        schedules::put_command(services, name, settings, stored)
    };
    let flat = |settings: &ScheduleSettings| schedule_fields(name.as_str(), settings);
    let (wanted, whole) = (flattened(settings), build(settings)?);
    let (code, actual) = (flat(&whole.settings), stored.map(flat));
    let declared = digests(&wanted, &code);
    let is_new = |field: &str| match (earlier.map(|it| it.get(field)), declared.get(field)) {
        (None, new) => field != "paused" || new.is_some(),
        (Some(old), Some(new)) => old.is_none_or(|old| !old.is_like(new)),
        (Some(old), None) => {
            old.is_some_and(|old| actual.as_ref().is_none_or(|it| old.is_in(it, field)))
        }
    };
    let is_retimed = TIMING.into_iter().any(is_new);
    let Some(actual) = &actual else {
        return Ok((Merged::default(), declared, is_retimed.then_some(whole)));
    };
    let changes_kind = is_retimed && wanted.contains_key("cron") != actual.contains_key("cron");
    let is_applied = |field: &str| is_new(field) || changes_kind && TIMING.contains(&field);
    let kept = actual.iter().filter(|(field, _)| !is_applied(field));
    let put = build(&nested(kept.chain(wanted.iter().filter(|(field, _)| is_applied(field)))))?;
    Ok((Merged::new(actual, &flat(&put.settings), &code, &wanted), declared, Some(put)))
}

/// Returns true if an operator has paused a schedule, or changed one of its declared fields.
pub(super) fn is_overridden(name: &str, settings: &ScheduleSettings, declared: &Digests) -> bool {
    let actual = schedule_fields(name, settings);
    settings.paused && !declared.contains_key("paused")
        || declared.iter().any(|(field, it)| !it.is_in(&actual, field))
}

fn schedule_fields(name: &str, settings: &ScheduleSettings) -> Fields {
    let put = PutSchedule { schedule: name.into(), settings: settings.clone(), next_at_ms: None };
    let view = schedules::view_after_put(put, &SchedulePut::default());
    let mut fields = flattened(&raw(&translate::schedule_document(view, Default::default())));
    fields.retain(|field, _| {
        TIMING.iter().chain(&OTHER_FIELDS).any(|it| field.split('.').next() == Some(it))
    });
    fields
}
