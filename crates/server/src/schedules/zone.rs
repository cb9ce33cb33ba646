//! Time zones of the IANA database.
//!
//! The operating system's database takes precedence, because it receives updates. The database in
//! the binary is the fallback. Nodes may have different versions: only the leader calculates the
//! firings, and the other nodes read their times from the log.

use ferry_api::InvalidField;
use jiff::tz::{TimeZone, TimeZoneDatabase};

use crate::request::suggest;

/// Common abbreviations that are not names of the database, and the zones that use them.
const ABBREVIATIONS: [(&[&str], &str); 8] = [
    (&["PST", "PDT", "PT"], "America/Los_Angeles"),
    (&["MDT", "MT"], "America/Denver"),
    (&["CST", "CDT", "CT"], "America/Chicago"),
    (&["EDT", "ET"], "America/New_York"),
    (&["BST"], "Europe/London"),
    (&["CEST"], "Europe/Berlin"),
    (&["IST"], "Asia/Kolkata, Europe/Dublin or Asia/Jerusalem"),
    (&["JST"], "Asia/Tokyo"),
];

/// Finds a time zone by its name, ignoring case.
pub(super) fn find_zone(name: &str) -> Result<TimeZone, InvalidField> {
    let bundled = TimeZoneDatabase::bundled();
    let found = jiff::tz::db().get(name).or_else(|_| bundled.get(name));
    // Files such as `localtime`, which are not zones of the database, begin with a lower-case
    // letter.
    let is_named = |zone: &TimeZone| {
        zone.iana_name().is_some_and(|name| name.starts_with(|c: char| c.is_ascii_uppercase()))
    };
    found.ok().filter(is_named).ok_or_else(|| unknown_zone(name, &bundled))
}

/// Returns the error for an unknown name, with the position of the first character that matches no
/// zone.
fn unknown_zone(name: &str, bundled: &TimeZoneDatabase) -> InvalidField {
    let names: Vec<String> = bundled.available().map(|name| name.as_str().to_owned()).collect();
    let shared = |known: &String| {
        let pairs = known.chars().zip(name.chars());
        pairs.take_while(|(one, other)| one.eq_ignore_ascii_case(other)).count()
    };
    let position = names.iter().map(shared).max().unwrap_or(0) + 1;
    let hint = match intended(name, &names) {
        Some(name) => format!("; did you mean {name}?"),
        None => ", for example Europe/Berlin".to_owned(),
    };
    let detail = format!("must be a time zone of the IANA database{hint}");
    InvalidField::new("timezone", format!("{detail} (character {position})")).at(position)
}

/// Returns the zone that the user may mean. A similar spelling counts only for places: `EST` is not
/// a correction of `PST`, and `UTC` is not one of `UTC+1`.
fn intended<'a>(name: &str, names: &'a [String]) -> Option<&'a str> {
    let upper = name.to_ascii_uppercase();
    if let Some((_, zones)) = ABBREVIATIONS.iter().find(|(short, _)| short.contains(&&*upper)) {
        return Some(zones);
    }
    let city = name.rsplit('/').next()?.replace(' ', "_");
    let places = names.iter().map(String::as_str);
    let places = places.filter(|known| known.contains('/') && !known.starts_with("Etc/"));
    let is_city =
        |known: &&str| known.rsplit('/').next().is_some_and(|it| it.eq_ignore_ascii_case(&city));
    places.clone().find(is_city).or_else(|| suggest(name, places).filter(|_| name.contains('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_time_zones_are_accepted() {
        let name = |name: &str| find_zone(name).ok()?.iana_name().map(str::to_owned);
        assert_eq!(name("europe/berlin").as_deref(), Some("Europe/Berlin"));
        assert_eq!(name("UTC").as_deref(), Some("UTC"));
        for other in ["", "localtime", "posixrules", "../../etc/passwd", "Mars/Olympus", "+01:00"] {
            assert_eq!(name(other), None, "{other}");
        }
    }

    #[test]
    fn the_error_for_an_unknown_zone_has_a_position() {
        let error = |name: &str| find_zone(name).expect_err("the zone does not exist");
        let typo = error("Europe/Berlln");
        assert_eq!(typo.position, Some(12));
        assert_eq!(
            typo.to_string(),
            "`timezone` must be a time zone of the IANA database; did you mean Europe/Berlin? (character 12)"
        );
        assert_eq!(error("").position, Some(1));
        for (name, hint) in [
            ("PST", "did you mean America/Los_Angeles?"),
            ("ist", "did you mean Asia/Kolkata, "),
            ("new york", "did you mean America/New_York?"),
            ("KST", "for example"),
            ("UTC+1", "for example"),
        ] {
            assert!(error(name).to_string().contains(hint), "{}", error(name));
        }
    }
}
