//! Sends the rows of a page concurrently, and those with a common key in order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ferry_client::{Cause, Client, Error};
use ferry_types::QueueName;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, timeout_at};

use crate::database::SILENCE_MAX;
use crate::delivery::{self, Answer};
use crate::holds::Holds;
use crate::row::{Remainder, Row, RowId, Write};

/// Time after which a pass starts no more rows.
const START_TIME: Duration = Duration::from_secs(1);
/// Maximum total [`weight`] of the rows in flight.
const WEIGHT_MAX: usize = 500;

/// The results of a pass. Rows without one stay in the table.
#[derive(Default)]
pub(crate) struct Sent {
    pub(crate) confirmed: Vec<RowId>,
    /// Positions with their errors.
    pub(crate) invalid: Vec<(i64, String)>,
    pub(crate) remainders: Vec<Remainder>,
    /// The position and the reason of the first refusal in each queue.
    pub(crate) refused: BTreeMap<Option<QueueName>, (i64, String)>,
    pub(crate) held: usize,
    pub(crate) duplicates: usize,
    pub(crate) failure: Option<Error>,
}

pub(crate) async fn send(
    client: &Client,
    rows: &[Row],
    holds: &mut Holds,
    unique_ms: Option<u64>,
) -> Sent {
    let (mut order, mut sent, start) = (Order::new(rows), Sent::default(), Instant::now());
    let (mut in_flight, mut load) = (FuturesUnordered::new(), 0);
    loop {
        while load < WEIGHT_MAX
            && sent.failure.is_none()
            && start.elapsed() < START_TIME
            && let Some(index) = order.ready.pop_first()
        {
            let position = rows[index].id.position;
            match &rows[index].write {
                Err(_) if rows[index].is_busy => holds.skip(position),
                Err(error) => sent.invalid.push((position, error.clone())),
                Ok(write) if rows[index].is_busy || holds.blocks(write) => {
                    if rows[index].is_busy {
                        let reason = || (position, "another transaction has locked it".into());
                        sent.refused.entry(write.queue.clone()).or_insert_with(reason);
                    }
                    holds.add(position, write, false);
                    sent.held += 1;
                    order.finish(index);
                }
                Ok(write) => {
                    load += weight(write);
                    in_flight.push(async move {
                        (index, write, delivery::send(client, write, unique_ms).await)
                    });
                }
            }
        }
        // The pass must end while it has the lock.
        let Ok(next) = timeout_at(start + SILENCE_MAX * 2 / 3, in_flight.next()).await else {
            let cause = Cause::Timeout { url: "the cluster".into() };
            sent.failure.get_or_insert(Error::Unknown { key: None, cause });
            return sent;
        };
        let Some((index, write, answer)) = next else { return sent };
        load -= weight(write);
        order.finish(index);
        let id = &rows[index].id;
        match answer {
            Ok(Answer::Confirmed) => sent.confirmed.push(id.clone()),
            Ok(Answer::Duplicate) => {
                sent.confirmed.push(id.clone());
                sent.duplicates += 1;
            }
            Ok(Answer::Invalid(error)) => sent.invalid.push((id.position, error)),
            Ok(Answer::Incomplete { error, missing }) => match write.batch_of(&missing) {
                Some(body) => sent.remainders.push(Remainder { id: id.clone(), body, error }),
                None => sent.invalid.push((id.position, error)),
            },
            Ok(Answer::Held { reason, by_queue }) => {
                holds.add(id.position, write, by_queue);
                sent.held += 1;
                sent.refused.entry(write.queue.clone()).or_insert((id.position, reason));
            }
            // With the key, the message would ask people to retry.
            Err(Error::Unknown { cause, .. }) => {
                sent.failure = Some(Error::Unknown { key: None, cause })
            }
            Err(error) => sent.failure = Some(error),
        }
    }
}

/// Small tasks share requests, while a workflow or a large task needs its own connection. Each unique
/// key may need a read.
fn weight(write: &Write) -> usize {
    write.body.get().len() / 4_096
        + write.keys.len().max(if write.queue.is_some() { 1 } else { 32 })
}

/// The order of the rows of a page, by their indexes.
struct Order {
    ready: BTreeSet<usize>,
    /// For each row, the number of its keys whose previous row has no answer yet.
    waits: Vec<usize>,
    /// For each row, the next row of each of its keys.
    followers: Vec<Vec<usize>>,
}

impl Order {
    fn new(rows: &[Row]) -> Self {
        let (mut waits, mut followers) = (vec![0; rows.len()], vec![Vec::new(); rows.len()]);
        let mut last = BTreeMap::new();
        for (index, row) in rows.iter().enumerate() {
            for key in row.write.iter().flat_map(|write| &write.keys) {
                if let Some(previous) = last.insert(key, index) {
                    followers[previous].push(index);
                    waits[index] += 1;
                }
            }
        }
        Self {
            ready: (0..rows.len()).filter(|index| waits[*index] == 0).collect(),
            waits,
            followers,
        }
    }

    fn finish(&mut self, index: usize) {
        for &follower in &self.followers[index] {
            self.waits[follower] -= 1;
            if self.waits[follower] == 0 {
                self.ready.insert(follower);
            }
        }
    }
}
