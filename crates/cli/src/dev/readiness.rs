//! Decides when a local cluster can be used.

use std::time::{Duration, Instant};

use ferry_client::{Client, Error};
use ferry_local_cluster::is_ready;

use crate::failure::Failure;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A node that was removed from its cluster, for example, never gets ready.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until all nodes are ready, and returns their URLs.
pub(super) async fn wait(urls: Vec<String>) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + TIMEOUT;
    for url in &urls {
        let client = Client::builder().server(url).build()?;
        while !(is_ready(url).await && has_final_level(&client).await) {
            if Instant::now() > deadline {
                return Err(Failure::new(format!(
                    "{url} is not ready after {TIMEOUT:?}; see its log"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(urls)
}

/// A new cluster begins at the lowest format level, and behaves like an old release for a moment.
async fn has_final_level(client: &Client) -> bool {
    match client.cluster().await {
        Ok(status) => {
            let common = status.nodes.iter().map(|node| node.format_level_max).min().flatten();
            common.is_some() && status.format_level >= common
        }
        // A cluster that requires an API key does not show its level.
        Err(error) => matches!(error, Error::Refused(_)),
    }
}
