//! Serves the dashboard next to the HTTP API, and logs its users in.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use ferry_api::Code;
use ferry_api::headers::FERRY_TIMEOUT_MS;
use ferry_api::routes::{Access, LOG_OUT};
use ferry_dashboard::{Dashboard, FORM_BYTES_MAX, LOGIN, LOGOUT, SESSION_COOKIE, cookie, redirect};
use futures::FutureExt;
use futures::future::BoxFuture;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, SET_COOKIE};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode, Uri};
use tokio::time::timeout;
use tower::Service;

use crate::access::{self, SESSION_TIME, new_session, open_session};
use crate::hosts;
use crate::request::{Caller, ReceivedBody, read_body};
use crate::response::ApiError;
use crate::shares::{Client, Turns};
use crate::state::ProcessState;

/// Variable with the folder of the templates, for people who change the dashboard.
const TEMPLATES_VARIABLE: &str = "FERRY_DASHBOARD_TEMPLATES";
/// Time limit of the API requests for a page.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of pages and forms in progress. Each of them keeps responses of the API in memory.
const IN_PROGRESS_MAX: usize = 8;
/// Maximum size of the only form that needs no session. It has a secret and an encoded path.
const LOGIN_BYTES_MAX: usize = 32 << 10;

/// Adds the dashboard to the routes of the API.
pub(crate) fn with_dashboard(api: Router, process: Arc<ProcessState>) -> Router {
    let templates = std::env::var_os(TEMPLATES_VARIABLE).map(PathBuf::from);
    let dashboard = Dashboard::new(templates.as_deref());
    let turns = Turns::new(IN_PROGRESS_MAX);
    let site = Arc::new(Site { dashboard, api: api.clone(), process, turns });
    api.fallback(move |request: Request| {
        let site = Arc::clone(&site);
        async move { site.respond(request).await }
    })
}

struct Site {
    dashboard: Dashboard,
    api: Router,
    process: Arc<ProcessState>,
    turns: Turns,
}

impl Site {
    async fn respond(&self, request: Request) -> Response {
        if let Some(path) = Dashboard::stream(request.uri().path()) {
            return self.stream(request, &path).await;
        }
        // People who mistype an address get a page.
        let is_navigation = request.method() == Method::GET
            && !request.uri().path().starts_with("/v1/")
            && request
                .headers()
                .get(ACCEPT)
                .is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
        if !Dashboard::has(request.uri().path()) && !is_navigation {
            return call(self.api.clone(), request).await;
        }
        let (parts, body) = request.into_parts();
        let response = match (&parts.method, parts.uri.path()) {
            (&Method::POST, LOGIN) => self.log_in(&parts, body).await,
            (&Method::POST, LOGOUT) => Ok(self.log_out(&parts).await),
            (_, LOGIN) => {
                let query = parts.uri.query().unwrap_or_default();
                Ok(self.dashboard.login(&field(query.as_bytes(), "next"), None))
            }
            (_, path) => match Dashboard::asset(path) {
                Some(asset) => Ok(asset),
                None => self.respond_to_user(parts, body).await,
            },
        };
        response.map(|response| response.map(Body::from)).into_response()
    }

    /// Passes a stream of the API on. Scripts cannot send the API key, because they do not have it.
    async fn stream(&self, mut request: Request, path: &str) -> Response {
        let query = request.uri().query().unwrap_or_default();
        let Ok(uri) = Uri::try_from(format!("{path}?{query}")) else {
            return ApiError::invalid("path", "must name a task").into_response();
        };
        *request.uri_mut() = uri;
        if let Some(authorization) = self.authorization(request.headers()) {
            request.headers_mut().insert(AUTHORIZATION, authorization);
        }
        call(self.api.clone(), request).await
    }

    /// Checks the session, and only then reads the rest of the request.
    async fn respond_to_user(
        &self,
        mut parts: Parts,
        body: Body,
    ) -> Result<hyper::Response<Bytes>, ApiError> {
        let authorization = self.authorization(&parts.headers);
        let address = parts.extensions.get::<Client>().cloned();
        let client = match self.admit(authorization.clone()).await {
            Ok(caller) => caller.client().or(address.clone()),
            Err(error) => return Ok(self.dashboard.rejection(&parts, error.problem())),
        };
        let bytes_max = if parts.method == Method::POST { FORM_BYTES_MAX } else { 0 };
        let form = self.read_form(&parts, body, bytes_max, client.as_ref()).await?;
        let Ok(_turn) = timeout(TIMEOUT, self.turns.take(client.as_ref())).await else {
            let detail = "the node is busy with other pages; try again";
            let error = ApiError::new(Code::TooManyConnections, detail);
            return Ok(self.dashboard.rejection(&parts, error.problem()));
        };
        let api = |request| self.call_api(request, authorization.clone(), address.clone());
        self.add_origin(&mut parts);
        Ok(self.dashboard.respond(Request::from_parts(parts, form.bytes.clone()), &api).await)
    }

    async fn admit(&self, authorization: Option<HeaderValue>) -> Result<Caller, ApiError> {
        let headers = authorization.map(|value| (AUTHORIZATION, value)).into_iter().collect();
        access::admit(&self.process, &headers, Access::AnyKey.into()).await
    }

