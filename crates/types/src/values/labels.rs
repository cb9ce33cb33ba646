use std::collections::BTreeMap;

use super::InvalidValue;
use crate::limits::LABELS_MAX;

/// Parses labels of the form `name=value,name=value`. Two commas stand for a comma in a label.
///
/// # Errors
/// A label has no `=`, or there are too many.
pub fn parse_labels(text: &str) -> Result<BTreeMap<String, String>, InvalidValue> {
    const FORM: &str = "must be name=value, separated by commas; double a comma within a label, \
                        as in city=Paris,,Texas";
    let mut labels = BTreeMap::new();
    let mut characters = text.chars().peekable();
    let mut label = String::new();
    let mut count = 0;
    loop {
        let next = characters.next();
        if let Some(character) = next
            && (character != ',' || characters.next_if_eq(&',').is_some())
        {
            label.push(character);
            continue;
        }
        let (name, value) = label.split_once('=').ok_or_else(|| InvalidValue::new(FORM))?;
        labels.insert(name.to_owned(), value.to_owned());
        count += 1;
        if count > LABELS_MAX {
            return Err(InvalidValue::new(format!("must have at most {LABELS_MAX} labels")));
        }
        if next.is_none() {
            return Ok(labels);
        }
        label.clear();
    }
}

/// Formats labels for [`parse_labels`].
pub fn format_labels(labels: &BTreeMap<String, String>) -> String {
    let labels = labels.iter().map(|(name, value)| format!("{name}={value}").replace(',', ",,"));
    labels.collect::<Vec<_>>().join(",")
}
