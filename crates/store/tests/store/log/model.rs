//! Applies random operations and crashes to a log and compares it with a simple model: acknowledged
//! entries survive (G1), nothing appears that was never written, and removed entries do not return.
//!
//! `PROPTEST_CASES` sets the number of cases. A failure prints the smallest failing case and stores
//! its seed in `model.failures`, which the next run repeats first.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};

use ferry_store::{Flushed, Log, LogEntry, LogId, LogOptions, Payload, StoreError};
use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;

use crate::disk;
use crate::log::image::{End, Image};
use crate::log::reference::Reference;
use crate::writer::{callback, id, vote, wait};

#[derive(Clone, Debug)]
enum Change {
    Append(Vec<usize>),
    Vote,
    Committed(u8),
    Truncate(u8),
}

/// Changes that are written together, and the event that follows.
#[derive(Clone, Debug)]
struct Step {
    purge: Option<u8>,
    changes: Vec<Change>,
    then: Then,
}

#[derive(Clone, Debug)]
enum Then {
    Continue,
    Reopen {
        options: LogOptions,
    },
    /// The process crashes during the write, and possibly again while the log is opened.
    Crash {
        end: End,
        again: u8,
        seed: u64,
        options: LogOptions,
    },
}

fn change() -> impl Strategy<Value = Change> {
    let bytes = prop_oneof![
        2 => Just(0_usize),
        8 => 1..700_usize,
        2 => 1_000..5_000_usize,
        1 => 8_000..40_000_usize,
    ];
    prop_oneof![
        6 => prop::collection::vec(bytes, 1..5).prop_map(Change::Append),
        2 => Just(Change::Vote),
        2 => any::<u8>().prop_map(Change::Committed),
        2 => any::<u8>().prop_map(Change::Truncate),
    ]
}

fn options() -> impl Strategy<Value = LogOptions> {
    let cache = prop_oneof![Just(0_usize), Just(2_000), Just(1 << 20)];
    let segment = prop_oneof![Just(4_096_usize), Just(8_192), Just(40_960)];
    let options = |(cache_bytes, segment_bytes)| LogOptions { cache_bytes, segment_bytes };
    (cache, segment).prop_map(options)
}

fn step() -> impl Strategy<Value = Step> {
    let end = prop_oneof![Just(End::Kill), Just(End::PowerFailure)];
    let crash = (end, 0..3_u8, any::<u64>(), options());
    let then = prop_oneof![
        8 => Just(Then::Continue),
        1 => options().prop_map(|options| Then::Reopen { options }),
        4 => crash.prop_map(|(end, again, seed, options)| Then::Crash { end, again, seed, options }),
    ];
    let purge = prop::option::weighted(0.25, any::<u8>());
    (purge, prop::collection::vec(change(), 0..4), then).prop_map(|(purge, changes, then)| Step {
        purge,
        changes,
        then,
    })
}

fn config() -> ProptestConfig {
    let cases = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    ProptestConfig {
        cases: cases.unwrap_or(60),
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("failures"))),
        max_shrink_iters: 5_000,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn acknowledged_entries_survive_random_crashes(
        options in options(),
        steps in prop::collection::vec(step(), 0..=40),
    ) {
        let scratch = disk::scratch();
        let mut log = LogUnderTest::begin(scratch.path(), options);
        for step in &steps {
            log.step(step);
        }
    }
}

/// The log under test. Its writer is paused between two steps, so that the files do not change.
struct LogUnderTest {
    scratch: PathBuf,
    /// Number of directories used so far.
    directories: u64,
    /// Resumes the writer when dropped. Must be dropped before the log, which waits for its writer.
    paused: Option<Sender<()>>,
    log: Option<Log>,
    files: Image,
    expected: Reference,
    term: u64,
    /// Number of entries created so far, modulo 256. Determines the content of the next entry.
    /// Consecutive entries differ, so the test detects an entry that contains sectors of another
    /// one.
    created: u8,
}

impl LogUnderTest {
    fn begin(scratch: &Path, options: LogOptions) -> Self {
        let expected = Reference::default();
        let (log, paused, files) = (None, None, Image::default());
        let scratch = scratch.to_owned();
        let mut log_under_test =
            Self { scratch, directories: 0, log, paused, files, expected, term: 1, created: 0 };
        log_under_test.open(options);
        log_under_test
    }

    fn dir(&self) -> PathBuf {
        self.scratch.join(self.directories.to_string())
    }

    fn log(&self) -> &Log {
        self.log.as_ref().expect("the log is open")
    }

    fn open(&mut self, options: LogOptions) {
        let log = Log::open(&self.dir(), options).expect("the log opens after a crash");
        assert_eq!(Reference::of(&log), self.expected);
        self.log = Some(log);
        self.pause();
    }

    fn close(&mut self) {
        self.paused = None;
        self.log = None;
    }

