//! The pool of connections, and the order in which the addresses of a name are tried.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ferry_tls::rustls::ClientConfig;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::time::Instant;

use crate::process::Process;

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
    resolver: Arc<InTurns>,
}

/// Begins each connection with the next address, because a frozen node still accepts connections.
#[derive(Debug, Default)]
struct InTurns(AtomicUsize);

impl Connections {
    pub(super) fn new(
        tls: ClientConfig,
        user_agent: String,
        connect_timeout: Duration,
    ) -> reqwest::Result<Self> {
        let settings = Settings { tls, user_agent, connect_timeout, resolver: Arc::default() };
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
            .dns_resolver(self.resolver.clone())
            .connect_timeout(self.connect_timeout)
            .tcp_keepalive(Duration::from_secs(15))
            .build()?;
        Ok(Pool { client, created_at: Instant::now(), process: Process::current() })
    }
}

impl Resolve for InTurns {
    fn resolve(&self, name: Name) -> Resolving {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            let mut addresses: Vec<_> =
                tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            // A name server may rotate them too.
            addresses.sort_unstable();
            let first = turn % addresses.len().max(1);
            addresses.rotate_left(first);
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
