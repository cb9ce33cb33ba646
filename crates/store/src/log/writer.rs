use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Instant;

use super::buffer::{LogBuffer, PendingWrites, RecordRun};
use super::entry_index::Lookup;
use super::fsync_times::FsyncRecorder;
use super::poison::Poison;
use super::segments::segment::Segment;
use super::segments::segment_files::{LastSegment, SegmentFiles};
use crate::{ActivityKind, LogEntry, StoreError};

/// State that callers of the log share with its writer thread.
pub(super) struct Shared {
    buffer: Mutex<LogBuffer>,
    changed: Condvar,
    pub(super) poison: Poison,
    pub(super) fsyncs: FsyncRecorder,
    pub(super) keeps_spares: AtomicBool,
}

impl Shared {
    pub(super) fn new(buffer: LogBuffer, poison: Poison) -> Self {
        Self {
            buffer: Mutex::new(buffer),
            changed: Condvar::new(),
            poison,
            fsyncs: FsyncRecorder::new(),
            keeps_spares: AtomicBool::new(true),
        }
    }

    pub(super) fn buffer(&self) -> MutexGuard<'_, LogBuffer> {
        self.buffer.lock().expect("nothing panics while holding the lock")
    }

    pub(super) fn wake_writer(&self) {
        self.changed.notify_one();
    }

    /// Reads entries. The buffer is not locked while files are read.
    pub(super) fn read(
        &self,
        range: Range<u64>,
        bytes_max: Option<usize>,
    ) -> io::Result<Vec<LogEntry>> {
        'again: loop {
            let found = self.buffer().find(range.clone(), bytes_max)?;
            let mut entries = Vec::with_capacity(found.len());
            for found in found {
                match found {
                    Lookup::Cached(entry) => entries.push(entry),
                    Lookup::OnDisk(stored) => match stored.read() {
                        Ok(read) => entries.extend(read),
                        // The entries were purged in the meantime, and their file was reused.
                        Err(_) if !self.buffer().is_current(&stored) => continue 'again,
                        Err(error) => return Err(error),
                    },
                }
            }
            return Ok(entries);
        }
    }

    /// Marks the previous writes as completed and waits for new ones. Returns `None` when the log
    /// is closed and everything is written.
    fn next(&self) -> Option<PendingWrites> {
        let mut buffer = self.buffer();
        buffer.write_finished();
        while !buffer.has_callbacks() && !buffer.is_closed {
            buffer = self.changed.wait(buffer).expect("nothing panics while holding the lock");
        }
        let pending = buffer.take_pending();
        (!pending.callbacks.is_empty() || !pending.runs.is_empty()).then_some(pending)
    }
}

/// The thread that writes records and fsyncs them. Requests that arrive during an fsync share the
/// next one.
pub(super) struct Writer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub(super) fn start(
        log_dir: &Path,
        shared: Arc<Shared>,
        segments: SegmentWriter,
    ) -> Result<Self, StoreError> {
        let for_thread = shared.clone();
        let thread = std::thread::Builder::new()
            .name("log".into())
            .spawn(move || run_or_abort(&for_thread, segments))
            .map_err(StoreError::io("start the writer of", log_dir))?;
        Ok(Self { shared, thread: Some(thread) })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.buffer().is_closed = true;
        self.shared.wake_writer();
        if let Some(thread) = self.thread.take() {
            thread.join().expect("a panic of the writer aborts the process");
        }
    }
}

/// Ends the process if the writer thread panics. Otherwise the node would keep its leadership and
/// wait forever for callbacks that never run.
fn run_or_abort(shared: &Shared, segments: SegmentWriter) {
    if std::panic::catch_unwind(AssertUnwindSafe(|| run(shared, segments))).is_err() {
        tracing::error!(
            "stopping this node: the thread that writes the log panicked; start the node again, and report this bug with the log lines above"
        );
        std::process::abort();
    }
}

fn run(shared: &Shared, mut segments: SegmentWriter) {
    let mut purged = BTreeMap::new();
    while let Some(PendingWrites { runs, callbacks, unneeded, .. }) = shared.next() {
        purged.extend(unneeded);
        let _activity = ActivityKind::Fsync.start();
        // After a failure nothing is written, but every callback still runs.
        if shared.poison.check().is_ok()
            && let Err(error) = segments.write(&runs, shared)
        {
            shared.poison.set(error);
        }
        for done in callbacks {
            done(shared.poison.check());
        }
        if shared.poison.check().is_ok()
            && let Err(error) = segments.recycle(&mut purged, shared)
        {
            shared.poison.set(error);
        }
    }
}

/// Writes records to the current segment and creates new segments.
pub(super) struct SegmentWriter {
    pub(super) files: SegmentFiles,
    pub(super) last_segment: LastSegment,
    pub(super) segment: Segment,
}

impl SegmentWriter {
    /// Appends the records to their segments. They are durable on return.
    fn write(&mut self, runs: &[RecordRun], shared: &Shared) -> Result<(), StoreError> {
        let mut has_new_segment = false;
        for run in runs {
            if run.segment != self.segment.number() {
                // Recovery accepts a segment only if all earlier segments are complete.
                self.fsync(shared)?;
                shared.buffer().step_begins();
                self.begin_segment(run, shared)?;
                shared.buffer().step_begins();
                has_new_segment = true;
            }
            self.segment.append(&run.records).map_err(self.failed("write to"))?;
        }
        self.fsync(shared)?;
        if has_new_segment {
            shared.buffer().step_begins();
            self.last_segment.write(self.segment.number())?;
        }
        shared.buffer().mark_durable(self.segment.number(), self.segment.end());
        Ok(())
    }

    /// Recycles purged segments, oldest first. Each takes an fsync, so new writes interrupt this.
    fn recycle(
        &mut self,
        purged: &mut BTreeMap<u32, u64>,
        shared: &Shared,
    ) -> Result<(), StoreError> {
        while let Some((number, bytes)) = purged.pop_first() {
            shared.buffer().step_begins();
            self.files.recycle(number, bytes)?;
            if shared.buffer().has_callbacks() {
                break;
            }
        }
        if shared.keeps_spares.load(Ordering::Relaxed) {
            Ok(())
        } else {
            self.files.remove_spares()
        }
    }

    fn begin_segment(&mut self, run: &RecordRun, shared: &Shared) -> Result<(), StoreError> {
        let file = Arc::new(self.files.create(run.segment)?);
        shared.buffer().set_file(run.segment, file.clone());
        self.segment = Segment::new(run.segment, file, run.file_bytes, 0, Vec::new())
            .map_err(self.failed("begin"))?;
        Ok(())
    }

    fn fsync(&mut self, shared: &Shared) -> Result<(), StoreError> {
        let started = Instant::now();
        let result = self.segment.fsync().map_err(self.failed("sync"));
        shared.fsyncs.record(started.elapsed());
        result
    }

    fn failed(&self, operation: &'static str) -> impl FnOnce(io::Error) -> StoreError {
        move |source| StoreError::io(operation, &self.files.path(self.segment.number()))(source)
    }
}
