//! The messages of format 0 that differ from those of level 1. The numbers are protobuf tags:
//! `docs/internals/storage.md` has the new ones, and the same page in the release has the old ones.
//!
//! The release of level 1 opens some directories of format 0 and applies their entries. It then
//! stores new messages in a state that still has level 0, so those are left as they are.

use bytes::Bytes;
use ferry_core::command::TaskAction;
use ferry_core::row::{IdempotencyRow, QueueRow, ScheduleRow, TaskRow};
use ferry_core::{Entry, StateName};
use prost::Message;

use super::fields::{Malformed, Output, Translate, Value, fields, inside, retag, rewrite};
use crate::state::keyspace::Keyspace;

/// The types of rows that change, and their translations.
pub(super) const ROWS: [(Keyspace, Translate); 4] = [
    (Keyspace::Queue, |old| canonical::<QueueRow>(&inside(old, &[3], queue_settings)?)),
    (Keyspace::Task, |old| canonical::<TaskRow>(&task_row(old)?)),
    (Keyspace::Schedule, |old| canonical::<ScheduleRow>(&inside(old, &[2, 4], new_task)?)),
    (Keyspace::Idempotency, |old| canonical::<IdempotencyRow>(&inside(old, &[6], reply)?)),
];

/// Returns true if an encoded entry has no format level.
pub(super) fn is_old(entry: &[u8]) -> bool {
    fields(entry).is_ok_and(|fields| fields.iter().all(|(tag, _)| *tag != 5))
}

/// Translates the commands of a log entry. Its level stays 0.
pub(super) fn entry(old: &[u8]) -> Result<Bytes, Malformed> {
    let new = canonical::<Entry>(&inside(old, &[3], proposal)?)?.into();
    Entry::read(Bytes::clone(&new), 0).map_err(|error| error.to_string())?;
    Ok(new)
}

/// Encodes a message as the state machine does, because digests compare bytes.
fn canonical<M: Message + Default>(message: &[u8]) -> Result<Vec<u8>, Malformed> {
    Ok(M::decode(message).map_err(|error| error.to_string())?.encode_to_vec())
}

fn proposal(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    let commands: [(&[u64], Translate); 7] = [
        (&[1, 2], new_task),        // Enqueue
        (&[4, 2], queue_settings),  // PutQueue
        (&[10], purge),             // Purge
        (&[11], redrive),           // Redrive
        (&[12, 1, 1, 2], new_task), // Transact
        (&[23, 2, 4], new_task),    // PutSchedule
        (&[26, 1, 3], new_task),    // SubmitWorkflow
    ];
    retag(&inside_each(old, &commands)?, 11, 10)
}

fn reply(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    let replies: [(&[u64], Translate); 4] = [
        (&[4, 2, 1], queue_settings), // QueuePut
        (&[6, 2], task_row),          // TaskChanged
        (&[7, 1, 1], queue_settings), // QueuePaused
        (&[12, 1, 3, 2], task_row),   // Transacted
    ];
    // Redriven and Purged are one reply.
    retag(&inside_each(old, &replies)?, 9, 8)
}

fn inside_each(old: &[u8], parts: &[(&[u64], Translate)]) -> Result<Vec<u8>, Malformed> {
    parts.iter().try_fold(old.to_vec(), |old, (path, translate)| inside(&old, path, *translate))
}

/// `max_attempts` also limited lost leases, so it becomes `max_lost_leases` as well.
fn queue_settings(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    rewrite(old, |out, tag, value| {
        out.put(&[tag], value);
        if tag == 2 {
            out.put(&[16], value);
        }
    })
}

/// Adds a task's own `max_attempts` to the `TaskOptions` at tag `options`, as for queues.
fn put_max_attempts(out: &mut Output, options: u64, value: Value<'_>) {
    out.put(&[options, 1], value);
    out.put(&[options, 14, 1], value);
}

/// Returns true if a message is new. It then always has `TaskOptions` at a tag that was a number.
fn has_options(message: &[u8], options: u64) -> Result<bool, Malformed> {
    let is_options = |field: &_| matches!(field, (tag, Value::Bytes(_)) if *tag == options);
    Ok(fields(message)?.iter().any(is_options))
}

/// Moves fields into `TaskOptions` (6) and `Requirements` (7).
fn new_task(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    if has_options(old, 6)? {
        return Ok(old.into());
    }
    rewrite(old, |out, tag, value| match tag {
        6 => put_max_attempts(out, 6, value),
        7 => out.put(&[6, 2], value),              // lease_ms
        8..=11 => out.put(&[6, tag - 4], value),   // retry, task_type, labels, traceparent
        12 => out.put(&[6, 3], value),             // ttl_ms
        13..=17 => out.put(&[6, tag - 5], value),  // key to run_on_dependency_failure
        18 | 19 => out.put(&[7, tag - 17], value), // resources, selector
        20 => out.put(&[6, 13], value),            // firing
        _ => out.put(&[tag], value),
    })
}

/// Moves fields into `TaskOptions` (11) and `Requirements` (12), and renumbers the others.
fn task_row(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    if has_options(old, 11)? {
        return Ok(old.into());
    }
    rewrite(old, |out, tag, value| match tag {
        11..=15 => out.put(&[tag + 3], value), // token to worker
        16 => out.put(&[21], value),           // finished_at_ms
        17 => put_max_attempts(out, 11, value),
        18 => out.put(&[11, 2], value),             // lease_ms
        19..=22 => out.put(&[11, tag - 15], value), // retry, task_type, labels, traceparent
        23 => out.put(&[20], value),                // last_error
        24 => out.put(&[22], value),                // kept_until_ms
        25 => out.put(&[11, 3], value),             // ttl_ms
        26 => out.put(&[13], value),                // ttl_ends_at_ms
        27 => out.put(&[19], value),                // held
        30 | 31 => out.put(&[11, tag - 22], value), // key, locks
        40 | 41 => out.put(&[11, tag - 30], value), // unique, depends_on
        42 => out.put(&[23], value),                // waits_for
        43 => out.put(&[11, 12], value),            // run_on_dependency_failure
        50..=54 => out.put(&[tag - 24], value),     // history to last_event_at_ms
        60 | 61 => out.put(&[12, tag - 59], value), // resources, selector
        70 => out.put(&[11, 13], value),            // firing
        80 | 81 => out.put(&[tag - 56], value),     // workflow, task_ref
        _ => out.put(&[tag], value),
    })
}

/// Returns a `ChangeTasks` that deletes.
fn purge(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    let state = |state: StateName| Value::Number(state as u64);
    rewrite(old, |out, tag, value| match (tag, value) {
        (1, queue) => put_queue(out, queue, TaskAction::Delete),
        (2, Value::Number(1)) => out.put(&[1, 2], state(StateName::Ready)),
        (2, _) => out.put(&[1, 2], state(StateName::Dead)),
        (_, from) => out.put(&[4], from),
    })
}

/// Returns a `ChangeTasks` that retries.
fn redrive(old: &[u8]) -> Result<Vec<u8>, Malformed> {
    // task_type, key, labels, error
    let filter = |old: &[u8]| rewrite(old, |out, tag, value| out.put(&[tag + 3], value));
    rewrite(&inside(old, &[2], filter)?, |out, tag, value| match tag {
        1 => put_queue(out, value, TaskAction::Retry),
        2 => out.put(&[1], value),
        _ => out.put(&[tag], value),
    })
}

fn put_queue(out: &mut Output, queue: Value<'_>, action: TaskAction) {
    out.put(&[1, 1], queue);
    out.put(&[2], Value::Number(action as u64));
}
