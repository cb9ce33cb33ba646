//! Finds the recorded children of a call by their types and inputs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ferry_types::TaskId;
use ferry_types::limits::{RECORDS_MAX, TASKS_PER_REQUEST_MAX};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::failures::{Failure, Origin};
use super::history::{Child, History, Place, StepId, has_failed};
use super::recorder::unrecordable;
use super::step::{Pause, Phase};
use crate::tasks::steps::Input;
use crate::tasks::{Step, TaskError};

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) step: Step<()>,
    pub(super) digest: String,
    /// The position in the records, which stays if the function reorders its group.
    pub(super) position: usize,
}

#[derive(Debug, Default)]
pub(super) struct Call {
    members: Vec<Member>,
    /// The members that have no child, or one that must start again.
    missing: Vec<Member>,
    /// The failed children that the cluster may be able to revive, and those that it was asked to.
    dead: BTreeMap<u32, TaskId>,
    asked: BTreeSet<u32>,
    /// The digests of the children that go to other members by their positions.
    replaced: Vec<String>,
    /// The digests of the members that have no child of their own.
    unmatched: Vec<String>,
    pause: Pause,
}

/// The recorded children that a pass has given to other members.
#[derive(Debug, Default)]
pub(super) struct Replaced {
    /// The occurrences of their calls, by name and digest.
    owners: BTreeMap<(String, String), u32>,
    /// True after a map or concurrent calls of one name. Other functions may choose their inputs in
    /// each pass.
    pub(super) is_checked: bool,
}

/// The effect of a call.
pub(super) enum Start {
    Revive(Vec<TaskId>),
    Enqueue(StepId, Vec<Member>, Pause),
}

impl Call {
    pub(super) fn new<O>(steps: Vec<Step<O>>) -> Self {
        let members = steps.into_iter().map(|step| {
            let payload = if let Input::Own(Ok(json)) = &step.call.input { json.get() } else { "" };
            let payload =
                serde_json::from_str(payload).map_or_else(|_| payload.into(), sorted_json);
            let digest = digest(&format!("{}\n{payload}", step.call.name));
            Member { step: step.untyped(), digest, position: 0 }
        });
        Self { members: members.collect(), ..Self::default() }
    }

    pub(super) fn assess(&mut self, id: &StepId, history: &History) -> Result<Phase, TaskError> {
        let (past, none) = (history.steps.get(id), BTreeMap::new());
        let children = past.map_or(&none, |it| &it.children);
        self.place(&id.name, children)?;
        (self.missing, self.dead) = Default::default();
        let mut outcomes = Vec::new();
        for member in &self.members {
            let child = children.get(&member.position).map(|it| history.current(it.number));
            let outcome = child.and_then(|it| history.outcomes.get(&it)).map(|it| &it.1);
            if child.is_some_and(|it| !history.must_restart(it)) {
                outcomes.extend(outcome.cloned());
            } else {
                self.missing.push(member.clone());
                let unasked = child.filter(|it| !self.asked.contains(it));
                self.dead.extend(unasked.zip(outcome.and_then(|it| it.task)));
            }
        }
        if outcomes.len() < self.members.len() {
            let total = history.outcomes.len() + self.members.len() - outcomes.len();
            self.pause.outcomes = Some(total as u32);
            return Ok(if self.missing.is_empty() {
                Phase::Waiting(self.pause)
            } else {
                Phase::Due
            });
        }
        let mut failed = outcomes.iter().filter(|it| has_failed(it));
        let failure = failed.clone().next().map(|_| {
            let is_revived = failed.all(|it| history.revived.contains_key(&it.child.unwrap_or(0)));
            let cause = TaskError::non_retryable("a child has failed");
            Failure::new(id.clone(), Origin::Child { is_revived }, cause).into()
        });
        let fresh = Place::Fresh(outcomes.iter().map(|it| it.at).max().unwrap_or_default());
        Ok(Phase::Ended(past.and_then(|it| it.note).unwrap_or(fresh), outcomes, failure))
    }

