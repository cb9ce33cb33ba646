//! Recognises the released Rust clients, which cannot read some responses of this version.
//!
//! Up to release 0.1.0, the Rust client and the `ferry` command send no `User-Agent`. Their requests
//! do not show their release, so the operator lists those of 0.0.2 in `legacy_clients`.

use std::net::IpAddr;

use ferry_api::headers::FERRY_TIMEOUT_MS;
use ferry_types::ApiKeyName;
use hyper::header::{ACCEPT, USER_AGENT};

use super::ApiRequest;
use crate::shares::Client;

/// A list of API keys and addresses, or `*` for all clients.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClientList {
    has_all: bool,
    clients: Vec<Client>,
}

impl ClientList {
    /// Parses items that are separated by commas. Returns `None` if one is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut list = Self::default();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            if item == "*" {
                list.has_all = true;
            } else if let Ok(address) = item.parse::<IpAddr>() {
                list.clients.push(Client::at(address));
            } else {
                let name: ApiKeyName = item.parse().ok()?;
                list.clients.push(Client::ApiKey(name.as_str().into()));
            }
        }
        Some(list)
    }

    fn has_sender_of(&self, request: &ApiRequest) -> bool {
        let is_sender = |client: &Client| match client {
            Client::Address(address) => request.address == Some(*address),
            Client::ApiKey(name) => request.caller.name() == &**name,
        };
        self.has_all || self.clients.iter().any(is_sender)
    }
}

impl ApiRequest {
    /// Returns true if a Rust client up to release 0.1.0 has sent the request to this node. The
    /// packages for Python and Node.js of that time send a `User-Agent`, or no `Accept`.
    pub(crate) fn is_from_unnamed_rust_client(&self) -> bool {
        self.forwarded.is_none()
            && !self.headers.contains_key(USER_AGENT)
            && self.headers.contains_key(FERRY_TIMEOUT_MS)
            && self.headers.get(ACCEPT).is_some_and(|accepted| accepted == "*/*")
    }

    /// Returns true if the sender counts as a Rust client of release 0.0.2. The node that has
    /// received the request decides, because it alone sees all headers.
    pub(crate) fn is_legacy(&self, legacy_clients: &ClientList) -> bool {
        match &self.forwarded {
            Some(forwarded) => forwarded.is_legacy,
            None => legacy_clients.has_sender_of(self) && self.is_from_unnamed_rust_client(),
        }
    }
}
