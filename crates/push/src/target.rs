//! The URL of the target. Any part but its origin may be a secret.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use ferry_api::TaskDocument;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use reqwest::Url;

/// The placeholders, as a parsed path contains them.
const QUEUE: &str = "%7Bqueue%7D";
const TYPE: &str = "%7Btype%7D";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Length from which a segment of the path may be a token.
const TOKEN_BYTES_MIN: usize = 12;

pub(crate) struct Target(Url);

impl Target {
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        let invalid = |rule: &str| format!("the URL is invalid: {rule}");
        let scheme = text.trim().split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
        if !matches!(scheme.as_deref(), Some("http" | "https")) {
            return Err(invalid("it must begin with http:// or https://"));
        }
        let url = Url::parse(text).map_err(|error| invalid(&error.to_string()))?;
        let placeholders = url.path().matches(QUEUE).count() + url.path().matches(TYPE).count();
        match text.matches('{').count() == placeholders {
            true => Ok(Self(url)),
            false => {
                Err(invalid("the only placeholders are {queue} and {type}, and only in the path"))
            }
        }
    }

    pub(crate) fn origin(&self) -> String {
        self.0.origin().ascii_serialization()
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Returns the parts that must not reach an error, even if a response quotes them.
    pub(crate) fn secrets(&self) -> Vec<String> {
        let values = self
            .0
            .query()
            .into_iter()
            .flat_map(|query| query.split('&'))
            .map(|pair| pair.split_once('=').map_or(pair, |it| it.1));
        let segments = self.0.path().split('/').filter(|segment| segment.len() >= TOKEN_BYTES_MIN);
        let (user, password) = (self.0.username(), self.0.password().unwrap_or_default());
        let decode = |part| percent_decode_str(part).decode_utf8_lossy().into_owned();
        let basic = BASE64_STANDARD_NO_PAD.encode(format!("{}:{}", decode(user), decode(password)));
        let parts =
            self.0.query().into_iter().chain(values).chain(segments).chain([user, password]);
        parts.flat_map(|part| [part.into(), decode(part)]).chain([basic]).collect()
    }

    /// # Errors
    /// The task would leave its place in the path.
    pub(crate) fn url_of(&self, task: &TaskDocument) -> Result<Url, String> {
        let mut url = self.0.clone();
        let task_type = task.task_type.as_deref().unwrap_or_default();
        for (placeholder, name, value) in
            [(QUEUE, "queue", task.queue.as_str()), (TYPE, "type", task_type)]
        {
            if !self.0.path().contains(placeholder) {
                continue;
            }
            if value.is_empty() {
                return Err(format!("the task has no {name}, which the URL needs"));
            }
            // Some proxies decode a path before they resolve its dots.
            if value.split(['/', '\\', ';']).any(|part| matches!(part, "." | "..")) {
                return Err(format!(
                    "the {name} of the task has . or .. as a part, so it cannot be in a URL"
                ));
            }
            url.set_path(
                &url.path().replace(placeholder, &utf8_percent_encode(value, RESERVED).to_string()),
            );
        }
        Ok(url)
    }
}
