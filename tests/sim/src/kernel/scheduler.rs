use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::RawFd;
use std::sync::{Arc, Condvar};
use std::time::Duration;

use super::{HostId, IS_SIMULATED, Kernel, ProcessId, ProcessState, lock, with};

pub(crate) type ThreadId = usize;

/// The due time of a timer, and a number that makes it unique.
type TimerId = (Duration, u64);

/// Something that a thread can wait for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    Timeout,
    /// The address of a Rust lock, condition variable or channel.
    Futex(usize),
    /// The address of a mutex or condition variable of RocksDB.
    Pthread(usize),
    /// The end of the thread with this handle.
    Exit(u64),
    Poll(RawFd),
    Disk(HostId),
    Resumed(ProcessId),
}

impl Event {
    /// Returns true if the thread may be inside RocksDB. All nodes share the locks and background
    /// threads of RocksDB, so a killed or frozen thread continues until it has left the library.
    fn may_block_other_nodes(self) -> bool {
        matches!(self, Self::Pthread(_) | Self::Exit(_) | Self::Disk(_))
    }
}

pub(super) enum Timer {
    Wake(ThreadId),
    /// The next packet of this socket arrives.
    Packet(RawFd),
}

struct Thread {
    /// `None` for the threads of RocksDB.
    process: Option<ProcessId>,
    turn: Arc<Condvar>,
    /// The event of the current or last wait.
    event: Event,
    timer: Option<TimerId>,
    has_timed_out: bool,
}

#[derive(Default)]
pub(super) struct Scheduler {
    threads: Vec<Thread>,
    running: ThreadId,
    ready: Vec<ThreadId>,
    waiting: BTreeMap<Event, Vec<ThreadId>>,
    /// The handles of threads that have not ended.
    handles: BTreeMap<ThreadId, u64>,
    timers: BTreeMap<TimerId, Timer>,
    timers_set: u64,
    trace: DefaultHasher,
}

impl Scheduler {
    pub(super) fn move_newest_thread(&mut self, process: ProcessId) {
        self.threads.last_mut().expect("a thread was started").process = Some(process);
    }

    pub(super) fn set_timer(&mut self, at: Duration, timer: Timer) -> TimerId {
        self.timers_set += 1;
        self.timers.insert((at, self.timers_set), timer);
        (at, self.timers_set)
    }

    fn time_out(&mut self, id: ThreadId) {
        let thread = &mut self.threads[id];
        thread.has_timed_out = true;
        self.waiting.entry(thread.event).or_default().retain(|other| *other != id);
        self.ready.push(id);
    }
}

/// Lets other threads run until `event` happens. Returns false if the timeout passes first.
pub(crate) fn wait(event: Event, timeout: Option<Duration>) -> bool {
    let id = with(|Kernel { scheduler, now, .. }| {
        let id = scheduler.running;
        let timer = timeout.map(|it| scheduler.set_timer(now.saturating_add(it), Timer::Wake(id)));
        let thread = &mut scheduler.threads[id];
        (thread.event, thread.timer, thread.has_timed_out) = (event, timer, false);
        scheduler.waiting.entry(event).or_default().push(id);
        id
    });
    end_turn();
    begin_thread(id);
    with(|kernel| !kernel.scheduler.threads[id].has_timed_out)
}

/// Blocks the calling thread until it is chosen to run.
pub(crate) fn begin_thread(id: ThreadId) {
    let kernel = lock();
    let turn = kernel.scheduler.threads[id].turn.clone();
    drop(turn.wait_while(kernel, |kernel| kernel.scheduler.running != id));
    IS_SIMULATED.set(true);
}

pub(crate) fn end_thread() {
    with(|kernel| {
        let handle = kernel.scheduler.handles.remove(&kernel.scheduler.running);
        kernel.wake(Event::Exit(handle.expect("the creator has set the handle")), usize::MAX);
    });
    end_turn();
}

fn end_turn() {
    IS_SIMULATED.set(false);
    let mut kernel = lock();
    let before = kernel.scheduler.running;
    let next = kernel.choose_thread();
    let turn = kernel.scheduler.threads[next].turn.clone();
    drop(kernel);
    if next != before {
        turn.notify_one();
    }
}

impl Kernel {
    /// Returns the process of the running thread.
    pub(crate) fn process(&self) -> Option<ProcessId> {
        self.scheduler.threads[self.scheduler.running].process
    }

    /// Returns a hash of the order in which threads have run, and of the times.
    pub(crate) fn trace(&self) -> u64 {
        self.scheduler.trace.finish()
    }

    pub(crate) fn add_thread(&mut self, process: Option<ProcessId>) -> ThreadId {
        let Scheduler { threads, ready, .. } = &mut self.scheduler;
        let (turn, event) = (Arc::default(), Event::Timeout);
        ready.push(threads.len());
        threads.push(Thread { process, turn, event, timer: None, has_timed_out: false });
        threads.len() - 1
    }

    pub(crate) fn set_handle(&mut self, thread: ThreadId, handle: u64) {
        self.scheduler.handles.insert(thread, handle);
    }

    pub(crate) fn has_ended(&self, handle: u64) -> bool {
        !self.scheduler.handles.values().any(|other| *other == handle)
    }

    /// Wakes up to `max` threads that wait for `event`, and returns their number.
    pub(crate) fn wake(&mut self, event: Event, max: usize) -> usize {
        let Scheduler { threads, ready, waiting, timers, .. } = &mut self.scheduler;
        let Some(waiters) = waiting.get_mut(&event) else { return 0 };
        let count = waiters.len().min(max);
        for id in waiters.drain(..count) {
            if let Some(timer) = threads[id].timer {
                timers.remove(&timer);
            }
            ready.push(id);
        }
        count
    }

    pub(super) fn choose_thread(&mut self) -> ThreadId {
        self.now += Duration::from_nanos(self.random.u64(..20_000));
        loop {
            self.run_timers();
            let Scheduler { threads, ready, waiting, running, trace, .. } = &mut self.scheduler;
            let id = ready.swap_remove(self.random.usize(..ready.len()));
            let is_stopped = |id: &ProcessId| self.processes[*id].state != ProcessState::Running;
            if let Some(process) = threads[id].process.filter(is_stopped)
                && !threads[id].event.may_block_other_nodes()
            {
                waiting.entry(Event::Resumed(process)).or_default().push(id);
                continue;
            }
            (id, self.now).hash(trace);
            *running = id;
            return id;
        }
    }

    /// Runs the timers that are due, and later ones until a thread is ready.
    fn run_timers(&mut self) {
        while let Some(first) = self.scheduler.timers.first_entry()
            && (first.key().0 <= self.now || self.scheduler.ready.is_empty())
        {
            self.now = self.now.max(first.key().0);
            match first.remove() {
                Timer::Wake(thread) => self.scheduler.time_out(thread),
                Timer::Packet(socket) => self.transmit(socket),
            }
        }
    }
}
