//! [`Client`] and its builder. The methods for the HTTP API are grouped by resource.

mod cluster;
mod connections;
mod queues;
mod records;
mod tasks;

use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ferry_api::Secret;
use ferry_api::routes::{self, Route};
use ferry_tls::Authorities;
use reqwest::Method;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::Keys;
use crate::api_key::ApiKey;
use crate::call::{Call, Detail, Retry};
use crate::codec::{Codec, Opening};
use crate::lookout::Lookout;
use crate::retries::share_of;
use crate::servers::Servers;
use crate::{Error, Request, SealingKeys, ValueStore};
use connections::Connections;

/// Maximum time to connect to one node.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

/// A client for a cluster. Clones are cheap and share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) codec: Arc<Codec>,
    pub(crate) opening: Opening,
}

/// State shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) http: Connections,
    pub(crate) servers: Servers,
    pub(crate) lookout: Lookout,
    pub(crate) api_key: Option<ApiKey>,
    pub(crate) try_timeout: Duration,
    pub(crate) timeout: Duration,
    connect_timeout: Duration,
    pub(crate) has_stale_reads: bool,
    pub(crate) keys: Keys,
}

const DEV_SERVERS: &str = "http://127.0.0.1:7101,http://127.0.0.1:7102,http://127.0.0.1:7103";
const USER_AGENT: &str = concat!("ferry-rust/", env!("CARGO_PKG_VERSION"));

/// Configures a [`Client`].
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    servers: Vec<String>,
    api_key: Option<Secret>,
    api_key_file: Option<PathBuf>,
    authority: Option<PathBuf>,
    timeout: Duration,
    connect_timeout: Option<Duration>,
    try_timeout: Duration,
    has_stale_reads: bool,
    user_agent: String,
    codec: Codec,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            servers: Vec::new(),
            api_key: None,
            api_key_file: None,
            authority: None,
            timeout: Duration::from_secs(30),
            connect_timeout: None,
            try_timeout: Duration::from_secs(5),
            has_stale_reads: false,
            user_agent: USER_AGENT.to_owned(),
            codec: Codec::default(),
        }
    }
}

impl ClientBuilder {
    /// Reads the variables that all of Ferry's clients use: `FERRY_SERVER` with URLs separated by
    /// commas, `FERRY_API_KEY` or `FERRY_API_KEY_FILE`, `FERRY_AUTHORITY`,
    /// `FERRY_SEALING_KEYS_FILE` and `FERRY_PREFIX`. The default servers are those of `ferry dev`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the API key or the file of sealing keys is malformed.
    pub fn from_env() -> Result<Self, Error> {
        let variable = |name| std::env::var(name).ok().filter(|text| !text.trim().is_empty());
        let servers = variable("FERRY_SERVER").unwrap_or_else(|| DEV_SERVERS.into());
        let api_key = variable("FERRY_API_KEY").map(|text| text.parse()).transpose();
        let builder = Self {
            api_key: api_key.map_err(|rule| Error::Invalid(format!("FERRY_API_KEY: {rule}")))?,
            api_key_file: variable("FERRY_API_KEY_FILE").map(Into::into),
            authority: variable("FERRY_AUTHORITY").map(Into::into),
            codec: Codec::default().or_env(&Codec::default())?,
            ..Self::default()
        };
        Ok(builder.servers(servers.split(',').map(str::trim).filter(|url| !url.is_empty())))
    }

    /// Adds the URL of a node. If a node fails, the client tries the next one.
    #[must_use]
    pub fn server(self, url: impl Into<String>) -> Self {
        self.servers([url])
    }

    /// Adds the URLs of several nodes, which are tried in this order until the leader is known.
    #[must_use]
    pub fn servers<T: Into<String>>(mut self, urls: impl IntoIterator<Item = T>) -> Self {
        self.servers.extend(urls.into_iter().map(Into::into));
        self
    }

    /// Sets the secret of the API key that is sent with each request. With a plain `http` URL,
    /// anyone in the network can read it.
    #[must_use]
    pub fn api_key(mut self, secret: Secret) -> Self {
        self.api_key = Some(secret);
        self
    }

