//! Sends a request to one node after another until one of them accepts or rejects it.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferry_api::{Code, ProblemClass, headers, routes};
use ferry_types::{IdempotencyKey, LeaseId};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::value::RawValue;
use tokio::time::Instant;

use crate::attempt::{Attempt, Success, evaluate};
use crate::client::Shared;
use crate::codec::Encoding;
use crate::retries::{Retries, time_left};
use crate::servers::Server;
use crate::{Cause, Client, Error, leader, lookout, outbox};

/// Longest time that the network may take, in addition to the time limit of the node.
pub(crate) const NETWORK_TIME: Duration = Duration::from_millis(500);

tokio::task_local! {
    /// The lease whose handler is running.
    pub(crate) static RUNNING_LEASE: LeaseId;
}

/// A request that can be sent several times.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) query: Vec<(String, String)>,
    pub(crate) body: Option<Box<RawValue>>,
    /// `None` if the body and the key are sent as they are.
    pub(crate) encoding: Option<Encoding>,
    pub(crate) announces_keys: bool,
    /// True if the call may share a request with other writes.
    pub(crate) is_combinable: bool,
    /// The parts of a new task that the response must contain.
    pub(crate) detail: Detail,
    /// True for a dequeue that also settles leases.
    pub(crate) settles: bool,
    pub(crate) retry: Retry,
    /// The number of earlier attempts, for a dequeue.
    pub(crate) retries: usize,
    /// Lets a job hand its unique key on, and use the room that a full cluster keeps for it.
    pub(crate) lease: Option<LeaseId>,
    pub(crate) traceparent: Option<String>,
    /// Time that the node may wait for a task before it responds. Zero except for dequeues.
    pub(crate) wait: Duration,
    /// Time limit for all attempts together, not including `wait`.
    pub(crate) timeout: Duration,
    /// Time limit that applies instead as long as no node has accepted a connection.
    pub(crate) connect_timeout: Duration,
}

/// Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detail {
    Id,
    WithoutPayload,
    Whole,
}

/// Condition for sending a request again.
#[derive(Clone, Debug)]
pub(crate) enum Retry {
    /// Safe, because the request only reads.
    Always,
    /// Safe, because the idempotency key ensures that the request is applied only once.
    /// Unless the caller has set the key, the first attempt chooses it.
    WithKey(OnceLock<IdempotencyKey>),
    /// Only while it is certain that the request was not applied.
    IfNotApplied,
}

impl Retry {
    pub(crate) const fn with_new_key() -> Self {
        Self::WithKey(OnceLock::new())
    }
}

/// `ferry work` passes the lease to its programs.
pub(crate) fn running_lease() -> Option<LeaseId> {
    RUNNING_LEASE.try_get().ok().or_else(|| std::env::var("FERRY_LEASE").ok()?.parse().ok())
}

