//! Finds the processes of commands in `/proc`, and kills them.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

/// Maximum number of searches. A process of another user cannot be stopped, and may start new ones
/// without end.
const SEARCHES_MAX: usize = 20;
/// Time that a process gets to load its program. Its environment is empty meanwhile.
const LOAD_PAUSE: Duration = Duration::from_millis(20);

/// The fields of `/proc/PID/stat` that relate a process to others.
#[derive(Debug, PartialEq, Eq)]
struct Process {
    id: i32,
    is_zombie: bool,
    parent: i32,
    group: i32,
    session: i32,
    /// Clock ticks since the machine has booted.
    started_at: u64,
}

impl Process {
    fn read(id: i32) -> Option<Self> {
        Self::parse(id, &fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    fn parse(id: i32, stat: &[u8]) -> Option<Self> {
        // The fields follow the name, which is in parentheses and may contain any byte.
        let fields = stat.rsplit(|byte| *byte == b')').next()?;
        let mut fields = std::str::from_utf8(fields).ok()?.split_ascii_whitespace();
        Some(Self {
            id,
            is_zombie: fields.next()? == "Z",
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
            session: fields.next()?.parse().ok()?,
            started_at: fields.nth(15)?.parse().ok()?,
        })
    }

    fn belongs_to(&self, found: &BTreeSet<i32>) -> bool {
        [self.id, self.parent, self.group, self.session].iter().any(|id| found.contains(id))
    }
}

/// Kills the process groups, the processes for whose environment `is_marked` returns true, and all
/// their descendants.
///
/// Processes are stopped until a search finds no further one. So none can start another process
/// unnoticed, and none loses its parent, which may be its only link to a command.
pub(super) fn kill(groups: &[i32], is_marked: impl Fn(&[u8]) -> bool) {
    // Errors mean that the process has ended, or belongs to another user.
    let send_to_groups = |signal| {
        for group in groups {
            let _ = signal::killpg(Pid::from_raw(*group), signal);
        }
    };
    send_to_groups(Signal::SIGSTOP);
    let mut related: BTreeSet<i32> = groups.iter().copied().collect();
    let mut stopped = BTreeSet::new();
    let mut has_paused = false;
    for _ in 0..SEARCHES_MAX {
        let known = stopped.len();
        let mut may_be_loading = false;
        for process in younger_processes() {
            let mut has_mark = || {
                let Ok(environment) = fs::read(format!("/proc/{}/environ", process.id)) else {
                    return false;
                };
                may_be_loading |= environment.is_empty() && !process.is_zombie;
                is_marked(&environment)
            };
            if (process.belongs_to(&related) || has_mark()) && stopped.insert(process.id) {
                let _ = signal::kill(Pid::from_raw(process.id), Signal::SIGSTOP);
                related.insert(process.id);
            }
        }
        if stopped.len() == known {
            if has_paused || !may_be_loading {
                break;
            }
            std::thread::sleep(LOAD_PAUSE);
            has_paused = true;
        }
    }
    send_to_groups(Signal::SIGKILL);
    for id in stopped {
        let _ = signal::kill(Pid::from_raw(id), Signal::SIGKILL);
    }
}

/// Returns the value of a variable in the content of `/proc/PID/environ`.
pub(super) fn variable<'a>(environment: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut entries = environment.split(|byte| *byte == 0);
    entries.find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// Returns the processes that did not start before this one, oldest first.
fn younger_processes() -> Vec<Process> {
    let own_id = Pid::this().as_raw();
    // The ids in a `/proc` of another namespace would name the wrong processes.
    let is_own = fs::read_link("/proc/self").is_ok_and(|id| id.as_os_str() == &*own_id.to_string());
    let Some(own) = Process::read(own_id).filter(|_| is_own) else { return Vec::new() };
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut processes: Vec<_> = ids.filter_map(Process::read).collect();
    processes.retain(|process| process.id != own.id && process.started_at >= own.started_at);
    processes.sort_by_key(|process| process.started_at);
    processes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_does_not_shift_its_fields() {
        let stat = b"7 (a) Z 1 \xff) S 4 5 6 0 -1 4194304 1 0 0 0 0 0 0 0 20 0 1 0 99 8 9\n";
        let expected =
            Process { id: 7, is_zombie: false, parent: 4, group: 5, session: 6, started_at: 99 };
        assert_eq!(Process::parse(7, stat), Some(expected));
    }

    #[test]
    fn variables_are_found_by_their_whole_name() {
        assert_eq!(variable(b"AB=1\0B=A=2\0A=3\0", "A"), Some(&b"3"[..]));
        assert_eq!(variable(b"AB=1\0", "A"), None);
    }
}
