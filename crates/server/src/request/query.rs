use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::str::FromStr;

use ferry_api::{Code, Problem};
use ferry_core::command::Annotation;

use super::suggest;
use crate::response::ApiError;

/// Grammar of queue names in error messages about query parameters.
pub(crate) const NAME_GRAMMAR: &str = "a name of 1 to 80 characters: A-Z a-z 0-9 . _ -";

/// The query parameters of a request, decoded.
#[derive(Debug, Default)]
pub(crate) struct Query(BTreeMap<String, String>);

impl Query {
    /// Parses `a=b&c=d`. Each parameter may be present once.
    pub(crate) fn parse(text: &str) -> Result<Self, ApiError> {
        let mut parameters = BTreeMap::new();
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            match parameters.entry(name.into_owned()) {
                Entry::Vacant(entry) => entry.insert(value.into_owned()),
                Entry::Occupied(entry) => {
                    return Err(ApiError::invalid(entry.key(), "must be sent only once"));
                }
            };
        }
        Ok(Self(parameters))
    }

    /// Rejects parameters other than `names`.
    pub(crate) fn allow(&self, names: &[&str]) -> Result<(), ApiError> {
        let Some(unknown) = self.0.keys().find(|name| !names.contains(&name.as_str())) else {
            return Ok(());
        };
        let hint = match suggest(unknown, names.iter().copied()) {
            Some(name) => format!("did you mean {name}?"),
            None if names.is_empty() => "this route has no parameters".to_owned(),
            None => format!("use one of {}", names.join(", ")),
        };
        let detail = format!("unknown query parameter {unknown:?}; {hint}");
        let problem = Problem::new(Code::UnknownField, detail);
        Err(Problem { field: Some(unknown.clone()), ..problem }.into())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the parsed value of a parameter. `allowed` describes valid values.
    pub(crate) fn parsed<T: FromStr>(
        &self,
        name: &str,
        allowed: &str,
    ) -> Result<Option<T>, ApiError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        match text.parse() {
            Ok(value) => Ok(Some(value)),
            Err(_) => Err(ApiError::invalid(name, format!("must be {allowed}"))),
        }
    }

    pub(crate) fn flag(&self, name: &str, default: bool) -> Result<bool, ApiError> {
        Ok(self.parsed(name, "true or false")?.unwrap_or(default))
    }

    pub(crate) fn if_annotation(&self) -> Result<Option<Box<Annotation>>, ApiError> {
        let Some(text) = self.get("if_annotation") else { return Ok(None) };
        let (name, value) = text
            .split_once('=')
            .ok_or_else(|| ApiError::invalid("if_annotation", "must be NAME=VALUE"))?;
        Ok(Some(Box::new(Annotation { name: name.into(), value: value.into() })))
    }

    /// Returns all parameters except `names` as strings, in an order that does not depend on the
    /// URL.
    pub(crate) fn canonical_without(&self, names: &[&str]) -> String {
        let kept = self.0.iter().filter(|(name, _)| !names.contains(&name.as_str()));
        kept.map(|(name, value)| format!("{name}={value}\n")).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn parameters_are_decoded_and_unknown_ones_rejected() {
        let query = Query::parse("state=ready&type=a%20b+c&empty").expect("the query is valid");
        assert_eq!(query.get("type"), Some("a b c"));
        assert_eq!(query.get("empty"), Some(""));
        assert!(query.allow(&["state", "type", "empty"]).is_ok());
        assert!(query.allow(&["state", "type"]).is_err());
        assert!(query.allow(&[]).is_err() && Query::default().allow(&[]).is_ok());
        assert_eq!(query.canonical_without(&["type"]), "empty=\nstate=ready\n");
    }

    #[test]
    fn a_repeated_parameter_is_rejected() {
        assert!(Query::parse("a=1&a=2").is_err());
    }

    #[test]
    fn parsing_time_is_not_quadratic() {
        let text: String = (0..500_000).map(|number| format!("{number}&")).collect();
        let started = Instant::now();
        assert!(Query::parse(&text).is_ok());
        assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
    }
}
