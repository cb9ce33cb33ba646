//! Applications: one request declares their queues and schedules.

mod deletion;
mod fields;
mod merge;
mod owner;
mod plan;
mod record;

use std::time::Duration;

use axum::response::Response;
use ferry_api::{Declaration, DeclareMode, Declared, DeclaredItem};
use ferry_core::{Proposal, Rejection};
use ferry_types::QueueName;
use futures::stream::{self, StreamExt};
use hyper::StatusCode;
use serde_json::json;
use tokio::sync::MutexGuard;
use tokio::time::timeout;

pub(super) use self::deletion::note_deletion;
use self::owner::Owner;
use self::plan::{Planner, Restraint, Step};
use self::record::{Record, Records, is_among, version_of};
use crate::access;
use crate::operations::{LeaderRouter, RequestKind};
use crate::request::{ApiRequest, PathParam};
use crate::response::{self, ApiError, Exit};
use crate::rollbacks::Rollbacks;
use crate::state::Services;

/// Number of requests with which an earlier version looks for newer workers before a rollback.
const LOOKS: u64 = 6;
/// The time by which each schedule makes the repetitions of a worker rarer.
const WATCH_MS_EACH: u64 = 10;
/// Number of commands that a declaration proposes at a time.
const PROPOSALS_MAX: usize = 64;

/// `PUT /v1/applications/{application}`. Stores no reply, because a repetition plans anew.
pub(super) async fn put(
    PathParam(home): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let (services, request, home) = (&services, &request, &home);
    let mut router = LeaderRouter::new(services, request, RequestKind::Write);
    router.route().await?;
    let is_upgraded = super::schedules::is_upgraded(services).await;
    let (code, version) = read(request, home, is_upgraded)?;
    let (mut report, mut restraint) = (Declared::default(), None);
    let mut turn = take_turn(services, &mut router, home.as_str()).await?;
    let owner = &match is_upgraded {
        true => services.replica.view(|_, machine| Owner::find(machine, home, &code, &version)),
        false => Owner(home.to_string()),
    };
    let after_ms = code.rollback_after_ms.unwrap_or(Declaration::ROLLBACK_AFTER_MS);
    let pause_ms = Some(after_ms.div_ceil(LOOKS)).filter(|ms| *ms > 0);
    let is_repetition = matches!(code.mode, DeclareMode::Rollback | DeclareMode::Watch);
    let mut neighbours = None;
    for round in 0.. {
        (report.kept, report.unapplied) = Default::default();
        let mut planner = Planner {
            services,
            request,
            home,
            owner,
            code: &code,
            restraint,
            report: &mut report,
            is_complete: true,
            is_upgraded,
        };
        let records = Records::of(planner.queue_settings(home)?.as_ref());
        let record = owner.record(&records).cloned().unwrap_or_default();
        let version = record.identify(&version);
        let is_empty = version == version_of(&Declaration::default()) && record.versions.is_empty();
        let may_roll_back = matches!(code.mode, DeclareMode::Start | DeclareMode::Rollback)
            || code.mode == DeclareMode::Watch && record.is_by_worker;
        planner.report.current = is_empty || record.current == version;
        planner.report.applied_at_ms = (record.current == version).then_some(record.applied_at_ms);
        planner.report.repeat_ms =
            pause_ms.filter(|_| may_roll_back && !record.later_than(&version).is_empty());
        planner.report.watch_ms = pause_ms
            .filter(|_| !is_empty)
            .map(|ms| ms + code.schedules.len() as u64 * WATCH_MS_EACH);
        planner.report.version = (!is_empty).then(|| version.clone());
        if round == 0 && !(is_repetition && is_lost(&planner, &record, &version)?) {
            let may_apply = code.mode != DeclareMode::Watch;
            restraint = may_apply
                .then(|| find_restraint(&planner, &record, &version, after_ms, &mut turn))
                .flatten();
            planner.restraint = restraint;
            let is_rollback =
                may_apply && restraint.is_none() && !record.newer_than(&version).is_empty();
            if is_repetition && !is_rollback {
                break;
            }
        }
        if round == 0 && record.versions.is_empty() && !is_repetition && !is_empty {
            neighbours = neighbours_of(owner, &records, &code);
        }
        let steps = planner.plan().await?;
        if steps.is_empty() {
            break;
        }
        execute(services, request, &mut router, steps, &mut report).await?;
        catch_up(services, &mut router).await?;
    }
    report.unapplied.extend(neighbours);
    Ok(response::json(StatusCode::OK, services.replica.applied_index(), &report))
}

