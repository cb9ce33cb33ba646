//! A program with the additions of release 0.2.0.

use ferry_client::ClientBuilder;
use ferry_client::api::{DeadLetter, ImportedFiring, ImportedTask, TaskDocument, headers};
use ferry_client::types::{QueueName, ScheduleName, Timestamp};

constants! {
    &str => { headers::FERRY_FORWARD_LEGACY }
}

fields! {
    DeadLetter { moved_from: QueueName, earlier_attempts: u32, last_error: Option<String> }
    ImportedFiring { schedule: ScheduleName, at: Timestamp }
    ImportedTask {
        dead_letter: Option<DeadLetter>, firing: Option<ImportedFiring>, follow_moves: bool,
    }
}

methods! {
    DeadLetter { of(&TaskDocument) -> Option<DeadLetter>; }
    ClientBuilder { user_agent(ClientBuilder, &str) -> ClientBuilder; }
}
