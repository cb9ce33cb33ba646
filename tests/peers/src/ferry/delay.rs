//! A proxy that delays data without limiting its rate, and a probe that measures the delay.
//!
//! Both use threads, because the timers of tokio are accurate only to a millisecond. The kernel's
//! netem would cost less CPU time, but it needs privileges, and not every kernel has it.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const READ_BYTES: usize = 256 << 10;
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// Accepts connections until it is dropped. Each connection lasts until one of its ends closes it.
pub(super) struct Proxy {
    pub(super) address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Proxy {
    /// Starts a proxy that holds data for half of `round_trip` in each direction.
    pub(super) fn start(target: SocketAddr, round_trip: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let proxy = Self { address: listener.local_addr()?, is_stopped: Arc::default() };
        let is_stopped = proxy.is_stopped.clone();
        thread::spawn(move || {
            for caller in listener.incoming().take_while(|_| !is_stopped.load(Ordering::SeqCst)) {
                // Fails while the target starts. The caller then tries again.
                let _ = caller.and_then(|caller| connect(caller, target, round_trip / 2));
            }
        });
        Ok(proxy)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts connections.
        let _ = TcpStream::connect(self.address);
    }
}

fn connect(caller: TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let callee = TcpStream::connect(target)?;
    forward(caller.try_clone()?, callee.try_clone()?, delay)?;
    forward(callee, caller, delay)
}

/// Copies one direction with two threads, so that reading continues while earlier data waits.
fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(bytes @ 1..) = from.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..bytes].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&chunk).is_err() {
                break;
            }
        }
        // Also ends the other direction. Fails if the connection is already closed.
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}

/// Sends a byte through a proxy of its own and back at regular intervals. On a busy machine, the
/// threads of all proxies wait for a core, so the real delay is longer than the requested one.
pub(crate) struct Probe {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<io::Result<Vec<Duration>>>,
}

impl Probe {
    pub(crate) fn start(round_trip: Duration) -> io::Result<Self> {
        let (mut near, mut far) = delayed_pair(round_trip)?;
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut times = Vec::new();
            loop {
                let started = Instant::now();
                near.write_all(&[0])?;
                far.read_exact(&mut [0])?;
                far.write_all(&[0])?;
                near.read_exact(&mut [0])?;
                times.push(started.elapsed());
                if stopped.recv_timeout(PROBE_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return Ok(times);
                }
            }
        });
        Ok(Self { stop, thread })
    }

    /// Stops the probe and returns its median round trip.
    pub(crate) fn finish(self) -> Option<Duration> {
        drop(self.stop);
        let mut times = self.thread.join().ok()?.ok()?;
        times.sort();
        times.get(times.len() / 2).copied()
    }
}

/// Returns both ends of a connection through a proxy.
fn delayed_pair(round_trip: Duration) -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let proxy = Proxy::start(listener.local_addr()?, round_trip)?;
    let near = TcpStream::connect(proxy.address)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_trip_takes_at_least_the_requested_time() {
        let round_trip = Duration::from_millis(20);
        let measured = Probe::start(round_trip).expect("loopback works").finish();
        assert!(measured >= Some(round_trip), "{measured:?}");
    }

    #[test]
    fn all_data_arrives_in_order_before_the_end() {
        let (mut near, mut far) = delayed_pair(Duration::from_millis(2)).expect("loopback works");
        let sent: Vec<_> = (0..250_000_u32).flat_map(u32::to_le_bytes).collect();
        // The proxy must read on, although nobody receives the data yet.
        near.write_all(&sent).expect("the proxy reads");
        drop(near);
        let mut received = Vec::new();
        far.read_to_end(&mut received).expect("the proxy closes the connection");
        assert!(received == sent, "{} bytes arrived", received.len());
    }
}