/// Tells code without a name that it counts as another application than those of its default queue.
fn neighbours_of(owner: &Owner, records: &Records, code: &Declaration) -> Option<DeclaredItem> {
    let is_other = |key: &String| *key != owner.0 && Owner(key.clone()).home() == owner.home();
    let others =
        records.applications.iter().filter(|(key, it)| is_other(key) && it.name.is_empty());
    let names: Vec<_> = others.map(|(key, it)| format!("{:?}", it.name_or(key))).collect();
    let is_unnamed = owner.owns_settings() && code.name.as_ref().is_none_or(String::is_empty);
    (is_unnamed && !names.is_empty()).then(|| {
        DeclaredItem::new(format!(
            "this code has other functions than the application {}, whose settings and schedules stay; \
             if it replaces that, give it that name",
            names.join(" or ")
        ))
    })
}

/// Waits until no other request changes the applications of a default queue.
async fn take_turn<'a>(
    services: &'a Services,
    router: &mut LeaderRouter<'_>,
    home: &str,
) -> Result<MutexGuard<'a, Rollbacks>, Exit> {
    catch_up(services, router).await?;
    let locked = timeout(router.remaining(), services.applications.lock(home)).await;
    let busy = |_| ApiError::try_later("other declarations are in progress; try again".into());
    Ok(locked.map_err(busy)?)
}

/// Returns once this node is the leader, and has applied all earlier writes.
async fn catch_up(services: &Services, router: &mut LeaderRouter<'_>) -> Result<(), Exit> {
    loop {
        router.route().await?;
        match services.replica.linearize(router.remaining()).await {
            Ok(_) => return Ok(()),
            Err(error) => router.retry_read(error).await?,
        }
    }
}

/// Returns true if the cluster lacks a part of a worker's declaration, as after a restore.
fn is_lost(planner: &Planner<'_>, record: &Record, version: &str) -> Result<bool, ApiError> {
    let Planner { code, owner, .. } = planner;
    let mut is_lost = record.has_lost(version, code.applied_at_ms);
    for (queue, settings) in code.queues.iter().filter(|_| record.current == version) {
        let records = Records::of(planner.queue_settings(queue)?.as_ref());
        let has = |field: &String| {
            owner.record(&records).is_some_and(|it| it.settings.contains_key(field))
        };
        is_lost |= !fields::flattened(settings).keys().all(has);
    }
    Ok(is_lost)
}

/// Returns the declaration with all queues that it needs, and its version.
fn read(
    request: &ApiRequest,
    home: &QueueName,
    is_upgraded: bool,
) -> Result<(Declaration, String), ApiError> {
    let mut code: Declaration = request.json()?;
    code.check()?;
    let version = version_of(&code);
    if !is_upgraded {
        drop_precedence(&mut code);
    }
    let targets = code.queues.values().map(|it| (it, "dead_letter_queue"));
    let named = targets.chain(code.schedules.values().map(|it| (it, "queue")));
    let name = |(it, field): (&Box<_>, _)| {
        serde_json::from_str(fields::members(it).get(field)?.get()).ok()
    };
    let mut needed: Vec<QueueName> = named.filter_map(name).collect();
    needed.extend((version != version_of(&Declaration::default())).then(|| home.clone()));
    for queue in needed {
        code.queues.entry(queue).or_insert_with(|| fields::raw(&json!({})));
    }
    Ok((code, version))
}

