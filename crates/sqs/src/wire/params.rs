//! The parameters of an action. Each can be taken once.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::{Map, Value};

use crate::error::{self, Error, Result};

#[derive(Debug, Default)]
pub(crate) struct Params(pub(super) Map<String, Value>);

impl Params {
    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>> {
        self.take(name).map(|value| text(name, value)).transpose()
    }

    /// Returns a text that must not be empty.
    pub(crate) fn required(&mut self, name: &str) -> Result<String> {
        self.text(name)?.filter(|text| !text.is_empty()).ok_or_else(|| Error::missing(name))
    }

    /// Returns an integer. `reason` explains the range.
    pub(crate) fn integer(
        &mut self,
        name: &str,
        range: RangeInclusive<u64>,
        reason: &str,
    ) -> Result<Option<u64>> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| Error::invalid(name, text, reason))
    }

    pub(crate) fn texts(&mut self, name: &str) -> Result<Vec<String>> {
        self.list(name)?.into_iter().map(|value| text(name, value)).collect()
    }

    pub(crate) fn text_map(&mut self, name: &str) -> Result<BTreeMap<String, String>> {
        let members = self.take(name).map(|value| members(name, value)).transpose()?;
        let pair = |(key, value)| Ok((key, text(name, value)?));
        members.unwrap_or_default().0.into_iter().map(pair).collect()
    }

    /// Returns a list of structures.
    pub(crate) fn entries(&mut self, name: &str) -> Result<Vec<Self>> {
        self.list(name)?.into_iter().map(|value| members(name, value)).collect()
    }

    /// Returns a map of structures.
    pub(crate) fn entry_map(&mut self, name: &str) -> Result<BTreeMap<String, Self>> {
        let Some(value) = self.take(name) else { return Ok(BTreeMap::new()) };
        let pair = |(key, value)| Ok((key, members(name, value)?));
        members(name, value)?.0.into_iter().map(pair).collect()
    }

    fn list(&mut self, name: &str) -> Result<Vec<Value>> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => Ok(items),
            Some(_) => Err(wrong_type(name)),
        }
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        self.0.get_mut(name).map(Value::take).filter(|value| !value.is_null())
    }
}

/// Accepts numbers and booleans too, because the query protocol has only texts.
fn text(name: &str, value: Value) -> Result<String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => Err(wrong_type(name)),
    }
}

fn members(name: &str, value: Value) -> Result<Params> {
    if let Value::Object(members) = value { Ok(Params(members)) } else { Err(wrong_type(name)) }
}

fn wrong_type(name: &str) -> Error {
    error::SERIALIZATION.with(format!("The parameter {name} has the wrong type."))
}
