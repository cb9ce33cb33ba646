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
mod session;

use std::future::pending;

use ferry_core::Machine;
use ferry_types::LogIndex;
use hyper::header::AUTHORIZATION;
use tokio::time::{Duration, sleep};

use crate::config::Digest;
use crate::request::{ApiRequest, Caller};
use crate::response::ApiError;
use crate::state::Services;

use admit::secret_digest;
pub(crate) use admit::{admit, admit_signer};
pub(crate) use audit::audit;
pub(crate) use command::{authorize, authorize_dequeue};
pub(crate) use grants::Grants;
pub(crate) use session::{SESSION_TIME, new_session, secret_of_session};

/// Interval at which long requests check that their API key is still valid.
const REVOCATION_INTERVAL: Duration = Duration::from_millis(500);

/// Reads the state with the current permissions of the caller.
///
/// # Errors
/// The error of `read`, or the API key was deleted, has expired or may not use the route.
pub(crate) fn view<T>(
    services: &Services,
    request: &ApiRequest,
    read: impl FnOnce(LogIndex, &Machine, &Grants<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let replica = &services.replica;
    let now = replica.now();
    replica.view(|index, machine| {
        let grants = Grants::find(machine, &request.caller, now)?;
        grants.check_route(request.access)?;
        read(index, machine, &grants)
    })
}

/// Waits until the secret of a request is removed, or its API key is deleted or expires.
pub(crate) fn until_revoked(
    services: &Services,
    request: &ApiRequest,
) -> impl Future<Output = ()> + Send + use<> {
    until_denied(services, request, |_, _| true)
}

/// Like [`until_revoked`], but also ends when `is_allowed` returns false.
pub(crate) fn until_denied<F>(
    services: &Services,
    request: &ApiRequest,
    is_allowed: F,
) -> impl Future<Output = ()> + Send + use<F>
where
    F: Fn(&Machine, &Grants<'_>) -> bool + Send,
{
    let has_secret = match &request.caller {
        Caller::Anonymous => false,
        // This node may not have the new configuration yet.
        Caller::Operator => request.forwarded.is_none(),
        Caller::ApiKey(_) => true,
    };
    let digest = request.headers.get(AUTHORIZATION).filter(|_| has_secret).and_then(secret_digest);
    let checked = digest.map(|digest| (services.clone(), request.caller.clone(), digest));
    async move {
        let Some((services, caller, digest)) = checked else { return pending().await };
        while is_valid(&services, &caller, &digest, &is_allowed) {
            sleep(REVOCATION_INTERVAL).await;
        }
    }
}

fn is_valid(
    services: &Services,
    caller: &Caller,
    digest: &Digest,
    is_allowed: impl Fn(&Machine, &Grants<'_>) -> bool,
) -> bool {
    let Some(name) = caller.restricted() else { return services.operator_keys.matches(digest) };
    let now = services.replica.real_now();
    services.replica.view(|_, machine| {
        let api_key = machine.api_key_with_secret(digest);
        let api_key = api_key.filter(|api_key| api_key.name == name.as_str());
        Grants::of(api_key, now).is_ok_and(|grants| is_allowed(machine, &grants))
    })
}

#[cfg(test)]
mod tests;
