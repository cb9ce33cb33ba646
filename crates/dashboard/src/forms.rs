//! Converts forms to API requests.
//!
//! | field | content |
//! |---|---|
//! | `request` | The method and path. With `{task}` in the path, a request is sent for each field `task`. |
//! | `next`, `notice` | The page to show after the change, and its notice. |
//! | `page` | The page that shows the form again if it has a mistake. |
//! | `base` | An existing task, schedule or limit from which the body begins, as in `task t5`. |
//! | `new` | The field with the name of an item that must not exist yet. |
//! | `then` | The path of a `POST` that follows a success. |
//! | `once` | The beginning of the idempotency keys of a confirmed change. |
//! | `examples` | The tasks that the first pages of a dry run have named. |
//! | `@NAME` | The label that messages use for the field `NAME`. |
//! | `=NAME` | The value that the field `NAME` had at first. A field that still has it is left out. |
//!
//! All other fields are the JSON body. Their names can have a type, as in `priority:number`, and
//! name nested fields, as in `filter.queue`. The field `:json` contains the rest of the body. Empty
//! fields are null, but those with a question mark after their type are left out.
//!
//! Browsers change line breaks in the values of a form. With `base` and `=NAME`, only what the user
//! has edited passes through the browser.
//!
//! The requests do not pass the checks of a connection, so their size is limited here.

pub(crate) mod base;
mod body;
pub(crate) mod bulk;
mod labels;

use std::borrow::Cow;

use bytes::Bytes;
use ferry_types::limits::{BODY_BYTES_MAX, URI_BYTES_MAX};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, StatusCode, Uri};
use minijinja::Value;
use minijinja::value::Serde;
use serde_json::value::RawValue;

use self::body::Body;
use crate::response::{self, Problem};
use crate::{Api, format};

/// Path to which all forms are sent.
pub(crate) const PATH: &str = "/forms";

/// Maximum number of requests of a form.
pub(crate) const REQUESTS_MAX: usize = 200;
const FIELDS_MAX: usize = REQUESTS_MAX + 100;

/// Fields that are not a part of the body.
const CONTROL_FIELDS: [&str; 9] =
    ["request", "next", "notice", "page", "base", "new", "then", "once", "examples"];
/// Beginning of the name of a field that contains the first value of another one.
const FIRST: char = '=';
/// GET is missing, because some of its responses have no end.
const METHODS: [Method; 4] = [Method::POST, Method::PUT, Method::PATCH, Method::DELETE];

/// A submitted form.
pub(crate) struct Form {
    fields: Vec<(String, String)>,
}

/// The API requests of a form.
pub(crate) struct Requests {
    method: Method,
    paths: Vec<Uri>,
    body: Bytes,
    /// True if the requests change nothing yet. The user then has to confirm the change.
    pub(crate) is_dry_run: bool,
}

impl Requests {
    /// Returns at least one request.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Request<Bytes>> {
        self.paths.iter().map(|path| {
            let mut request = Request::new(self.body.clone());
            *request.method_mut() = self.method.clone();
            *request.uri_mut() = path.clone();
            let json = HeaderValue::from_static("application/json");
            request.headers_mut().insert(CONTENT_TYPE, json);
            request
        })
    }

    /// # Errors
    /// The item that the request would replace exists. `field` contains its name.
    pub(crate) async fn check_new(&self, field: &str, api: Api<'_>) -> Result<(), Problem> {
        if !api(response::get(self.paths[0].path())?).await.status().is_success() {
            return Ok(());
        }
        let problem = Problem::new(StatusCode::CONFLICT, "This name is taken.");
        Err(Problem { field: Some(field.to_owned()), ..problem })
    }
}

impl Form {
    /// # Errors
    /// The form is too large.
    pub(crate) fn parse(form: &[u8]) -> Result<Self, Problem> {
        let fields = form_urlencoded::parse(form).take(FIELDS_MAX + 1);
        let field = |(name, text): (Cow<'_, str>, Cow<'_, str>)| {
            (name.into_owned(), text.replace("\r\n", "\n"))
        };
        let fields: Vec<_> = fields.map(field).collect();
        if fields.len() > FIELDS_MAX {
            return Err(invalid(format!("A form can have at most {FIELDS_MAX} fields.")));
        }
        for (name, text) in &fields {
            if text.len() > URI_BYTES_MAX && is_control_field(name) {
                return Err(invalid(format!("{name} is longer than {URI_BYTES_MAX} bytes.")));
            }
        }
        Ok(Self { fields })
    }

