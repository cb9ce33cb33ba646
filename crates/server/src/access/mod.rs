//! Checks API keys and their permissions.
//!
//! 1. The node that receives a request finds its caller before it reads the body ([`admit`]). It
//!    already rejects keys that cannot use the route for any queue.
//! 2. The node that executes the request checks the permission for each queue with its newest
//!    state: [`view`] for reads, [`authorize`] for commands.
//!
//! Tasks and leases in queues for which a key has no permission at all look as if they did not
//! exist. Names of queues are not hidden: such a request is forbidden, also if there is no queue.

mod admit;
mod audit;
mod command;
mod grants;
mod record_scope;
mod revocation;
mod sealing;
mod session;

use ferry_core::Machine;
use ferry_types::LogIndex;

use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::Services;

pub(crate) use admit::{admit, admit_signer};
pub(crate) use audit::{audit, audit_with};
pub(crate) use command::{authorize, authorize_dequeue};
pub(crate) use grants::Grants;
pub(crate) use record_scope::filter_records;
pub(crate) use revocation::{Standing, is_revoked, signed_by, until_denied, until_revoked};
pub(crate) use session::{SESSION_TIME, new_session, open_session};

/// Reads the state with the current permissions of the caller.
///
/// # Errors
/// The error of `read`, or the API key was deleted, has expired or may not use the route,
/// or the node is loading a snapshot.
pub(crate) fn view<T>(
    services: &Services,
    request: &ApiRequest,
    read: impl FnOnce(LogIndex, &Machine, &Grants<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let replica = &services.replica;
    let now = replica.now();
    replica.view(|index, machine| {
        // An empty state would look like a cluster without queues and keys.
        if index == LogIndex::default()
            && let Some(progress) = replica.snapshot_progress()
        {
            return Err(ApiError::receiving_snapshot(progress));
        }
        let grants = Grants::find(machine, &request.caller, now)?;
        grants.check_route(request.needs)?;
        if machine.is_unloaded() {
            return Err(ApiError::loading_snapshot());
        }
        read(index, machine, &grants)
    })
}

#[cfg(test)]
mod tests;
