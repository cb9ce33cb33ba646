//! Protects the API from web pages in the browsers of its users.
//!
//! 1. DNS rebinding: a page makes its own host name resolve to this node, then reads and writes
//!    like a page of the same origin. `Host` must therefore be an IP address, `localhost`, the name
//!    of a node or a name in `http_hosts`.
//! 2. Cross-site requests: a page sends requests without reading the responses. Browsers mark these
//!    requests with a header.

use std::net::IpAddr;

use ferry_api::Code;
use ferry_dashboard::Dashboard;
use ferry_replica::Bootstrap;
use ferry_types::NodeAddress;
use hyper::header::{HOST, HeaderName, ORIGIN};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Request};

use crate::config::Config;
use crate::response::ApiError;

const SEC_FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");
const SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Host names that clients may use besides IP addresses and `localhost`.
pub(crate) struct Hosts(Vec<String>);

impl Hosts {
    pub(crate) fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        Self(names.into_iter().map(str::to_owned).collect())
    }

    /// Accepts `http_hosts` and the host names of the configured nodes.
    pub(crate) fn from_config(config: &Config) -> Self {
        let members = match &config.bootstrap {
            Bootstrap::Members(members) => members.values().collect(),
            Bootstrap::Join => Vec::new(),
        };
        let advertised = members.into_iter().chain([&config.address]).map(host_in_url);
        Self::new(advertised.chain(config.http_hosts.iter().map(String::as_str)))
    }

    /// Rejects a request that a page of another site may have sent. The host names of `members`,
    /// the current members of the cluster, are allowed.
    pub(crate) fn check<B>(
        &self,
        request: &Request<B>,
        members: impl Fn() -> Vec<NodeAddress>,
    ) -> Result<(), ApiError> {
        let authority = request.uri().authority().map(|authority| authority.as_str());
        let host = request.headers().get(HOST).map(|host| host.to_str().unwrap_or_default());
        let is_accepted = |authority| {
            let name = host_in(authority);
            self.has(name) || members().iter().any(|node| is_equal(host_in_url(node), name))
        };
        if !authority.into_iter().chain(host).all(is_accepted) {
            let detail = "the host name is not allowed; use the node's IP address or add the name to \
                          http_hosts in its configuration";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        if is_cross_site(request.headers(), authority.or(host)) && !is_link_to_page(request) {
            let detail = "web pages of other sites may not use this API; serve the page and the \
                          API from the same origin with a proxy";
            return Err(ApiError::new(Code::Forbidden, detail));
        }
        Ok(())
    }

    fn has(&self, name: &str) -> bool {
        name.parse::<IpAddr>().is_ok()
            || is_equal(name, "localhost")
            || self.0.iter().any(|known| is_equal(known, name))
    }
}

fn is_equal(left: &str, right: &str) -> bool {
    left.eq_ignore_ascii_case(right)
}

/// Returns true if a browser sent the request on behalf of another site's page. `Origin` decides if
/// there is no `Sec-Fetch-Site`: old browsers never send that header, and newer ones omit it over
/// plain HTTP, except to their own machine.
fn is_cross_site(headers: &HeaderMap, authority: Option<&str>) -> bool {
    if let Some(site) = headers.get(SEC_FETCH_SITE) {
        return site != "same-origin" && site != "none";
    }
    let Some(origin) = headers.get(ORIGIN) else { return false };
    let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    !matches!((origin, authority), (Some((_, origin)), Some(own)) if is_equal(origin, own))
}

/// Returns true if the user has followed a link to a page of the dashboard, for example in a chat.
/// The other site cannot read the page, and pages change nothing.
fn is_link_to_page<B>(request: &Request<B>) -> bool {
    let is = |name: HeaderName, expected| {
        request.headers().get(name).is_some_and(|value| value == expected)
    };
    request.method() == Method::GET
        && is(SEC_FETCH_MODE, "navigate")
        && is(SEC_FETCH_DEST, "document")
        && Dashboard::has(request.uri().path())
        && !ferry_sqs::is_sqs(request.method(), request.uri(), request.headers())
}

