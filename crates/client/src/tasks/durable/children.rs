//! The step that starts children, and waits for them.

use ferry_api::ChildrenRequest;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::history::Record;
use super::matching::{CODE, Call, Member};
use super::pass::Pass;
use super::recorder::unrecordable;
use super::step::Demand;
use super::step_id::StepId;
use super::{ChildFailed, recorded_result};
use crate::client;
use crate::tasks::producer::next_batch;
use crate::tasks::{Context, Group, Step, TaskError};

/// A [`Step`] or a [`Group`] for [`Context::call`]. Each child returns an `O`, and the call an `R`.
#[derive(Debug)]
pub struct Children<O, R> {
    steps: Vec<Step<()>>,
    is_summed: bool,
    combine: fn(Vec<O>) -> R,
}

/// The result of a call [without results](Group::without_results).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Sums {
    /// Number of the children whose first ending was a success.
    pub succeeded: u64,
    /// Number of those that died, expired, or were cancelled or deleted.
    pub failed: u64,
}

impl<O> Group<O> {
    /// Makes a [call](Context::call) only count its children, so that it can have millions. It does not
    /// fail when they do.
    #[must_use]
    pub fn without_results(self) -> Children<Sums, Sums> {
        let combine = |parts: Vec<Sums>| Sums {
            succeeded: parts.iter().map(|it| it.succeeded).sum(),
            failed: parts.iter().map(|it| it.failed).sum(),
        };
        Children { steps: Children::from(self).steps, is_summed: true, combine }
    }
}

impl<O> From<Step<O>> for Children<O, O> {
    fn from(step: Step<O>) -> Self {
        Self {
            steps: vec![step.untyped()],
            is_summed: false,
            combine: |mut results| results.remove(0),
        }
    }
}

impl<O> From<Group<O>> for Children<O, Vec<O>> {
    fn from(group: Group<O>) -> Self {
        let steps = group.0.into_iter().map(Step::untyped).collect();
        Self { steps, is_summed: false, combine: |results| results }
    }
}

impl<S> Context<S> {
    /// Starts one task or a group as children, waits for all, and returns their results. This is a
    /// durable step, like [`run`](Self::run).
    ///
    /// # Errors
    /// The first child that has not succeeded.
    pub fn call<O: DeserializeOwned, R>(
        &self,
        name: &str,
        children: impl Into<Children<O, R>>,
    ) -> impl Future<Output = Result<R, ChildFailed>> {
        let (ticket, Children { steps, is_summed, combine }) = (self.ticket(), children.into());
        async move {
            let step = self.begin(ticket, name, Demand::Call(Call::new(steps, is_summed, self)));
            let outcomes =
                step.ending().await.map_err(|it| ChildFailed::new(self.prefixed(name), it))?;
            let error = match results(name, &outcomes) {
                Ok(results) => return Ok(combine(results)),
                Err(error) => error,
            };
            step.pass.halt(error).await
        }
    }
}

fn results<O: DeserializeOwned>(name: &str, outcomes: &[Record]) -> Result<Vec<O>, TaskError> {
    if outcomes.iter().any(|it| it.omitted) {
        return Err(unrecordable(format!("the results of {name:?} do not fit into the records")));
    }
    outcomes.iter().map(|it| recorded_result(name, it)).collect()
}

struct Batch {
    request: ChildrenRequest,
    trace: Option<String>,
    members: Vec<Member>,
}

impl Pass {
    /// Returns false if the cluster has no room for a child.
    pub(super) async fn enqueue(&self, id: &StepId, members: &[Member]) -> Result<bool, TaskError> {
        if let [Member { is_summed: true, .. }, _, ..] = members {
            // The requests for millions of children would not fit into memory together.
            for member in members {
                if !Box::pin(self.enqueue(id, std::slice::from_ref(member))).await? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let mut batches = self.batches(id, members)?;
        while !batches.is_empty() {
            let Batch { request, trace, members } = batches.remove(0);
            if self.start_children(request, trace).await? {
                continue;
            }
            if members.len() == 1 {
                return Ok(false);
            }
            // The batch may be larger than the queue can ever hold.
            for half in members.rchunks(members.len().div_ceil(2)) {
                batches.splice(..0, self.batches(id, half)?);
            }
        }
        Ok(true)
    }

    /// Checks children, and returns their requests.
    fn batches(&self, id: &StepId, members: &[Member]) -> Result<Vec<Batch>, TaskError> {
        let mut planned = Vec::new();
        for member in members {
            for step in member.steps.iter() {
                planned
                    .push((member.clone(), self.app.declared.single(step).map_err(unrecordable)?));
            }
        }
        planned.sort_by(|one, other| one.1.queue.cmp(&other.1.queue));
        if members.iter().any(|it| it.is_summed)
            && planned[0].1.queue != planned[planned.len() - 1].1.queue
        {
            return Err(unrecordable(
                "in a call without results, the children of one task must have one queue",
            ));
        }
        let (members, tasks): (Vec<_>, Vec<_>) = planned.into_iter().unzip();
        let (mut batches, mut done) = (Vec::new(), 0);
        while let rest @ [first, ..] = &tasks[done..] {
            let Member { is_summed, ref steps, .. } = members[done];
            let own = || rest[..steps.len()].iter().map(|it| it.task.clone()).collect();
            let tasks = if is_summed { own() } else { next_batch(rest) };
            let mut request = ChildrenRequest::new(&id.name, first.queue.clone(), tasks);
            let members =
                members[done..][..if is_summed { 1 } else { request.tasks.len() }].to_vec();
            let (positions, digests): (Vec<_>, Vec<_>) =
                members.iter().map(|it| (it.position, &it.digest)).unzip();
            let value = json!({"positions": positions, "digests": digests, "code": *CODE});
            (request.occurrence, request.value) = (id.occurrence, Some(client::json(&value)));
            request.summed = is_summed;
            request.check().map_err(unrecordable)?;
            done += request.tasks.len();
            batches.push(Batch { request, trace: first.traceparent.clone(), members });
        }
        Ok(batches)
    }
}
