//! Waits for conditions with a timeout. No other test code may sleep.

use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Default time limit for a condition. Long enough for a cluster on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Polls `probe` until it returns a value. Panics after `timeout` with the message "waited 30s for
/// `what`".
pub async fn for_value<T>(
    what: &str,
    timeout: Duration,
    mut probe: impl AsyncFnMut() -> Option<T>,
) -> T {
    let begin = Instant::now();
    loop {
        if let Some(value) = probe().await {
            return value;
        }
        assert!(begin.elapsed() < timeout, "waited {timeout:?} for {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a condition is true. Panics after [`TIMEOUT`].
pub async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    for_value(what, TIMEOUT, async || condition().await.then_some(())).await;
}

/// Calls `check` repeatedly during `span`, and panics if it returns an error.
pub async fn holds(what: &str, span: Duration, mut check: impl AsyncFnMut() -> Result<(), String>) {
    let begin = Instant::now();
    while begin.elapsed() < span {
        if let Err(reason) = check().await {
            panic!("the check of {what} failed after {:?}: {reason}", begin.elapsed());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Simulates a task that takes this long.
pub async fn work(span: Duration) {
    tokio::time::sleep(span).await;
}
