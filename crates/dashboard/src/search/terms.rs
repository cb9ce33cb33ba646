//! Search terms such as `queue:mail error:"no such mailbox"`, and the filters that they stand for.

use std::collections::BTreeMap;

use ferry_types::values::{
    InvalidValue, format_duration, format_labels, parse_duration, parse_labels, parse_time,
};
use serde_json::{Value, json};

use crate::format::encode;

/// The names of the terms, with the parameter of `GET /v1/tasks` that each of them sets.
const TERMS: [(&str, &str); 16] = [
    ("queue", "queue"),
    ("state", "state"),
    ("type", "type"),
    ("key", "key"),
    ("unique", "unique"),
    ("parent", "parent"),
    ("waits", "waits_for"),
    ("worker", "worker"),
    ("label", "labels"),
    ("error", "error"),
    ("failure", "failure"),
    ("older", "min_age_ms"),
    ("newer", "max_age_ms"),
    ("since", "since"),
    ("until", "until"),
    ("payload", "payload"),
];

/// Values by parameter of `GET /v1/tasks`.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Filter(BTreeMap<&'static str, String>);

impl Filter {
    /// Reads the query of a page: parameters of the API, and terms in `text`, which replace them.
    /// Words that are not terms are searched in the payloads.
    ///
    /// # Errors
    /// A sentence about the term that is invalid.
    pub(crate) fn parse(query: &BTreeMap<String, String>) -> Result<Self, String> {
        let given = |(_, parameter): (_, &'static str)| {
            Some((parameter, query.get(parameter).filter(|value| !value.is_empty())?.clone()))
        };
        let mut filter = Self(TERMS.into_iter().filter_map(given).collect());
        for name in ["since", "until"] {
            let Some(time) = filter.0.remove(name) else { continue };
            filter.set(name, time).map_err(|reason| format!("“{name}:” {reason}."))?;
        }
        let (mut seen, mut others) = (Vec::new(), Vec::new());
        for (name, value) in words(query.get("text").map_or("", String::as_str)) {
            let Some((name, parameter)) = TERMS.into_iter().find(|(term, _)| *term == name) else {
                others.push(value);
                continue;
            };
            if name != "label" && seen.contains(&name) {
                return Err(format!("“{name}:” can be used only once."));
            }
            seen.push(name);
            filter.set(parameter, value).map_err(|reason| format!("“{name}:” {reason}."))?;
        }
        if !others.is_empty() {
            others.splice(..0, filter.0.remove("payload"));
            filter.0.insert("payload", others.join(" "));
        }
        Ok(filter)
    }

    fn set(&mut self, parameter: &'static str, value: String) -> Result<(), InvalidValue> {
        let value = match parameter {
            _ if value.is_empty() => return Ok(()),
            "min_age_ms" | "max_age_ms" => parse_duration(&value)?.to_string(),
            // Dates, and the fields in which browsers choose a time, have no offset.
            "since" | "until" => match value.parse::<jiff::civil::DateTime>() {
                Ok(utc) if parse_time(&value).is_err() => {
                    parse_time(&format!("{utc}Z"))?.to_string()
                }
                _ => parse_time(&value)?.to_string(),
            },
            "labels" => {
                let mut labels = self.labels();
                labels.extend(parse_labels(&value.replace(',', ",,"))?);
                format_labels(&labels)
            }
            _ => value,
        };
        self.0.insert(parameter, value);
        Ok(())
    }

    pub(crate) fn get(&self, parameter: &str) -> Option<&str> {
        self.0.get(parameter).map(String::as_str)
    }

    pub(crate) fn timeless(&self) -> Self {
        let mut rest = self.0.clone();
        rest.retain(|name, _| !["since", "until"].contains(name));
        Self(rest)
    }

    /// Returns true if a parameter other than these is set.
    pub(crate) fn has_other_than(&self, parameters: &[&str]) -> bool {
        self.0.keys().any(|parameter| !parameters.contains(parameter))
    }

    /// Returns the parameters for the API, each after a `&`.
    pub(crate) fn to_query(&self) -> String {
        let parameters = self.0.iter().map(|(name, value)| format!("&{name}={}", encode(value)));
        parameters.collect::<Vec<_>>().concat()
    }

    /// Returns the terms, except the state, which the tabs show.
    pub(crate) fn to_text(&self) -> String {
        let mut terms = Vec::new();
        for (name, parameter) in TERMS {
            let Some(value) = self.get(parameter) else { continue };
            match (name, value.parse()) {
                ("state", _) => {}
                ("older" | "newer", Ok(age)) => terms.push(term(&format_duration(age), name)),
                ("label", _) => {
                    let labels = self.labels().into_iter();
                    terms.extend(labels.map(|(key, value)| term(&format!("{key}={value}"), name)));
                }
                _ => terms.push(term(value, name)),
            }
        }
        terms.join(" ")
    }

