use ferry_api::routes::Access;
use ferry_replica::Replica;
use ferry_types::ApiKeyName;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use sha2::{Digest as _, Sha256};

use super::Grants;
use crate::config::Digest;
use crate::request::{self, Caller, Needs};
use crate::response::ApiError;
use crate::state::{ProcessState, Services};

/// Returns the caller of a request from its headers.
///
/// # Errors
/// The request has no valid API key, or one that cannot use the route for any queue.
pub(crate) async fn admit(
    process: &ProcessState,
    headers: &HeaderMap,
    needs: Needs,
) -> Result<Caller, ApiError> {
    if needs == Access::Open.into() {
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
    let find = || find(&services.replica, &digest, needs);
    if let Ok(caller) = find() {
        return Ok(caller);
    }
    services.election_time_left()?;
    // The API key may have been created or changed after the last entry that this node has applied.
    Box::pin(services.catch_up.run(&services.replica)).await?;
    find()
}

/// Returns the API key that has a signing key with this id, and the secret of that.
///
/// # Errors
/// There is no such key, or it has expired.
pub(crate) async fn admit_signer(
    services: &Services,
    id: &str,
) -> Result<(Caller, String), ApiError> {
    let find = || {
        let now = services.replica.real_now();
        services.replica.view(|_, machine| {
            let (api_key, secret) = machine.signing_key(id).ok_or_else(ApiError::unauthorized)?;
            Grants::of(Some(api_key), now)?;
            Ok((Caller::ApiKey(ApiKeyName::from_stored(api_key.name)), secret.to_owned()))
        })
    };
    if let Ok(found) = find() {
        return Ok(found);
    }
    services.election_time_left()?;
    Box::pin(services.catch_up.run(&services.replica)).await?;
    find()
}

/// Returns the SHA-256 of a secret, or `None` if the header is malformed.
pub(super) fn secret_digest(authorization: &HeaderValue) -> Option<Digest> {
    const SCHEME: &[u8] = b"Bearer ";
    let (scheme, secret) = authorization.as_bytes().split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then(|| Sha256::digest(secret).into())
}

fn find(replica: &Replica, digest: &Digest, needs: Needs) -> Result<Caller, ApiError> {
    let now = replica.real_now();
    replica.view(|_, machine| {
        let api_key = machine.api_key_with_secret(digest);
        Grants::of(api_key, now)?.check_route(needs)?;
        let name = api_key.and_then(|api_key| api_key.name.parse().ok());
        name.map(Caller::ApiKey).ok_or_else(ApiError::unauthorized)
    })
}
