//! Writes a backup of the state while commits continue.

use std::io::{self, Write};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
pub use ferry_system::process::lower_priority;

use super::State;
use super::db::{Db, Row};
use super::keyspace::APPLIED_KEY;
use crate::backup::BackupWriter;
use crate::{BackupError, BackupHead};

/// Length of a pause, relative to the work before it. On a busy node, a backup therefore uses at
/// most a quarter of a processor core.
const PAUSE_FACTOR: u32 = 3;
/// Maximum pause. Work that takes longer has waited for the disk or the processor anyway.
const PAUSE_MAX: Duration = Duration::from_millis(20);

impl State {
    /// Like [`digest`](Self::digest), but also writes the rows to `out` as a backup.
    ///
    /// # Errors
    /// The thread cannot be started; `done` is not called.
    pub fn backup(
        &self,
        head: BackupHead,
        out: impl Write + Send + 'static,
        done: impl FnOnce(Result<[u8; 32], BackupError>) + Send + 'static,
    ) -> io::Result<()> {
        let out = Paced { out, pace: Pace::new(self.db()) };
        let read = move |rows: &mut dyn Iterator<Item = Row>| {
            lower_priority();
            write(rows, &head, out)
        };
        self.read_aside("backup", read, done)
    }
}

fn write(
    rows: &mut dyn Iterator<Item = Row>,
    head: &BackupHead,
    out: impl Write,
) -> Result<[u8; 32], BackupError> {
    let mut writer = BackupWriter::begin(out, head)?;
    for row in rows {
        let (key, value) = row?;
        writer.row(&key, &value)?;
    }
    Ok(writer.finish()?)
}

/// Pauses after each part of a scan if the node has applied an entry since the previous one.
pub(super) struct Pace {
    db: Arc<Db>,
    applied: Option<Bytes>,
    resumed_at: Instant,
}

impl Pace {
    pub(super) fn new(db: Arc<Db>) -> Self {
        Self { db, applied: None, resumed_at: Instant::now() }
    }

    /// Returns the time since the last pause.
    pub(super) fn work(&self) -> Duration {
        self.resumed_at.elapsed()
    }

    pub(super) fn pause(&mut self, work: Duration) {
        // The scan reports a failure of the database.
        let applied = self.db.get(&APPLIED_KEY).ok().flatten();
        if std::mem::replace(&mut self.applied, applied) != self.applied {
            thread::sleep(PAUSE_MAX.min(work * PAUSE_FACTOR));
        }
        self.resumed_at = Instant::now();
    }
}

struct Paced<W> {
    out: W,
    pace: Pace,
}

impl<W: Write> Write for Paced<W> {
    fn write(&mut self, frame: &[u8]) -> io::Result<usize> {
        let work = self.pace.work();
        self.out.write_all(frame)?;
        self.pace.pause(work);
        Ok(frame.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
