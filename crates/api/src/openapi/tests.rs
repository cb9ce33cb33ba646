use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{document, operations, query_parameters};
use crate::routes;

fn schema(name: &str) -> &'static Value {
    &document()["components"]["schemas"][name]
}

/// Calls `visit` with every object in the document.
fn walk<'a>(value: &'a Value, visit: &mut impl FnMut(&'a serde_json::Map<String, Value>)) {
    match value {
        Value::Object(fields) => {
            visit(fields);
            fields.values().for_each(|value| walk(value, visit));
        }
        Value::Array(items) => items.iter().for_each(|value| walk(value, visit)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[test]
fn every_route_is_described() {
    let paths = document()["paths"].as_object().expect("`paths` is an object");
    let described: BTreeSet<&str> = paths.keys().map(String::as_str).collect();
    assert_eq!(described, routes::PATHS.iter().copied().collect());
    let operations = operations::all();
    let mut ids = BTreeSet::new();
    for operation in &operations {
        let described = &paths[operation.route.path][operation.method()];
        let id = described["operationId"].as_str().expect("every operation has an id");
        assert!(ids.insert(id), "{id} is the id of two operations");
    }
    assert_eq!(ids.len(), operations.len());
    for route in routes::ALL {
        assert!(operations.iter().any(|operation| operation.route == *route), "{route}");
    }
}

#[test]
fn every_route_accepts_the_query_parameters_that_are_described() {
    let resolve = |parameter: &'static Value| match parameter["$ref"].as_str() {
        Some(reference) => document().pointer(&reference[1..]).expect("the reference resolves"),
        None => parameter,
    };
    for operation in operations::all() {
        let route = operation.route;
        let parameters = &document()["paths"][route.path][operation.method()]["parameters"];
        let parameters = parameters.as_array().expect("`parameters` is a list").iter().map(resolve);
        let in_query = parameters.filter(|parameter| parameter["in"] == "query");
        let described: BTreeSet<&str> = in_query.filter_map(|of| of["name"].as_str()).collect();
        assert_eq!(described, query_parameters(route).iter().copied().collect(), "{route}");
    }
}

/// Error messages list the names in this order.
#[test]
fn query_parameters_have_the_order_of_their_declaration() {
    let names = ["consistency", "min_index", "forward", "queue", "type", "limit", "count_max"];
    assert_eq!(query_parameters(routes::LIST_FAILURES), names);
}

#[test]
fn every_reference_resolves() {
    let mut references = Vec::new();
    walk(document(), &mut |object| references.extend(object.get("$ref").and_then(Value::as_str)));
    assert!(references.len() > 100, "only {} references", references.len());
    for reference in references {
        let pointer = reference.trim_start_matches('#');
        assert!(document().pointer(pointer).is_some(), "{reference} does not resolve");
    }
}

#[test]
fn optional_request_fields_accept_null() {
    let task = &schema("NewTask")["properties"];
    assert_eq!(task["priority"]["type"], json!(["integer", "null"]));
    assert_eq!(
        task["unique"]["anyOf"],
        json!([{ "$ref": "#/components/schemas/Unique" }, { "type": "null" }])
    );
    assert_eq!(
        schema("QueueSettings")["properties"]["retry"]["anyOf"],
        json!([{ "$ref": "#/components/schemas/RetryPolicy" }, { "type": "null" }])
    );
    assert_eq!(task["payload"].get("type"), None, "a payload can be any JSON value");
    assert_eq!(
        schema("Unique")["properties"]["key"]["type"],
        "string",
        "a required field must not accept null"
    );
    assert_eq!(
        schema("QueueSettings")["properties"]["lease_ms"]["type"],
        json!(["integer", "null"])
    );
}

#[test]
fn optional_response_fields_are_never_null() {
    let task = &schema("TaskDocument")["properties"];
    assert_eq!(task["max_attempts"]["type"], "integer");
    assert_eq!(task["lease"]["$ref"], "#/components/schemas/LeaseDocument");
    assert_eq!(schema("ClusterStatus")["properties"]["leader"]["type"], json!(["integer", "null"]));
}

#[test]
fn defaults_are_in_descriptions_only() {
    walk(document(), &mut |object| {
        let is_response = object.get("default").is_some_and(|value| value.get("$ref").is_some());
        assert!(is_response || !object.contains_key("default"), "{object:?}");
    });
    let lease = schema("QueueSettings")["properties"]["lease_ms"]["description"].as_str();
    assert_eq!(lease, Some("The duration of a lease, in milliseconds. Default: `30000`."));
}

#[test]
fn settlement_has_a_schema_for_each_action() {
    let actions = schema("Settlement")["oneOf"].as_array().expect("a settlement has variants");
    assert_eq!(actions.len(), 4);
    let nack = schema("NackSettlement");
    assert_eq!(nack["properties"]["action"]["const"], "nack");
    assert_eq!(nack["required"], json!(["lease", "action"]));
    assert!(nack["properties"].get("lease_ms").is_none(), "only an extend may have `lease_ms`");
}

#[test]
fn enum_lists_its_words_with_their_meanings() {
    let state = schema("TaskState");
    assert_eq!(state["enum"][2], "ready");
    let description = state["description"].as_str().expect("the schema has a description");
    assert!(description.contains("`ready`: Waits for a worker."), "{description}");
}

#[test]
fn a_line_of_the_assignment_stream_is_a_task() {
    let response = &document()["paths"][routes::ASSIGNMENTS.path]["get"]["responses"]["200"];
    let line = &response["content"]["application/x-ndjson"]["schema"];
    assert_eq!(*line, json!({ "$ref": "#/components/schemas/TaskDocument" }));
}

#[test]
fn every_integer_that_can_exceed_31_bits_is_int64() {
    let mut integers = 0;
    walk(document(), &mut |fields| {
        let schema = Value::from(fields.clone());
        if schema["type"] == "integer" || schema["type"][0] == "integer" {
            let is_small = schema["maximum"].as_u64().is_some_and(|most| most < 1 << 31);
            assert!(is_small || schema["format"] == "int64", "{schema}");
            integers += 1;
        }
    });
    assert!(integers > 100);
}
