//! The style sheet, the scripts and the icon.

use bytes::Bytes;
use http::Response;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};

/// A file that pages load.
#[derive(Clone, Copy)]
pub(crate) struct Asset {
    path: &'static str,
    media_type: &'static str,
    text: &'static str,
}

macro_rules! asset {
    ($name:literal, $media_type:expr) => {
        Asset {
            path: concat!("/assets/", $name),
            media_type: $media_type,
            text: include_str!(concat!("../assets/", $name)),
        }
    };
}

const SCRIPT: &str = "text/javascript; charset=utf-8";

const ASSETS: [Asset; 8] = [
    asset!("dashboard.css", "text/css; charset=utf-8"),
    asset!("dashboard.js", SCRIPT),
    asset!("controls.js", SCRIPT),
    asset!("live.js", SCRIPT),
    asset!("sort.js", SCRIPT),
    asset!("update.js", SCRIPT),
    asset!("watch.js", SCRIPT),
    asset!("icon.svg", "image/svg+xml"),
];

impl Asset {
    pub(crate) fn find(path: &str) -> Option<Self> {
        ASSETS.into_iter().find(|asset| asset.path == path)
    }

    /// Scripts import each other, so after an upgrade a browser must not keep old ones for long.
    pub(crate) fn response(self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::from_static(self.text.as_bytes()));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(self.media_type));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("max-age=60"));
        response
    }
}