    /// Sets a file with the API key. If a node rejects the key, the client reads the file again.
    #[must_use]
    pub fn api_key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.api_key_file = Some(path.into());
        self
    }

    /// Sets the file with the authority that has signed the certificates of the nodes: one or more
    /// certificates in PEM format. The file can be replaced while the client runs. By default, the
    /// client trusts the authorities of the operating system.
    #[must_use]
    pub fn authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.authority = Some(path.into());
        self
    }

    /// Sets the time limit of a request, including retries. The wait of a dequeue is added to it.
    /// The default is 30 seconds.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the time after which a request fails if no node accepts a connection. By default, this
    /// is the time limit of the request.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout);
        self
    }

    /// Sets how long to wait for one node before trying the next. The wait of a dequeue is added to
    /// it. The default is 5 seconds, the maximum 60 seconds. A node gets about half of the time
    /// limit of a request that can be retried.
    #[must_use]
    pub fn try_timeout(mut self, timeout: Duration) -> Self {
        self.try_timeout = timeout;
        self
    }

    /// Makes reads return the state of the node that receives them. They then need no leader, but
    /// the state may be old.
    #[must_use]
    pub fn stale_reads(mut self, stale: bool) -> Self {
        self.has_stale_reads = stale;
        self
    }

    /// Names the program in the header `User-Agent`, before this library. Example: `billing/2.1`.
    #[must_use]
    pub fn user_agent(mut self, program: &str) -> Self {
        self.user_agent = format!("{program} {USER_AGENT}");
        self
    }

    /// Seals all values, logs and errors with the first key.
    #[must_use]
    pub fn sealing_keys(mut self, keys: SealingKeys) -> Self {
        self.codec.keys = Some(keys);
        self
    }

    /// Sends values above 64 KiB to a store. They can then have up to 256 MiB.
    #[must_use]
    pub fn store(mut self, store: impl ValueStore) -> Self {
        self.codec.store = Some(Arc::new(store));
        self
    }

    /// Gives this copy of the program its own queues, schedules, workers and locks.
    #[must_use]
    pub fn prefix(mut self, prefix: &str) -> Self {
        self.codec.set_prefix(prefix);
        self
    }

    /// Creates the client. It connects when the first request is sent.
    ///
    /// # Errors
    /// [`Error::Invalid`] if no server is given, or a URL, the authority, the API key or the
    /// prefix is not valid.
    pub fn build(self) -> Result<Client, Error> {
        let Self { timeout, connect_timeout, try_timeout, has_stale_reads, .. } = self;
        let Self { servers, api_key, api_key_file, authority, .. } = self;
        let connect_timeout = connect_timeout.unwrap_or(timeout);
        let servers = Servers::new(&servers)?;
        let authorities = match &authority {
            Some(path) => Authorities::File(path),
            None if servers.use_tls() => Authorities::System,
            None => Authorities::None,
        };
        let tls = authorities.client_config().map_err(|error| Error::Invalid(error.to_string()))?;
        let api_key = match (api_key, api_key_file) {
            (Some(secret), _) => Some(ApiKey::new(&secret)),
            (None, Some(path)) => Some(ApiKey::from_file(path)?),
            (None, None) => None,
        };
        let limit = CONNECTION_TIMEOUT.min(connect_timeout).min(share_of(timeout));
        let http = Connections::new(tls, self.user_agent, limit)
            .map_err(|error| Error::Invalid(format!("cannot create an HTTP client: {error}")))?;
        let keys = Keys::default();
        let shared = Shared {
            http,
            lookout: Lookout::default(),
            servers,
            api_key,
            try_timeout,
            timeout,
            connect_timeout,
            has_stale_reads,
            keys,
        };
        let codec = self.codec.checked()?;
        Ok(Client { shared: Arc::new(shared), codec, opening: Opening::Inline })
    }
}

impl Client {
    /// Returns a builder. At least one server has to be added to it.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns the format level that the cluster has last reported, or `None` before its first answer.
    pub fn format_level(&self) -> Option<u32> {
        *self.shared.servers.current().level.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Builds a request that only reads.
    pub(crate) fn read<T: DeserializeOwned + JsonSchema>(
        &self,
        route: Route,
        parameter: Option<&str>,
        query: &impl Serialize,
    ) -> Request<T> {
        let mut query = query_pairs(query);
        if self.shared.has_stale_reads {
            query.push(("consistency".to_owned(), "stale".to_owned()));
        }
        let call = self.call(route, parameter);
        self.request(Call { query, retry: Retry::Always, ..call })
    }

    /// Builds a request for the state of the node that receives it.
    fn read_node<T: DeserializeOwned + JsonSchema>(&self, route: Route) -> Request<T> {
        self.request(Call { retry: Retry::Always, ..self.call(route, None) })
    }

    /// Builds a write with a JSON body and a new idempotency key.
    pub(crate) fn write<T: DeserializeOwned + JsonSchema>(
        &self,
        route: Route,
        parameter: Option<&str>,
        body: &impl Serialize,
    ) -> Request<T> {
        let call = self.call(route, parameter);
        self.request(Call { body: Some(json(body)), retry: Retry::with_new_key(), ..call })
    }

    /// Builds a write without a body, with a new idempotency key.
    pub(crate) fn act<T: DeserializeOwned + JsonSchema>(
        &self,
        route: Route,
        parameter: &str,
    ) -> Request<T> {
        let call = self.call(route, Some(parameter));
        self.request(Call { retry: Retry::with_new_key(), ..call })
    }

    /// Builds a call without a query, a body or a key. `parameter` replaces the placeholder of the
    /// route.
    pub(crate) fn call(&self, route: Route, parameter: Option<&str>) -> Call {
        Call {
            method: method(route.method),
            path: route.path_with(parameter.unwrap_or_default()),
            is_combinable: routes::COMBINABLE.contains(&route),
            detail: Detail::Whole,
            retries: 0,
            lease: None,
            settles: false,
            query: Vec::new(),
            body: None,
            encoding: None,
            announces_keys: self.announces_keys(),
            retry: Retry::IfNotApplied,
            traceparent: None,
            wait: Duration::ZERO,
            timeout: self.shared.timeout,
            connect_timeout: self.shared.connect_timeout,
        }
    }

    fn request<T: DeserializeOwned + JsonSchema>(&self, call: Call) -> Request<T> {
        Request::new(self.clone(), call, ferry_api::read_response)
    }
}

fn method(method: routes::Method) -> Method {
    match method {
        routes::Method::Get => Method::GET,
        routes::Method::Put => Method::PUT,
        routes::Method::Post => Method::POST,
        routes::Method::Patch => Method::PATCH,
        routes::Method::Delete => Method::DELETE,
    }
}

pub(crate) fn json(body: &impl Serialize) -> Box<RawValue> {
    ferry_api::raw_json(body).expect("all request types can be serialized")
}

/// Converts the fields of a struct to query parameters.
fn query_pairs(query: &impl Serialize) -> Vec<(String, String)> {
    let value = serde_json::to_value(query).expect("all query types can be serialized");
    let Value::Object(fields) = value else { return Vec::new() };
    let text = |value: Value| match value {
        Value::String(text) => text,
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            value.to_string()
        }
    };
    fields.into_iter().map(|(name, value)| (name, text(value))).collect()
}
