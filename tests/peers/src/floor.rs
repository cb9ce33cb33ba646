//! The least that one replicated write costs on this machine.
//!
//! Three nodes are threads on loopback TCP. The leader passes each message on, every node's log
//! thread syncs one page, and a majority answers the client. Nothing is parsed or applied.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use ferry_bench::{Measurement, Plan};

const PAGE_BYTES: usize = 4_096;
/// Each log is written once beforehand, so that no sync changes its length.
const LOG_PAGES: usize = 1_024;
/// A task with a payload of 256 bytes.
const MESSAGE_BYTES: usize = 300;
const NODES: usize = 3;

/// Sends one write after another, and returns their times after the warm-up.
pub(crate) fn measure(folder: &Path, plan: &Plan) -> io::Result<Measurement> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let connect = || -> io::Result<_> {
        let ends = [TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0];
        ends.iter().try_for_each(|end| end.set_nodelay(true)).map(|()| ends)
    };
    // The second end of the first link is the leader's, and those of the others are the followers'.
    let links = [connect()?, connect()?, connect()?];
    let logs = (0..NODES).map(|node| Log::new(&folder.join(node.to_string())));
    let logs = logs.collect::<io::Result<Vec<_>>>()?;
    let [[client, leader], followers @ ..] = &links;
    let durable = Mutex::new([0; NODES]);
    let confirm = &|node: usize, count: u64| {
        let mut durable = durable.lock().expect("nothing panics while holding the lock");
        let before = majority(*durable);
        durable[node] = count;
        if majority(*durable) > before { (&*leader).write_all(&[0]) } else { Ok(()) }
    };
    thread::scope(|scope| {
        for (node, (log, [down, up])) in logs.into_iter().zip(&links).enumerate() {
            let (arrived, arrivals) = channel();
            let others = if node == 0 { &followers[..] } else { &[] };
            scope.spawn(move || {
                each_message::<MESSAGE_BYTES>(up, |message| {
                    others.iter().try_for_each(|[link, _]| (&*link).write_all(&message))?;
                    arrived.send(()).map_err(io::Error::other)
                })
            });
            scope.spawn(move || {
                let outcome = log.run(&arrivals, |count| match node {
                    0 => confirm(node, count),
                    _ => (&*up).write_all(&count.to_le_bytes()),
                });
                // The client must not wait for a node that has failed.
                outcome.or_else(|_| leader.shutdown(Shutdown::Both))
            });
            if node > 0 {
                scope.spawn(move || each_message(down, |it| confirm(node, u64::from_le_bytes(it))));
            }
        }
        let times = write_for(client, plan.warmup).and_then(|_| write_for(client, plan.duration));
        links.iter().flatten().for_each(|end| _ = end.shutdown(Shutdown::Both));
        Ok(Measurement::of_times("floor", plan, &times?))
    })
}

fn majority(mut durable: [u64; NODES]) -> u64 {
    durable.sort_unstable();
    durable[NODES / 2]
}

fn write_for(mut leader: &TcpStream, duration: Duration) -> io::Result<Vec<Duration>> {
    let (end, mut times) = (Instant::now() + duration, Vec::new());
    while let start = Instant::now()
        && start < end
    {
        leader.write_all(&[1; MESSAGE_BYTES])?;
        leader.read_exact(&mut [0])?;
        times.push(start.elapsed());
    }
    Ok(times)
}

fn each_message<const BYTES: usize>(
    mut link: &TcpStream,
    mut take: impl FnMut([u8; BYTES]) -> io::Result<()>,
) -> io::Result<()> {
    loop {
        let mut message = [0; BYTES];
        link.read_exact(&mut message)?;
        take(message)?;
    }
}

struct Log(File);

impl Log {
    fn new(path: &Path) -> io::Result<Self> {
        let mut file = File::create(path)?;
        file.write_all(&vec![1; LOG_PAGES * PAGE_BYTES])?;
        file.sync_all()?;
        ferry_system::files::prefer_direct_io(&file);
        Ok(Self(file))
    }

    /// Messages that arrive during a sync share the next one. `done` gets the number of all.
    fn run(&self, arrivals: &Receiver<()>, done: impl Fn(u64) -> io::Result<()>) -> io::Result<()> {
        let memory = vec![2; 2 * PAGE_BYTES];
        let page = &memory[memory.as_ptr().addr().wrapping_neg() % PAGE_BYTES..][..PAGE_BYTES];
        let mut count = 0;
        while arrivals.recv().is_ok() {
            count += 1 + arrivals.try_iter().count();
            let at = count * MESSAGE_BYTES / PAGE_BYTES % LOG_PAGES * PAGE_BYTES;
            self.0.write_all_at(page, at as u64)?;
            self.0.sync_data()?;
            done(count as u64)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::Size;
    use crate::case::tests::named;
    use crate::system::System;

    #[test]
    fn a_majority_has_written_the_pages_of_all_answered_writes() {
        let folder = tempfile::tempdir().expect("a temporary folder can be created");
        let size = Size { duration: Duration::from_millis(100), percent: 100 };
        let plan =
            Plan { warmup: Duration::ZERO, ..named("enqueue-1").plan(System::Floor, size).0 };
        let writes = measure(folder.path(), &plan).expect("the disk works").tasks as usize;
        let at = writes * MESSAGE_BYTES / PAGE_BYTES % LOG_PAGES * PAGE_BYTES;
        let log = |node: usize| std::fs::read(folder.path().join(node.to_string()));
        let has_page = |node: &usize| log(*node).expect("the log exists")[at] == 2;
        assert!(writes > 0 && (0..NODES).filter(has_page).count() >= 2);
    }
}
