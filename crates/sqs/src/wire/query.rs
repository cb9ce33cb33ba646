//! Converts the numbered parameters of the query protocol to those of the JSON protocol.

use std::collections::BTreeMap;

use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use super::{COLLECTIONS, Collection, Params, VALUES_MAX, too_many_values};
use crate::actions;
use crate::error::{self, Error, Result};

/// Values by their names, such as `Attribute.1.Name`.
type Flat<'a> = BTreeMap<&'a str, String>;

/// Returns the action and its parameters, which can be in the query and in the form.
pub(super) fn read(query: &[u8], form: &[u8], is_for_queue: bool) -> Result<(String, Params)> {
    let (names, values): (Vec<_>, Vec<_>) = pairs(query)?.into_iter().chain(pairs(form)?).unzip();
    let mut flat: Flat<'_> = names.iter().map(String::as_str).zip(values).collect();
    let action = flat.remove("Action").ok_or_else(|| match is_for_queue {
        true => error::NO_OPERATION.with("The request has no action."),
        false => error::MISSING_ACTION.with("Missing Action"),
    })?;
    let is_misplaced = is_for_queue && matches!(action.as_str(), "CreateQueue" | "ListQueues");
    if is_misplaced || !actions::exists(&action) {
        let message = format!("The action {action:.256} is not valid for this endpoint.");
        return Err(error::INVALID_ACTION.with(message));
    }
    let params = Params(members(flat, Some(&action)));
    Ok((action, params))
}

/// Decodes a query or a form.
pub(crate) fn pairs(form: &[u8]) -> Result<Vec<(String, String)>> {
    let decode = |text: &[u8]| {
        let text: Vec<u8> =
            text.iter().map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
        String::from_utf8(percent_decode(&text).collect())
    };
    let mut pairs = Vec::new();
    for pair in form.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
        if pairs.len() == VALUES_MAX {
            return Err(too_many_values());
        }
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        let mut next = || decode(parts.next().unwrap_or_default());
        let name = next().map_err(|_| error::MALFORMED_QUERY.with("A name is not UTF-8."))?;
        pairs.push((name, next().map_err(|_| Error::invalid_contents())?));
    }
    Ok(pairs)
}

/// Builds a structure. Only the request itself has an `action`, so entries cannot be nested.
fn members(flat: Flat<'_>, action: Option<&str>) -> Map<String, Value> {
    let mut members = Map::new();
    let mut collections: BTreeMap<usize, BTreeMap<u64, Flat<'_>>> = BTreeMap::new();
    for (name, value) in flat {
        let (first, rest) = name.split_once('.').unwrap_or((name, ""));
        let is_item = |collection: &Collection| match collection.item.strip_prefix('*') {
            Some(suffix) => action.is_some() && first.strip_suffix(suffix) == action,
            // `QueueUrl` is an item only in results.
            None => collection.item == first && first != "QueueUrl",
        };
        let Some(collection) = COLLECTIONS.iter().position(is_item) else {
            // Some clients send an empty list as its name without a value.
            if !COLLECTIONS.iter().any(|collection| collection.name == name) {
                members.insert(name.to_owned(), value.into());
            }
            continue;
        };
        // A single item needs no number.
        let (number, member) = rest.split_once('.').unwrap_or((rest, ""));
        let (number, member) = number.parse().map_or((0, rest), |number| (number, member));
        collections.entry(collection).or_default().entry(number).or_default().insert(member, value);
    }
    for (index, items) in collections {
        let Collection { name, key, .. } = COLLECTIONS[index];
        let value = match key {
            Some(key) => items.into_values().map(|item| pair(item, key)).collect(),
            None => {
                let is_entry = action.is_some() && name == "Entries";
                let item = |mut item: Flat<'_>| match is_entry {
                    true => self::members(item, None).into(),
                    false => Value::from(item.remove("").unwrap_or_default()),
                };
                items.into_values().map(item).collect()
            }
        };
        members.insert(name.to_owned(), value);
    }
    members
}

/// Returns the key of an item of a map, and its value: a text, or a structure of texts.
fn pair(mut item: Flat<'_>, key: &str) -> (String, Value) {
    let key = item.remove(key).unwrap_or_default();
    let text = item.remove("Value").unwrap_or_default();
    let member =
        |(name, text): (&str, String)| Some((name.strip_prefix("Value.")?.into(), text.into()));
    let members: Map<String, Value> = item.into_iter().filter_map(member).collect();
    (key, if members.is_empty() { text.into() } else { members.into() })
}
