//! A program with the additions of release 0.2.0.

use ferry_client::ClientBuilder;
use ferry_client::api::headers;

constants! {
    &str => { headers::FERRY_FORWARD_LEGACY }
}

methods! {
    ClientBuilder { user_agent(ClientBuilder, &str) -> ClientBuilder; }
}
