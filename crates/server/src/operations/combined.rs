//! Proposes the writes of a combined request together. Nothing is repeated or forwarded here: a
//! write that fails with 503 or 504 makes the route repeat the whole request.

use ferry_api::routes::Access;
use ferry_core::{Command, Proposal, Reply};
use ferry_replica::{Answer, ProposeError};
use ferry_types::IdempotencyKey;

use super::idempotency;
use super::write::{Announcements, Applied, needs_space};
use crate::access;
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::Services;

pub(crate) struct CombinedProposals<'a> {
    services: &'a Services,
    request: &'a ApiRequest,
    /// True if this node has applied all replies that were stored before the request.
    is_current: bool,
}

impl<'a> CombinedProposals<'a> {
    pub(crate) fn new(services: &'a Services, request: &'a ApiRequest) -> Self {
        Self { services, request, is_current: false }
    }

    /// Checks that a write may be proposed, and adds its idempotency key.
    pub(crate) async fn prepare(
        &mut self,
        mut command: Command,
        route: Access,
        key: &IdempotencyKey,
        path: &str,
        body: &[u8],
    ) -> Result<Proposal, ApiError> {
        let Self { services, request, .. } = *self;
        if request.caller.restricted().is_some() {
            access::view(services, request, |_, _, grants| grants.check_route(route))?;
            access::authorize(services, request, &mut command, request.remaining()).await?;
        }
        let idempotency = idempotency::for_write(services, &request.caller, key, path, body);
        if needs_space(&command)
            && let Some((node, shortage)) = services.resources.shortage()
        {
            // A stored reply is returned even if there is no space for new tasks (G5).
            if !self.is_current {
                let confirmed = Box::pin(services.replica.linearize(request.remaining())).await;
                self.is_current = confirmed.map(|_| true).map_err(|_| ApiError::no_leader())?;
            }
            let key = &idempotency.key;
            if !services.replica.view(|_, machine| machine.has_cached_reply(key, false)) {
                return Err(ApiError::out_of_space(node, &shortage));
            }
        }
        Ok(Proposal { command: Some(command), idempotency: Some(idempotency), audit: None })
    }

    /// Returns the result of each proposal, in order.
    pub(crate) async fn propose(
        &self,
        proposals: Vec<Proposal>,
    ) -> Vec<Result<(Applied, Reply), ApiError>> {
        let commands = proposals.iter().filter_map(|proposal| proposal.command.as_ref());
        let announcements = Announcements::of(self.services, commands);
        let proposed = self.services.replica.propose_all(proposals, self.request.remaining());
        announcements.follow(proposed).await.into_iter().map(result).collect()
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