    /// Converts the form. The edited fields are added to the JSON object `base`.
    ///
    /// # Errors
    /// A field has an invalid value, or the form is not one of the dashboard.
    pub(crate) fn requests(&self, base: Option<&RawValue>) -> Result<Requests, Problem> {
        let request = self.field("request").and_then(|request| request.split_once(' '));
        let (method, path) = request.ok_or_else(|| invalid("The form has no request."))?;
        let method = METHODS.into_iter().find(|known| known == method);
        let method = method.ok_or_else(|| invalid("The form has an invalid method."))?;
        let (paths, in_path) = paths(path, &self.fields)?;
        let mut body = base.and_then(Body::parse).unwrap_or_default();
        for (name, text) in &self.fields {
            let is_in_body = name != in_path && !is_control_field(name) && !name.starts_with(FIRST);
            if is_in_body && !self.is_unedited(name, text) {
                body.add(name, text.trim())?;
            }
        }
        let (is_dry_run, body) = (body.is_true("dry_run"), body.to_bytes());
        if body.len() * paths.len() > BODY_BYTES_MAX {
            let limit = format::bytes(BODY_BYTES_MAX as u64);
            return Err(invalid(format!("The requests of the form are larger than {limit}.")));
        }
        Ok(Requests { method, paths, body, is_dry_run })
    }

    fn is_unedited(&self, name: &str, text: &str) -> bool {
        // A field with one line drops the line breaks of its value.
        let first = self.field(&format!("{FIRST}{name}"));
        first.is_some_and(|first| text == first || text == first.replace('\n', ""))
    }

    /// Names the fields in a problem by their labels.
    pub(crate) fn explain(&self, problem: Problem) -> Problem {
        let field = problem.field.as_deref().or_else(|| labels::first_name(&problem.detail));
        let field = field.and_then(|field| labels::form_field(field, &self.fields));
        let detail = labels::with_labels(&problem.detail, &self.fields);
        Problem { field: field.map(str::to_owned), ..Problem::new(problem.status, detail) }
    }

    /// Returns all fields by name, for the page that shows the form again.
    pub(crate) fn typed(&self) -> Value {
        Value::from_pairs(self.fields.iter().map(|(name, text)| (name, text)))
    }

    /// Returns the fields without `dry_run` and `page_token`, for the form that confirms or continues the change.
    pub(crate) fn fields(&self) -> Value {
        let kept =
            |(name, _): &&(String, String)| !name.starts_with("dry_run") && name != "page_token";
        Value::from(Serde(self.fields.iter().filter(kept).collect::<Vec<_>>()))
    }

    /// Returns the page to show after the change. It can contain the `{id}` of the response.
    pub(crate) fn next(&self, response: &Value) -> String {
        let id = response.get_attr("id").unwrap_or_default();
        self.field("next").unwrap_or_default().replace("{id}", id.as_str().unwrap_or_default())
    }

    /// Returns the text that confirms the change, with the number of `{changed}` tasks.
    pub(crate) fn notice(&self, response: &Value, changed: u64) -> String {
        let has = |name| response.get_attr(name).is_ok_and(|value| value.is_true());
        if has("existed") {
            return "No task was added, because this one has the same unique key.".into();
        }
        let notice = self.field("notice").unwrap_or_default();
        let notice = notice.replace("{changed}", &format::count(changed));
        let counted = self.field("max:number").and_then(|max| max.parse::<u64>().ok());
        match counted.and_then(|counted| counted.checked_sub(changed)) {
            _ if has("stopped") => format!("{notice}. The queue has no room for more."),
            Some(rest @ 1..) => {
                format!("{notice}. No longer as they were counted: {}.", format::count(rest))
            }
            _ => notice,
        }
    }

    /// Returns the request that follows a success.
    pub(crate) fn then(&self) -> Option<Request<Bytes>> {
        let path = self.field("then").filter(|path| path.starts_with("/v1/"))?;
        Request::post(path).body(Bytes::new()).ok()
    }

    /// Replaces a field. It then follows all others, so it can change a part of one of them.
    fn set(&mut self, name: &str, text: String) {
        self.fields.retain(|(field, _)| field != name);
        self.fields.push((name.into(), text));
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_str())
    }
}

fn is_control_field(name: &str) -> bool {
    CONTROL_FIELDS.contains(&name) || name.starts_with(labels::PREFIX)
}

