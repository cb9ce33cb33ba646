//! Fills templates.

use std::borrow::Cow;
use std::path::Path;

use bytes::Bytes;
use ferry_api::{Envelope, escape_json, escape_lines};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{Response, StatusCode};
use minijinja::syntax::SyntaxConfig;
use minijinja::{Environment, UndefinedBehavior, Value, path_loader};

use crate::search::terms;
use crate::{attempts, charts, format, graph, json, permissions, timeline};

/// Pages load nothing from elsewhere, run no inline scripts and are not shown in frames.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; \
                      frame-ancestors 'none'";

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// The states of tasks, in the order in which pages list them.
const STATES: [&str; 9] = [
    "ready",
    "leased",
    "retrying",
    "scheduled",
    "blocked",
    "dead",
    "succeeded",
    "cancelled",
    "expired",
];

macro_rules! embedded {
    ($($name:literal)*) => {
        [$(($name, include_str!(concat!("../templates/", $name)))),*]
    };
}

const EMBEDDED: &[(&str, &str)] = &embedded! {
    "chart.svg" "cluster.html" "confirm.html" "curl.txt" "failures.html" "limit.html" "limits.html"
    "login.html" "overview.html" "parts/base.html" "parts/forms.html" "parts/macros.html"
    "parts/settings.html" "parts/tables.html" "problem.html" "queue.html" "queues.html" "reload.html"
    "schedule.html" "schedules.html" "start.html" "task.html" "tasks.html" "terms.txt" "worker.html"
    "workers.html" "workflow.html" "workflows.html" "parts/timeline.html" "step.html"
    "type.html" "types.html" "keys.html" "nodes.txt" "progress.html" "parts/repairs.html"
};

/// The templates, with their filters and functions.
pub(crate) struct Templates(Environment<'static>);

impl Templates {
    pub(crate) fn new(directory: Option<&Path>) -> Self {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Chainable);
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
        environment.set_syntax(syntax.expect("the delimiters are the default ones"));
        match directory {
            Some(directory) => environment.set_loader(path_loader(directory)),
            None => {
                for (name, text) in EMBEDDED {
                    environment.add_template(name, text).expect("embedded templates are tested");
                }
            }
        }
        environment.add_global("version", env!("CARGO_PKG_VERSION"));
        environment.add_global("states", Value::from(STATES.to_vec()));
        environment.add_filter("age", format::age);
        environment.add_filter("bytes", format::bytes);
        environment.add_filter("count", format::count);
        environment.add_filter("decimal", format::decimal);
        environment.add_filter("decoded", format::decoded);
        environment.add_filter("duration", format::duration);
        environment.add_filter("encode", format::encode);
        environment
            .add_filter("envelope", |json: &str| Envelope::of_json(json.as_bytes()).is_some());
        environment.add_filter("error_line", format::error_line);
        environment.add_filter("error_text", ferry_api::error_text);
        environment.add_filter("exact_duration", format::exact_duration);
        environment.add_filter("exact_rate", format::exact_rate);
        environment.add_filter("exact_size", format::exact_size);
        environment.add_filter("filter_terms", terms::of_json);
        environment.add_filter("json_indented", json::indented);
        environment.add_filter("json_start", json::start);
        environment.add_filter("json_stored", |json: &str| escape_json(json).into_owned());
        environment.add_filter("json_text", |text: &str| serde_json::Value::from(text).to_string());
        environment.add_filter("local_time", format::local_time);
        environment.add_filter("log_text", |lines: Vec<String>| {
            let sealed = lines.first().and_then(|line| Envelope::of_line(line));
            sealed.map_or_else(|| lines.join("\n"), |it| it.to_string())
        });
        environment.add_filter("may", permissions::may);
        environment.add_filter("quote", format::quote);
        environment.add_filter("relative", format::relative);
        environment.add_filter("sentence", format::sentence);
        environment.add_filter("since", format::since);
        environment.add_filter("term", terms::term);
        environment.add_filter("until", format::until);
        environment.add_function("attempts", attempts::attempts);
        environment.add_function("chart", charts::chart);
        environment.add_function("due_without_timeout", timeline::due);
        environment.add_function("graph", graph::graph);
        environment.add_function("spark", charts::spark);
        environment.add_function("type_chart", charts::type_chart);
        Self(environment)
    }

    /// Returns a page, or the status 500 if its template fails.
    pub(crate) fn page(&self, status: StatusCode, name: &str, context: Value) -> Response<Bytes> {
        let text = self.0.get_template(name).and_then(|template| template.render(context));
        let (status, media_type, text) = match text {
            Ok(text) if name.ends_with(".txt") => (status, PLAIN_TEXT, text),
            Ok(text) if name.ends_with(".svg") => (status, "image/svg+xml", text),
            Ok(text) => (status, "text/html; charset=utf-8", with_escaped_text(text)),
            Err(error) => {
                let text = format!("The page cannot be shown: {error}");
                (StatusCode::INTERNAL_SERVER_ERROR, PLAIN_TEXT, text)
            }
        };
        let mut response = Response::new(text.into());
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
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

#[cfg(test)]
mod tests {
    use minijinja::context;

    use super::*;

    #[test]
    fn a_template_that_fails_gives_status_500() {
        let page =
            Templates::new(None).page(StatusCode::OK, "chart.svg", context! { history => 1 });
        assert_eq!(page.status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert_eq!(page.headers()[CONTENT_TYPE], PLAIN_TEXT);
    }
}
