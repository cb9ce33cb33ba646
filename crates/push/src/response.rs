//! Reads the response of the target with bounded memory, and interprets its content.

use std::time::{Duration, SystemTime};

use ferry_api::{
    AckRequest, Envelope, InvalidField, NackRequest, ReleaseRequest, Report, StartOver, Wake,
    payload_check,
};
use ferry_client::worker::{Outcome, RunningTask};
use ferry_types::limits::{ERROR_BYTES_MAX, PAYLOAD_BYTES_MAX};
use reqwest::StatusCode;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, LOCATION, RETRY_AFTER};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

const ACTION: &str = "ferry-action";
/// The part of a body that is searched for markup.
const PAGE_START_BYTES: usize = 4_096;
/// Enough for the largest result, and a report with as much output.
const BODY_BYTES_MAX: usize = 2 * PAYLOAD_BYTES_MAX + (128 << 10);
/// Time for the body of a failure, which only explains its status.
const ERROR_BODY_TIME: Duration = Duration::from_secs(2);
/// Number of bytes of a body that an error quotes.
const QUOTED_BYTES_MAX: usize = 1_000;
/// A shorter text is no secret, and replacing it would garble an error.
const SECRET_BYTES_MIN: usize = 6;
/// Nesting of a result that leaves three levels for the request around it.
const RESULT_DEPTH_MAX: usize = 61;
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// Returns true for a sealed value. Nothing from a response may be readable in a task with such a payload.
pub(crate) fn is_sealed(value: Option<&RawValue>) -> bool {
    value.and_then(|it| Envelope::of_json(it.get().as_bytes())?.key).is_some()
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    headers: HeaderMap,
    /// The body, or its beginning.
    body: Vec<u8>,
    /// True if the connection has ended before the body.
    is_cut: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Release {
    delay_ms: Option<u64>,
    wake: Option<Wake>,
    start_over: Option<StartOver>,
    report: Option<Report>,
}

impl Release {
    fn outcome(self, task: &RunningTask) -> Result<Outcome, InvalidField> {
        let (delay_ms, wake) = (self.delay_ms.unwrap_or(0), self.wake);
        let release = ReleaseRequest { delay_ms, wake, ..ReleaseRequest::default() }.check()?;
        if let Some(start_over) = self.start_over {
            start_over.check(release)?;
            return Ok(task.start_over(start_over));
        }
        let delay = Duration::from_millis(delay_ms);
        let timeout = (delay_ms > 0).then_some(delay);
        Ok(wake.map_or_else(|| task.snooze(delay), |wake| task.suspend(timeout, wake)))
    }
}

impl Response {
    pub(crate) async fn read(mut response: reqwest::Response) -> reqwest::Result<Self> {
        let (status, headers, mut body) =
            (response.status(), std::mem::take(response.headers_mut()), Vec::new());
        let mut read = async |limit| {
            while body.len() <= limit
                && let Some(chunk) = response.chunk().await?
            {
                body.extend_from_slice(&chunk);
            }
            reqwest::Result::Ok(())
        };
        let mut is_cut = false;
        match status.is_success() {
            true if headers.contains_key(ACTION) => read(BODY_BYTES_MAX).await?,
            true => is_cut = read(BODY_BYTES_MAX).await.is_err(),
            false => _ = tokio::time::timeout(ERROR_BODY_TIME, read(ERROR_BYTES_MAX)).await,
        }
        Ok(Self { status, headers, body, is_cut })
    }

    pub(crate) fn has_action(&self) -> bool {
        self.headers.contains_key(ACTION)
    }

    /// Returns the outcome of a 2xx response.
    ///
    /// # Errors
    /// Its action is invalid.
    pub(crate) fn outcome(&self, task: &RunningTask) -> Result<Outcome, String> {
        let Some(action) = self.headers.get(ACTION) else { return Ok(self.plain_outcome(task)) };
        let text = |invalid: InvalidField| invalid.to_string();
        let (report, outcome) = match action.as_bytes().to_ascii_lowercase().as_slice() {
            b"ack" => {
                let AckRequest { result, report, .. } = self.parse()?;
                (report, Outcome::Done(AckRequest { result, ..AckRequest::default() }))
            }
            b"nack" => {
                let mut nack = self.parse::<NackRequest>()?;
                (nack.report.take(), Outcome::Failed(nack.check().map_err(text)?))
            }
            b"release" => {
                let mut release = self.parse::<Release>()?;
                (release.report.take(), release.outcome(task).map_err(text)?)
            }
            _ => return Err("it must be ack, nack or release".into()),
        };
        let mut report = report.unwrap_or_default();
        let (progress, log) = (report.progress.take(), std::mem::take(&mut report.log));
        match report.check() {
            Ok(rest) => task.adopt_output(rest),
            Err(invalid) => task.log(invalid.to_string()),
        }
        log.into_iter().for_each(|line| task.log(line));
        if let Some(Err(error)) = progress.map(|it| task.progress(&it)) {
            task.log(error.to_string());
        }
        Ok(outcome)
    }

    /// Returns true for a web page, such as that of a login or of a catch-all route.
    pub(crate) fn is_page(&self) -> bool {
        let start = self.body[..self.body.len().min(PAGE_START_BYTES)].to_ascii_lowercase();
        let start = start.trim_ascii_start();
        // Frameworks also give that type to a plain `OK`.
        let has_markup = start.contains(&b'<') || self.headers.contains_key(CONTENT_ENCODING);
        start.starts_with(b"<!doctype html")
            || start.starts_with(b"<html")
            || self.has_type("html") && has_markup
    }

    fn has_type(&self, part: &str) -> bool {
        let kind = self.headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        kind.is_some_and(|it| it.to_ascii_lowercase().contains(part))
    }

    /// Only a body that is not meant as JSON may be dropped.
    fn plain_outcome(&self, task: &RunningTask) -> Outcome {
        let result = match self.result() {
            Ok(Some(result)) if is_sealed(task.payload.as_deref()) && !is_sealed(Some(&result)) => {
                task.log("the response was dropped, and is not the result: it is not sealed");
                None
            }
            Ok(result) => result,
            Err(reason) if self.has_type("json") => {
                let error =
                    Some(format!("the JSON of the response cannot be the result: {reason}"));
                return Outcome::Failed(NackRequest {
                    error,
                    dead: !self.is_cut,
                    ..NackRequest::default()
                });
            }
            Err(reason) => {
                task.log(format!("the response was dropped, and is not the result: {reason}"));
                None
            }
        };
        Outcome::Done(AckRequest { result, ..AckRequest::default() })
    }

    fn parse<T: DeserializeOwned>(&self) -> Result<T, String> {
        match self.body.trim_ascii() {
            _ if self.body.len() > BODY_BYTES_MAX => Err("the body is too large".into()),
            [] => serde_json::from_str("{}").map_err(|error| error.to_string()),
            body @ [b'{', ..] => serde_json::from_slice(body).map_err(|error| error.to_string()),
            _ => Err("the body must be a JSON object".into()),
        }
    }

    fn result(&self) -> Result<Option<Box<RawValue>>, String> {
        let body = self.body.trim_ascii();
        if body.len() > PAYLOAD_BYTES_MAX || self.body.len() > BODY_BYTES_MAX {
            return Err(format!("it has more than {PAYLOAD_BYTES_MAX} bytes"));
        }
        if self.is_cut {
            return Err("the connection has ended before it".into());
        }
        if body.is_empty() {
            return Ok(None);
        }
        let result: Box<RawValue> = serde_json::from_slice(body).map_err(|_| "it is not JSON")?;
        payload_check::check_json(result.get(), RESULT_DEPTH_MAX).map(|()| Some(result))
    }

    /// Describes a failure. Everyone who can read the task sees this.
    pub(crate) fn error(&self, secrets: &[String]) -> String {
        let mut detail = match self.headers.get(LOCATION).filter(|_| self.status.is_redirection()) {
            Some(location) => {
                let location = String::from_utf8_lossy(location.as_bytes());
                format!("redirects to {}", location.split(['?', '#']).next().unwrap_or_default())
            }
            None => String::from_utf8_lossy(self.body.trim_ascii()).into_owned(),
        };
        for secret in secrets.iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN) {
            detail = detail.replace(secret, "***");
        }
        detail.truncate(detail.floor_char_boundary(QUOTED_BYTES_MAX));
        format!("HTTP {}\n{detail}", self.status.as_u16()).trim_end().into()
    }

    /// Returns `None` for a time that has passed, because a retry without a backoff would spin.
    pub(crate) fn retry_after_ms(&self) -> Option<u64> {
        let text = self.headers.get(RETRY_AFTER)?.to_str().ok()?;
        let delay = match text.parse::<f64>() {
            Ok(seconds) => Duration::from_millis((seconds * 1_000.0) as u64),
            Err(_) => {
                httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok()?
            }
        };
        u64::try_from(delay.min(RETRY_AFTER_MAX).as_millis()).ok().filter(|delay| *delay > 0)
    }
}
