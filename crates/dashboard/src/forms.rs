//! Converts forms to API requests.
//!
//! The fields `request`, `next` and `notice` contain the method and path, the page to show after
//! the change, and its notice. The path can contain the value of another field, as in
//! `/v1/tasks/{task}/retry`. If the form has several of these fields, several requests are sent.
//!
//! All other fields are the JSON body. Their names can have a type, as in `priority:number`, and
//! name nested fields, as in `filter.queue`. The field `:json` contains the rest of the body. Empty
//! fields are null, but those with a question mark after their type are left out. A field such
//! as `@priority:number` contains the label that messages use for that field.
//!
//! The requests do not pass the checks of a connection, so their size is limited here.

mod body;
mod labels;

use bytes::Bytes;
use ferry_types::limits::{BODY_BYTES_MAX, URI_BYTES_MAX};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Request, StatusCode, Uri};
use minijinja::Value;
use minijinja::value::Serde;

use self::body::Body;
use crate::format;
use crate::response::Problem;

/// Path to which all forms are sent.
pub(crate) const PATH: &str = "/forms";

/// Maximum number of requests of a form.
const REQUESTS_MAX: usize = 200;
const FIELDS_MAX: usize = REQUESTS_MAX + 100;

/// Fields that are not a part of the body.
const CONTROL_FIELDS: [&str; 3] = ["request", "next", "notice"];
/// GET is missing, because some of its responses have no end.
const METHODS: [Method; 4] = [Method::POST, Method::PUT, Method::PATCH, Method::DELETE];

/// A submitted form.
pub(crate) struct Form {
    fields: Vec<(String, String)>,
    method: Method,
    paths: Vec<Uri>,
    body: Bytes,
    is_dry_run: bool,
}

impl Form {
    /// # Errors
    /// A field has an invalid value, or the form is not one of the dashboard.
    pub(crate) fn parse(form: &Bytes) -> Result<Self, Problem> {
        let fields = fields(form)?;
        let request = fields.iter().find(|(name, _)| name == "request").map(|(_, value)| value);
        let request = request.and_then(|request| request.split_once(' '));
        let (method, path) = request.ok_or_else(|| invalid("The form has no request."))?;
        let method = METHODS.into_iter().find(|known| known == method);
        let method = method.ok_or_else(|| invalid("The form has an invalid method."))?;
        let (paths, in_path) = paths(path, &fields)?;
        let mut body = Body::default();
        let mut in_body =
            fields.iter().filter(|(name, _)| name != in_path && !is_control_field(name));
        let added = in_body.try_for_each(|(name, text)| body.add(name, text.trim()));
        let (is_dry_run, body) = (body.is_true("dry_run"), body.to_bytes());
        let form = Self { fields, method, paths, body, is_dry_run };
        added.map_err(|problem| form.explain(problem))?;
        if form.body.len() * form.paths.len() > BODY_BYTES_MAX {
            let limit = format::bytes(BODY_BYTES_MAX as u64);
            return Err(invalid(format!("The requests of the form are larger than {limit}.")));
        }
        Ok(form)
    }

    /// Names the fields in a problem by their labels.
    pub(crate) fn explain(&self, mut problem: Problem) -> Problem {
        problem.detail = labels::with_labels(&problem.detail, &self.fields);
        problem
    }

    /// Returns at least one request.
    pub(crate) fn requests(&self) -> impl Iterator<Item = Request<Bytes>> {
        self.paths.iter().map(|path| {
            let mut request = Request::new(self.body.clone());
            *request.method_mut() = self.method.clone();
            *request.uri_mut() = path.clone();
            let json = HeaderValue::from_static("application/json");
            request.headers_mut().insert(CONTENT_TYPE, json);
            request
        })
    }

    /// Returns true if the request changes nothing yet. The user then has to confirm the change.
    pub(crate) fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    /// Returns the fields without `dry_run`, for the form that confirms the change.
    pub(crate) fn fields(&self) -> Value {
        let kept = |(name, _): &&(String, String)| !name.starts_with("dry_run");
        Value::from(Serde(self.fields.iter().filter(kept).collect::<Vec<_>>()))
    }

