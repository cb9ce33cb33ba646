//! Random commands for workers.

use std::collections::BTreeMap;

use ferry_core::Command;
use ferry_core::command::{
    Assign, AssignPolicy, Assignment, BestFit, DeleteWorker, Dequeue, DrainWorker, EndSessions,
    LeastLoaded, PutQueue, PutWorker, QueueSettings, Session, WorkerSettings,
};
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::api_keys;
use super::progress::Progress;

/// A command about workers. It refers to sessions and tasks by position, counted from the last one.
#[derive(Clone, Debug)]
pub(crate) enum WorkerCommand {
    /// A command that refers to no task or session.
    Just(Command),
    /// Positions of sessions. The second number is added to the session number; if it is not 0, the
    /// session is invalid.
    End(Vec<(usize, u64)>),
    /// Positions of tasks and sessions. The third number is added to the session number; if it is
    /// not 0, the session is invalid.
    Assign(Vec<(u64, usize, u64)>),
}

impl WorkerCommand {
    pub(crate) fn command(&self, progress: &Progress) -> Command {
        let session = |offset: usize, token_offset: u64| {
            let (worker, session) = progress.sessions.iter().rev().nth(offset)?;
            Some(Session { worker: worker.clone(), session: session + token_offset })
        };
        match self {
            Self::Just(command) => command.clone(),
            Self::End(places) => {
                let sessions = places
                    .iter()
                    .filter_map(|(offset, token_offset)| session(*offset, *token_offset));
                Command::EndSessions(EndSessions { sessions: sessions.collect() })
            }
            Self::Assign(places) => {
                let item = |(offset, worker, token_offset): &(u64, usize, u64)| {
                    let task = progress.tasks.saturating_sub(*offset);
                    Some(Assignment { task, to: session(*worker, *token_offset)? })
                };
                Command::Assign(Assign { items: places.iter().filter_map(item).collect() })
            }
        }
    }
}

/// Generates worker names. Random dequeues use the same names.
pub(crate) fn name() -> impl Strategy<Value = String> {
    select(vec!["w1", "w2"]).prop_map(Into::into)
}

pub(crate) fn dequeue() -> impl Strategy<Value = Dequeue> {
    let caller = (option::of(name()), api_keys::owner());
    let lease_ms = option::of(super::half_seconds(1..12));
    let sizes = (1..5_u32, prop_oneof![2 => Just(0), 1 => 1..5_u32]);
    let parts = (vec(super::queue(), 1..3), sizes, lease_ms, caller, any::<[bool; 2]>());
    parts.prop_map(|(queues, (max, waiting), lease_ms, (worker, api_key), [key_batch, ahead])| {
        Dequeue {
            queues,
            max,
            lease_ms,
            worker,
            api_key,
            settle: Vec::new(),
            key_batch,
            on_loss: None,
            ahead,
            waiting,
        }
    })
}

pub(crate) fn resources() -> impl Strategy<Value = BTreeMap<String, u64>> {
    let some = btree_map(select(vec!["cpu", "gpu"]).prop_map(Into::into), 0..4_u64, 1..3);
    prop_oneof![3 => Just(BTreeMap::new()), 1 => some]
}

pub(crate) fn labels() -> impl Strategy<Value = BTreeMap<String, String>> {
    let zone = select(vec!["a", "b"]);
    let some = zone.prop_map(|zone| BTreeMap::from([("zone".into(), zone.into())]));
    prop_oneof![4 => Just(BTreeMap::new()), 1 => some]
}

pub(crate) fn policy() -> impl Strategy<Value = Option<AssignPolicy>> {
    select(vec![
        None,
        Some(AssignPolicy::LeastLoaded(LeastLoaded {})),
        Some(AssignPolicy::BestFit(BestFit {})),
        Some(AssignPolicy::Spread("zone".into())),
    ])
}

fn settings() -> impl Strategy<Value = WorkerSettings> {
    let queues = subsequence(vec!["a".to_owned(), "b".to_owned(), "c".to_owned()], 2..=3);
    let zone = select(vec!["a", "b"]).prop_map(|zone| ("zone".to_owned(), zone.to_owned()));
    let amounts = (0..5_u64, 0..4_u64);
    let process = select(vec!["", "p", "p", "q"]).prop_map(String::from);
    (queues, 1..5_u32, amounts, zone, process).prop_map(
        |(queues, slots, (cpu, gpu), zone, process)| {
            let resources = BTreeMap::from([("cpu".into(), cpu), ("gpu".into(), gpu)]);
            let labels = BTreeMap::from([zone]);
            WorkerSettings { queues, slots, resources, labels, session_ms: 10_000, process }
        },
    )
}

pub(crate) fn worker_command() -> impl Strategy<Value = WorkerCommand> {
    let token_offset = || prop_oneof![15 => Just(0), 1 => Just(1_u64)];
    prop_oneof![
        12 => (name(), settings(), api_keys::owner()).prop_map(|(worker, settings, owner)| {
            WorkerCommand::Just(Command::PutWorker(Box::new(PutWorker { worker, settings, owner })))
        }),
        4 => (super::queue(), policy(), any::<bool>()).prop_map(|(queue, assign, fair)| {
            let settings = QueueSettings { assign, fair, ..QueueSettings::standard() };
            WorkerCommand::Just(Command::PutQueue(Box::new(PutQueue {
                queue,
                settings,
                expected: None, if_absent: false, delay: None, if_annotation: None, retroactive_ttl: false})))
        }),
        2 => (name(), any::<bool>()).prop_map(|(worker, resume)| {
            WorkerCommand::Just(Command::DrainWorker(DrainWorker { worker, resume }))
        }),
        1 => name()
            .prop_map(|worker| WorkerCommand::Just(Command::DeleteWorker(DeleteWorker { worker }))),
        2 => vec((0..2_usize, token_offset()), 1..3).prop_map(WorkerCommand::End),
        20 => vec((0..6_u64, 0..2_usize, token_offset()), 1..6).prop_map(WorkerCommand::Assign),
    ]
}