/// Returns the paths of the requests, and the name of the field that they contain.
fn paths<'a>(path: &'a str, fields: &[(String, String)]) -> Result<(Vec<Uri>, &'a str), Problem> {
    let parameter = path.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let name = parameter.map_or("", |(name, _)| name);
    let values: Vec<_> = match parameter {
        None => vec![String::new()],
        Some(_) => {
            let values = fields.iter().filter(|(field, _)| field == name);
            values.map(|(_, value)| format::encode(value.trim())).collect()
        }
    };
    match values.len() {
        0 => return Err(invalid("Nothing is selected.")),
        1..=REQUESTS_MAX if values.iter().any(|value| !name.is_empty() && value.is_empty()) => {
            let problem = invalid(format!("Enter the name of the {name}."));
            return Err(Problem { field: Some(name.to_owned()), ..problem });
        }
        1..=REQUESTS_MAX => {}
        _ => return Err(invalid(format!("At most {REQUESTS_MAX} can be selected."))),
    }
    let paths = values.iter().map(|value| path.replacen(&format!("{{{name}}}"), value, 1));
    let is_allowed = |path: &str| path.starts_with("/v1/") && path.len() <= URI_BYTES_MAX;
    let paths = paths.map(|path| path.parse().ok().filter(|_| is_allowed(&path)));
    let paths =
        paths.collect::<Option<_>>().ok_or_else(|| invalid("The form has an invalid path."));
    Ok((paths?, name))
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, detail)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn requests(form: &str) -> Result<Requests, Problem> {
        Form::parse(form.as_bytes())?.requests(None)
    }

    #[test]
    fn fields_become_a_json_body() {
        let form = "request=POST+/v1/tasks/change&next=/tasks&filter.queue=mail&filter.key=&max:number=5\
                    &dry_run:json=true&lease_ms:duration=1.5m&payload:json=%7B%22a%22:1%7D&ttl_ms:duration?=";
        let form = requests(form).expect("the form is valid");
        assert_eq!((form.method.as_str(), form.paths[0].path()), ("POST", "/v1/tasks/change"));
        let body = json!({ "filter": { "queue": "mail", "key": null }, "max": 5, "dry_run": true,
                           "lease_ms": 90_000, "payload": { "a": 1 } });
        assert_eq!(serde_json::from_slice(&form.body).ok(), Some(body));
        assert!(form.is_dry_run);
    }

    #[test]
    fn a_form_can_change_several_tasks() {
        let form = "task=t1&task=t/2&request=POST+/v1/tasks/{task}/retry";
        let form = requests(form).expect("the form is valid");
        let paths = form.iter().map(|request| request.uri().path().to_owned());
        assert_eq!(paths.collect::<Vec<_>>(), ["/v1/tasks/t1/retry", "/v1/tasks/t%2F2/retry"]);
        for form in ["request=POST+/v1/tasks/{task}/retry", "request=PUT+/v1/limits/{limit}&limit="]
        {
            assert!(requests(form).is_err(), "{form}");
        }
    }

    #[test]
    fn a_notice_says_what_has_happened() {
        let form = Form::parse(b"notice=Retried:+{changed}").expect("the form is valid");
        let notice = |response| form.notice(&Value::from(Serde(response)), 2);
        assert_eq!(notice(json!({})), "Retried: 2");
        assert!(notice(json!({"stopped": "queue_full"})).ends_with("no room for more."));
        assert!(notice(json!({"existed": true})).starts_with("No task was added"));
    }

    #[test]
    fn forms_cannot_leave_the_api_or_the_node() {
        for form in [
            "",
            "request=POST",
            "request=GET+/v1/events",
            "request=HEAD+/v1/events",
            "request=POST+//evil.example/",
            "request=POST+/login",
        ] {
            assert!(requests(form).is_err(), "{form}");
        }
        for next in ["//a.example", "/%5Ca.example", "/%09/a.example", "/{id}/a.example", "a:", ""]
        {
            let form = format!("request=POST+/v1/queues/a/pause&next={next}");
            let form = Form::parse(form.as_bytes()).expect("the form is valid");
            let response = crate::redirect(&form.next(&Value::UNDEFINED));
            assert_eq!(response.headers()["location"], "/", "{next}");
        }
    }

    #[test]
    fn json_is_passed_on_as_it_was_typed_and_other_fields_change_it() {
        let form =
            r#"request=PUT+/v1/a&:json={"task":{"payload":1,"type":"t"}}&task.payload:json=1.10"#;
        let form = requests(form).expect("the form is valid");
        assert_eq!(form.body, r#"{"task":{"payload":1.10,"type":"t"}}"#);
    }

    #[test]
    fn only_edited_fields_change_the_base() {
        let base = "{\"key\":\" a\\nb\",\"rate\":{\"burst\":1},\"task\":{\"payload\":[\r\n1e400],\"type\":\"t\"}}";
        let base: &RawValue = serde_json::from_str(base).expect("the JSON is valid");
        let form = "request=PUT+/v1/a&key=+ab&%3Dkey=+a%0D%0Ab&task.type=u&%3Dtask.type=t\
                    &task.payload:json=[%0D%0A1e400]&%3Dtask.payload:json=[%0D%0A1e400]\
                    &rate:rate=&%3Drate:rate=1/s&rate.burst:number=&%3Drate.burst:number=1";
        let form = Form::parse(form.as_bytes()).and_then(|form| form.requests(Some(base)));
        let expected =
            "{\"key\":\" a\\nb\",\"rate\":null,\"task\":{\"payload\":[\r\n1e400],\"type\":\"u\"}}";
        assert_eq!(form.expect("the form is valid").body, expected);
    }
}
