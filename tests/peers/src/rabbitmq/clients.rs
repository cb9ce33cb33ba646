use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ferry_bench::{Producer, RequestError, TaskSource, Worker};

use super::channel::Channel;
use super::protocol::{Event, put_ack, put_publish};
use crate::connection::messages_in_flight_max;

/// Time limit for a confirm. It is long, because if the leader fails, only the next leader confirms
/// the message.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a message with an id is sent again, so that no gap is the wait of a producer.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
/// Number of messages that are sent at once.
const PUBLISH_BATCH: usize = 100;
/// Time that a worker waits for further tasks once it has one.
const NEXT_TASK_WAIT: Duration = Duration::from_millis(2);

/// Publishes messages and waits for the publisher confirms.
pub(crate) struct RabbitProducer {
    channel: Channel,
    queue: String,
    /// Delivery tag of the last published message.
    tag: u64,
    in_flight: usize,
}

impl RabbitProducer {
    pub(super) fn new(channel: Channel, queue: &str, in_flight: usize) -> Self {
        Self { channel, queue: queue.to_owned(), tag: 0, in_flight }
    }

    async fn publish(&mut self, id: Option<&str>, payload: &[u8]) -> Result<(), RequestError> {
        self.channel.send(|out, channel| put_publish(out, channel, &self.queue, id, payload));
        self.tag += 1;
        loop {
            match self.confirm().await? {
                (tag, _, is_stored) if tag >= self.tag => {
                    return if is_stored { Ok(()) } else { Err(rejected()) };
                }
                // A late confirm of an earlier message.
                _ => {}
            }
        }
    }

    /// Waits for a confirm. Returns the tag and the flags `multiple` and `is_stored`.
    async fn confirm(&mut self) -> Result<(u64, bool, bool), RequestError> {
        let event = self.channel.next(CONFIRM_TIMEOUT).await?;
        confirm(event.ok_or_else(|| RequestError::new("a message was not confirmed"))?)
    }
}

fn confirm(event: Event) -> Result<(u64, bool, bool), RequestError> {
    match event {
        Event::Confirmed { tag, multiple, is_stored } => Ok((tag, multiple, is_stored)),
        Event::Delivered { .. } | Event::Method { .. } => {
            Err(RequestError::new(format!("unexpected {event:?}")))
        }
    }
}

fn rejected() -> RequestError {
    RequestError::new("a message was rejected")
}

impl Producer for RabbitProducer {
    async fn enqueue(&mut self, payload: &Bytes) -> Result<(), RequestError> {
        self.publish(None, payload).await
    }

    async fn enqueue_with_key(&mut self, key: &str, payload: &Bytes) -> Result<(), RequestError> {
        let published = tokio::time::timeout(REPEAT_AFTER, self.publish(Some(key), payload)).await;
        published.map_err(|_| RequestError::new("a message was not confirmed"))?
    }

    async fn enqueue_all(&mut self, source: &TaskSource) -> Result<(), RequestError> {
        let unconfirmed_max = messages_in_flight_max(source).clamp(PUBLISH_BATCH, self.in_flight);
        // Send times of the unconfirmed messages by tag. Confirms may arrive in any order.
        let mut unconfirmed = BTreeMap::new();
        loop {
            while unconfirmed.len() + PUBLISH_BATCH <= unconfirmed_max {
                let tasks = source.take(PUBLISH_BATCH);
                if tasks == 0 {
                    break;
                }
                self.channel.send(|out, channel| {
                    for _ in 0..tasks {
                        put_publish(out, channel, &self.queue, None, &source.payload());
                    }
                });
                let (first, sent) = (self.tag + 1, Instant::now());
                self.tag += tasks as u64;
                unconfirmed.extend((first..=self.tag).map(|tag| (tag, sent)));
            }
            if unconfirmed.is_empty() {
                return Ok(());
            }
            let mut next = Some(self.confirm().await?);
            while let Some((tag, multiple, is_stored)) = next {
                for sent in take_confirmed(&mut unconfirmed, tag, multiple) {
                    if is_stored { source.confirmed(sent, 1) } else { source.failed(&rejected()) }
                }
                next = self.channel.try_next().map(confirm).transpose()?;
            }
        }
    }
}

/// Removes the confirmed messages and returns their send times.
fn take_confirmed(
    unconfirmed: &mut BTreeMap<u64, Instant>,
    tag: u64,
    multiple: bool,
) -> Vec<Instant> {
    if !multiple {
        return unconfirmed.remove(&tag).into_iter().collect();
    }
    let later = unconfirmed.split_off(&(tag + 1));
    std::mem::replace(unconfirmed, later).into_values().collect()
}

/// Consumes messages. The prefetch count is the number of tasks per call.
pub(crate) struct RabbitWorker {
    channel: Channel,
    max: usize,
    /// Delivery tag of the last received task, until it is acked.
    unacked: Option<u64>,
}

impl RabbitWorker {
    pub(super) fn new(channel: Channel, max: usize) -> Self {
        Self { channel, max, unacked: None }
    }

    /// Acks the tasks of the previous call. RabbitMQ does not confirm acks.
    fn ack(&mut self) {
        if let Some(tag) = self.unacked.take() {
            self.channel.send(|out, channel| put_ack(out, channel, tag, self.max > 1));
        }
    }
}

impl Worker for RabbitWorker {
    async fn dequeue(
        &mut self,
        wait: Duration,
        handle: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<usize, RequestError> {
        self.ack();
        let (mut tasks, mut timeout) = (0, wait);
        while tasks < self.max {
            match self.channel.next(timeout).await? {
                Some(Event::Delivered { tag, body }) => {
                    tasks += 1;
                    self.unacked = Some(tag);
                    handle(&body);
                    timeout = NEXT_TASK_WAIT;
                }
                Some(event) => return Err(RequestError::new(format!("unexpected {event:?}"))),
                None => break,
            }
        }
        Ok(tasks)
    }

    async fn close(mut self) -> Result<(), RequestError> {
        self.ack();
        self.channel.close().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirms_may_be_out_of_order_and_cover_several_messages() {
        let mut unconfirmed = (11..=16).map(|tag| (tag, Instant::now())).collect();
        let mut confirm = |tag, multiple| take_confirmed(&mut unconfirmed, tag, multiple).len();
        assert_eq!(confirm(12, false), 1);
        assert_eq!(confirm(12, false), 0);
        assert_eq!(confirm(15, true), 4);
        assert_eq!(confirm(3, true), 0);
        assert_eq!(confirm(99, true), 1);
    }
}