impl Call {
    /// Sends the request. After a failure, retries it within the time limit if this is safe. The
    /// last attempt may exceed the limit, so that a retried dequeue can wait as long as requested.
    pub(crate) async fn run(self: &Arc<Self>, client: &Client) -> Result<Success, Error> {
        let shared = &client.shared;
        let mut retries = Retries::new(self, shared);
        let first = shared.servers.preferred();
        let (mut server, mut maybe_applied) = (first, false);
        let key = || self.key(shared).cloned();
        // A job can hand its unique key to a successor only if the cluster knows who asks.
        let has_unique = self.body.as_ref().is_some_and(|it| it.get().contains(r#""unique":"#));
        let mut with_lease = if has_unique { self.with_running_lease(shared) } else { None };
        loop {
            let node = shared.servers.get(server);
            let deadline = retries.begin();
            let attempt = if let Some(call) = &with_lease {
                Box::pin(call.attempt(shared, &node, deadline)).await
            } else if self.is_combinable
                && self.lease.is_none()
                && self.bytes() <= outbox::WRITE_BYTES_MAX
            {
                let sent = shared.api_key.as_ref().map(|api_key| (api_key, api_key.header()));
                let attempt = outbox::attempt(client, &node, self, deadline).await;
                // `send` only reloads the API key if a whole request is forbidden.
                if matches!(&attempt, Attempt::Refused(problem) if problem.code == Code::Forbidden)
                    && sent.is_some_and(|(api_key, sent)| api_key.reload(&sent))
                {
                    continue;
                }
                attempt
            } else if server != first && self.path.ends_with("/dequeue") {
                // The copy must have the same key.
                self.key(shared);
                let call = Self { retries: server - first, ..Self::clone(self) };
                Box::pin(call.attempt(shared, &node, deadline)).await
            } else {
                Box::pin(self.attempt(shared, &node, deadline)).await
            };
            if server != first && matches!(attempt, Attempt::Success(_) | Attempt::Refused(_)) {
                shared.servers.fail_over(server);
            }
            let cause = match attempt {
                Attempt::Success(success) => return Ok(success),
                Attempt::Refused(problem) => {
                    if problem.status == 507
                        && with_lease.is_none()
                        && let call @ Some(_) = self.with_running_lease(shared)
                    {
                        with_lease = call;
                        continue;
                    }
                    let class = ProblemClass::of(problem.code, problem.status);
                    let is_open = maybe_applied && class != ProblemClass::Conclusive;
                    return Err(match self.retry {
                        Retry::WithKey(_) if is_open => {
                            let cause = Cause::Problem { url: node.name(), problem };
                            Error::Unknown { key: key(), cause }
                        }
                        Retry::WithKey(_) | Retry::Always | Retry::IfNotApplied => {
                            Error::Refused(problem)
                        }
                    });
                }
                Attempt::NotWritten(cause) => cause,
                Attempt::Blocked(cause) => retries.blocked(cause),
                Attempt::Unknown(cause) => {
                    maybe_applied = true;
                    cause
                }
            };
            if server == first {
                shared.servers.skip(first);
            }
            if maybe_applied && matches!(self.retry, Retry::IfNotApplied) {
                return Err(Error::Unknown { key: None, cause });
            }
            if let Err(cause) = retries.wait(shared, cause).await {
                return Err(match &self.retry {
                    Retry::Always => Error::Unanswered { cause },
                    Retry::WithKey(_) if maybe_applied => Error::Unknown { key: key(), cause },
                    Retry::WithKey(_) | Retry::IfNotApplied => Error::NotWritten { cause },
                });
            }
            server += 1;
        }
    }

    /// Returns the idempotency key, if the request has one.
    pub(crate) fn key(&self, shared: &Shared) -> Option<&IdempotencyKey> {
        let Retry::WithKey(key) = &self.retry else { return None };
        Some(key.get_or_init(|| shared.keys.fresh()))
    }

    /// Returns the size of the parts whose length the caller determines.
    pub(crate) fn bytes(&self) -> usize {
        let bytes =
            |body: &RawValue| self.encoding.as_ref().map_or(body.get().len(), |it| it.bytes(body));
        self.body.as_deref().map_or(0, bytes) + self.traceparent.as_ref().map_or(0, String::len)
    }

    /// Returns the key and the body as a node gets them.
    pub(crate) fn encoded<'a>(&'a self, key: &'a str) -> (Cow<'a, str>, Option<Cow<'a, RawValue>>) {
        let body = self.body.as_deref();
        let Some(encoding) = &self.encoding else { return (key.into(), body.map(Cow::Borrowed)) };
        let body =
            body.map(|it| encoding.of_attempt(it, key).map_or(Cow::Borrowed(it), Cow::Owned));
        ([encoding.codec.prefix(), key].concat().into(), body)
    }

    /// Opens a stream on the first server that accepts it. Fails if a server rejects the request or
    /// the time limit is reached.
    pub(crate) async fn open(
        &self,
        shared: &Arc<Shared>,
    ) -> Result<(Response, Arc<Server>), Error> {
        let mut retries = Retries::new(self, shared);
        let mut server = shared.servers.preferred();
        loop {
            let node = shared.servers.get(server);
            let limit = time_left(retries.begin());
            let sent = self.send(shared, |key| self.request(shared, &node.url, limit, key));
            let sent = tokio::select! {
                sent = tokio::time::timeout(limit + self.network_time(), sent) => sent.ok(),
                () = lookout::until_lost(shared, node.index) => None,
            };
            let url = || node.name();
            let cause = match sent {
                None => Cause::Timeout { url: url() },
                Some(Err(error)) => Cause::from_failed(url(), &error),
                Some(Ok(response)) if response.status().is_success() => {
                    shared.servers.fail_over(server);
                    return Ok((response, node));
                }
                Some(Ok(response)) => match evaluate(&node, response).await {
                    Attempt::Refused(problem) => return Err(Error::Refused(problem)),
                    Attempt::NotWritten(cause) | Attempt::Unknown(cause) => cause,
                    Attempt::Blocked(cause) => retries.blocked(cause),
                    Attempt::Success(_) => {
                        Cause::Malformed { url: url(), message: "no stream".into() }
                    }
                },
            };
            retries.wait(shared, cause).await.map_err(|cause| Error::Unanswered { cause })?;
            server += 1;
        }
    }

    /// Sends a request. If the node rejects the API key, and its file contains another one, sends
    /// the request again.
    async fn send(
        &self,
        shared: &Shared,
        request: impl Fn(Option<&HeaderValue>) -> RequestBuilder,
    ) -> reqwest::Result<Response> {
        let Some(api_key) = &shared.api_key else { return request(None).send().await };
        let sent = api_key.header();
        let response = request(Some(&sent)).send().await?;
        let is_rejected =
            matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        if is_rejected && api_key.reload(&sent) {
            return request(Some(&api_key.header())).send().await;
        }
        Ok(response)
    }

    /// Returns a copy that names the lease of the running job, and has the same idempotency key.
    fn with_running_lease(&self, shared: &Shared) -> Option<Box<Self>> {
        let lease = Some(running_lease()?);
        self.key(shared);
        Some(Box::new(Self { lease, ..self.clone() }))
    }

    /// Builds the request for one attempt. `limit` is the time limit for the node.
    fn request(
        &self,
        shared: &Shared,
        server: &Url,
        limit: Duration,
        api_key: Option<&HeaderValue>,
    ) -> RequestBuilder {
        let mut request = shared
            .http
            .get()
            .request(self.method.clone(), self.url(server))
            .header(headers::FERRY_TIMEOUT_MS, limit.as_millis().to_string());
        if let Some(api_key) = api_key {
            request = request.header(AUTHORIZATION, api_key);
        }
        let (key, body) = self.encoded(self.key(shared).map_or("", IdempotencyKey::as_str));
        if self.key(shared).is_some() {
            request = request.header(headers::IDEMPOTENCY_KEY, &*key);
        }
        if self.announces_keys {
            request = request.header(headers::FERRY_SEALING, "true");
        }
        if self.retries > 0 {
            request = request.header(headers::FERRY_RETRIES, self.retries);
        }
        if let Some(lease) = self.lease {
            request = request.header(headers::FERRY_LEASE, lease.to_string());
        }
        request = match self.detail {
            Detail::Id => request.header(headers::PREFER, headers::ID_ONLY),
            Detail::WithoutPayload => request.header(headers::PREFER, headers::RETURN_MINIMAL),
            Detail::Whole => request,
        };
        if self.method == Method::GET && !self.wait.is_zero() {
            request =
                request.header(headers::PREFER, format!("wait={}", self.wait.as_secs().max(1)));
        }
        if let Some(parent) = &self.traceparent {
            request = request.header(headers::TRACEPARENT, parent);
        }
        if let Some(body) = body {
            request =
                request.header("content-type", "application/json").body(body.get().to_owned());
        }
        request
    }

    /// Sends the request to one node, once, and waits unless that node is lost.
    pub(crate) async fn attempt(
        &self,
        shared: &Arc<Shared>,
        server: &Server,
        deadline: Instant,
    ) -> Attempt {
        if shared.lookout.is_lost(server.index) {
            return Attempt::NotWritten(server.lost());
        }
        let may_move =
            !matches!(self.retry, Retry::IfNotApplied) || self.path == routes::WRITES.path;
        tokio::select! {
            biased;
            attempt = self.exchange(shared, server, deadline) => {
                if matches!(attempt, Attempt::Unknown(Cause::Timeout { .. })) {
                    shared.lookout.give_up(server.index);
                }
                attempt
            }
            never = lookout::probe(shared, server.index), if self.wait.is_zero() || self.settles => match never {},
            () = lookout::until_lost(shared, server.index), if may_move => Attempt::Unknown(server.lost()),
        }
    }

    async fn exchange(&self, shared: &Arc<Shared>, server: &Server, deadline: Instant) -> Attempt {
        let limit = time_left(deadline);
        let timeout = limit + self.wait + self.network_time();
        let request =
            |key: Option<&_>| self.request(shared, &server.url, limit, key).timeout(timeout);
        let url = || server.name();
        let response = match self.send(shared, request).await {
            Ok(response) => response,
            // Nothing was sent, because the connection was not established.
            Err(error) if error.is_connect() => {
                return Attempt::NotWritten(Cause::from_failed(url(), &error));
            }
            Err(error) => return Attempt::Unknown(Cause::from_failed(url(), &error)),
        };
        if matches!(self.retry, Retry::WithKey(_)) || self.path == routes::WRITES.path {
            leader::follow(shared, &response);
        }
        evaluate(server, response).await
    }

    fn network_time(&self) -> Duration {
        (self.timeout / 10).clamp(NETWORK_TIME / 2, NETWORK_TIME)
    }

    fn url(&self, server: &Url) -> Url {
        let mut url = server.clone();
        url.set_path(&[server.path().trim_end_matches('/'), &self.path].concat());
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&self.query);
        }
        url
    }
}
