//! The file `applying`, which names the entry that a node was applying when its process ended.
//!
//! A process that runs out of memory or is killed cannot report this itself. The file is not
//! synced, and errors are ignored: it only has to outlive the process.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use ferry_types::LogIndex;

use crate::StartError;

const FILE: &str = "applying";

/// Small entries are applied without updating the file for at most this long.
const SKIPPED_MAX: Duration = Duration::from_millis(100);

pub(crate) struct Marker {
    file: Option<File>,
    /// The highest entry that this node has begun to apply.
    begun: u64,
    is_finished: bool,
    /// The last entry that this node has agreed to reject, or 0.
    rejected: u64,
    /// The last entry of the log at the start. Entries up to it may have ended the last run.
    replayed: u64,
    written_at: Instant,
}

impl Marker {
    pub(crate) fn open(data_dir: &Path, replayed: LogIndex) -> Self {
        let path = data_dir.join(FILE);
        let [begun, finished, rejected] = read(&path);
        let file = File::options().write(true).create(true).truncate(false).open(path).ok();
        let (is_finished, replayed, written_at) = (finished != 0, replayed.get(), Instant::now());
        Self { file, begun, is_finished, rejected, replayed, written_at }
    }

    /// Records the entry that the settings reject. `stored` is the last entry of the stored state.
    ///
    /// # Errors
    /// This node has applied the entry.
    pub(crate) fn agree(&mut self, reject: Option<u64>, stored: u64) -> Result<(), StartError> {
        let applied = stored.max(self.begun.saturating_sub(u64::from(!self.is_finished)));
        match reject {
            Some(index) if index != self.rejected && index <= applied => {
                return Err(StartError::Applied { index, applied });
            }
            Some(index) => self.rejected = index,
            None if stored < self.rejected => self.rejected = 0,
            None => {}
        }
        self.write();
        Ok(())
    }

    /// Returns the entry that this node rejects or has rejected, and true if it has reached it.
    pub(super) const fn rejected(&self) -> (u64, bool) {
        (self.rejected, self.begun >= self.rejected)
    }

    /// Returns true if the entries from `first` on must be recorded, even if they are small.
    pub(super) fn is_due(&self, first: LogIndex) -> bool {
        first.get() <= self.replayed || self.written_at.elapsed() > SKIPPED_MAX
    }

    /// Records the start of an entry. Returns true if an earlier run has not finished it.
    pub(super) fn begin(&mut self, index: LogIndex) -> bool {
        if index.get() <= self.begun {
            return index.get() == self.begun && !self.is_finished;
        }
        (self.begun, self.is_finished) = (index.get(), false);
        self.write();
        false
    }

    /// Records that the entries up to `index` are applied.
    pub(super) fn finish(&mut self, index: LogIndex) {
        if index.get() >= self.begun {
            (self.begun, self.is_finished) = (index.get(), true);
            self.write();
        }
    }

    fn write(&mut self) {
        let Self { begun, is_finished, rejected, .. } = *self;
        let text = format!("{begun:020} {} {rejected:020}\n", u8::from(is_finished));
        let _ = self.file.as_ref().map(|file| file.write_all_at(text.as_bytes(), 0));
        self.written_at = Instant::now();
    }
}

/// Returns the last entry that the node in a data directory has agreed to reject.
pub fn rejected_entry(data_dir: &Path) -> Option<LogIndex> {
    let [_, _, rejected] = read(&data_dir.join(FILE));
    (rejected != 0).then(|| LogIndex::new(rejected))
}

fn read(path: &Path) -> [u64; 3] {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let numbers: Option<Vec<u64>> = text.split_whitespace().map(|it| it.parse().ok()).collect();
    numbers.and_then(|numbers| numbers.try_into().ok()).unwrap_or([0, 1, 0])
}
