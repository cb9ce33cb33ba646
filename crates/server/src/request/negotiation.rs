//! Content negotiation: the headers `Accept` and `Prefer`.

use std::num::IntErrorKind;
use std::time::Duration;

use ferry_api::Code;
use ferry_api::headers::PREFER;
use ferry_types::limits::RESULT_WAIT_MAX;
use hyper::HeaderMap;
use hyper::header::ACCEPT;

use crate::response::ApiError;

/// Returns true if `Accept` allows `media_type` but not `default`.
pub(crate) fn prefers(headers: &HeaderMap, media_type: &str, default: &str) -> bool {
    let ranges = accepted_ranges(headers);
    !ranges.is_empty() && accepts(&ranges, media_type) && !accepts(&ranges, default)
}

/// Rejects a request whose `Accept` allows none of `media_types`.
pub(crate) fn check_accept(headers: &HeaderMap, media_types: &[&str]) -> Result<(), ApiError> {
    let ranges = accepted_ranges(headers);
    if ranges.is_empty() || media_types.iter().any(|media_type| accepts(&ranges, media_type)) {
        return Ok(());
    }
    let media_types = media_types.join(" or ");
    let detail =
        format!("this route returns only {media_types}; send an Accept header that allows it");
    Err(ApiError::new(Code::NotAcceptable, detail))
}

fn accepted_ranges(headers: &HeaderMap) -> Vec<&str> {
    let values = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let ranges = values.flat_map(|text| text.split(',')).map(str::trim);
    ranges.filter(|range| !range.is_empty()).collect()
}

/// The most specific range decides: `*/*, text/html;q=0` accepts everything except HTML.
fn accepts(ranges: &[&str], media_type: &str) -> bool {
    let main_type = media_type.split('/').next().unwrap_or(media_type);
    let main_range = format!("{main_type}/*");
    let matching = ranges.iter().filter_map(|range| {
        let (name, parameters) = range.split_once(';').unwrap_or((range, ""));
        let name = name.trim();
        let generality = [media_type, main_range.as_str(), "*/*"]
            .iter()
            .position(|known| name.eq_ignore_ascii_case(known))?;
        Some((generality, !has_zero_weight(parameters)))
    });
    matching.min_by_key(|&(generality, _)| generality).is_some_and(|(_, is_accepted)| is_accepted)
}

fn has_zero_weight(parameters: &str) -> bool {
    let mut weights = parameters.split(';').filter_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        name.trim().eq_ignore_ascii_case("q").then(|| value.trim().parse::<f32>())
    });
    // A malformed weight is ignored.
    weights.next().is_some_and(|weight| weight.is_ok_and(|weight| weight <= 0.0))
}

/// Returns the time in `Prefer: wait=SECONDS` (RFC 7240), reduced to the maximum. If there are
/// several, the first one counts. Other preferences are ignored.
pub(crate) fn preferred_wait(headers: &HeaderMap) -> Result<Option<Duration>, ApiError> {
    let Some(seconds) = preference_for(headers, "wait") else { return Ok(None) };
    match seconds.parse::<u64>() {
        Ok(seconds) => Ok(Some(Duration::from_secs(seconds).min(RESULT_WAIT_MAX))),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Ok(Some(RESULT_WAIT_MAX)),
        Err(_) => Err(ApiError::invalid(PREFER, "must be wait=SECONDS, with a whole number")),
    }
}

/// The form of the response to an enqueue of a single task (RFC 7240).
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Detail {
    Whole,
    WithoutPayload,
    Id,
}

impl Detail {
    pub(crate) fn preferred_in(headers: &HeaderMap) -> Self {
        let is_minimal = |value: &str| value.eq_ignore_ascii_case("minimal");
        match preference_for(headers, ferry_api::headers::ID_ONLY) {
            Some(_) => Self::Id,
            None if preference_for(headers, "return").is_some_and(is_minimal) => {
                Self::WithoutPayload
            }
            None => Self::Whole,
        }
    }

    /// Returns the value of `Preference-Applied`.
    pub(crate) const fn preference(self) -> Option<&'static str> {
        match self {
            Self::Whole => None,
            Self::WithoutPayload => Some(ferry_api::headers::RETURN_MINIMAL),
            Self::Id => Some(ferry_api::headers::ID_ONLY),
        }
    }
}

/// Returns the value of the first preference with a name.
fn preference_for<'a>(headers: &'a HeaderMap, wanted: &str) -> Option<&'a str> {
    let values = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
    let mut preferences = values.flat_map(|text| text.split(',')).map(preference);
    preferences.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
}

/// Splits a preference into its name and value. Removes parameters, spaces and quotes.
fn preference(text: &str) -> (&str, &str) {
    let text = text.split(';').next().unwrap_or(text);
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    (name.trim(), value.trim().trim_matches('"'))
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn the_most_specific_range_decides() {
        for (accept, accepts_json, accepts_text) in [
            ("*/*", true, true),
            ("application/json", true, false),
            ("Application/JSON; charset=utf-8", true, false),
            ("application/*;q=0.1", true, false),
            ("text/html, text/*;q=0.5", false, true),
            ("application/json;q=0", false, false),
            ("*/*, application/json; q=0.000", false, true),
            ("*/*;q=0, application/json", true, false),
            ("image/png", false, false),
        ] {
            let ranges: Vec<&str> = accept.split(',').map(str::trim).collect();
            assert_eq!(accepts(&ranges, "application/json"), accepts_json, "{accept}");
            assert_eq!(accepts(&ranges, "text/plain"), accepts_text, "{accept}");
        }
    }

    #[test]
    fn a_media_type_is_preferred_only_if_the_default_is_not_accepted() {
        for (accept, expected) in [
            ("", false),
            ("*/*", false),
            ("text/event-stream", true),
            ("text/*", true),
            ("application/x-ndjson", false),
            ("text/event-stream, application/x-ndjson", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, accept.parse().expect("the header is valid"));
            let prefers = prefers(&headers, "text/event-stream", "application/x-ndjson");
            assert_eq!(prefers, expected, "{accept}");
        }
    }

    fn wait_seconds(values: &[&'static str]) -> Option<Option<u64>> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(PREFER, HeaderValue::from_static(value));
        }
        Some(preferred_wait(&headers).ok()?.map(|wait| wait.as_secs()))
    }

    #[test]
    fn the_first_preferred_wait_counts() {
        assert_eq!(wait_seconds(&[]), Some(None));
        assert_eq!(wait_seconds(&["respond-async", "return=minimal"]), Some(None));
        assert_eq!(wait_seconds(&["respond-async, WAIT = \"10\"; x=1", "wait=20"]), Some(Some(10)));
        assert_eq!(wait_seconds(&["wait=0"]), Some(Some(0)));
        assert_eq!(wait_seconds(&["wait=60"]), Some(Some(60)));
    }

    #[test]
    fn a_long_wait_is_shortened_and_a_malformed_one_rejected() {
        for value in ["wait=61", "wait=99999999999999999999"] {
            assert_eq!(wait_seconds(&[value]), Some(Some(60)), "{value}");
        }
        for value in ["wait=-1", "wait", "wait=1.5", "wait=soon"] {
            assert_eq!(wait_seconds(&[value]), None, "{value}");
        }
    }
}
