use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

const HTTP_PORT: u16 = 7101;
/// Distance from the HTTP port to the port for other nodes, as in `ferry dev`.
const PEER_PORT_OFFSET: u16 = 100;

/// The host name or IP address of a node, with its HTTP port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Host {
    /// An IPv6 address has no brackets.
    name: String,
    http_port: u16,
}

impl Host {
    /// The subject of the certificate.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn http(&self) -> String {
        self.with_port(self.http_port)
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.http())
    }

    pub(super) fn peer(&self) -> String {
        self.with_port(self.peer_port())
    }

    /// Returns the addresses on which the node listens for clients and for other nodes.
    pub(super) fn listen(&self) -> (String, String) {
        let any = match self.name.parse() {
            // Several nodes on one machine can use the same port on different addresses.
            Ok(IpAddr::V4(address)) if address.is_loopback() => return (self.http(), self.peer()),
            Ok(IpAddr::V4(_)) => "0.0.0.0",
            // Includes IPv4. A name can have addresses of either kind.
            Ok(IpAddr::V6(_)) | Err(_) => "[::]",
        };
        (format!("{any}:{}", self.http_port), format!("{any}:{}", self.peer_port()))
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.name == "localhost" || self.name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Returns true if two nodes cannot have these hosts. Another machine can only run one node,
    /// because all of them use the same folders.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let ports_apart = self.http_port.abs_diff(other.http_port);
        let shares_port = ports_apart == 0 || ports_apart == PEER_PORT_OFFSET;
        self.name == other.name && (shares_port || !self.is_loopback())
    }

    fn peer_port(&self) -> u16 {
        self.http_port + PEER_PORT_OFFSET
    }

    fn with_port(&self, port: u16) -> String {
        match self.name.contains(':') {
            true => format!("[{}]:{port}", self.name),
            false => format!("{}:{port}", self.name),
        }
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || "must be a host name or an IP address, optionally with :PORT".to_owned();
        let is_bare_ipv6 = text.parse::<std::net::Ipv6Addr>().is_ok();
        let (name, port) = match text.rsplit_once(':') {
            Some((name, port)) if !is_bare_ipv6 && !text.ends_with(']') => (name, Some(port)),
            Some(_) | None => (text, None),
        };
        let http_port = port.map_or(Ok(HTTP_PORT), str::parse).map_err(|_| invalid())?;
        let name = name.trim_start_matches('[').trim_end_matches(']');
        let is_host = match name.parse::<IpAddr>() {
            Ok(address) => !address.is_unspecified(),
            Err(_) => is_host_name(name),
        };
        if !is_host || !(1..=u16::MAX - PEER_PORT_OFFSET).contains(&http_port) {
            return Err(invalid());
        }
        Ok(Self { name: name.to_ascii_lowercase(), http_port })
    }
}

fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        !label.is_empty()
            && label.bytes().all(is_allowed)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    // A name with a number at its end is a mistyped IP address.
    let last = name.rsplit('.').next().unwrap_or_default();
    name.split('.').all(is_label) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

impl TryFrom<String> for Host {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Host> for String {
    fn from(host: Host) -> Self {
        host.http()
    }
}

impl fmt::Display for Host {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.name)
    }
}

/// A host name or IP address at which clients reach any node, such as that of a load balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Name(String);

impl Name {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn is_address(&self) -> bool {
        self.0.parse::<IpAddr>().is_ok()
    }

    pub(super) fn is_of(&self, host: &Host) -> bool {
        host.name.parse().is_ok_and(|name: Self| name == *self)
    }
}

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => Ok(Self(address.to_string())),
            Err(_) if is_host_name(text) => Ok(Self(text.to_ascii_lowercase())),
            Ok(_) | Err(_) => Err("must be a host name or an IP address, without a port".into()),
        }
    }
}

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> (String, String, String) {
        let host: Host = text.parse().expect("the host is valid");
        (host.url(), host.peer(), host.listen().0)
    }

    #[test]
    fn hosts_are_names_or_addresses_with_an_optional_port() {
        let strings = |a: &str, b: &str, c: &str| (a.to_owned(), b.to_owned(), c.to_owned());
        for (text, expected) in [
            ("db-1", strings("https://db-1:7101", "db-1:7201", "[::]:7101")),
            ("10.0.0.1", strings("https://10.0.0.1:7101", "10.0.0.1:7201", "0.0.0.0:7101")),
            ("127.0.0.2:80", strings("https://127.0.0.2:80", "127.0.0.2:180", "127.0.0.2:80")),
            ("fd00::1", strings("https://[fd00::1]:7101", "[fd00::1]:7201", "[::]:7101")),
            ("[fd00::1]:9", strings("https://[fd00::1]:9", "[fd00::1]:109", "[::]:9")),
        ] {
            assert_eq!(addresses(text), expected, "{text}");
        }
        for text in [
            "",
            ":1",
            "a b",
            "a:x",
            "a:70000",
            "a:65500",
            "http://a",
            "a/b",
            "a..b",
            "-x",
            "x-",
            "a.",
            "10.0.0.999",
            "10.0.1",
            "0.0.0.0",
            "::",
        ] {
            assert!(text.parse::<Host>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_this_machine_runs_several_nodes() {
        let overlap = |a: &str, b: &str| {
            let parse = |text: &str| text.parse::<Host>().expect("the host is valid");
            parse(a).overlaps(&parse(b))
        };
        assert!(overlap("a:7101", "A:7102") && !overlap("a", "b"));
        assert!(!overlap("127.0.0.1", "127.0.0.2") && !overlap("localhost:1", "localhost:2"));
        assert!(overlap("127.0.0.1:7101", "127.0.0.1:7201") && overlap("::1", "[::1]"));
    }
}
