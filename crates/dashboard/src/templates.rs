//! Fills templates.

use std::borrow::Cow;
use std::path::Path;

use bytes::Bytes;
use ferry_api::{escape_json, escape_lines};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
};
use http::{Response, StatusCode};
use minijinja::{Environment, UndefinedBehavior, Value, path_loader};

use crate::{charts, format, graph};

/// Pages load nothing from elsewhere, run no inline scripts and are not shown in frames.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

macro_rules! embedded {
    ($($name:literal)*) => {
        [$(($name, include_str!(concat!("../templates/", $name)))),*]
    };
}

const EMBEDDED: &[(&str, &str)] = &embedded! {
    "chart.svg" "cluster.html" "confirm.html" "failures.html" "limits.html" "login.html"
    "overview.html" "parts/base.html" "parts/failures.html" "parts/macros.html" "problem.html" "queue.html" "queues.html"
    "reload.html" "schedules.html" "start.html" "task.html" "tasks.html" "worker.html" "workers.html"
    "workflow.html" "workflows.html"
};

/// The templates, with their filters and functions.
pub(crate) struct Templates(Environment<'static>);

impl Templates {
    pub(crate) fn new(directory: Option<&Path>) -> Self {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Chainable);
        match directory {
            Some(directory) => environment.set_loader(path_loader(directory)),
            None => {
                for (name, text) in EMBEDDED {
                    environment.add_template(name, text).expect("embedded templates are tested");
                }
            }
        }
        environment.add_global("version", env!("CARGO_PKG_VERSION"));
        environment.add_filter("age", format::age);
        environment.add_filter("bytes", format::bytes);
        environment.add_filter("count", format::count);
        environment.add_filter("decimal", format::decimal);
        environment.add_filter("duration", format::duration);
        environment.add_filter("encode", format::encode);
        environment.add_filter("error_line", format::error_line);
        environment.add_filter("error_text", ferry_api::error_text);
        environment.add_filter("exact_duration", format::exact_duration);
        environment.add_filter("exact_rate", format::exact_rate);
        environment.add_filter("exact_size", format::exact_size);
        environment.add_filter("json", |value: &Value| json_text(&format::json(value)));
        environment.add_filter("pretty", |value: &Value| json_text(&format::pretty(value)));
        environment.add_filter("quote", format::quote);
        environment.add_filter("relative", format::relative);
        environment.add_filter("since", format::since);
        environment.add_function("chart", charts::chart);
        environment.add_function("graph", graph::graph);
        environment.add_function("spark", charts::spark);
        Self(environment)
    }

    pub(crate) fn page(&self, status: StatusCode, name: &str, context: Value) -> Response<Bytes> {
        let text = self.0.get_template(name).and_then(|template| template.render(context));
        let text = text.unwrap_or_else(|error| format!("The page cannot be shown: {error:#}"));
        let mut response = Response::new(with_escaped_text(text).into());
        *response.status_mut() = status;
        let media_type = match name.ends_with(".svg") {
            true => "image/svg+xml",
            false => "text/html; charset=utf-8",
        };
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
        headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}

/// Escapes control characters in the way of JSON, so that a form sends the same value back.
fn json_text(json: &str) -> String {
    escape_json(json).into_owned()
}

/// Escapes control characters between the tags of a page. Attributes keep them, because forms send
/// their values back. The templates have already replaced `<` and `>` in the text of users.
fn with_escaped_text(page: String) -> String {
    if matches!(escape_lines(&page), Cow::Borrowed(_)) {
        return page;
    }
    let parts = page.split_inclusive('>').flat_map(|part| {
        let (text, tag) = part.split_at(part.find('<').unwrap_or(part.len()));
        [escape_lines(text), Cow::Borrowed(tag)]
    });
    parts.collect()
}
