//! Ends long requests whose credentials have ended.

use std::future::pending;

use ferry_core::Machine;
use ferry_types::LogIndex;
use hyper::header::{AUTHORIZATION, HeaderValue};
use tokio::time::{Duration, sleep};

use super::Grants;
use super::admit::secret_digest;
use crate::config::Digest;
use crate::request::{ApiRequest, Caller};
use crate::state::Services;

/// Interval at which long requests check that their API key is still valid.
pub(super) const REVOCATION_INTERVAL: Duration = Duration::from_millis(500);
/// Names a signing key in `Authorization`. It admits nobody, so only requests of nodes have it.
const SIGNED_BY: &str = "Signed-By ";

/// The credential with which the caller of a request was admitted.
enum Credential {
    Secret(Digest),
    SigningKey(String),
}

/// The caller of a stream that checks its credential before each read, and so needs no timer.
pub(crate) struct Standing {
    caller: Caller,
    credential: Option<Credential>,
}

impl Standing {
    pub(crate) fn of(request: &ApiRequest) -> Self {
        Self { caller: request.caller.clone(), credential: Credential::of(request) }
    }

    /// Returns false once the request [`is_revoked`].
    pub(crate) fn holds(&self, services: &Services) -> bool {
        self.credential.as_ref().is_none_or(|it| it.is_valid(services, &self.caller, |_, _| true))
    }

    /// Like [`view`](super::view), but returns `None` for all errors.
    pub(crate) fn view<T>(
        &self,
        services: &Services,
        read: impl FnOnce(LogIndex, &Machine, &Grants<'_>) -> T,
    ) -> Option<T> {
        let now = self.holds(services).then(|| services.replica.now())?;
        services.replica.view(|index, machine| {
            let grants = Grants::find(machine, &self.caller, now).ok()?;
            (!machine.is_unloaded()).then(|| read(index, machine, &grants))
        })
    }
}

/// Returns `Authorization` for the requests that a node makes after it has verified a signature.
pub(crate) fn signed_by(id: &str) -> Option<HeaderValue> {
    format!("{SIGNED_BY}{id}").try_into().ok()
}

/// Returns true if the secret of a request was removed, or its API key was deleted or has expired.
pub(crate) fn is_revoked(services: &Services, request: &ApiRequest) -> bool {
    Credential::of(request).is_some_and(|it| !it.is_valid(services, &request.caller, |_, _| true))
}

/// Waits until a request [`is_revoked`].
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
    let checked = Credential::of(request).map(|it| (services.clone(), request.caller.clone(), it));
    async move {
        let Some((services, caller, credential)) = checked else { return pending().await };
        while credential.is_valid(&services, &caller, &is_allowed) {
            sleep(REVOCATION_INTERVAL).await;
        }
    }
}

impl Credential {
    fn of(request: &ApiRequest) -> Option<Self> {
        let is_checked = match &request.caller {
            Caller::Anonymous => false,
            // This node may not have the new configuration yet.
            Caller::Operator => request.forwarded.is_none(),
            Caller::ApiKey(_) => true,
        };
        let header = request.headers.get(AUTHORIZATION).filter(|_| is_checked)?;
        let signer =
            || Some(Self::SigningKey(header.to_str().ok()?.strip_prefix(SIGNED_BY)?.into()));
        secret_digest(header).map(Self::Secret).or_else(signer)
    }

    fn is_valid(
        &self,
        services: &Services,
        caller: &Caller,
        is_allowed: impl Fn(&Machine, &Grants<'_>) -> bool,
    ) -> bool {
        let Some(name) = caller.restricted() else {
            return matches!(self, Self::Secret(digest) if services.operator_keys.matches(digest));
        };
        let now = services.replica.real_now();
        services.replica.view(|_, machine| {
            let api_key = match self {
                Self::Secret(digest) => machine.api_key_with_secret(digest),
                Self::SigningKey(id) => machine.signing_key(id).map(|(api_key, _)| api_key),
            };
            let api_key = api_key.filter(|api_key| api_key.name == name.as_str());
            Grants::of(api_key, now).is_ok_and(|grants| is_allowed(machine, &grants))
        })
    }
}
