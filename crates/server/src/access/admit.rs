use std::time::Duration;

use ferry_api::routes::Access;
use ferry_replica::Replica;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use sha2::{Digest as _, Sha256};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::Grants;
use crate::config::Digest;
use crate::request::{self, Caller};
use crate::response::ApiError;
use crate::state::ProcessState;

/// Minimum interval at which a node catches up with the leader because of unknown API keys.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for catching up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the caller of a request from its headers.
///
/// # Errors
/// The request has no valid API key, or one that cannot use the route for any queue.
pub(crate) async fn admit(
    process: &ProcessState,
    headers: &HeaderMap,
    access: Access,
) -> Result<Caller, ApiError> {
    if access == Access::Open {
        return Ok(Caller::Anonymous);
    }
    let Some(authorization) = headers.get(AUTHORIZATION) else {
        let is_allowed = process.credentials.allows_anonymous();
        return if is_allowed { Ok(Caller::Anonymous) } else { Err(ApiError::unauthorized()) };
    };
    let digest = secret_digest(authorization).ok_or_else(ApiError::unauthorized)?;
    if process.credentials.operator_keys.matches(&digest) {
        return Ok(Caller::Operator);
    }
    let services = process.services(request::timeout(headers)?).await?;
    let find = || find(&services.replica, &digest, access);
    if let Ok(caller) = find() {
        return Ok(caller);
    }
    services.election_time_left()?;
    // The API key may have been created or changed after the last entry that this node has applied.
    services.catch_up.run(&services.replica).await?;
    find()
}

/// Returns the SHA-256 of a secret, or `None` if the header is malformed.
pub(super) fn secret_digest(authorization: &HeaderValue) -> Option<Digest> {
    const SCHEME: &[u8] = b"Bearer ";
    let (scheme, secret) = authorization.as_bytes().split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then(|| Sha256::digest(secret).into())
}

fn find(replica: &Replica, digest: &Digest, access: Access) -> Result<Caller, ApiError> {
    let now = replica.real_now();
    replica.view(|_, machine| {
        let api_key = machine.api_key_with_secret(digest);
        Grants::of(api_key, now)?.check_route(access)?;
        let name = api_key.and_then(|api_key| api_key.name.parse().ok());
        name.map(Caller::ApiKey).ok_or_else(ApiError::unauthorized)
    })
}

/// Catches up with the leader for unknown API keys. Requests with invalid keys share the attempts,
/// so they cannot overload the leader.
#[derive(Default)]
pub(crate) struct CatchUp {
    /// Start of the last successful attempt.
    last: Mutex<Option<Instant>>,
}

impl CatchUp {
    async fn run(&self, replica: &Replica) -> Result<(), ApiError> {
        let received_at = Instant::now();
        let mut last = self.last.lock().await;
        if last.is_some_and(|started_at| started_at >= received_at) {
            return Ok(());
        }
        if let Some(started_at) = *last {
            sleep_until(started_at + CATCH_UP_INTERVAL).await;
        }
        let started_at = Instant::now();
        replica.linearize(CATCH_UP_TIMEOUT).await?;
        *last = Some(started_at);
        Ok(())
    }
}
