use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ferry_types::limits;
use sha2::{Digest, Sha256};

use super::ApiRequest;
use crate::response::ApiError;

const TAG_BYTES: usize = 8;
/// Parameters that may differ between the pages of a list.
const PAGING_PARAMETERS: [&str; 5] = ["limit", "page_token", "consistency", "min_index", "forward"];

/// The page of a list that a request asks for.
pub(crate) struct Page {
    /// Maximum number of items.
    pub(crate) limit: usize,
    /// Name or id of the last item of the previous page.
    pub(crate) after: Option<String>,
    /// Hash of the path and the filters, so that a token of another list is rejected.
    tag: [u8; TAG_BYTES],
}

impl Page {
    pub(crate) fn parse(request: &ApiRequest) -> Result<Self, ApiError> {
        let max = limits::PAGE_MAX;
        let limit = request.query.parsed("limit", &format!("a number from 1 to {max}"))?;
        let limit = limit.unwrap_or(limits::PAGE_DEFAULT);
        if !(1..=max).contains(&limit) {
            let detail = format!("must be a number from 1 to {max}, not {limit}");
            return Err(ApiError::invalid("limit", detail));
        }
        let filters = request.query.canonical_without(&PAGING_PARAMETERS);
        let tag = tag(request.uri.path(), &filters);
        let token = request.query.get("page_token");
        let after = token.map(|token| decode_token(token, tag)).transpose()?;
        Ok(Self { limit, after, tag })
    }

    /// Truncates `items` to the page. Returns a token for the next page if there were more.
    pub(crate) fn truncate<T>(
        &self,
        items: &mut Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> Option<String> {
        let has_more = items.len() > self.limit;
        items.truncate(self.limit);
        items.last().filter(|_| has_more).map(|last| self.token(name(last)))
    }

    /// Returns the token of the page after the item named `last`.
    pub(crate) fn token(&self, last: &str) -> String {
        BASE64_URL_SAFE_NO_PAD.encode([&self.tag, last.as_bytes()].concat())
    }
}

fn tag(path: &str, filters: &str) -> [u8; TAG_BYTES] {
    let hash = Sha256::new().chain_update(path).chain_update("\n").chain_update(filters).finalize();
    hash[..TAG_BYTES].try_into().expect("a SHA-256 hash has 32 bytes")
}

fn decode_token(token: &str, tag: [u8; TAG_BYTES]) -> Result<String, ApiError> {
    let detail = "must be the next_page_token of a response to the same query";
    let invalid = || ApiError::invalid("page_token", detail);
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(token).map_err(|_| invalid())?;
    let last = bytes.strip_prefix(&tag).ok_or_else(invalid)?;
    String::from_utf8(last.to_vec()).map_err(|_| invalid())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_a_token_only_if_there_are_more_items() {
        let page = Page { limit: 2, after: None, tag: tag("/v1/queues", "") };
        let truncate = |mut items: Vec<&'static str>| {
            let token = page.truncate(&mut items, |item| item);
            (items, token)
        };
        assert_eq!(truncate(vec![]), (vec![], None));
        assert_eq!(truncate(vec!["a", "b"]), (vec!["a", "b"], None));
        assert_eq!(truncate(vec!["a", "b", "c"]), (vec!["a", "b"], Some(page.token("b"))));
    }

    #[test]
    fn a_token_of_another_query_is_rejected() {
        let own = tag("/v1/tasks", "state=ready\n");
        let page = Page { limit: 1, after: None, tag: own };
        let token = page.token("t42");
        assert_eq!(decode_token(&token, own).ok().as_deref(), Some("t42"));
        assert!(decode_token(&token, tag("/v1/tasks", "state=dead\n")).is_err());
        assert!(decode_token(&token, tag("/v1/queues", "state=ready\n")).is_err());
        assert!(decode_token("", own).is_err());
        assert!(decode_token("§", own).is_err());
    }
}
