//! Recognises a dequeue that its client has given up and repeated.
//!
//! A network that returns can still deliver it. If the repetition found no task, no response is
//! stored, and the old attempt would lease a task to nobody.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use ferry_api::headers::{FERRY_RETRIES, IDEMPOTENCY_KEY};

use crate::request::ApiRequest;

const KEYS_MAX: usize = 10_000;

/// The API key and the idempotency key.
type Key = (String, Vec<u8>);

/// The retries of the last dequeues that were repeated at this leader, and their order.
#[derive(Default)]
pub(crate) struct RetriedDequeues(Mutex<(BTreeMap<Key, u32>, VecDeque<Key>)>);

impl RetriedDequeues {
    /// Records an attempt. Returns false if a later one has arrived.
    pub(crate) fn is_latest(&self, request: &ApiRequest) -> bool {
        let Some(key) = request.headers.get(IDEMPOTENCY_KEY) else { return true };
        let retries =
            request.headers.get(FERRY_RETRIES).and_then(|it| it.to_str().ok()?.parse().ok());
        let key = (request.caller.name().to_owned(), key.as_bytes().to_vec());
        let (latest, order) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if latest.get(&key).copied() > retries {
            return false;
        }
        if retries.is_some_and(|it| latest.insert(key.clone(), it).is_none()) {
            order.push_back(key);
        }
        if order.len() > KEYS_MAX
            && let Some(oldest) = order.pop_front()
        {
            latest.remove(&oldest);
        }
        true
    }
}
