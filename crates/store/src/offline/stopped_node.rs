//! Reads the directory of a stopped node.
//!
//! Opening a log or a state may repair it, and applying entries changes the state. All of this
//! therefore happens in a copy.

use std::fs;
use std::path::{Path, PathBuf};

use ferry_core::command::{Action, Dequeue, Settle};
use ferry_core::{Command, Entry, FORMAT_LEVELS, Machine, UnreadableEntry};
use ferry_types::{LogIndex, NodeId, TaskId};

use super::{About, OfflineError};
use crate::directory::DirLock;
use crate::identity::{IDENTITY, IdentityRow};
use crate::log::blocking::{self, batches};
use crate::state::rewrite;
use crate::state::salvage::{self, Losses};
use crate::{
    Log, LogEntry, LogId, LogOptions, OpenedState, Payload, State, StateOptions, StoreError,
    atomic_file, format_0, group_dir, read_committed,
};

/// How to read the directory of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeOptions {
    /// The entry that the node has agreed to reject.
    pub rejected: Option<LogIndex>,
    /// Uses only the state, because the log is damaged.
    pub without_log: bool,
    /// Also verifies the snapshot, which the state does not need.
    pub verifies_snapshot: bool,
    /// Leaves out the rows of the state that are damaged.
    pub skips_damage: bool,
}

/// The end of a node's log, which determines what its directory may lack.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogEnd {
    /// The last entry that was applied to the copy.
    pub last: LogIndex,
    /// Number of entries that were only in the log, and not in the stored state.
    pub replayed: u64,
    /// Number of entries at the end that the node does not know to be committed.
    pub unconfirmed: u64,
    /// Number of further entries that are known to have been committed.
    pub missing: u64,
    /// True if the node was the leader, as far as it knew.
    pub was_leader: bool,
}

pub(super) struct StoppedNode {
    state: State,
    data_dir: PathBuf,
    _lock: DirLock,
    scratch: PathBuf,
}

impl StoppedNode {
    pub(super) fn open(
        data_dir: &Path,
        scratch: &Path,
        options: NodeOptions,
    ) -> Result<(Self, About), OfflineError> {
        let name = data_dir.display().to_string();
        let fail = |what: &str| OfflineError::new(format!("{name} {what}"));
        let data_dir = fs::canonicalize(data_dir).map_err(StoreError::io("read", data_dir))?;
        let identity = atomic_file::read::<IdentityRow>(&data_dir.join(IDENTITY))?;
        let identity = identity.ok_or_else(|| {
            fail("is not the data directory of a node; name the one that contains the file `identity`")
        })?;
        let lock = DirLock::acquire_for_reading(&data_dir)?
            .ok_or_else(|| fail("is in use; stop its node, or use `ferry backup`"))?;
        let node = NodeId::new(identity.node);
        let (opened, log_end, losses) = open_copy(&data_dir, scratch, node, options)
            .map_err(|error| error.about_original(&group_dir(scratch), &group_dir(&data_dir)))?;
        if opened.applied.is_none() {
            return Err(fail("contains no data, because its node never got any"));
        }
        let time = opened.machine.time_offset().real(opened.machine.now());
        let about = About {
            name,
            cluster: identity.cluster,
            node,
            time,
            log_end: Some(log_end),
            losses,
            disks: Vec::new(),
        };
        let scratch = scratch.to_owned();
        Ok((Self { state: opened.state, data_dir, _lock: lock, scratch }, about))
    }

    /// Passes each row to `take`, and returns their digest.
    pub(super) fn read(
        &self,
        take: impl FnMut(&[u8], &[u8]) -> Result<(), OfflineError>,
    ) -> Result<[u8; 32], OfflineError> {
        let (copy, original) = (group_dir(&self.scratch), group_dir(&self.data_dir));
        self.state
            .read_rows(take)
            .map_err(|error| error.about_original(&copy, &original).with_way_out(true))
    }
}