/// Leaves out what the cluster cannot store yet. Workers declare it once the upgrade is complete.
fn drop_precedence(code: &mut Declaration) {
    let change = |settings: &mut Box<_>, change: &dyn Fn(&mut fields::Fields)| {
        let mut flat = fields::flattened(settings);
        change(&mut flat);
        *settings = fields::nested(flat.iter());
    };
    let without_handlers = |all: &mut fields::Fields| {
        for (_, options) in all.iter_mut().filter(|it| it.0.starts_with("types.")) {
            let mut own = fields::members(options);
            own.retain(|name, _| !["on_failure", "on_cancel", "undo"].contains(&name.as_str()));
            *options = fields::raw(&own);
        }
    };
    let with_copy = |all: &mut fields::Fields| {
        for (name, value) in fields::members(&all.remove("task.declared").unwrap_or_default()) {
            all.entry(format!("task.{name}")).or_insert(value);
        }
    };
    code.queues.values_mut().for_each(|it| change(it, &without_handlers));
    code.schedules.values_mut().for_each(|it| change(it, &with_copy));
}

/// Only its workers tell a rollback from the restart of old code, unless a deploy says so.
fn find_restraint(
    Planner { services, owner, code, .. }: &Planner<'_>,
    record: &Record,
    version: &str,
    after_ms: u64,
    rollbacks: &mut Rollbacks,
) -> Option<Restraint> {
    let newer = record.newer_than(version);
    if code.mode == DeclareMode::Check {
        return Some(Restraint::Check);
    } else if code.mode == DeclareMode::Preview {
        return Some(Restraint::Preview);
    } else if code.mode == DeclareMode::Deploy
        || newer.is_empty()
        || code.force && code.mode == DeclareMode::Start
    {
        return None;
    }
    let is_alone = services.replica.view(|_, machine| {
        let mut labels =
            machine.workers(None).filter_map(|it| it.settings.labels.get(Declaration::LABEL));
        !labels.any(|label| is_among(label, newer, version))
    });
    let is_due = rollbacks.is_due(
        format!("{} {version}", owner.0),
        is_alone,
        Duration::from_millis(after_ms),
    );
    (!is_due).then_some(Restraint::Earlier { is_alone })
}

/// Proposes the commands of a stage. The next plan finds those that have had no effect.
async fn execute(
    services: &Services,
    request: &ApiRequest,
    router: &mut LeaderRouter<'_>,
    steps: Vec<Step>,
    report: &mut Declared,
) -> Result<(), ApiError> {
    let remaining = router.remaining();
    let propose = |Step { subject, command, changed }| async move {
        let details: Vec<_> = changed.iter().map(|item| &item.detail).collect();
        let body = json!({"subject": subject.to_string(), "changed": details}).to_string();
        let audit = Some(access::audit_with(services, request, body));
        let proposal = Proposal { command: Some(command), idempotency: None, audit, lookup: None };
        (subject, changed, services.replica.propose(proposal, remaining).await)
    };
    let mut answers = stream::iter(steps).map(propose).buffered(PROPOSALS_MAX);
    while let Some((subject, changed, answer)) = answers.next().await {
        match answer.map(|answer| (answer.outcome.result, answer.index)) {
            Ok((Ok(_), _)) => report.changed.extend(changed),
            Ok((Err(Rejection::SettingsChanged(_) | Rejection::ScheduleNotFound(_)), _)) => {}
            Ok((Err(rejection), index)) => {
                return Err(subject.failed(&ApiError::rejected(&rejection, index)));
            }
            Err(error) => {
                return router.retry_proposal(&error).await.map_err(|it| subject.failed(&it));
            }
        }
    }
    Ok(())
}
