use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, AttemptLimits, Cancel, CancelWorkflow, ChangeTask, ChangeTasks, DeleteApiKey,
    DeleteLimit, DeleteQueue, DeleteSchedule, DeleteWorker, Dequeue, DrainWorker, Enqueue, Extend,
    Idempotency, LeaseAck, LeaseNack, LimitScope, LimitSettings, Nack, NewTask, OnConflict,
    Operation, PauseQueue, PutLimit, PutQueue, QueueSettings, Rate, RecordChange, Release, Report,
    Require, Requirements, Retry, RetryPolicy, RunNow, Settle, Settlement, Step, Sweep, TaskAction,
    TaskFilter, TaskOptions, Transact, Unique,
};
use ferry_core::{Command, Proposal};
use ferry_types::{FailureId, LeaseId, TaskId, WorkflowId};

use super::api_keys;
use super::schedule;
use super::words::{Words, duration};
use super::workers;
use super::workflows;

/// Parses a command. Returns `None` for `tick`, which stands for an entry without commands.
pub(crate) fn proposal(name: &str, text: &str) -> Option<Proposal> {
    let mut words = Words::new(name, text);
    let retention_ms = words.duration("kept").unwrap_or(600_000);
    let (caller, forwarder) = (words.option("key"), words.option("forwarder_key"));
    let forwarded = forwarder.is_some();
    let administrator = words.option("audit");
    // The remaining words identify the request.
    let request = words.rest();
    let mut words = Words::new(name, &request);
    let command = match words.next().as_str() {
        "tick" => return None,
        "enqueue" => Command::Enqueue(enqueue(&mut words)),
        "dequeue" => Command::Dequeue(dequeue(&mut words)),
        "put" => Command::PutQueue(Box::new(put(&mut words))),
        "delete" => {
            Command::DeleteQueue(DeleteQueue { queue: words.next(), force: words.flag("force") })
        }
        "cancel" => Command::Cancel(Cancel { task: words.id().get() }),
        "retry" => Command::Retry(Retry { task: words.id().get(), records: 0 }),
        "run_now" => Command::RunNow(RunNow { task: words.id().get() }),
        "change" => Command::ChangeTask(Box::new(ChangeTask {
            max_attempts: None,
            retry: None,
            time_limit_ms: None,
            task: words.id().get(),
            payload: words.parsed("bytes").map(|size| Bytes::from(vec![b'y'; size])),
            payload_is_bytes: words.flag("binary"),
            priority: words.parsed("priority"),
            run_at_ms: words.duration("run_at"),
            delay_ms: words.duration("delay"),
        })),
        "pause" => Command::PauseQueue(PauseQueue { queue: words.next(), paused: true, key: None }),
        "resume" => {
            Command::PauseQueue(PauseQueue { queue: words.next(), paused: false, key: None })
        }
        "cancel_tasks" => change_tasks(TaskAction::Cancel, &mut words),
        "retry_tasks" => change_tasks(TaskAction::Retry, &mut words),
        "run_tasks_now" => change_tasks(TaskAction::RunNow, &mut words),
        "move_tasks" => change_tasks(TaskAction::Move, &mut words),
        "delete_tasks" => change_tasks(TaskAction::Delete, &mut words),
        "transact" => {
            let rest = words.rest();
            let step = |text| Operation { step: Some(step(name, text)) };
            Command::Transact(Transact { operations: rest.split(" + ").map(step).collect() })
        }
        "limit" => Command::PutLimit(Box::new(limit(&mut words))),
        "schedule" => Command::PutSchedule(Box::new(schedule::schedule(&mut words))),
        "unschedule" => Command::DeleteSchedule(DeleteSchedule { schedule: words.next() }),
        "fire" => Command::Fire(schedule::fire(&mut words)),
        "unlimit" => Command::DeleteLimit(DeleteLimit { limit: words.next() }),
        "put_api_key" => Command::PutApiKey(Box::new(api_keys::put(&mut words))),
        "delete_api_key" => Command::DeleteApiKey(DeleteApiKey { api_key: words.next() }),
        "record_change" => Command::RecordChange(RecordChange {}),
        "put_worker" => Command::PutWorker(Box::new(workers::put(&mut words))),
        action @ ("drain_worker" | "resume_worker") => Command::DrainWorker(DrainWorker {
            worker: words.next(),
            resume: action == "resume_worker",
        }),
        "delete_worker" => Command::DeleteWorker(DeleteWorker { worker: words.next() }),
        "end_sessions" => Command::EndSessions(workers::sessions(&words.rest())),
        "assign" => Command::Assign(workers::assign(&words.rest())),
        "submit" => Command::SubmitWorkflow(workflows::submit(&mut words)),
        "cancel_workflow" => {
            let workflow = words.parsed_next::<WorkflowId>().first_task().get();
            let from = words.option("from").map(|text| sweep(&text));
            Command::CancelWorkflow(CancelWorkflow { workflow, from })
        }
        "settle" => Command::Settle(Settle { items: settlements(&mut words) }),
        action @ ("ack" | "nack" | "extend" | "release") => {
            let lease = words.next();
            Command::Settle(Settle { items: vec![settlement(action, &lease, &mut words)] })
        }
        other => panic!("{name}: unknown command {other:?}"),
    };
    words.done();
    let audit = administrator.map(|api_key| api_keys::audit(api_key, &request));
    let idempotency = caller.or(forwarder).map(|key| Idempotency {
        key,
        fingerprint: Bytes::from(request),
        retention_ms,
        forwarded,
        after: Vec::new(),
    });
    Some(Proposal { command: Some(command), idempotency, audit, lookup: None })
}

