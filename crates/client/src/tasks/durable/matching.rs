//! Finds the recorded children of a call by their types and inputs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, LazyLock};

use ferry_types::TaskId;
use ferry_types::limits::{RECORDS_MAX, TASKS_PER_REQUEST_MAX};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::failures::{Failure, Origin};
use super::history::{Child, History, Place, has_failed};
use super::recorder::unrecordable;
use super::step::{Pause, Phase};
use super::step_id::StepId;
use crate::tasks::steps::Input;
use crate::tasks::{Step, TaskError};
use crate::worker::RunningTask;

/// The version of this program's code.
pub(super) static CODE: LazyLock<Option<String>> = LazyLock::new(|| {
    let file = std::env::current_exe().and_then(std::fs::metadata).ok()?;
    Some(digest(&format!("{} {:?}", file.len(), file.modified().ok()?)))
});

/// Size of the inputs of the tasks that count as one child.
const SUMMED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug)]
pub(super) struct Member {
    /// One step, unless they are summed.
    pub(super) steps: Arc<[Step<()>]>,
    pub(super) is_summed: bool,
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
    /// True if a deploy has changed the input of a member, which is allowed while its name is used once.
    pub(super) has_changed: bool,
    pause: Pause,
}

/// The effect of a call.
pub(super) enum Start {
    Revive(Vec<TaskId>),
    Enqueue(StepId, Vec<Member>, Pause),
}

impl Call {
    pub(super) fn new(mut steps: Vec<Step<()>>, is_summed: bool, job: &RunningTask) -> Self {
        fn input(step: &Step<()>) -> &str {
            if let Input::Own(Ok(json)) = &step.call.input { json.get() } else { "" }
        }
        let text = |step: &Step<()>| {
            let payload = serde_json::from_str(input(step));
            format!(
                "{}\n{}",
                step.call.name,
                payload.map_or_else(|_| input(step).into(), sorted_json)
            )
        };
        if is_summed {
            steps.sort_by(|one, other| one.call.name.cmp(&other.call.name));
        }
        let (mut members, mut rest) = (Vec::new(), steps.into_iter().peekable());
        while let Some(first) = rest.next() {
            let (mut bytes, name) = (input(&first).len(), first.call.name.clone());
            let mut fits = |step: &Step<()>| {
                bytes += input(step).len();
                is_summed && step.call.name == name && bytes <= SUMMED_BYTES_MAX
            };
            let others = std::iter::from_fn(|| rest.next_if(&mut fits));
            let steps: Arc<[_]> =
                [first].into_iter().chain(others).take(TASKS_PER_REQUEST_MAX).collect();
            let digest = digest(&steps.iter().map(text).collect::<Vec<_>>().join("\n"));
            members.push(Member { steps, is_summed, digest: job.blind(&digest), position: 0 });
        }
        Self { members, ..Self::default() }
    }

    pub(super) fn assess(&mut self, id: &StepId, history: &History) -> Result<Phase, TaskError> {
        let none = BTreeMap::new();
        let children = history.steps.get(id).map_or(&none, |it| &it.children);
        self.place(id, children)?;
        if self.has_changed
            && (id.occurrence > 0
                || history.steps.contains_key(&StepId { occurrence: 1, ..id.clone() }))
        {
            return Err(changed(id));
        }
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
        let at = outcomes.iter().map(|it| it.at).max().unwrap_or_default();
        let fresh = if failure.is_some() { Place::Last(at) } else { Place::Fresh(at) };
        Ok(Phase::Ended(history.notes.get(id).copied().unwrap_or(fresh), outcomes, failure))
    }

    pub(super) fn start(&mut self, id: &StepId, history: &mut History) -> Result<Start, TaskError> {
        if !self.dead.is_empty() {
            self.asked.extend(self.dead.keys());
            return Ok(Start::Revive(self.dead.values().copied().collect()));
        }
        let count = self.missing.len();
        history.reserved += count + count.div_ceil(TASKS_PER_REQUEST_MAX);
        if history.used + history.reserved > RECORDS_MAX as usize {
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
    fn place(&mut self, id: &StepId, children: &BTreeMap<usize, Child>) -> Result<(), TaskError> {
        let digest_at = |position| children.get(&position).and_then(|it| it.digest.as_ref());
        // Release 0.1.0 has recorded no digests.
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
        let mut unmatched = Vec::new();
        for (position, member) in self.members.iter_mut().enumerate() {
            member.position = position;
            if !stays(position, member) {
                match unclaimed.get_mut(&Some(member.digest.clone())).and_then(VecDeque::pop_front)
                {
                    Some(recorded) => member.position = recorded,
                    None => unmatched.push(member),
                }
            }
        }
        let left: Vec<_> = unclaimed.into_values().flatten().collect();
        match (&mut unmatched[..], &left[..]) {
            ([member], [position]) if CODE.is_none() || children[position].code != *CODE => {
                (member.position, self.has_changed) = (*position, true);
            }
            ([_, ..], [_, ..]) => return Err(changed(id)),
            (new, _) => {
                let unused = (0..).filter(|it| !children.contains_key(it));
                new.iter_mut().zip(unused).for_each(|(member, at)| member.position = at);
            }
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

pub(super) fn changed(id: &StepId) -> TaskError {
    TaskError::non_retryable(format!(
        "the step {:?} has other inputs than in an earlier pass: compute them in a run, or use `map`; \
         to repeat it and all later steps, use {}",
        id.name,
        id.retry_command()
    ))
}