fn open_copy(
    data_dir: &Path,
    scratch: &Path,
    node: NodeId,
    options: NodeOptions,
) -> Result<(OpenedState, LogEnd, Losses), OfflineError> {
    let (original, group) = (group_dir(data_dir), group_dir(scratch));
    if options.verifies_snapshot && !options.skips_damage {
        rewrite::verify_snapshot(&original)?;
    }
    let log_dir = group.join("log");
    let open_log = || Log::open(&log_dir, LogOptions::default()).map_err(log_error);
    match options.without_log {
        true => drop(open_log()?),
        false => blocking::copy(&original.join("log"), &log_dir).map_err(log_error)?,
    }
    let unreadable = match options.skips_damage {
        true => Some(salvage::copy(&original, &group)?),
        false => rewrite::borrow(&original, &group).map(|()| None)?,
    };
    format_0::migrate_copy(&original, &group)?;
    unreadable.iter().try_for_each(|it| it.repair(&group))?;
    let log = open_log()?;
    let mut opened = State::open(&group, StateOptions::default())
        .map_err(|error| OfflineError::from(error).with_way_out(!options.skips_damage))?;
    let lacks_rows = unreadable.as_ref().is_some_and(salvage::Unreadable::affects_log);
    let (stored, known) = (opened.applied, log.state());
    if known.purged > stored {
        let what = "the entries that follow the state are missing";
        return Err(log_error(StoreError::corrupt(&log_dir, what)));
    }
    for entries in batches(&log) {
        for entry in entries.map_err(log_error)? {
            if stored.is_none_or(|stored| entry.id > stored && entry.id.index > stored.index) {
                apply(&mut opened, entry, options.rejected, lacks_rows)?;
            }
        }
    }
    let index = |id: Option<LogId>| id.map_or(0, |id| id.index.get());
    let last = index(opened.applied);
    let log_end = LogEnd {
        last: LogIndex::new(last),
        replayed: last - index(stored),
        unconfirmed: last.saturating_sub(index(stored.max(known.committed))),
        missing: index(read_committed(data_dir)?).saturating_sub(last),
        was_leader: known.vote.is_some_and(|vote| vote.committed && vote.node == node),
    };
    let losses = unreadable.map(|it| it.remove_from(&opened.state)).transpose()?;
    Ok((opened, log_end, losses.unwrap_or_default()))
}

/// Adds the way out to an error about a damaged or incomplete log.
fn log_error(error: StoreError) -> OfflineError {
    let is_lost = matches!(&error, StoreError::Corrupt { .. })
        || matches!(&error, StoreError::Io { source, .. } if source.kind() == std::io::ErrorKind::NotFound);
    let advice = if is_lost { "; --without-log reads the older state alone" } else { "" };
    OfflineError::new(format!("{}{advice}", OfflineError::from(error)))
}

fn apply(
    opened: &mut OpenedState,
    LogEntry { id, payload }: LogEntry,
    rejected: Option<LogIndex>,
    lacks_rows: bool,
) -> Result<(), OfflineError> {
    let (mut changes, mut membership) = (Vec::new(), None);
    match payload {
        Payload::Blank => {}
        Payload::Membership(members) => membership = Some((Some(id), members)),
        Payload::Commands(encoded) => {
            let mut entry = Entry::read(encoded, *FORMAT_LEVELS.end())
                .map_err(|error| unreadable(id, &error))?;
            let machine: &mut Machine = &mut opened.machine;
            if lacks_rows {
                match_acks_by_task(&mut entry, machine);
            }
            changes = match rejected == Some(id.index) {
                true => machine.reject(&entry),
                false => machine.apply(id.index, entry).changes,
            };
        }
    }
    opened.applied = Some(id);
    Ok(opened.state.commit(id, membership.as_ref(), &changes)?)
}

/// Without the lost tasks, dequeues give other tokens to the remaining ones. An ack still shows that
/// its task is done.
fn match_acks_by_task(entry: &mut Entry, machine: &Machine) {
    for command in entry.proposals.iter_mut().flat_map(|it| &mut it.command) {
        let (Command::Settle(Settle { items }) | Command::Dequeue(Dequeue { settle: items, .. })) =
            command
        else {
            continue;
        };
        for ack in items.iter_mut().filter(|it| matches!(it.action, Some(Action::Ack(_)))) {
            let lease = machine.task(TaskId::new(ack.task)).and_then(|task| task.lease);
            ack.token = lease.map_or(ack.token, |lease| lease.id.token.get());
        }
    }
}

fn unreadable(id: LogId, error: &UnreadableEntry) -> OfflineError {
    let name = format!("entry {} of the log", id.index);
    match error {
        UnreadableEntry::NewerLevel { level, highest } => {
            OfflineError::newer(&name, "format level", *level, *highest)
        }
        UnreadableEntry::UnknownContent => {
            OfflineError::new(format!("{name} has unknown content; use a newer ferry binary"))
        }
        UnreadableEntry::Malformed(error) => {
            OfflineError::new(format!("{name} is damaged: {error}"))
        }
    }
}
