//! The commands that connect a cluster to a web application or a database.

mod push;
mod relay;

use ferry_types::limits::DELAY_MAX;
pub(crate) use push::Push;
pub(crate) use relay::Relay;

/// Parses a duration of at least `MIN` milliseconds that a node would accept.
fn duration<const MIN: u64>(text: &str) -> Result<u64, String> {
    let is_valid = |millis: &u64| (MIN..=DELAY_MAX.as_secs() * 1_000).contains(millis);
    Some(crate::arguments::duration(text)?)
        .filter(is_valid)
        .ok_or_else(|| format!("must be from {MIN}ms to ten years"))
}
