//! Remembers the IP addresses of the host names of other nodes.
//!
//! The name server may fail together with the leader, and one that does not answer takes seconds. A
//! connection therefore uses the last addresses at once, and the name is looked up in the
//! background. A lookup cannot be cancelled, so one that is late gets another beside it.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use tokio::net::TcpStream;
use tokio::sync::watch;

/// Time after which a lookup is late. The system itself can wait for 20 seconds or more.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of running lookups of one name. Each has a thread.
const LOOKUPS_MAX: usize = 32;

/// The names by `host:port`. Like the name server, they belong to the whole process.
static NAMES: Mutex<BTreeMap<String, Name>> = Mutex::new(BTreeMap::new());

/// The last addresses of a name. An error means that it has never had any, and `None` that it is
/// being looked up.
type Addresses = Option<Result<Vec<SocketAddr>, String>>;

#[derive(Default)]
struct Name {
    addresses: watch::Sender<Addresses>,
    /// The start times of the running lookups, oldest first.
    lookups: Vec<Instant>,
    /// True if the last lookup has failed, which is logged only once.
    has_failed: bool,
}

/// Connects to `host:port`. Starts again if the name gets other addresses in the meantime.
pub(super) async fn connect(address: &str) -> io::Result<TcpStream> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let mut updates = look_up(address);
    loop {
        let addresses =
            updates.borrow_and_update().clone().transpose().map_err(io::Error::other)?;
        let attempt = async {
            let Some(addresses) = addresses else { return std::future::pending().await };
            TcpStream::connect(&addresses[..]).await
        };
        tokio::select! {
            result = attempt => return result,
            _ = updates.changed() => {}
        }
    }
}

/// Looks up a name that has no addresses yet, so that they are known when they are needed.
pub(in crate::peer) fn prepare(address: &str) {
    let has_addresses = |name: &Name| matches!(*name.addresses.borrow(), Some(Ok(_)));
    let is_known = names().get(address).is_some_and(has_addresses);
    if !is_known && address.parse::<SocketAddr>().is_err() {
        look_up(address);
    }
}

/// Starts a lookup, unless one is running that is not late.
fn look_up(address: &str) -> watch::Receiver<Addresses> {
    let mut names = names();
    let name = names.entry(address.to_owned()).or_default();
    let are_all_late = name.lookups.last().is_none_or(|start| start.elapsed() >= PATIENCE);
    if are_all_late && name.lookups.len() < LOOKUPS_MAX {
        let start = Instant::now();
        name.lookups.push(start);
        name.addresses.send_if_modified(|known| known.take_if(|known| known.is_err()).is_some());
        let owned = address.to_owned();
        // A runtime would wait for its blocking threads when the node stops.
        let thread = thread::Builder::new().name("lookup".into()).spawn(move || {
            let found = owned.to_socket_addrs().map(Iterator::collect);
            self::names().entry(owned.clone()).or_default().record(&owned, start, found);
        });
        if let Err(error) = thread {
            name.record(address, start, Err(error));
        }
    }
    name.addresses.subscribe()
}

impl Name {
    fn record(&mut self, address: &str, start: Instant, found: io::Result<Vec<SocketAddr>>) {
        if let Err(error) = &found
            && !self.has_failed
        {
            tracing::warn!(address, %error, "cannot resolve the name of another node");
        }
        self.lookups.retain(|running| *running != start);
        self.has_failed = found.is_err();
        let found = found.map_err(|error| error.to_string());
        self.addresses.send_if_modified(|known| {
            let is_news = known.as_ref().is_none_or(|known| found.is_ok() && *known != found);
            if is_news {
                *known = Some(found);
            }
            is_news
        });
    }
}

fn names() -> MutexGuard<'static, BTreeMap<String, Name>> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}