fn enqueue(words: &mut Words) -> Enqueue {
    let queue = words.next();
    let size = words.parsed("bytes").unwrap_or(2);
    let mut task = NewTask {
        sender: 0,
        payload: Bytes::from(vec![b'x'; size]),
        payload_is_bytes: words.flag("binary"),
        priority: words.parsed("priority").unwrap_or(4),
        run_at_ms: words.duration("run_at"),
        delay_ms: words.duration("delay").unwrap_or(0),
        options: TaskOptions {
            max_attempts: words.parsed("attempts"),
            lease_ms: words.duration("lease"),
            retry: words.option("retry").map(|text| Box::new(retry(&text))),
            task_type: words.option("type"),
            key: words.option("for"),
            locks: words.option("locks").map(|locks| list(&locks)).unwrap_or_default(),
            traceparent: words.option("trace"),
            ttl_ms: words.duration("ttl"),
            attempt_limits: AttemptLimits::new(words.parsed("lost"), words.duration("limit")),
            unique: words.option("unique").map(|key| Box::new(unique(key, words))),
            depends_on: words.option("after").map(|text| ids(&text)).unwrap_or_default(),
            run_on_dependency_failure: words.flag("anyway"),
            ..TaskOptions::default()
        },
        requirements: Requirements::new(
            words.option("resources").map(|text| workers::resources(&text)).unwrap_or_default(),
            words.option("selector").map(|text| workers::labels(&text)).unwrap_or_default(),
        ),
        age_ms: None,
        generation: 0,
    };
    task.options.labels.extend(std::iter::from_fn(|| words.label()));
    let tasks = vec![task; words.parsed("count").unwrap_or(1)];
    Enqueue { queue, tasks, create_queue: !words.flag("existing"), if_annotation: None }
}

fn unique(key: String, words: &mut Words) -> Unique {
    let on_conflict = match words.option("conflict").as_deref() {
        None => OnConflict::Reject,
        Some("return") => OnConflict::Return,
        Some("replace") => OnConflict::Replace,
        Some(other) => panic!("unknown reaction to a conflict: {other}"),
    };
    let (until_ms, max_delay_ms) = (words.duration("until"), words.duration("max_delay"));
    Unique { key, until_ms, on_conflict: on_conflict.into(), max_delay_ms, ..Unique::default() }
}

