//! File descriptors, and edge-triggered notifications about them as in epoll(7).

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;

use nix::libc::epoll_event;

use super::{Event, Kernel};

/// Real descriptors are below this number.
const FIRST: RawFd = 1 << 30;

pub(crate) fn is_simulated(descriptor: RawFd) -> bool {
    descriptor >= FIRST
}

#[derive(Default)]
pub(super) struct Descriptors {
    count: RawFd,
    /// The poller that watches each descriptor, and the token that it reports.
    watched: BTreeMap<RawFd, (RawFd, u64)>,
    /// The descriptors with unreported changes, by poller.
    changed: BTreeMap<RawFd, BTreeSet<RawFd>>,
}

impl Kernel {
    pub(crate) fn new_descriptor(&mut self) -> RawFd {
        self.descriptors.count += 1;
        FIRST + self.descriptors.count
    }

    pub(crate) fn watch(&mut self, poller: RawFd, descriptor: RawFd, token: u64) {
        self.descriptors.watched.insert(descriptor, (poller, token));
        self.notify(descriptor);
    }

    pub(crate) fn unwatch(&mut self, descriptor: RawFd) {
        if let Some((poller, _)) = self.descriptors.watched.remove(&descriptor) {
            self.descriptors.changed.entry(poller).or_default().remove(&descriptor);
        }
    }

    /// Reports a change of a descriptor to its poller.
    pub(crate) fn notify(&mut self, descriptor: RawFd) {
        if let Some(&(poller, _)) = self.descriptors.watched.get(&descriptor) {
            self.descriptors.changed.entry(poller).or_default().insert(descriptor);
            self.wake(Event::Poll(poller), 1);
        }
    }

    pub(crate) fn has_events(&self, poller: RawFd) -> bool {
        self.descriptors.changed.get(&poller).is_some_and(|changed| !changed.is_empty())
    }

    pub(crate) fn next_event(&mut self, poller: RawFd) -> Option<epoll_event> {
        let descriptor = self.descriptors.changed.get_mut(&poller)?.pop_first()?;
        let (_, token) = self.descriptors.watched[&descriptor];
        Some(epoll_event { events: self.readiness(descriptor).cast_unsigned(), u64: token })
    }
}