/// Returns true if the client uses TLS, to this node or to a proxy. Clients that forge the headers
/// only affect their own responses.
pub(crate) fn uses_tls(request: &Parts, has_certificates: bool) -> bool {
    let says_https = |name| {
        let scheme = request.headers.get(name).and_then(|value| value.as_bytes().get(..5));
        scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"))
    };
    has_certificates || says_https("x-forwarded-proto") || says_https("origin")
}

/// Returns the scheme and the host under which the client knows this node.
pub(crate) fn origin(request: &Parts, has_certificates: bool) -> Option<String> {
    let scheme = if uses_tls(request, has_certificates) { "https" } else { "http" };
    let host = request.headers.get(HOST).and_then(|host| host.to_str().ok());
    Some(format!("{scheme}://{}", host.or(request.uri.authority().map(|host| host.as_str()))?))
}

/// Removes the port, and the brackets around an IPv6 address.
fn host_in(authority: &str) -> &str {
    let end = match authority.strip_prefix('[') {
        Some(address) => return address.split(']').next().unwrap_or_default(),
        None => authority.find(':').unwrap_or(authority.len()),
    };
    &authority[..end]
}

fn host_in_url(node: &NodeAddress) -> &str {
    host_in(node.http.split_once("://").map_or("", |(_, authority)| authority))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(uri: &str, headers: &[(&str, &str)]) -> bool {
        let hosts = Hosts::new(["node-1", "queue.example.com"]);
        let joined = NodeAddress { http: "http://node-4:7101".into(), peer: "node-4:7201".into() };
        let mut request = Request::builder().uri(uri);
        for &(name, value) in headers {
            request = request.header(name, value);
        }
        let request = request.body(()).expect("the request is well-formed");
        hosts.check(&request, || vec![joined.clone()]).is_ok()
    }

    #[test]
    fn only_configured_host_names_and_ip_addresses_are_accepted() {
        for (host, expected) in [
            ("127.0.0.1:7101", true),
            ("192.168.1.7", true),
            ("[::1]:7101", true),
            ("LocalHost:7101", true),
            ("node-1:7101", true),
            ("Node-1", true),
            ("queue.example.com", true),
            // The host of a node that was added to the cluster later.
            ("node-4:7101", true),
            ("evil.example", false),
            ("evil.example:7101", false),
            ("127.0.0.1.evil.example", false),
            ("localhost.evil.example:7101", false),
            ("node-1@evil.example", false),
            ("", false),
        ] {
            assert_eq!(is_accepted("/livez", &[("host", host)]), expected, "{host}");
            if !host.is_empty() {
                // HTTP/2 sends the name as `:authority`.
                assert_eq!(is_accepted(&format!("http://{host}/livez"), &[]), expected, "{host}");
            }
        }
        assert!(!is_accepted("http://evil.example/livez", &[("host", "node-1")]));
        assert!(
            is_accepted("/livez", &[]),
            "HTTP/1.0 requires no Host, and browsers always send it"
        );
    }

    #[test]
    fn links_from_other_sites_lead_only_to_pages() {
        let link = [("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")];
        for (path, target, expected) in [
            ("/queues/mail", "document", true),
            ("/queues/mail", "iframe", false),
            ("/v1/queues/mail", "document", false),
        ] {
            let headers = [&link[..], &[("sec-fetch-dest", target)]].concat();
            assert_eq!(is_accepted(path, &headers), expected, "{path} in {target}");
        }
    }

    #[test]
    fn requests_from_other_sites_are_rejected() {
        for (name, value, expected) in [
            ("sec-fetch-site", "cross-site", false),
            ("sec-fetch-site", "same-site", false),
            ("sec-fetch-site", "same-origin", true),
            ("sec-fetch-site", "none", true),
            ("origin", "https://evil.example", false),
            ("origin", "http://localhost:3000", false),
            ("origin", "null", false),
            ("origin", "http://localhost:7101", true),
            ("origin", "https://LOCALHOST:7101", true),
        ] {
            let headers = [("host", "localhost:7101"), (name, value)];
            assert_eq!(is_accepted("/v1/queues", &headers), expected, "{name}: {value}");
        }
    }
}