    /// Waits until everything is written, and pauses the writer.
    fn pause(&mut self) {
        let ((sender, is_paused), (resume, paused)) = (channel(), channel::<()>());
        let pause = move |result: std::io::Result<()>| {
            result.expect("the write succeeds");
            sender.send(()).expect("the test receives");
            // Fails when the sender is dropped, which also resumes the writer.
            let _ = paused.recv();
        };
        // The log has no entries after this one, so nothing is written.
        let none = Some(id(u64::MAX, u64::MAX - 1));
        self.log().truncate_after(none, Box::new(pause)).expect("pause the writer");
        is_paused.recv().expect("the writer answers");
        self.paused = Some(resume);
        self.files = Image::take(&self.dir());
    }

    fn step(&mut self, step: &Step) {
        let before = self.files.clone();
        let stages = self.write(step);
        assert_eq!(Reference::of(self.log()), self.expected);
        match &step.then {
            Then::Continue => {}
            Then::Reopen { options } => {
                self.close();
                self.open(*options);
            }
            Then::Crash { end, again, seed, options } => {
                let mut random = fastrand::Rng::with_seed(*seed);
                self.crash(&before, &stages, *end, *again, &mut random, *options);
            }
        }
    }

    /// Writes the changes of a step. Returns the expected content of the log after each record,
    /// beginning with the acknowledged content.
    fn write(&mut self, step: &Step) -> Vec<Reference> {
        let mut stages = vec![self.expected.clone()];
        let mut answers = Vec::new();
        let mut durably = |change: &mut dyn FnMut(Flushed) -> Result<(), StoreError>| {
            let (done, answer) = callback();
            change(done).expect("change the log");
            answers.push(answer);
        };
        let log = self.log.as_ref().expect("the log is open");
        let expected = &mut self.expected;
        if let Some(upto) = step.purge.and_then(|pick| expected.pick_purge(pick, self.term)) {
            durably(&mut |done| log.purge(upto, done));
            expected.purge(upto);
            stages.push(expected.clone());
        }
        for change in &step.changes {
            match change {
                Change::Append(sizes) => {
                    let entries: Vec<LogEntry> = (expected.next()..)
                        .zip(sizes)
                        .map(|(index, bytes)| {
                            self.created = self.created.wrapping_add(1);
                            entry(id(self.term, index), self.created, *bytes)
                        })
                        .collect();
                    durably(&mut |done| log.append(entries.clone(), done));
                    for entry in entries {
                        expected.append(entry);
                        stages.push(expected.clone());
                    }
                }
                Change::Vote => {
                    self.term += 1;
                    durably(&mut |done| log.save_vote(vote(self.term), done));
                    expected.save_vote(vote(self.term));
                }
                Change::Committed(pick) => {
                    let Some(id) = expected.pick(*pick) else { continue };
                    log.save_committed(id).expect("record the commit");
                    expected.save_committed(id);
                }
                Change::Truncate(pick) => {
                    self.term += 1;
                    let keep = expected.pick(*pick);
                    durably(&mut |done| log.truncate_after(keep, done));
                    expected.truncate_after(keep);
                }
            }
            stages.push(expected.clone());
        }
        self.paused = None;
        answers.iter().for_each(|answer| wait(answer).expect("the write succeeds"));
        self.pause();
        stages
    }

    /// Crashes between two images, and `again` times while the log is opened. The remaining content
    /// must be one of `stages`.
    fn crash(
        &mut self,
        before: &Image,
        stages: &[Reference],
        end: End,
        again: u8,
        random: &mut fastrand::Rng,
        options: LogOptions,
    ) {
        self.close();
        let mut crashed = before.crash(&self.files, end, random);
        let mut found = self.open_crashed(&crashed.seen, options);
        assert!(stages.contains(&found), "{found:?} was never written");
        assert!(!crashed.is_complete || Some(&found) == stages.last(), "a write is lost");
        for _ in 0..again {
            let opened = Image::take(&self.dir());
            let left = crashed.crash_again(&opened, random);
            let refound = self.open_crashed(&left, options);
            // After a kill, the first restart may have read records that were not on disk.
            let is_fine =
                if end == End::Kill { stages.contains(&refound) } else { refound == found };
            assert!(is_fine, "a second crash changed {found:?} to {refound:?}");
            (crashed.durable, crashed.seen, found) = (left.clone(), left, refound);
        }
        self.expected = found;
        self.open(options);
    }

    /// Opens a log with these files and returns its content.
    fn open_crashed(&mut self, files: &Image, options: LogOptions) -> Reference {
        self.directories += 1;
        files.restore(&self.dir());
        let log = Log::open(&self.dir(), options).expect("the log opens after a crash");
        Reference::of(&log)
    }
}

/// Creates an entry with distinctive content. Every fourth entry contains only zeros, like the
/// unused end of a log.
fn entry(id: LogId, created: u8, bytes: usize) -> LogEntry {
    let content = if created.is_multiple_of(4) { 0 } else { created };
    let payload = match bytes {
        0 => Payload::Blank,
        _ => Payload::Commands(vec![content; bytes].into()),
    };
    LogEntry { id, payload }
}
