//! Writes the responses of the query protocol.

use std::fmt::Write;

use serde_json::{Value, json};

use super::COLLECTIONS;
use crate::error::{self, Error};
use crate::text;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";

pub(super) fn success(action: &str, result: &Value, id: &str) -> String {
    let mut xml = format!("<?xml version=\"1.0\"?><{action}Response xmlns=\"{NAMESPACE}\">");
    if !result.is_null() {
        element(&mut xml, action, &format!("{action}Result"), result);
    }
    element(&mut xml, action, "ResponseMetadata", &json!({ "RequestId": id }));
    xml + &format!("</{action}Response>")
}

pub(super) fn failure(error: &Error, id: &str) -> String {
    let message = match error.kind {
        error::NO_OPERATION => return "<UnknownOperationException/>".into(),
        error::NO_QUEUE => "The specified queue does not exist for this wsdl version.",
        _ => &error.message,
    };
    let (fault, code) = (error.kind.fault(), error.kind.code);
    let mut xml = format!("<?xml version=\"1.0\"?><ErrorResponse xmlns=\"{NAMESPACE}\">");
    let _ = write!(xml, "<Error><Type>{fault}</Type><Code>{code}</Code><Message>");
    escape(&mut xml, message);
    xml + &format!("</Message><Detail/></Error><RequestId>{id}</RequestId></ErrorResponse>")
}

/// Writes an element. Its name comes from the code; the keys of maps are written as text.
fn element(xml: &mut String, action: &str, name: &str, value: &Value) {
    if let Some(collection) = COLLECTIONS.iter().find(|collection| collection.name == name) {
        let item = collection.item.replace('*', action);
        for value in value.as_array().into_iter().flatten() {
            element(xml, action, &item, value);
        }
        for (key, value) in value.as_object().into_iter().flatten() {
            let _ = write!(xml, "<{item}>");
            element(xml, action, collection.key.unwrap_or_default(), &key.as_str().into());
            element(xml, action, "Value", value);
            let _ = write!(xml, "</{item}>");
        }
        return;
    }
    if value.as_object().is_some_and(|members| members.is_empty()) {
        let _ = write!(xml, "<{name}/>");
        return;
    }
    let _ = write!(xml, "<{name}>");
    match value {
        Value::String(text) => escape(xml, text),
        Value::Object(members) => {
            members.iter().for_each(|(name, value)| element(xml, action, name, value));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) => {
            escape(xml, &value.to_string());
        }
    }
    let _ = write!(xml, "</{name}>");
}

fn escape(xml: &mut String, text: &str) {
    for character in text.chars() {
        match character {
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '&' => xml.push_str("&amp;"),
            '"' => xml.push_str("&quot;"),
            // Parsers would turn these into line feeds.
            '\r' => xml.push_str("&#xD;"),
            '\u{85}' => xml.push_str("&#x85;"),
            '\u{2028}' => xml.push_str("&#x2028;"),
            _ if text::is_allowed(character) => xml.push(character),
            _ => xml.push(char::REPLACEMENT_CHARACTER),
        }
    }
}
