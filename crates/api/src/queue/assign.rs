use std::fmt;

use ferry_types::limits::LABEL_KEY_BYTES_MAX;
use schemars::JsonSchema;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::InvalidField;

/// The rule by which tasks are assigned to registered workers. They can always dequeue tasks as
/// well.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = AssignPolicy::Pull))]
pub enum AssignPolicy {
    /// No tasks are assigned. Workers must dequeue them.
    #[default]
    Pull,
    /// Each task is assigned to the worker with the lowest load.
    LeastLoaded,
    /// Each task is assigned to the worker whose free capacity exceeds its needs by the least. This
    /// keeps capacity free for large tasks.
    BestFit,
    /// Tasks are spread evenly over the values that workers have for this label.
    Spread(#[schemars(length(min = 1, max = LABEL_KEY_BYTES_MAX))] String),
}

impl AssignPolicy {
    /// Checks the length of the label.
    ///
    /// # Errors
    /// If the label is empty or too long.
    pub fn check(&self) -> Result<(), InvalidField> {
        let Self::Spread(label) = self else { return Ok(()) };
        InvalidField::check_text("assign.spread", label, LABEL_KEY_BYTES_MAX)
    }
}

impl<'de> Deserialize<'de> for AssignPolicy {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(PolicyVisitor)
    }
}

/// Reads a policy. With a derived enum, two fields would be reported as malformed JSON, and other
/// error messages would mention variants.
struct PolicyVisitor;

#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    Spread,
}

impl<'de> Visitor<'de> for PolicyVisitor {
    type Value = AssignPolicy;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(r#""pull", "least_loaded", "best_fit" or {"spread": "a worker's label"}"#)
    }

    fn visit_str<E: Error>(self, word: &str) -> Result<AssignPolicy, E> {
        match word {
            "pull" => Ok(AssignPolicy::Pull),
            "least_loaded" => Ok(AssignPolicy::LeastLoaded),
            "best_fit" => Ok(AssignPolicy::BestFit),
            _ => Err(E::invalid_value(Unexpected::Str(word), &self)),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<AssignPolicy, A::Error> {
        let mut label = None;
        while let Some(Field::Spread) = map.next_key()? {
            if label.replace(map.next_value()?).is_some() {
                return Err(A::Error::duplicate_field("spread"));
            }
        }
        label.map(AssignPolicy::Spread).ok_or_else(|| A::Error::missing_field("spread"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_is_a_word_or_an_object_with_a_label() {
        let read = |json| serde_json::from_str::<AssignPolicy>(json);
        for (json, policy) in [
            (r#""pull""#, AssignPolicy::Pull),
            (r#""least_loaded""#, AssignPolicy::LeastLoaded),
            (r#""best_fit""#, AssignPolicy::BestFit),
            (r#"{"spread":"zone"}"#, AssignPolicy::Spread("zone".into())),
        ] {
            assert_eq!(read(json).expect("valid"), policy);
            assert_eq!(serde_json::to_string(&policy).expect("has a JSON form"), json);
        }
        for json in [r#""spread""#, r#""push""#, r#"{"spread":1}"#, r#"{"pull":"a"}"#, "[]", "{}"] {
            assert!(read(json).is_err(), "{json}");
        }
        let error =
            |label: String| AssignPolicy::Spread(label).check().expect_err("the label is invalid");
        assert_eq!(error(String::new()).to_string(), "`assign.spread` must not be empty");
        assert!(error("x".repeat(129)).to_string().contains("at most 128 bytes"));
    }
}
