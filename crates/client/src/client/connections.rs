//! The pool of connections, and the order in which the addresses of a name are tried.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferry_tls::rustls::ClientConfig;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::process::Process;

/// Time after which the last addresses replace a lookup. A small part of the shortest session.
const PATIENCE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Connections {
    settings: Settings,
    current: Mutex<Pool>,
}

#[derive(Debug)]
struct Pool {
    client: reqwest::Client,
    created_at: Instant,
    process: Process,
}

#[derive(Debug)]
struct Settings {
    tls: ClientConfig,
    user_agent: String,
    connect_timeout: Duration,
    names: Arc<Names>,
}

/// The part of a resolver that outlasts its pool.
#[derive(Debug, Default)]
struct Names {
    turn: AtomicUsize,
    /// The last addresses of each name.
    found: Mutex<BTreeMap<String, Vec<SocketAddr>>>,
}

/// Resolves names on its own threads, because jobs can use up the blocking threads of the runtime.
/// Begins each connection with the next address, because a frozen node still accepts connections.
struct Resolver {
    names: Arc<Names>,
    /// The last lookup of each name.
    lookups: Mutex<BTreeMap<String, Lookup>>,
}

type Lookup = watch::Receiver<Option<Result<(), Arc<io::Error>>>>;

impl Connections {
    pub(super) fn new(
        tls: ClientConfig,
        user_agent: String,
        connect_timeout: Duration,
    ) -> reqwest::Result<Self> {
        let settings = Settings { tls, user_agent, connect_timeout, names: Arc::default() };
        Ok(Self { current: Mutex::new(settings.pool()?), settings })
    }

    pub(crate) fn get(&self) -> reqwest::Client {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.process != Process::current() {
            let own = self.settings.pool().expect("these settings have made a pool before");
            // Dropping the pool could shut down the connections of the parent.
            std::mem::forget(std::mem::replace(&mut *current, own));
        }
        current.client.clone()
    }

    /// Stops using the connections from before a failed attempt, which may all be dead.
    pub(crate) fn renew(&self, attempt_start: Instant) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.created_at <= attempt_start
            && let Ok(pool) = self.settings.pool()
        {
            *current = pool;
        }
    }
}

impl Settings {
    fn pool(&self) -> reqwest::Result<Pool> {
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(self.tls.clone())
            .user_agent(&self.user_agent)
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .dns_resolver(Arc::new(Resolver {
                names: self.names.clone(),
                lookups: Mutex::default(),
            }))
            .connect_timeout(self.connect_timeout)
            .tcp_keepalive(Duration::from_secs(15))
            .build()?;
        Ok(Pool { client, created_at: Instant::now(), process: Process::current() })
    }
}

impl Names {
    fn found(&self) -> MutexGuard<'_, BTreeMap<String, Vec<SocketAddr>>> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Resolver {
    /// Joins a running lookup or starts one, so that a slow name server occupies few threads.
    fn look_up(&self, name: String) -> io::Result<Lookup> {
        let mut lookups = self.lookups.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(running) = lookups.get(&name).filter(|it| it.borrow().is_none()) {
            return Ok(running.clone());
        }
        let (result, lookup) = watch::channel(None);
        let (host, names) = ((name.clone(), 0), self.names.clone());
        std::thread::Builder::new().name("ferry-resolver".into()).spawn(move || {
            let found = host.to_socket_addrs().map_err(Arc::new);
            result
                .send_replace(Some(found.map(|it| _ = names.found().insert(host.0, it.collect()))));
        })?;
        lookups.insert(name, lookup.clone());
        Ok(lookup)
    }
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let names = self.names.clone();
        let turn = names.turn.fetch_add(1, Ordering::Relaxed);
        let lookup = self.look_up(name.as_str().into());
        Box::pin(async move {
            let mut lookup = lookup?;
            if names.found().contains_key(name.as_str()) {
                _ = tokio::time::timeout(PATIENCE, lookup.wait_for(Option::is_some)).await;
            } else {
                lookup.wait_for(Option::is_some).await?.clone().transpose()?;
            }
            let mut addresses = names.found()[name.as_str()].clone();
            // A name server may rotate them too.
            addresses.sort_unstable();
            let first = turn % addresses.len().max(1);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
