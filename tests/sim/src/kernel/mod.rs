//! The simulated operating system of all hosts: threads, clocks, network and disks.
//!
//! Threads are real, but only one runs at a time. When it has to wait, the [`scheduler`] chooses the
//! next one. If all threads wait, time jumps to the next timer. Every choice comes from one seed.

mod disk;
mod files;
mod network;
mod poll;
mod scheduler;

use std::cell::Cell;
use std::ops::Range;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fastrand::Rng;

pub(crate) use self::disk::{Disk, Space, SyncKind, sync};
use self::files::Files;
use self::network::Network;
pub(crate) use self::network::{Link, LinkState, address_of};
use self::poll::Descriptors;
pub(crate) use self::poll::is_simulated;
use self::scheduler::Scheduler;
pub(crate) use self::scheduler::{Event, ThreadId, begin_thread, end_thread, wait};

/// A position in [`Kernel::hosts`].
pub(crate) type HostId = usize;
pub(crate) type ProcessId = usize;

/// The host of the clients, which has no faults.
pub(crate) const CLIENTS: HostId = 0;
const HOSTS: usize = 6;
/// The true date at the start of a simulation.
pub(crate) const EPOCH: Duration = Duration::from_secs(1_800_000_000);

static KERNEL: LazyLock<Mutex<Kernel>> = LazyLock::new(Mutex::default);

thread_local! {
    /// False outside a simulation and inside the kernel, where calls go to the real C library.
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default)]
pub(crate) struct Kernel {
    pub(crate) random: Rng,
    /// Time since the start of the simulation.
    pub(crate) now: Duration,
    pub(crate) hosts: [Host; HOSTS],
    pub(crate) network: Network,
    pub(crate) files: Files,
    processes: Vec<Process>,
    scheduler: Scheduler,
    descriptors: Descriptors,
}

#[derive(Default)]
pub(crate) struct Host {
    pub(crate) disk: Disk,
    /// Difference between the wall clock and the true date.
    pub(crate) clock_error_ms: i64,
    is_off: bool,
}

struct Process {
    host: HostId,
    state: ProcessState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    Running,
    Frozen,
    Dead,
}

/// Simulates the calling thread and all threads that it starts, until the process ends.
pub(crate) fn boot(seed: u64) {
    begin_thread(with(|kernel| {
        kernel.random.seed(seed);
        let process = kernel.add_process(CLIENTS);
        let first = kernel.add_thread(Some(process));
        kernel.choose_thread();
        first
    }));
}

pub(crate) fn is_active() -> bool {
    IS_SIMULATED.get()
}

pub(crate) fn with<T>(call: impl FnOnce(&mut Kernel) -> T) -> T {
    outside(|| call(&mut lock()))
}

/// Runs a function on the real operating system.
pub(crate) fn outside<T>(call: impl FnOnce() -> T) -> T {
    let before = IS_SIMULATED.replace(false);
    let result = call();
    IS_SIMULATED.set(before);
    result
}

fn lock() -> MutexGuard<'static, Kernel> {
    KERNEL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Turns a host on, and starts a process on it.
pub(crate) fn spawn(host: HostId, main: impl FnOnce() + Send + 'static) -> ProcessId {
    std::thread::spawn(main);
    with(|kernel| {
        kernel.hosts[host].is_off = false;
        let process = kernel.add_process(host);
        kernel.scheduler.move_newest_thread(process);
        process
    })
}

impl Kernel {
    /// Returns the host of the running thread.
    pub(crate) fn host(&self) -> HostId {
        self.process().map_or(CLIENTS, |process| self.processes[process].host)
    }

    /// Returns true if the running thread belongs to a process that was killed.
    pub(crate) fn is_dead(&self) -> bool {
        self.process().is_some_and(|process| self.processes[process].state == ProcessState::Dead)
    }

    /// Reads the monotonic clock. This takes time, so that two readings are never equal.
    pub(crate) fn read_clock(&mut self) -> Duration {
        self.now += Duration::from_nanos(100);
        EPOCH + self.now
    }

    pub(crate) fn read_wall_clock(&mut self) -> Duration {
        let error_ms = self.hosts[self.host()].clock_error_ms;
        let error = Duration::from_millis(error_ms.unsigned_abs());
        if error_ms < 0 { self.read_clock() - error } else { self.read_clock() + error }
    }

    /// Acts like SIGSTOP or SIGCONT.
    pub(crate) fn set_frozen(&mut self, process: ProcessId, is_frozen: bool) {
        let state = &mut self.processes[process].state;
        if *state != ProcessState::Dead {
            *state = if is_frozen { ProcessState::Frozen } else { ProcessState::Running };
            self.wake(Event::Resumed(process), usize::MAX);
        }
    }

    /// Acts like SIGKILL: the connections of the process close, and none of its destructors run.
    pub(crate) fn kill(&mut self, process: ProcessId) {
        self.processes[process].state = ProcessState::Dead;
        self.close_sockets(process);
    }

    /// Makes a host stop responding. Call this before its processes are killed.
    pub(crate) fn turn_off(&mut self, host: HostId) {
        self.hosts[host].is_off = true;
    }

    fn add_process(&mut self, host: HostId) -> ProcessId {
        self.processes.push(Process { host, state: ProcessState::Running });
        self.processes.len() - 1
    }

    /// Returns a random duration. Each order of magnitude in the range is equally likely.
    pub(crate) fn random_duration(&mut self, range: Range<Duration>) -> Duration {
        let doublings = (range.end.as_nanos() / range.start.as_nanos()).max(2).ilog2();
        let least = range.start * (1 << self.random.u32(..doublings));
        least + least * self.random.u32(..1_000) / 1_000
    }
}
