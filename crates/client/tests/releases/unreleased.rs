//! A program with the additions of release 0.3.0.

use ferry_client::api::routes::{self, Route};
use ferry_client::api::{Code, MoveList, MoveStatus};
use ferry_client::types::{QueueName, Timestamp};
use ferry_client::{Client, Request};

constants! {
    Route => { routes::LIST_MOVES }
}

fields! {
    MoveList { moves: Vec<MoveStatus> }
    MoveStatus {
        started_at: Timestamp, to: Option<QueueName>, per_second: u32, moved: u64, running: bool,
        stopped: Option<Code>,
    }
}

methods! {
    Client { moves(&Client, &QueueName) -> Request<MoveList>; }
}
