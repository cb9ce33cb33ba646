//! Proposes the writes of a combined request together. Nothing is repeated or forwarded here: a
//! write that fails with 503 or 504 makes the route repeat the whole request.

use ferry_api::routes::Access;
use ferry_core::{Command, Proposal, Reply};
use ferry_replica::{Answer, ProposeError};
use ferry_types::IdempotencyKey;
use ferry_types::limits::BODY_BYTES_MAX;

use super::write::{Announcements, Applied};
use super::{admission, idempotency, records};
use crate::access;
use crate::request::{ApiRequest, Stored};
use crate::response::ApiError;
use crate::state::Services;

pub(crate) struct CombinedProposals<'a> {
    services: &'a Services,
    request: &'a ApiRequest,
    /// True if this node has applied all replies that were stored before the request.
    is_current: bool,
    prepared: Vec<Proposal>,
    /// Size above which an existing task is returned without its lists. With them, the response to
    /// a small request with many writes could have a gigabyte.
    lists_bytes_max: u64,
}

impl<'a> CombinedProposals<'a> {
    pub(crate) fn new(services: &'a Services, request: &'a ApiRequest, writes: usize) -> Self {
        let lists_bytes_max = (BODY_BYTES_MAX / writes) as u64;
        Self { services, request, is_current: false, prepared: Vec::new(), lists_bytes_max }
    }

    /// Checks a write, and adds it to the next proposals. Returns its stored reply instead if the
    /// caller may only repeat it.
    pub(crate) async fn prepare(
        &mut self,
        mut command: Command,
        route: Access,
        key: &IdempotencyKey,
        path: &str,
        body: &[u8],
        stored: Option<&Stored>,
    ) -> Result<Option<(Applied, Reply)>, ApiError> {
        let Self { services, request, .. } = *self;
        let idempotency =
            idempotency::for_write(services, &request.caller, key, path, body, stored);
        if request.caller.restricted().is_some() {
            access::view(services, request, |_, _, grants| grants.check_route(route))?;
            let authorized =
                access::authorize(services, request, &mut command, request.remaining());
            if let Err(denial) = authorized.await {
                let (index, mut reply) =
                    idempotency::replay_denied(services, Some(&idempotency), denial)?;
                reply.limit_lists(self.lists_bytes_max);
                return Ok(Some((Applied { index, is_replayed: true }, reply)));
            }
        }
        if records::are_needed_by(&command) {
            self.catch_up().await?;
            Box::pin(records::complete(services, request, &mut command)).await?;
        }
        if let Err(refusal) = admission::reserve_space(services, &mut command, &[]) {
            // A stored reply is returned even if there is no space for new tasks (G5).
            self.catch_up().await?;
            let key = &idempotency.key;
            if !services.replica.view(|_, machine| machine.has_cached_reply(key, false)) {
                return Err(refusal);
            }
        }
        let (command, idempotency) = (Some(command), Some(idempotency));
        self.prepared.push(Proposal { command, idempotency, audit: None, lookup: None });
        Ok(None)
    }

    async fn catch_up(&mut self) -> Result<(), ApiError> {
        if !self.is_current {
            let confirmed =
                Box::pin(self.services.replica.linearize(self.request.remaining())).await;
            self.is_current = confirmed.map(|_| true).map_err(|_| ApiError::no_leader())?;
        }
        Ok(())
    }

    /// Proposes the prepared writes, and returns their results in order. Large lists are dropped as
    /// each reply arrives.
    pub(crate) async fn propose(&mut self) -> Vec<Result<(Applied, Reply), ApiError>> {
        let proposals = std::mem::take(&mut self.prepared);
        let commands = proposals.iter().filter_map(|proposal| proposal.command.as_ref());
        let announcements = Announcements::of(self.services, commands);
        let mut results = Vec::with_capacity(proposals.len());
        let take = |answer| {
            let mut result = result(answer);
            result.iter_mut().for_each(|(_, reply)| reply.limit_lists(self.lists_bytes_max));
            results.push(result);
        };
        let proposed = self.services.replica.propose_all(proposals, self.request.remaining(), take);
        announcements.follow(proposed).await;
        results
    }
}

fn result(answer: Result<Answer, ProposeError>) -> Result<(Applied, Reply), ApiError> {
    match answer {
        Ok(Answer { index, outcome, .. }) => match outcome.result {
            Ok(reply) => Ok((Applied { index, is_replayed: outcome.replayed }, reply)),
            Err(rejection) => Err(ApiError::rejected(&rejection, index)),
        },
        Err(ProposeError::NotLeader { .. } | ProposeError::Overloaded) => {
            Err(ApiError::no_leader())
        }
        Err(ProposeError::Feature(unavailable)) => Err((&unavailable).into()),
        Err(ProposeError::OutcomeUnknown | ProposeError::Stopped) => {
            Err(ApiError::outcome_unknown())
        }
    }
}
