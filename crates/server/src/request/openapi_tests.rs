//! Checks that requests are validated with the ranges and defaults in the OpenAPI document.

mod cases;

use std::collections::BTreeSet;
use std::fmt::Debug;

use axum::response::IntoResponse;
use ferry_api as api;
use ferry_api::Problem;
use ferry_types::Timestamp;
use futures::FutureExt;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::cases::cases;
use super::json;
use crate::response::ApiError;

/// The parsed body as debug output.
type Read = Result<String, ApiError>;

/// A request schema and a body that contains it.
struct Case {
    schema: &'static str,
    /// `FIELDS` stands for the fields of the schema.
    body: &'static str,
    /// Fields without which the request is invalid.
    required: &'static str,
    /// Prefix of the fields' paths in error messages.
    path: &'static str,
    read: fn(&str) -> Read,
}

#[test]
fn documented_ranges_of_numbers_are_enforced() {
    let document = api::openapi::document();
    let schemas = document["components"]["schemas"].as_object().expect("the schemas are an object");
    let mut tested = BTreeSet::new();
    for case in cases() {
        for (field, property) in properties(&schemas[case.schema]) {
            let Some((min, max)) = range(property) else { continue };
            tested.insert((case.schema, field.as_str()));
            let is_integer = !number(property)["type"].to_string().contains("number");
            for value in [&min, &max] {
                let read = case.read(field, &value.text());
                assert!(read.is_ok(), "{}.{field} rejects {}", case.schema, value.text());
            }
            for value in [min.beyond(false, is_integer), max.beyond(true, is_integer)] {
                let read = case.read(field, &value);
                let Err(error) = read else { panic!("{}.{field} accepts {value}", case.schema) };
                let problem = problem(error);
                let expected = format!("{}{field}", case.path);
                assert_eq!((problem.status, problem.field), (400, Some(expected)), "at {value}");
            }
        }
    }
    for (name, schema) in schemas.iter().filter(|(_, of)| of["additionalProperties"] == false) {
        for (field, _) in properties(schema).filter(|(_, property)| range(property).is_some()) {
            assert!(tested.contains(&(name.as_str(), field)), "{name}.{field} is not tested");
        }
    }
}

#[test]
fn documented_defaults_apply_to_omitted_fields() {
    let document = api::openapi::document();
    let mut tested = 0;
    for case in cases() {
        for (field, property) in properties(&document["components"]["schemas"][case.schema]) {
            let Some(default) = default(property) else { continue };
            let given = case.read(field, default);
            let given = given.unwrap_or_else(|error| panic!("{:?}", problem(error)));
            let omitted = case.read_without(field);
            let omitted = omitted.unwrap_or_else(|error| panic!("{:?}", problem(error)));
            assert_eq!(given, omitted, "{}.{field}", case.schema);
            tested += 1;
        }
    }
    assert!(tested > 20, "only {tested} defaults were tested");
}