fn dequeue(words: &mut Words) -> Dequeue {
    Dequeue {
        queues: list(&words.next()),
        max: words.parsed("max").unwrap_or(1),
        lease_ms: words.duration("lease"),
        worker: words.option("worker"),
        api_key: String::new(),
        key_batch: words.flag("key_batch"),
        settle: settlements(words),
        on_loss: None,
        ahead: words.flag("ahead"),
        waiting: words.parsed("waiting").unwrap_or(0),
    }
}

/// Parses `ack=`, `nack=`, `extend=` and `release=` in order.
fn settlements(words: &mut Words) -> Vec<Settlement> {
    let mut items = Vec::new();
    while let Some((action, lease)) = words.first_of(&["ack", "nack", "extend", "release"]) {
        items.push(settlement(&action, &lease, words));
    }
    items
}

fn settlement(action: &str, lease: &str, words: &mut Words) -> Settlement {
    let lease: LeaseId = lease.parse().unwrap_or_else(|_| panic!("{lease} is not a lease"));
    let action = match action {
        "ack" => {
            let result = words.option("result").map(Bytes::from).unwrap_or_default();
            Action::Ack(Ack {
                result,
                late: words.flag("late"),
                running_ms: words.duration("running"),
            })
        }
        "nack" => Action::Nack(Nack {
            error: words.option("error"),
            delay_ms: words.duration("delay"),
            dead: words.flag("dead"),
            decline_ms: words.duration("decline"),
            lost: false,
            min_delay_ms: 0,
        }),
        "extend" => Action::Extend(Extend {
            lease_ms: words.duration("lease"),
            running_ms: words.duration("running"),
            ..Extend::default()
        }),
        _ => Action::Release(Release {
            delay_ms: words.duration("delay").unwrap_or(0),
            lost: words.flag("as_lost"),
            ..Release::default()
        }),
    };
    let report = words.option("report").map(|text| {
        let (progress, log) = text.split_once(':').unwrap_or((&text, ""));
        Box::new(Report {
            progress: Bytes::from(progress.to_owned()),
            log: list(log),
            output: None,
        })
    });
    Settlement { task: lease.task.get(), token: lease.token.get(), action: Some(action), report }
}

fn put(words: &mut Words) -> PutQueue {
    let queue = words.next();
    let standard = QueueSettings::standard();
    let settings = QueueSettings {
        lease_ms: words.duration("lease").unwrap_or(standard.lease_ms),
        max_attempts: words.parsed("attempts").unwrap_or(standard.max_attempts),
        retry: words.option("retry").map_or(standard.retry, |text| retry(&text)),
        max_tasks: words.parsed("max_tasks"),
        max_bytes: words.parsed("max_bytes"),
        result_retention_ms: words.duration("results").unwrap_or(standard.result_retention_ms),
        dead_retention_ms: words.duration("dead"),
        max_concurrency: words.parsed("max_concurrency"),
        rate: rate(words),
        key_concurrency: words.parsed("key_concurrency"),
        fair: words.flag("fair"),
        ttl_ms: words.duration("ttl"),
        max_lost_leases: words.parsed("lost").unwrap_or(standard.max_lost_leases),
        time_limit_ms: words.duration("limit"),
        assign: words.option("assign").map(|text| workers::policy(&text)),
        declared: None,
        annotations: std::iter::from_fn(|| words.label()).collect(),
        dead_letter_queue: words.option("dead_letters"),
        ..standard.clone()
    };
    // The queue must have the standard settings, except for this lease duration.
    let expected = words.duration("expected_lease");
    let expected = expected.map(|lease_ms| QueueSettings { lease_ms, ..standard });
    PutQueue {
        queue,
        settings,
        expected,
        if_absent: words.flag("if_absent"),
        delay: None,
        if_annotation: None,
        retroactive_ttl: false,
    }
}

/// Parses `t1,t2`.
fn ids(text: &str) -> Vec<u64> {
    let id = |text: &str| text.parse::<TaskId>().unwrap_or_else(|_| panic!("{text} is not an id"));
    text.split(',').map(|text| id(text).get()).collect()
}

