use std::time::Duration;

use bytes::Bytes;
use ferry_api::routes;

use crate::call::Call;
use crate::{Cause, Client, Error};

/// Time without any data after which a backup counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The bytes of a backup, as a node sends them.
#[derive(Debug)]
pub struct Backup {
    response: reqwest::Response,
}

impl Client {
    /// Begins a backup of the cluster on one node. With
    /// [stale reads](crate::ClientBuilder::stale_reads), the node needs no leader.
    ///
    /// # Errors
    /// The errors of [`Request::send`](crate::Request::send).
    pub async fn backup(&self) -> Result<Backup, Error> {
        let stale = ("consistency".to_owned(), "stale".to_owned());
        let query = self.shared.has_stale_reads.then_some(stale).into_iter().collect();
        let call = Call { query, ..self.call(routes::GET_BACKUP, None) };
        Ok(Backup { response: call.open(&self.shared).await?.0 })
    }
}

impl Backup {
    /// Returns the next bytes, or `None` at the end of the response. Cancel-safe.
    ///
    /// # Errors
    /// The connection is lost, so the backup is incomplete.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let message = match tokio::time::timeout(SILENCE_MAX, self.response.chunk()).await {
            Ok(Ok(chunk)) => return Ok(chunk),
            Ok(Err(_)) => "the backup was interrupted".to_owned(),
            Err(_elapsed) => format!("no data for {} seconds", SILENCE_MAX.as_secs()),
        };
        let url = self.response.url().origin().ascii_serialization();
        Err(Error::Unanswered { cause: Cause::Connection { url, message } })
    }
}