/// Some generated clients send the defaults of all fields with every request.
#[test]
fn all_documented_defaults_are_accepted_together() {
    let document = api::openapi::document();
    let defaults = |schema: &str| -> Vec<String> {
        let with_default = |(field, property): (&String, &Value)| {
            Some(format!("\"{field}\": {}", default(property)?))
        };
        properties(&document["components"]["schemas"][schema]).filter_map(with_default).collect()
    };
    let accepts = |read: fn(&str) -> Read, schema: &str, body: &str| {
        let with_defaults = body.replace("DEFAULTS", &defaults(schema).join(", "));
        let without = body.replace(", DEFAULTS", "");
        let read = |body: &str| read(body).unwrap_or_else(|error| panic!("{:?}", problem(error)));
        assert_eq!(read(&with_defaults), read(&without), "{with_defaults}");
    };
    let nack = r#"{"settle": [{"lease": "l1.1", "action": "nack", DEFAULTS}]}"#;
    accepts(settlements, "NackSettlement", nack);
    for fields in [r#""payload": 1"#, r#""payload": 1, "run_at": "1971-01-01T00:00:00Z""#] {
        accepts(task, "NewTask", &format!("{{{fields}, DEFAULTS}}"));
    }
    for when in [r#""cron": "0 9 * * *""#, r#""every_ms": 1000"#] {
        let body = format!(r#"{{{when}, "queue": "q", "task": {{"payload": 1}}, DEFAULTS}}"#);
        accepts(schedule, "ScheduleSettings", &body);
    }
}

#[test]
fn null_means_that_an_optional_field_is_omitted() {
    let document = api::openapi::document();
    let schemas = document["components"]["schemas"].as_object().expect("the schemas are an object");
    let is_optional = |schema: &Value, field: &str| {
        // In a payload, a result or a value, null is a JSON value.
        let is_required =
            schema["required"].as_array().is_some_and(|all| all.contains(&field.into()));
        !is_required && !["payload", "result", "value"].contains(&field)
    };
    let mut tested = BTreeSet::new();
    for case in cases() {
        let schema = &schemas[case.schema];
        for (field, _) in properties(schema).filter(|(field, _)| is_optional(schema, field)) {
            let null = case.read(field, "null").map_err(problem);
            let omitted = case.read_without(field).map_err(problem);
            let omitted = omitted.map_err(|problem| problem.detail);
            assert_eq!(null.map_err(|problem| problem.detail), omitted, "{}.{field}", case.schema);
            tested.insert((case.schema, field.as_str()));
        }
    }
    let requests = schemas.iter().filter(|(_, of)| of["additionalProperties"] == false);
    for (name, schema) in requests {
        for (field, _) in properties(schema).filter(|(field, _)| is_optional(schema, field)) {
            assert!(tested.contains(&(name.as_str(), field)), "{name}.{field} is not tested");
        }
    }
}

impl Case {
    fn read(&self, field: &str, value: &str) -> Read {
        self.read_with(field, &format!("\"{field}\": {value}"))
    }

    fn read_without(&self, field: &str) -> Read {
        self.read_with(field, "")
    }

    fn read_with(&self, field: &str, fields: &str) -> Read {
        let prefix = format!("\"{field}\":");
        let required = self.required.split(", ").filter(|part| !part.starts_with(&prefix));
        let fields: Vec<&str> = required.chain([fields]).filter(|part| !part.is_empty()).collect();
        let operation = self.path.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
        let action = match (self.schema, field) {
            ("ReleaseSettlement", _) => "release",
            (_, "lease_ms" | "running_ms") => "extend",
            _ => "nack",
        };
        let when =
            if ["cron", "every_ms"].contains(&field) { "" } else { r#""cron": "0 9 * * *", "# };
        let other = if field == "key" { "type" } else { "key" };
        let body = self.body.replace("FIELDS", &fields.join(", ")).replace("WHEN, ", when);
        let body = body.replace("OTHER", other);
        (self.read)(&body.replace("OPERATION", operation).replace("ACTION", action))
    }
}

/// The minimum or maximum of a range, as written in the document.
struct Bound(serde_json::Number);

impl Bound {
    fn text(&self) -> String {
        self.0.to_string()
    }

    /// Returns the next number outside of the range.
    fn beyond(&self, up: bool, is_integer: bool) -> String {
        if is_integer {
            let integer: i128 =
                self.text().parse().expect("the range of an integer has integer bounds");
            return (if up { integer + 1 } else { integer - 1 }).to_string();
        }
        let number = self.0.as_f64().expect("bounds are finite numbers");
        format!("{:.3}", if up { number + 0.001 } else { number - 0.001 })
    }
}

fn properties(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema["properties"].as_object().into_iter().flatten()
}

/// Returns the default in the property's description, as JSON.
fn default(property: &Value) -> Option<&str> {
    let (_, default) = property["description"].as_str()?.split_once("Default: `")?;
    default.strip_suffix("`.")
}

/// Returns the schema of the integer if the property also allows other types.
fn number(property: &Value) -> &Value {
    let choices = property["anyOf"].as_array().into_iter().flatten();
    choices.into_iter().find(|choice| choice["type"] == "integer").unwrap_or(property)
}

fn range(property: &Value) -> Option<(Bound, Bound)> {
    let bound = |name| number(property)[name].as_number().cloned().map(Bound);
    Some((bound("minimum")?, bound("maximum")?))
}

fn problem(error: ApiError) -> Problem {
    let body = axum::body::to_bytes(error.into_response().into_body(), usize::MAX);
    let body = body.now_or_never().expect("the body is in memory").expect("the body is complete");
    serde_json::from_slice(&body).expect("the body is a problem")
}

fn parse<T: DeserializeOwned>(body: &str) -> Result<T, ApiError> {
    json::parse(body.as_bytes())
}

fn debug_text<T: Debug, E: Into<ApiError>>(checked: Result<T, E>) -> Read {
    checked.map(|checked| format!("{checked:?}")).map_err(Into::into)
}

fn worker(body: &str) -> Read {
    let settings: api::WorkerSettings = parse(body)?;
    debug_text(settings.check().map(|()| settings))
}

fn workflow(body: &str) -> Read {
    let (request, options) = parse::<api::NewWorkflow>(body)?.into_parts();
    options.check()?;
    debug_text(request.check(Timestamp::from_millis(0)).map(|tasks| (tasks, options)))
}

fn import(body: &str) -> Read {
    let import: api::ImportRequest = parse(body)?;
    debug_text(import.check().map(|()| import))
}

fn schedule(body: &str) -> Read {
    debug_text(parse::<api::ScheduleSettings>(body)?.check())
}

fn queue(body: &str) -> Read {
    let settings: api::QueueSettings = parse(body)?;
    debug_text(settings.check().map(|()| settings))
}

fn limit(body: &str) -> Read {
    let settings: api::LimitSettings = parse(body)?;
    debug_text(settings.check().map(|()| settings))
}

fn change_tasks(body: &str) -> Read {
    debug_text(parse::<api::ChangeTasksRequest>(body)?.check())
}

fn redrive(body: &str) -> Read {
    debug_text(parse::<api::RedriveRequest>(body)?.check())
}

fn task(body: &str) -> Read {
    debug_text(parse::<api::NewTask>(body)?.check(Timestamp::from_millis(0)))
}

fn batch(body: &str) -> Read {
    debug_text(parse::<api::TaskBatch>(body)?.check(Timestamp::from_millis(0)))
}

fn writes(body: &str) -> Read {
    debug_text(parse::<api::WritesRequest>(body)?.check())
}

fn transaction(body: &str) -> Read {
    debug_text(parse::<api::TransactionRequest>(body)?.check(Timestamp::from_millis(0)))
}

fn dequeue(body: &str) -> Read {
    let queue = "q".parse().expect("the name is valid");
    debug_text(parse::<api::DequeueRequest>(body)?.check(Some(queue)))
}

fn dequeue_from(body: &str) -> Read {
    debug_text(parse::<api::DequeueRequest>(body)?.check(None))
}

fn ack(body: &str) -> Read {
    debug_text(parse::<api::AckRequest>(body)?.check())
}

fn nack(body: &str) -> Read {
    debug_text(parse::<api::NackRequest>(body)?.check())
}

fn extend(body: &str) -> Read {
    debug_text(parse::<api::ExtendRequest>(body)?.check())
}

fn change_task(body: &str) -> Read {
    debug_text(parse::<api::ChangeTaskRequest>(body)?.check(Timestamp::from_millis(0)))
}

fn release(body: &str) -> Read {
    debug_text(parse::<api::ReleaseBody>(body)?.check())
}

fn settlements(body: &str) -> Read {
    debug_text(parse::<api::SettleRequest>(body)?.check())
}

fn api_key(body: &str) -> Read {
    let settings: api::ApiKeySettings = parse(body)?;
    debug_text(settings.check().map(|_| settings))
}

fn add_node(body: &str) -> Read {
    debug_text(parse::<api::AddNode>(body)?.check())
}

fn set_time(body: &str) -> Read {
    debug_text(parse::<api::SetTime>(body)?.check())
}

fn transfer(body: &str) -> Read {
    debug_text(parse::<api::TransferLeader>(body)?.check())
}

fn changes(body: &str) -> Read {
    let request = api::ChangeTaskRequest::from(parse::<api::TaskChanges>(body)?);
    debug_text(request.check(Timestamp::from_millis(0)))
}