    /// Stops calls whose items have shifted, before they swap results or start a child a second time.
    pub(super) fn check_replaced(
        &mut self,
        id: &StepId,
        Replaced { owners, is_checked }: &mut Replaced,
    ) -> Result<(), TaskError> {
        let known = owners.len();
        owners.extend(self.replaced.drain(..).map(|it| ((id.name.clone(), it), id.occurrence)));
        if owners.len() > known {
            tracing::warn!(step = id.name, "a child has another input than in an earlier pass");
        }
        let mut takers =
            self.unmatched.drain(..).filter_map(|it| owners.get(&(id.name.clone(), it)));
        let has_shifted = *is_checked && takers.any(|it| *it != id.occurrence);
        if has_shifted { Err(changed(&id.name)) } else { Ok(()) }
    }

    pub(super) fn start(&mut self, id: &StepId, history: &mut History) -> Result<Start, TaskError> {
        if !self.dead.is_empty() {
            self.asked.extend(self.dead.keys());
            return Ok(Start::Revive(self.dead.values().copied().collect()));
        }
        let count = self.missing.len();
        history.used += count + count.div_ceil(TASKS_PER_REQUEST_MAX);
        if history.used > RECORDS_MAX as usize {
            let name = &id.name;
            return Err(unrecordable(format!(
                "{name:?} has {count} children, and a task can have {RECORDS_MAX} records"
            )));
        }
        Ok(Start::Enqueue(id.clone(), self.missing.clone(), self.pause))
    }

    /// Notes that the cluster had no room, so that dead children can still be revived.
    pub(super) fn postpone(&mut self) {
        self.asked.clear();
    }

    /// Gives each member a position.
    fn place(&mut self, name: &str, children: &BTreeMap<usize, Child>) -> Result<(), TaskError> {
        let digest_at = |position| children.get(&position).and_then(|it| it.digest.as_ref());
        // A child without a digest is known only by its position.
        let stays = |position, member: &Member| {
            children.contains_key(&position)
                && digest_at(position).is_none_or(|it| *it == member.digest)
        };
        let mut unclaimed = BTreeMap::<_, VecDeque<_>>::new();
        for &position in children.keys() {
            if !self.members.get(position).is_some_and(|it| stays(position, it)) {
                unclaimed.entry(digest_at(position).cloned()).or_default().push_back(position);
            }
        }
        let (mut unmatched, mut has_moved) = (Vec::new(), false);
        for (position, member) in self.members.iter_mut().enumerate() {
            member.position = position;
            if !stays(position, member) {
                match unclaimed.get_mut(&Some(member.digest.clone())).and_then(VecDeque::pop_front)
                {
                    Some(recorded) => (member.position, has_moved) = (recorded, true),
                    None => unmatched.push(member),
                }
            }
        }
        self.unmatched = unmatched.iter().map(|it| it.digest.clone()).collect();
        if !has_moved {
            self.replaced =
                unmatched.iter().filter_map(|it| digest_at(it.position)).cloned().collect();
        } else if !unmatched.is_empty() && unclaimed.values().any(|it| !it.is_empty()) {
            return Err(changed(name));
        } else {
            let unused = (0..).filter(|it| !children.contains_key(it));
            unmatched.into_iter().zip(unused).for_each(|(member, at)| member.position = at);
        }
        Ok(())
    }
}

pub(super) fn sorted_json(mut value: Value) -> String {
    value.sort_all_objects();
    value.to_string()
}

/// Returns the first 12 hex digits of SHA-256.
pub(super) fn digest(text: &str) -> String {
    let number = Sha256::digest(text)[..6].iter().fold(0, |all, it| (all << 8) | u64::from(*it));
    format!("{number:012x}")
}

fn changed(name: &str) -> TaskError {
    TaskError::non_retryable(format!(
        "the children of the step {name:?} differ from those of an earlier pass: get their inputs from a run"
    ))
}
