//! Describes a rejected field by the label and the unit that the user sees.

use ferry_types::values::{format_duration, format_size};

/// Beginning of the name of a field that contains the label of another one.
pub(super) const PREFIX: char = '@';

/// Replaces the names of fields in a message, such as `` `ttl_ms` ``, by their labels.
pub(super) fn with_labels(detail: &str, fields: &[(String, String)]) -> String {
    let Some((name, rest)) = detail.strip_prefix('`').and_then(|rest| rest.split_once("` ")) else {
        return detail.to_owned();
    };
    let Some((label, kind)) = find(name, fields) else { return detail.to_owned() };
    let range = match kind {
        "duration" => range_with_unit(rest, format_duration),
        "size" => range_with_unit(rest, format_size),
        _ => None,
    };
    let mut rest = range.unwrap_or_else(|| rest.replace("or null for", "or empty for"));
    // Only one more name, because the rest can also contain the text of the user.
    if let Some(other) = rest.split('`').nth(1)
        && let Some((label, _)) = find(other, fields)
    {
        rest = rest.replacen(&format!("`{other}`"), &format!("“{label}”"), 1);
    }
    format!("“{label}” {rest}")
}

/// Returns the name with which a message begins.
pub(super) fn first_name(detail: &str) -> Option<&str> {
    Some(detail.strip_prefix('`')?.split_once('`')?.0)
}

/// Returns the name, with its type, of the labelled field that sets a field of the request.
pub(super) fn form_field<'a>(name: &str, fields: &'a [(String, String)]) -> Option<&'a str> {
    labelled(name, fields).map(|(field, _)| field)
}

/// Returns the label and the type of a field.
fn find<'a>(name: &str, fields: &'a [(String, String)]) -> Option<(&'a str, &'a str)> {
    let (field, label) = labelled(name, fields)?;
    Some((label, field.split_once(':').map_or("", |(_, kind)| kind.trim_end_matches('?'))))
}

fn labelled<'a>(name: &str, fields: &'a [(String, String)]) -> Option<(&'a str, &'a str)> {
    let name = name.strip_suffix(".per_second").unwrap_or(name);
    fields.iter().find_map(|(field, label)| {
        let field = field.strip_prefix(PREFIX)?;
        (field.split(':').next() == Some(name)).then_some((field, label.as_str()))
    })
}

/// Rewrites the message of the API about an integer that is out of range.
fn range_with_unit(detail: &str, format: fn(u64) -> String) -> Option<String> {
    let (min, rest) = detail.strip_prefix("must be an integer from ")?.split_once(" to ")?;
    let (max, value) = rest.split_once(", not ")?;
    let [min, max, value] = [min, max, value].map(|number| number.parse().ok().map(format));
    Some(format!("must be from {} to {}, not {}", min?, max?, value?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_the_api_get_labels_and_units() {
        let fields = [("@ttl_ms:duration?", "Time to live"), ("@rate:rate", "Rate"), ("a:b", "A")];
        let fields = fields.map(|(name, label)| (name.to_owned(), label.to_owned()));
        for (detail, expected) in [
            (
                "`ttl_ms` must be an integer from 1 to 31536000000, not 34560000000",
                "“Time to live” must be from 1ms to 365d, not 400d",
            ),
            ("`rate.per_second` or `ttl_ms` is required", "“Rate” or “Time to live” is required"),
            ("`a` is wrong", "`a` is wrong"),
        ] {
            assert_eq!(with_labels(detail, &fields), expected);
        }
    }
}
