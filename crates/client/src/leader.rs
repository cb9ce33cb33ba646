//! Finds the leader among the known servers, so that no other node has to forward the requests.

use std::sync::Arc;
use std::time::Duration;

use ferry_api::{headers, routes};
use reqwest::Response;

use crate::client::Shared;

/// Time that a node has to tell its id.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Looks for the node that has processed a write, unless it is known already. No call waits for
/// the search, because a server may be down.
pub(crate) fn follow(shared: &Arc<Shared>, response: &Response) {
    // Stale reads should stay on the node that the program has chosen.
    if !shared.has_stale_reads
        && response.status().is_success()
        && let Some(leader) = node(response)
        && shared.servers.note_leader(leader)
    {
        tokio::spawn(find(shared.clone(), leader));
    }
}

async fn find(shared: Arc<Shared>, leader: u64) {
    let (servers, first) = (&shared.servers, shared.servers.preferred());
    for index in (first..first + servers.count()).map(|it| it % servers.count()) {
        if shared.lookout.is_lost(index) {
            continue;
        }
        let mut url = servers.get(index).url.clone();
        url.set_path(routes::LIVEZ.path);
        let response = shared.http.get().get(url).timeout(PROBE_TIMEOUT).send().await;
        if response.is_ok_and(|response| node(&response) == Some(leader)) {
            shared.lookout.identify(index, Some(leader));
            return servers.prefer_leader(index, leader);
        }
    }
}

pub(crate) fn node(response: &Response) -> Option<u64> {
    response.headers().get(headers::FERRY_NODE)?.to_str().ok()?.parse().ok()
}
