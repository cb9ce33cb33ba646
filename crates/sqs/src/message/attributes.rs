//! The attributes of a message: their rules, their size and their MD5.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};

use crate::error::{self, Error, Result};
use crate::text;
use crate::wire::Params;

pub(crate) const TRACE_HEADER: &str = "AWSTraceHeader";
/// Letters with accents, which AWS accepts in names although it does not document them.
const LATIN: RangeInclusive<char> = '\u{c0}'..='\u{17f}';
const ATTRIBUTES_MAX: usize = 10;
/// Maximum length of a name or a type.
const NAME_LENGTH_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Attributes(BTreeMap<String, Attribute>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attribute {
    data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    /// In base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
}

impl Attributes {
    /// Reads and checks `MessageAttributes`.
    pub(crate) fn read(params: &mut Params) -> Result<Self> {
        let given = params.entry_map("MessageAttributes")?;
        if given.len() > ATTRIBUTES_MAX {
            return Err(error::INVALID_VALUE.with(format!(
                "Number of message attributes [{}] exceeds the allowed maximum [{ATTRIBUTES_MAX}].",
                given.len()
            )));
        }
        let read = |(name, params): (String, Params)| {
            check_name(&name)?;
            Attribute::read(&format!("Message (user) attribute '{name}'"), params)
                .map(|it| (name, it))
        };
        given.into_iter().map(read).collect::<Result<_>>().map(Self)
    }

    /// Reads and checks `MessageSystemAttributes`.
    pub(crate) fn read_system(params: &mut Params) -> Result<Self> {
        let read = |(name, params): (String, Params)| {
            let subject = format!("Message system attribute '{name:.256}'");
            let attribute = Attribute::read(&subject, params)?;
            match name == TRACE_HEADER && attribute.data_type == "String" {
                true => Ok((name, attribute)),
                false => Err(error::INVALID_VALUE.with(format!("{subject} is invalid."))),
            }
        };
        let given = params.entry_map("MessageSystemAttributes")?;
        given.into_iter().map(read).collect::<Result<_>>().map(Self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.string_value.as_deref()
    }

    pub(crate) fn size(&self) -> usize {
        let size =
            |(name, it): (&String, &Attribute)| name.len() + it.data_type.len() + it.value().len();
        self.0.iter().map(size).sum()
    }

    /// Keeps the attributes that a receive asks for: `All`, `.*`, names, and prefixes before `.*`.
    pub(crate) fn select(&mut self, patterns: &[String]) {
        let matches = |name: &str, pattern: &str| match pattern.strip_suffix(".*") {
            Some(prefix) => name.starts_with(prefix),
            None => pattern == name || pattern == "All" || pattern == "*",
        };
        self.0.retain(|name, _| patterns.iter().any(|pattern| matches(name, pattern)));
    }

    /// Returns the digest that SDKs verify, unless there are no attributes.
    pub(crate) fn md5(&self) -> Option<String> {
        let mut bytes = Vec::new();
        let add = |bytes: &mut Vec<u8>, part: &[u8]| {
            bytes.extend(u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
            bytes.extend(part);
        };
        for (name, attribute) in &self.0 {
            add(&mut bytes, name.as_bytes());
            add(&mut bytes, attribute.data_type.as_bytes());
            bytes.push(if attribute.string_value.is_some() { 1 } else { 2 });
            add(&mut bytes, &attribute.value());
        }
        (!self.is_empty()).then(|| text::md5(&bytes))
    }
}

impl Attribute {
    /// `subject` names the attribute in errors.
    fn read(subject: &str, mut params: Params) -> Result<Self> {
        let invalid = |rule: &str| error::INVALID_VALUE.with(format!("{subject} {rule}."));
        let data_type = params.text("DataType")?.filter(|name| !name.is_empty());
        let data_type =
            data_type.ok_or_else(|| invalid("must contain a non-empty attribute type"))?;
        let base = data_type.split('.').next().unwrap_or_default();
        let is_valid =
            data_type.chars().count() <= NAME_LENGTH_MAX && data_type.chars().all(text::is_allowed);
        if !is_valid || !matches!(base, "String" | "Number" | "Binary") {
            return Err(error::INVALID_VALUE.with(format!(
                "The type of m{} is invalid. You must use only the following supported type \
                 prefixes: Binary, Number, String.",
                &subject[1..]
            )));
        }
        let is_binary = base == "Binary";
        let value = params.text(if is_binary { "BinaryValue" } else { "StringValue" })?;
        let value = value.filter(|value| !value.is_empty());
        let value = value
            .ok_or_else(|| invalid(&format!("must contain a non-empty value of type '{base}'")))?;
        match base {
            "Binary" if BASE64_STANDARD.decode(&value).is_err() => {
                Err(invalid("must be in base64"))
            }
            "Number" if !is_number(&value) => Err(invalid("must be a number of up to 38 digits")),
            _ if !value.chars().all(text::is_allowed) => {
                Err(invalid("contains invalid characters"))
            }
            "Binary" => Ok(Self { data_type, string_value: None, binary_value: Some(value) }),
            _ => Ok(Self { data_type, string_value: Some(value), binary_value: None }),
        }
    }

    fn value(&self) -> Vec<u8> {
        let decoded = || BASE64_STANDARD.decode(self.binary_value.as_ref()?).ok();
        self.string_value.clone().map(String::into_bytes).or_else(decoded).unwrap_or_default()
    }
}

fn is_number(text: &str) -> bool {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    let digits = mantissa.trim_matches(|it| !matches!(it, '1'..='9')).matches(char::is_numeric);
    let in_range = |number: f64| number == 0.0 || (1e-128..=1e126).contains(&number.abs());
    digits.count() <= 38 && text.parse().is_ok_and(in_range)
}

fn check_name(name: &str) -> Result<(), Error> {
    let lower = name.to_ascii_lowercase();
    let is_valid = |it: char| {
        (it.is_alphanumeric() && (it.is_ascii() || LATIN.contains(&it))) || "_.-".contains(it)
    };
    let rule = if name.is_empty() || name.len() > NAME_LENGTH_MAX {
        "must have 1 to 256 characters"
    } else if !name.chars().all(is_valid) {
        "can contain only alphanumeric characters, hyphens, underscores and periods"
    } else if lower.starts_with("aws.") || lower.starts_with("amazon.") {
        "cannot begin with 'AWS.' or 'Amazon.'"
    } else if name.split('.').any(str::is_empty) {
        "cannot begin or end with a period, or have two in a row"
    } else {
        return Ok(());
    };
    Err(error::INVALID_VALUE.with(format!("Message (user) attribute name '{name:.256}' {rule}.")))
}
