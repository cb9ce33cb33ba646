use std::sync::{Arc, Mutex, PoisonError};

use reqwest::Url;

use crate::outbox::Outbox;
use crate::{Cause, Error};

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) index: usize,
    pub(crate) url: Url,
    pub(crate) outbox: Outbox,
    /// The format level in the last answer of any server.
    pub(crate) level: Arc<Mutex<Option<u32>>>,
}

impl Server {
    fn new((index, url): (usize, Url), level: &Arc<Mutex<Option<u32>>>) -> Arc<Self> {
        Arc::new(Self { index, url, outbox: Outbox::default(), level: level.clone() })
    }

    pub(crate) fn lost(&self) -> Cause {
        Cause::Timeout { url: self.name() }
    }

    /// Returns the URL for messages, without a password.
    pub(crate) fn name(&self) -> String {
        self.url.origin().ascii_serialization()
    }
}

/// URLs of the nodes. Each request is first sent to the leader, or to the node that responded when
/// another one did not.
#[derive(Debug)]
pub(crate) struct Servers {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    servers: Vec<Arc<Server>>,
    /// Index of the server to try first.
    preferred: usize,
    /// Id of the node that has processed the last write.
    leader: Option<u64>,
}

impl Servers {
    /// Parses the URLs given by the user. At least one is required.
    pub(crate) fn new(texts: &[String]) -> Result<Self, Error> {
        let urls: Vec<Url> = texts.iter().map(|text| parse(text)).collect::<Result<_, _>>()?;
        if urls.is_empty() {
            return Err(Error::Invalid("no server URL is given".to_owned()));
        }
        let level = Arc::default();
        let servers = urls.into_iter().enumerate().map(|it| Server::new(it, &level)).collect();
        Ok(Self { state: Mutex::new(State { servers, preferred: 0, leader: None }) })
    }

    pub(crate) fn preferred(&self) -> usize {
        self.lock().preferred
    }

    /// Returns the server with this index, modulo the number of servers.
    pub(crate) fn get(&self, index: usize) -> Arc<Server> {
        let state = self.lock();
        state.servers[index % state.servers.len()].clone()
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().servers.len()
    }

    /// Returns the server that is tried first.
    pub(crate) fn current(&self) -> Arc<Server> {
        self.get(self.preferred())
    }

    /// Prefers a server after others have failed, until the leader is found again.
    pub(crate) fn fail_over(&self, index: usize) {
        let mut state = self.lock();
        let index = index % state.servers.len();
        if std::mem::replace(&mut state.preferred, index) != index {
            state.leader = None;
        }
    }

    /// Makes later calls begin with the next server, if they would begin with this failed one.
    pub(crate) fn skip(&self, index: usize) {
        if self.preferred() == index {
            self.fail_over(index + 1);
        }
    }

    /// Records the id of the leader. Returns true if its server has to be found.
    pub(crate) fn note_leader(&self, leader: u64) -> bool {
        let mut state = self.lock();
        state.servers.len() > 1 && state.leader.replace(leader) != Some(leader)
    }

    /// Prefers the server of a leader, unless there is a newer one.
    pub(crate) fn prefer_leader(&self, index: usize, leader: u64) {
        let mut state = self.lock();
        if state.leader == Some(leader) {
            state.preferred = index % state.servers.len();
        }
    }

    /// Returns true if a server has an `https` URL.
    pub(crate) fn use_tls(&self) -> bool {
        self.lock().servers.iter().any(|server| server.url.scheme() == "https")
    }

    /// Adds new servers. Ignores invalid URLs, because they come from the configuration of the
    /// nodes and not from the caller. Also ignores URLs with a scheme that the caller did not use:
    /// an API key for `https` servers must not be sent in plain text.
    pub(crate) fn add<'a>(&self, texts: impl Iterator<Item = &'a str>) {
        let mut state = self.lock();
        for url in texts.filter_map(|text| parse(text).ok()) {
            let has_known_scheme =
                state.servers.iter().any(|known| known.url.scheme() == url.scheme());
            if has_known_scheme && state.servers.iter().all(|known| known.url != url) {
                let index = state.servers.len();
                let server = Server::new((index, url), &state.servers[0].level);
                state.servers.push(server);
                state.leader = None;
            }
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        // No panic can leave the list in an invalid state.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse(text: &str) -> Result<Url, Error> {
    let url: Option<Url> = text.parse().ok();
    let has_only_host = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.has_host()
            && url.path() == "/"
            && url.query().is_none()
    };
    url.filter(has_only_host).ok_or_else(|| {
        Error::Invalid(format!(
            "the server URL {text:?} must have the form http://host:port or https://host:port"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_server_urls_are_rejected() {
        for text in ["127.0.0.1:7101", "ftp://a", "http://a/v1", "http://a?b", "localhost", ""] {
            let error = Servers::new(&[text.to_owned()]).expect_err("an invalid URL").to_string();
            assert!(error.contains("must have the form http://host:port"), "{text}: {error}");
        }
        assert!(Servers::new(&[]).is_err());
    }

    #[test]
    fn only_new_servers_are_added() {
        let servers = Servers::new(&["http://a:1".to_owned()]).expect("valid");
        servers.add(["http://a:1/", "http://b:2", "https://c:3", "nonsense"].into_iter());
        assert_eq!(servers.count(), 2);
        servers.fail_over(3);
        assert_eq!(servers.current().url.as_str(), "http://b:2/");
    }

    #[test]
    fn servers_without_tls_are_not_added_to_those_with_tls() {
        let servers = Servers::new(&["https://a:1".to_owned()]).expect("valid");
        servers.add(["http://a:1", "https://b:1"].into_iter());
        assert_eq!((servers.count(), servers.use_tls()), (2, true));
        assert_eq!(servers.get(1).url.as_str(), "https://b:1/");
    }
}
