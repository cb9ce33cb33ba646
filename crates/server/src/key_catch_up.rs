//! Lets a node learn of API keys that were created after the last entry that it has applied.

use std::time::Duration;

use ferry_replica::Replica;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::response::ApiError;

/// Minimum interval at which a node catches up with the leader because of unknown API keys.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
/// Time limit for catching up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Catches up with the leader for unknown API keys. Requests with invalid keys share the attempts,
/// so they cannot overload the leader.
#[derive(Default)]
pub(crate) struct CatchUp {
    /// Start of the last successful attempt.
    last: Mutex<Option<Instant>>,
}

impl CatchUp {
    pub(crate) async fn run(&self, replica: &Replica) -> Result<(), ApiError> {
        let received_at = Instant::now();
        let mut last = self.last.lock().await;
        if last.is_some_and(|started_at| started_at >= received_at) {
            return Ok(());
        }
        if let Some(started_at) = *last {
            sleep_until(started_at + CATCH_UP_INTERVAL).await;
        }
        let started_at = Instant::now();
        replica.linearize(CATCH_UP_TIMEOUT).await?;
        *last = Some(started_at);
        Ok(())
    }
}