    async fn read_form(
        &self,
        parts: &Parts,
        body: Body,
        bytes_max: usize,
        client: Option<&Client>,
    ) -> Result<ReceivedBody, ApiError> {
        let memory = &self.process.memory;
        read_body(&parts.headers, body.into_data_stream(), bytes_max, memory, client).await
    }

    /// Sends a request to the API for the user of the dashboard.
    fn call_api(
        &self,
        request: hyper::Request<Bytes>,
        authorization: Option<HeaderValue>,
        client: Option<Client>,
    ) -> BoxFuture<'static, hyper::Response<Bytes>> {
        let mut request = request.map(Body::from);
        let timeout = request.headers_mut().entry(FERRY_TIMEOUT_MS);
        timeout.or_insert((TIMEOUT.as_millis() as u64).into());
        if let Some(authorization) = authorization {
            request.headers_mut().insert(AUTHORIZATION, authorization);
        }
        if let Some(client) = client {
            request.extensions_mut().insert(client);
        }
        let response = call(self.api.clone(), request);
        async move {
            let (parts, body) = response.await.into_parts();
            let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
            // Another request for the same page may wait for it.
            crate::memory::release_response();
            hyper::Response::from_parts(parts, body)
        }
        .boxed()
    }

    /// Starts a session if the form contains a valid API key.
    async fn log_in(&self, parts: &Parts, body: Body) -> Result<hyper::Response<Bytes>, ApiError> {
        let form = self.read_form(parts, body, LOGIN_BYTES_MAX, parts.extensions.get()).await?;
        let (secret, next) = (field(&form.bytes, "key"), field(&form.bytes, "next"));
        Ok(match self.session(secret.trim()).await {
            Ok(session) => self.set_session(parts, redirect(&next), &session, SESSION_TIME),
            Err(_) => self.dashboard.login(&next, Some("This API key is not valid.")),
        })
    }

    /// Ends the session for copies of the cookie too, or says that it could not.
    async fn log_out(&self, parts: &Parts) -> hyper::Response<Bytes> {
        let mut response = redirect(LOGIN);
        if let Some(authorization) = self.authorization(&parts.headers) {
            let body = serde_json::json!({ "session": cookie(&parts.headers, SESSION_COOKIE) });
            let request =
                hyper::Request::post(LOG_OUT.path).header(CONTENT_TYPE, "application/json");
            let request =
                request.body(body.to_string().into()).expect("the request is well-formed");
            let status = self
                .call_api(request, Some(authorization), parts.extensions.get().cloned())
                .await
                .status();
            if !status.is_success() && status != StatusCode::UNAUTHORIZED {
                let error = "This browser is logged out, but the cluster has not confirmed it. A copy of the cookie may work for up to 12 hours.";
                response = self.dashboard.login("/", Some(error));
            }
        }
        self.set_session(parts, response, "", Duration::ZERO)
    }

    /// # Errors
    /// The secret belongs to no API key.
    async fn session(&self, secret: &str) -> Result<String, ApiError> {
        self.admit(Some(bearer(secret).ok_or_else(ApiError::unauthorized)?)).await?;
        let now = self.process.services(TIMEOUT).await?.replica.now();
        Ok(new_session(&self.process.credentials.operator_keys, secret, now))
    }

    /// Returns the header with the API key of the user, who may have no session.
    fn authorization(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let session = cookie(headers, SESSION_COOKIE)?;
        let services = self.process.try_services()?;
        let (secret, end) = open_session(&services.operator_keys, session, services.replica.now())?;
        bearer(&secret).filter(|_| services.replica.view(|_, machine| machine.has_session(end)))
    }

    /// Other sites and scripts cannot use the cookie.
    fn set_session(
        &self,
        request: &Parts,
        mut response: hyper::Response<Bytes>,
        session: &str,
        time: Duration,
    ) -> hyper::Response<Bytes> {
        let secure =
            if hosts::uses_tls(request, self.has_certificates()) { "; Secure" } else { "" };
        let options = "Path=/; HttpOnly; SameSite=Strict";
        let seconds = time.as_secs();
        let cookie = format!("{SESSION_COOKIE}={session}; {options}; Max-Age={seconds}{secure}");
        let cookie = HeaderValue::try_from(cookie).expect("sessions have no special characters");
        response.headers_mut().insert(SET_COOKIE, cookie);
        response
    }

    /// Adds the address with which the user has opened the page.
    fn add_origin(&self, parts: &mut Parts) {
        let Some(origin) = hosts::origin(parts, self.has_certificates()) else { return };
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        if let Ok(uri) = Uri::try_from(origin + path) {
            parts.uri = uri;
        }
    }

    fn has_certificates(&self) -> bool {
        self.process.credentials.certificates.is_some()
    }
}

fn bearer(secret: &str) -> Option<HeaderValue> {
    HeaderValue::try_from(format!("Bearer {secret}")).ok()
}

async fn call(mut router: Router, request: Request) -> Response {
    let Ok(response) = router.call(request).await;
    response
}

/// Returns a field of a form or a query, or an empty text.
fn field(form: &[u8], name: &str) -> String {
    let mut fields = form_urlencoded::parse(form);
    fields.find(|(field, _)| field == name).map_or_else(String::new, |(_, text)| text.into_owned())
}