    /// Returns the page to show after the change. It can contain the `{id}` of the response.
    pub(crate) fn next(&self, response: &Value) -> String {
        let id = response.get_attr("id").unwrap_or_default();
        self.field("next").replace("{id}", id.as_str().unwrap_or_default())
    }

    /// Returns the text that confirms the change, with the number of `{changed}` tasks.
    pub(crate) fn notice(&self, changed: u64) -> String {
        self.field("notice").replace("{changed}", &format::count(changed))
    }

    fn field(&self, name: &str) -> &str {
        let field = self.fields.iter().find(|(field, _)| field == name);
        field.map_or("", |(_, value)| value)
    }
}

fn is_control_field(name: &str) -> bool {
    CONTROL_FIELDS.contains(&name) || name.starts_with(labels::PREFIX)
}

fn fields(form: &[u8]) -> Result<Vec<(String, String)>, Problem> {
    let fields: Vec<_> = form_urlencoded::parse(form).into_owned().take(FIELDS_MAX + 1).collect();
    if fields.len() > FIELDS_MAX {
        return Err(invalid(format!("A form can have at most {FIELDS_MAX} fields.")));
    }
    for (name, text) in &fields {
        if text.len() > URI_BYTES_MAX && is_control_field(name) {
            return Err(invalid(format!("{name} is longer than {URI_BYTES_MAX} bytes.")));
        }
    }
    Ok(fields)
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
            return Err(invalid(format!("Enter the name of the {name}.")));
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

    #[test]
    fn fields_become_a_json_body() {
        let form = "request=POST+/v1/tasks/change&next=/tasks&filter.queue=mail&filter.key=&max:number=5\
                    &dry_run:json=true&lease_ms:duration=1.5m&payload:json=%7B%22a%22:1%7D&ttl_ms:duration?=";
        let form = Form::parse(&Bytes::from_static(form.as_bytes())).expect("the form is valid");
        assert_eq!((form.method.as_str(), form.paths[0].path()), ("POST", "/v1/tasks/change"));
        let body = json!({ "filter": { "queue": "mail", "key": null }, "max": 5, "dry_run": true,
                           "lease_ms": 90_000, "payload": { "a": 1 } });
        assert_eq!(serde_json::from_slice(&form.body).ok(), Some(body));
        assert!(form.is_dry_run());
    }

    #[test]
    fn a_form_can_change_several_tasks() {
        let form =
            "task=t1&task=t/2&request=POST+/v1/tasks/{task}/retry&notice={changed}+tried+again";
        let form = Form::parse(&Bytes::from_static(form.as_bytes())).expect("the form is valid");
        let requests = form.requests().map(|request| request.uri().path().to_owned());
        assert_eq!(requests.collect::<Vec<_>>(), ["/v1/tasks/t1/retry", "/v1/tasks/t%2F2/retry"]);
        assert!(form.body.is_empty());
        assert_eq!(form.notice(2), "2 tried again");
        for form in ["request=POST+/v1/tasks/{task}/retry", "request=PUT+/v1/limits/{limit}&limit="]
        {
            assert!(Form::parse(&Bytes::from_static(form.as_bytes())).is_err(), "{form}");
        }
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
            assert!(Form::parse(&Bytes::from_static(form.as_bytes())).is_err(), "{form}");
        }
        for next in ["//a.example", "/%5Ca.example", "/%09/a.example", "/{id}/a.example", "a:", ""]
        {
            let form = format!("request=POST+/v1/queues/a/pause&next={next}");
            let form = Form::parse(&form.into()).expect("the form is valid");
            let response = crate::redirect(&form.next(&Value::UNDEFINED));
            assert_eq!(response.headers()["location"], "/", "{next}");
        }
    }

    #[test]
    fn json_is_passed_on_as_it_was_typed_and_other_fields_change_it() {
        let form =
            r#"request=PUT+/v1/a&:json={"task":{"payload":1,"type":"t"}}&task.payload:json=1.10"#;
        let form = Form::parse(&Bytes::from_static(form.as_bytes())).expect("the form is valid");
        assert_eq!(form.body, r#"{"task":{"payload":1.10,"type":"t"}}"#);
    }
}
