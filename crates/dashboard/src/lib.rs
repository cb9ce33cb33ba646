//! The web dashboard of a node.
//!
//! It is a client of the HTTP API: every value on a page comes from an API request with the
//! permissions of the user, and every form is sent to the API as a request.
//!
//! 1. `pages` lists the pages, and the API requests that each of them needs.
//! 2. `templates` fills the files in `templates/`. `attempts`, `charts`, `format`, `graph`, `queues`
//!    and `timeline` do what templates cannot do well. `json` keeps the JSON of users as text.
//! 3. `forms` converts a form to API requests, and `search` handles the search field.

mod assets;
mod attempts;
mod charts;
pub mod format;
mod forms;
mod graph;
mod json;
mod pages;
mod permissions;
mod queues;
mod response;
mod search;
mod templates;
pub mod timeline;

use std::path::Path;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode, Uri};
use minijinja::{Value, context};

use assets::Asset;
use forms::Form;
use pages::Target;
use response::Problem;
pub use response::{SESSION_COOKIE, cookie, local_path, redirect};
use templates::Templates;

/// Sends a request to the HTTP API with the permissions of the user.
pub type Api<'a> = &'a (dyn Fn(Request<Bytes>) -> BoxFuture<'a, Response<Bytes>> + Send + Sync);

/// Path of the page on which users enter an API key. The server handles its form.
pub const LOGIN: &str = "/login";

/// Path to which users send a form to end their session. The server handles it.
pub const LOGOUT: &str = "/logout";

/// Maximum size of a form in bytes.
pub const FORM_BYTES_MAX: usize = 2 << 20;

/// Maximum number of requests of a form that run at once. Each response can have megabytes.
const CONCURRENT_REQUESTS_MAX: usize = 8;

/// The pages and assets of the dashboard.
pub struct Dashboard {
    templates: Templates,
}

impl Dashboard {
    /// Uses the embedded templates, or the files in `directory`, which can change at any time.
    pub fn new(directory: Option<&Path>) -> Self {
        Self { templates: Templates::new(directory) }
    }

    /// Returns true if the dashboard has a page, a form or an asset at `path`.
    pub fn has(path: &str) -> bool {
        path == LOGIN
            || path == LOGOUT
            || path == forms::PATH
            || path == search::PATH
            || Asset::find(path).is_some()
            || Target::find(path).is_some()
    }

    /// Returns the path of the API whose stream a page follows at `path`. The server passes it on.
    pub fn stream(path: &str) -> Option<String> {
        let task = path.strip_prefix("/tasks/")?.strip_suffix("/watch")?;
        Some(ferry_api::routes::WATCH_TASK.path_with(task))
    }

    /// Returns the style sheet, script or image at `path`. They need no session.
    pub fn asset(path: &str) -> Option<Response<Bytes>> {
        Asset::find(path).map(|asset| asset.response())
    }

    /// Responds with a page, or sends a form to the API. The caller must have checked the session.
    pub async fn respond(&self, request: Request<Bytes>, api: Api<'_>) -> Response<Bytes> {
        let path = request.uri().path();
        let response = match (request.method(), Target::find(path)) {
            (&Method::GET, _) if path == search::PATH => {
                Ok(redirect(&search::find(request.uri().query().unwrap_or_default(), api).await))
            }
            (&Method::POST, _) if path == forms::PATH => self.submit(&request, api).await,
            (&Method::GET | &Method::HEAD, Some(target)) => self.page(&target, &request, api).await,
            _ => Err(Problem::new(StatusCode::NOT_FOUND, "This page does not exist.")),
        };
        response.unwrap_or_else(|problem| self.problem(&request.into_parts().0, problem))
    }

    /// Returns the page for a request that the server has rejected.
    pub fn rejection(&self, request: &Parts, problem: &ferry_api::Problem) -> Response<Bytes> {
        let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::BAD_REQUEST);
        self.problem(request, Problem::new(status, &problem.detail))
    }

    /// Returns the page on which users enter an API key. It leads to the path `next`.
    pub fn login(&self, next: &str, error: Option<&str>) -> Response<Bytes> {
        let status = if error.is_some() { StatusCode::UNAUTHORIZED } else { StatusCode::OK };
        self.templates.page(
            status,
            "login.html",
            context! { next => local_path(next), error => error },
        )
    }

    async fn page(
        &self,
        target: &Target<'_>,
        request: &Request<Bytes>,
        api: Api<'_>,
    ) -> Result<Response<Bytes>, Problem> {
        let data = target.read(request.uri().query().unwrap_or_default(), api).await?;
        let notice = response::notice(request.headers());
        let data = context! { outdated_ms => pages::outdated_ms(api).await, ..data };
        let page = self.render(
            StatusCode::OK,
            target.template(),
            request,
            context! { notice => &notice, ..data },
        );
        Ok(if notice.is_some() { response::without_notice(page) } else { page })
    }

    /// Sends a form to the API. If that fails, shows its page again with what the user has typed.
    async fn submit(
        &self,
        request: &Request<Bytes>,
        api: Api<'_>,
    ) -> Result<Response<Bytes>, Problem> {
        let mut form = Form::parse(request.body())?;
        let sent = match form.is_bulk() {
            true => self.send_bulk(&mut form, request, api).await,
            false => self.send(&form, request, api).await,
        };
        let problem = match sent {
            Ok(response) => return Ok(response),
            Err(problem) => form.explain(problem),
        };
        let Some(target) = form.field("page").and_then(Target::find) else {
            let back = form.field("next").filter(|it| !it.contains('{'));
            return Err(Problem { back: back.map(|it| local_path(it).into()), ..problem });
        };
        let Ok(data) = target.read("", api).await else { return Err(problem) };
        let mistake = context! { field => problem.field, message => problem.detail };
        let context = context! { mistake, typed => form.typed(), ..data };
        Ok(self.render(problem.status, target.template(), request, context))
    }

    /// Shows the progress of a change, its confirmation, or its result.
    async fn send_bulk(
        &self,
        form: &mut Form,
        request: &Request<Bytes>,
        api: Api<'_>,
    ) -> Result<Response<Bytes>, Problem> {
        let (is_dry_run, page) = (form.requests(None)?.is_dry_run, form.send_pages(api).await?);
        let (template, examples) =
            match page.body.get_attr("next_page_token").is_ok_and(|it| it.is_true()) {
                true => ("progress.html", Vec::new()),
                false if is_dry_run => ("confirm.html", form.take_examples(api).await),
                false => {
                    pages::wait_for_change(&page.index, api).await;
                    let notice = form.notice(&page.body, page.changed_tasks());
                    return Ok(response::with_notice(redirect(&form.next(&page.body)), &notice));
                }
            };
        let context = context! { response => page.body, is_dry_run, examples };
        Ok(self.render_form(template, form, context, request, api).await)
    }

    /// Returns a page that sends a form again.
    async fn render_form(
        &self,
        template: &str,
        form: &Form,
        data: Value,
        request: &Request<Bytes>,
        api: Api<'_>,
    ) -> Response<Bytes> {
        let back = local_path(form.field("next").unwrap_or_default());
        let context = context! { form => form.fields(), given => form.typed(), back, user => permissions::read(api).await, ..data };
        self.render(StatusCode::OK, template, request, context)
    }

    async fn send(
        &self,
        form: &Form,
        request: &Request<Bytes>,
        api: Api<'_>,
    ) -> Result<Response<Bytes>, Problem> {
        let base = match form.field("base") {
            Some(base) => Some(forms::base::read(base, api).await?),
            None => None,
        };
        let requests = form.requests(base.as_deref())?;
        if let Some(field) = form.field("new") {
            requests.check_new(field, api).await?;
        }
        let (mut last, mut changed, mut problems) = (None, 0, Vec::new());
        let sent: Vec<_> = requests.iter().map(api).collect();
        let mut responses = stream::iter(sent).buffered(CONCURRENT_REQUESTS_MAX);
        while let Some(response) = responses.next().await {
            match response::json(&response) {
                Ok(response) => {
                    pages::wait_for_change(&response.index, api).await;
                    changed += response.changed_tasks();
                    last = Some(response.body);
                }
                Err(problem) => problems.push(problem),
            }
        }
        let response = match last {
            Some(response) => response,
            None if problems[0].field.as_deref() == Some("records") => {
                let context = context! { refusal => &problems[0].detail };
                return Ok(self.render_form("confirm.html", form, context, request, api).await);
            }
            None => return Err(problems.swap_remove(0)),
        };
        if let Some(then) = form.then() {
            match response::json(&api(then).await) {
                Ok(then) => pages::wait_for_change(&then.index, api).await,
                Err(problem) => problems.push(problem),
            }
        }
        let mut notice = form.notice(&response, changed);
        if let Some(problem) = problems.first() {
            let count = format::count(problems.len() as u64);
            notice.push_str(&format!(
                ". Not changed: {count}. {}",
                format::sentence(&problem.detail)
            ));
        }
        Ok(response::with_notice(redirect(&form.next(&response)), &notice))
    }

    fn render(
        &self,
        status: StatusCode,
        template: &str,
        request: &Request<Bytes>,
        data: Value,
    ) -> Response<Bytes> {
        let has_session = response::has_session(request.headers());
        let context = context! { origin => origin(request.uri()), has_session, ..data };
        self.templates.page(status, template, context)
    }

    fn problem(&self, request: &Parts, problem: Problem) -> Response<Bytes> {
        if problem.status == StatusCode::UNAUTHORIZED {
            let page = request.uri.path_and_query().filter(|_| request.method != Method::POST);
            let next = local_path(page.map_or("/", |path| path.as_str()));
            // When a link on another site leads here, the browser leaves out the session. It sends
            // the session if this page then loads itself.
            if request.headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site") {
                return self.templates.page(StatusCode::OK, "reload.html", context! { next });
            }
            return redirect(&format!("{LOGIN}?next={}", format::encode(next)));
        }
        let context = context! {
            status => problem.status.as_u16(),
            detail => problem.detail,
            is_page => request.method != Method::POST,
            is_worker => request.uri.path().starts_with("/workers/"),
            back => problem.back,
            has_session => response::has_session(&request.headers),
        };
        self.templates.page(problem.status, "problem.html", context)
    }
}

/// Returns the address with which the user has opened the page. The server adds it to the request.
fn origin(uri: &Uri) -> Option<String> {
    Some(format!("{}://{}", uri.scheme_str()?, uri.authority()?))
}