/// Parses an operation of a transaction.
fn step(name: &str, text: &str) -> Step {
    let mut words = Words::new(name, text);
    let step = match words.next().as_str() {
        "enqueue" => Step::Enqueue(enqueue(&mut words)),
        "cancel" => Step::Cancel(Cancel { task: words.id().get() }),
        "require" => {
            let task = words.id().get();
            let state = words.state("state").expect("`require` needs a state");
            Step::Require(Require { task, state: state.into() })
        }
        action @ ("ack" | "nack") => {
            let lease = words.next();
            let Settlement { task, token, action, .. } = settlement(action, &lease, &mut words);
            match action {
                Some(Action::Ack(ack)) => Step::Ack(LeaseAck { task, token, ack }),
                Some(Action::Nack(nack)) => Step::Nack(LeaseNack { task, token, nack }),
                other => panic!("{other:?} is not a settlement"),
            }
        }
        other => panic!("{name}: unknown operation {other:?}"),
    };
    words.done();
    step
}

fn change_tasks(action: TaskAction, words: &mut Words) -> Command {
    let filter = task_filter(words);
    let from = words.option("from").map(|text| sweep(&text));
    let (action, max) = (action.into(), words.parsed("max"));
    let (force, to) = (words.flag("force"), words.option("to"));
    Command::ChangeTasks(Box::new(ChangeTasks {
        filter,
        action,
        max,
        from,
        force,
        to,
        free_unique_keys: words.flag("free_keys"),
        ..ChangeTasks::default()
    }))
}

/// Parses `queue=`, `state=` and the other fields of a filter.
pub(super) fn task_filter(words: &mut Words) -> TaskFilter {
    TaskFilter {
        queue: words.option("queue"),
        state: words.state("state").map(Into::into),
        worker: words.option("worker"),
        task_type: words.option("type"),
        key: words.option("for"),
        labels: std::iter::from_fn(|| words.label()).collect(),
        error: words.option("error"),
        failure: words
            .option("failure")
            .map(|id| id.parse().map(FailureId::get).expect("a failure id")),
        since_at_most_ms: words.duration("since_at_most"),
        since_at_least_ms: words.duration("since_at_least"),
        ..TaskFilter::default()
    }
}

/// Parses `AFTER,BEFORE,DONE`.
fn sweep(text: &str) -> Sweep {
    let part = |part: &str| part.parse().unwrap_or_else(|_| panic!("{part} is not a number"));
    let parts: Vec<u64> = text.split(',').map(part).collect();
    let [after, before, done] = parts[..] else { panic!("{text} is not AFTER,BEFORE,DONE") };
    Sweep { after, before, done, skipped: None }
}

fn limit(words: &mut Words) -> PutLimit {
    let limit = words.next();
    let scope = LimitScope {
        queue: words.option("queue"),
        key: words.option("for"),
        task_type: words.option("type"),
    };
    let max_concurrency = words.parsed("max_concurrency");
    PutLimit {
        limit,
        settings: LimitSettings { scope, max_concurrency, rate: rate(words), paused: false },
    }
}

/// Parses `rate=PER_SECOND divisor=N burst=N`, where the last two are optional.
fn rate(words: &mut Words) -> Option<Rate> {
    let per_second: u64 = words.parsed("rate")?;
    let divisor = words.parsed("divisor").unwrap_or(0);
    Some(Rate { per_second_milli: per_second * 1_000, burst: words.parsed("burst"), divisor })
}

/// Parses `a,b`.
pub(super) fn list(text: &str) -> Vec<String> {
    text.split(',').map(Into::into).collect()
}

/// Parses `INITIAL,MULTIPLIER,MAX`. There is no jitter, so that results are predictable.
fn retry(text: &str) -> RetryPolicy {
    let parts: Vec<&str> = text.split(',').collect();
    let [initial, times, max] = parts[..] else { panic!("{text} is not INITIAL,MULTIPLIER,MAX") };
    let times: u32 = times.parse().unwrap_or_else(|_| panic!("{times} is not a number"));
    RetryPolicy {
        initial_ms: duration(initial),
        multiplier_milli: times * 1_000,
        max_ms: duration(max),
        jitter_milli: 0,
    }
}