    /// Returns the `filter` of `POST /v1/tasks/change`, or `None` if that cannot select the same tasks.
    pub(crate) fn to_json(&self) -> Option<String> {
        let field = |(name, value): (&&str, &String)| {
            let value = match *name {
                "payload" => return None,
                "unique" if self.get("queue").is_none() => return None,
                "labels" => json!(parse_labels(value).ok()?),
                "min_age_ms" | "max_age_ms" => json!(value.parse::<u64>().ok()?),
                _ => json!(value),
            };
            Some(((*name).to_owned(), value))
        };
        let fields = self.0.iter().map(field).collect::<Option<_>>()?;
        (!self.0.is_empty()).then(|| Value::Object(fields).to_string())
    }

    fn labels(&self) -> BTreeMap<String, String> {
        self.get("labels").and_then(|labels| parse_labels(labels).ok()).unwrap_or_default()
    }
}

/// Returns the terms of a result of [`Filter::to_json`].
pub(crate) fn of_json(json: &str) -> String {
    let fields: BTreeMap<String, Value> = serde_json::from_str(json).unwrap_or_default();
    let text =
        |value: &Value| match serde_json::from_value::<BTreeMap<String, String>>(value.clone()) {
            Ok(labels) => format_labels(&labels),
            Err(_) => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
        };
    let filter = Filter(
        TERMS.iter().filter_map(|(_, name)| Some((*name, text(fields.get(*name)?)))).collect(),
    );
    let state = filter.get("state").map(|state| term(state, "state"));
    state.into_iter().chain([filter.to_text()]).collect::<Vec<_>>().join(" ")
}

/// Writes a term. A value with spaces or other special characters becomes a JSON string.
pub(crate) fn term(value: &str, name: &str) -> String {
    let is_special = |it: char| it.is_whitespace() || it.is_control();
    match value.starts_with('"') || value.contains(is_special) {
        true => format!("{name}:{}", json!(value)),
        false => format!("{name}:{value}"),
    }
}

pub(crate) fn has_terms(text: &str) -> bool {
    words(text).iter().any(|(name, _)| !name.is_empty())
}

/// Splits a text into the names and values of its terms. Other words have an empty name.
fn words(text: &str) -> Vec<(&str, String)> {
    let (mut words, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() {
        let named = |(name, _)| Some((name, rest.strip_prefix(name)?.strip_prefix(':')?));
        let (name, start) = TERMS.into_iter().find_map(named).unwrap_or(("", rest));
        let label = || {
            let (key, value) =
                start.split_once('=').filter(|it| name == "label" && !it.0.contains(' '))?;
            quoted(value).map(|(value, after)| (format!("{key}={value}"), after))
        };
        let (value, after) = quoted(start).or_else(label).unwrap_or_else(|| {
            let (value, after) = start.split_once(char::is_whitespace).unwrap_or((start, ""));
            (value.to_owned(), after)
        });
        words.push((name, value));
        rest = after.trim_start();
    }
    words
}

/// Returns the JSON string with which a text begins, and the rest. The string must end the word, so
/// that a piece of a payload such as `"id":7` stays as it is.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let value = text.starts_with('"').then(|| strings.next())??.ok()?;
    let rest = &text[strings.byte_offset()..];
    rest.chars().next().is_none_or(char::is_whitespace).then_some((value, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Filter, String> {
        Filter::parse(&[("text".to_owned(), text.to_owned())].into())
    }

    #[test]
    fn terms_become_parameters_and_other_words_are_searched_in_payloads() {
        let filter = parse(r#" queue:mail "id":7 error:"no such" older:2m http://a label:a=b,c"#);
        assert_eq!(
            filter.expect("the terms are valid").to_query(),
            "&error=no%20such&labels=a%3Db%2C%2Cc&min_age_ms=120000\
             &payload=%22id%22%3A7%20http%3A%2F%2Fa&queue=mail"
        );
    }

    #[test]
    fn the_text_of_a_filter_reads_the_same() {
        let text =
            r#"type:app:send key:"\"a\nb" label:a=b label:"c=d e" newer:1h payload:"state:x y""#;
        let filter = parse(text).expect("the terms are valid");
        assert_eq!(filter.to_text(), text);
        assert_eq!((filter.get("key"), filter.get("state")), (Some("\"a\nb"), None));
    }

    #[test]
    fn a_change_has_all_filters_or_is_not_offered() {
        let json = |text| parse(text).expect("the terms are valid").to_json();
        let expected = r#"{"labels":{"a":"b"},"min_age_ms":1000,"state":"dead"}"#;
        assert_eq!(json("state:dead label:a=b older:1s").as_deref(), Some(expected));
        assert_eq!((json("state:dead ada"), json("")), (None, None));
    }

    #[test]
    fn times_are_in_utc_unless_they_have_an_offset_and_labels_can_be_quoted() {
        let filter = parse(r#"since:2027-02-01 until:2027-02-01T09:00+01:00 label:to="a b""#);
        let json = filter.expect("the terms are valid").to_json().expect("it can be changed");
        assert_eq!(
            of_json(&json),
            r#"label:"to=a b" since:2027-02-01T00:00:00.000Z until:2027-02-01T08:00:00.000Z"#
        );
    }

    #[test]
    fn invalid_terms_are_named() {
        for text in ["older:soon", "label:a", "queue:a queue:b"] {
            let name = text.split(':').next().unwrap_or_default();
            assert!(
                parse(text).expect_err("invalid").starts_with(&format!("“{name}:” ")),
                "{text}"
            );
        }
    }
}
