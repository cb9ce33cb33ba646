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

const ASSETS: [Asset; 5] = [
    Asset {
        path: "/assets/dashboard.css",
        media_type: "text/css; charset=utf-8",
        text: include_str!("../assets/dashboard.css"),
    },
    Asset {
        path: "/assets/dashboard.js",
        media_type: "text/javascript; charset=utf-8",
        text: include_str!("../assets/dashboard.js"),
    },
    Asset {
        path: "/assets/controls.js",
        media_type: "text/javascript; charset=utf-8",
        text: include_str!("../assets/controls.js"),
    },
    Asset {
        path: "/assets/watch.js",
        media_type: "text/javascript; charset=utf-8",
        text: include_str!("../assets/watch.js"),
    },
    Asset {
        path: "/assets/icon.svg",
        media_type: "image/svg+xml",
        text: include_str!("../assets/icon.svg"),
    },
];

impl Asset {
    pub(crate) fn find(path: &str) -> Option<Self> {
        ASSETS.into_iter().find(|asset| asset.path == path)
    }

    /// Pages add the version of Ferry to the address, so browsers can keep the file.
    pub(crate) fn response(self) -> Response<Bytes> {
        let mut response = Response::new(Bytes::from_static(self.text.as_bytes()));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(self.media_type));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("max-age=86400"));
        response
    }
}
