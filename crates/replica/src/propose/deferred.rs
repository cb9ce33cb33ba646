//! Proposals for whose work their entry had no room (I11). The leader proposes them again.

use std::collections::VecDeque;

use tokio::sync::mpsc;

pub(super) struct Deferred<T> {
    /// Receives the deferred proposals of an entry, with the number of those that it executed.
    pub(super) sender: mpsc::UnboundedSender<(Vec<T>, usize)>,
    receiver: mpsc::UnboundedReceiver<(Vec<T>, usize)>,
    waiting: VecDeque<T>,
    count: usize,
}

impl<T> Deferred<T> {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self { sender, receiver, waiting: VecDeque::new(), count: 1 }
    }

    pub(super) fn is_empty(&mut self) -> bool {
        while let Ok(received) = self.receiver.try_recv() {
            self.add(received);
        }
        self.waiting.is_empty()
    }

    /// Waits until an entry defers proposals.
    pub(super) async fn wait(&mut self) {
        if let Some(received) = self.receiver.recv().await {
            self.add(received);
        }
    }

    /// Returns the number of proposals for the next entry. All of them would fill the log with
    /// copies, so the number doubles until an entry defers some again.
    pub(super) fn next_count(&mut self) -> usize {
        self.count = self.count.saturating_mul(2);
        self.count
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        self.waiting.pop_front()
    }

    pub(super) fn put_back(&mut self, proposal: T) {
        self.waiting.push_front(proposal);
    }

    fn add(&mut self, (proposals, executed): (Vec<T>, usize)) {
        self.waiting.extend(proposals);
        self.count = executed.max(1);
    }
}
