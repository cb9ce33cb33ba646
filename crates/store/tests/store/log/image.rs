//! Images of a log's files, and simulated crashes between two images.
//!
//! A disk writes each sector completely or not at all. Any of the sectors written since the last
//! fsync may be missing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use fastrand::Rng;

use crate::disk;

const SECTOR: usize = 512;
const PAGE: usize = 4096;
const SPARE: &str = "spare-";

/// Content of the files of a log at one moment.
#[derive(Clone, Default)]
pub(crate) struct Image {
    /// Segments and spare files by name.
    files: BTreeMap<String, FileImage>,
    /// Content of the file that records the last segment.
    newest: Option<Vec<u8>>,
}

#[derive(Clone, Default)]
struct FileImage {
    /// Identifies the file even after it is renamed.
    inode: u64,
    bytes: Vec<u8>,
}

/// A change to the files of a log. Each step is durable before the next one starts.
enum Step {
    /// A new segment gets a spare file or a new one.
    Name {
        segment: String,
        spare: Option<String>,
    },
    Write {
        segment: String,
    },
    /// The file that records the last segment is replaced.
    RecordLast,
    /// The file of a segment becomes a spare or is removed.
    Free {
        segment: String,
        spare: Option<String>,
    },
}

/// Kind of crash.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum End {
    /// The process is killed. Its writes survive, except for the end of the last one.
    Kill,
    /// Any sector written since the last fsync may be lost.
    PowerFailure,
}

/// Files after a crash: those on disk, and those that the next process reads from the page cache.
pub(crate) struct Crashed {
    pub(crate) durable: Image,
    pub(crate) seen: Image,
    /// True if all records survived.
    pub(crate) is_complete: bool,
}

impl Image {
    pub(crate) fn take(log_dir: &Path) -> Self {
        let mut files = BTreeMap::new();
        for path in disk::paths(&log_dir.join("segments")) {
            let inode = fs::metadata(&path).expect("read the metadata of a file").ino();
            let bytes = fs::read(&path).expect("read a file");
            files.insert(name(&path), FileImage { inode, bytes });
        }
        Self { files, newest: fs::read(log_dir.join("newest")).ok() }
    }

    /// Writes the files to a new directory.
    pub(crate) fn restore(&self, log_dir: &Path) {
        fs::create_dir_all(log_dir.join("segments")).expect("create a log");
        for (name, file) in &self.files {
            fs::write(log_dir.join("segments").join(name), &file.bytes).expect("write a file");
        }
        if let Some(newest) = &self.newest {
            fs::write(log_dir.join("newest"), newest).expect("write a file");
        }
    }

    /// Returns the name that this image has for a file of another image.
    fn name_of(&self, file: &FileImage) -> Option<&String> {
        self.files.iter().find(|(_, found)| found.inode == file.inode).map(|(name, _)| name)
    }

    fn segments(&self) -> impl Iterator<Item = (&String, &FileImage)> {
        self.files.iter().filter(|(name, _)| !name.starts_with(SPARE))
    }

    /// Returns the steps that lead from this image to `after`.
    fn steps(&self, after: &Self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (segment, file) in after.segments() {
            match self.files.get(segment) {
                Some(old) if old.bytes == file.bytes => continue,
                Some(_) => {}
                None => {
                    let spare = self.name_of(file).cloned();
                    steps.push(Step::Name { segment: segment.clone(), spare });
                }
            }
            steps.push(Step::Write { segment: segment.clone() });
        }
        if self.newest != after.newest {
            steps.push(Step::RecordLast);
        }
        for (segment, file) in self.segments().filter(|(name, _)| !after.files.contains_key(*name))
        {
            let spare = after.name_of(file).cloned();
            steps.push(Step::Free { segment: segment.clone(), spare });
        }
        steps
    }

    /// Returns the files after a crash at a random point between this image and `after`.
    pub(crate) fn crash(&self, after: &Self, end: End, random: &mut Rng) -> Crashed {
        let steps = self.steps(after);
        let cut = random.usize(..=steps.len());
        let mut durable = self.clone();
        for step in &steps[..cut] {
            durable.apply(step, after);
        }
        let mut seen = durable.clone();
        if let Some(Step::Write { segment }) = steps.get(cut) {
            let (old, new) = (&durable.files[segment].bytes, &after.files[segment].bytes);
            let bytes = match end {
                End::Kill => begin(random, old, new),
                End::PowerFailure => mix(random, &[old, new]),
            };
            seen.files.entry(segment.clone()).and_modify(|file| file.bytes = bytes);
        }
        if end == End::PowerFailure {
            durable = seen.clone();
        }
        let is_write = |step: &Step| matches!(step, Step::Write { .. });
        let is_complete = !steps[cut..].iter().any(is_write);
        Crashed { durable, seen, is_complete }
    }

    fn apply(&mut self, step: &Step, after: &Self) {
        match step {
            Step::Name { segment, spare } => {
                let file = spare.as_ref().and_then(|spare| self.files.remove(spare));
                self.files.insert(segment.clone(), file.unwrap_or_default());
            }
            Step::Write { segment } => {
                self.files.insert(segment.clone(), after.files[segment].clone());
            }
            Step::RecordLast => self.newest.clone_from(&after.newest),
            Step::Free { segment, spare } => {
                let file = self.files.remove(segment);
                if let (Some(file), Some(spare)) = (file, spare) {
                    self.files.insert(spare.clone(), file);
                }
            }
        }
    }
}

impl Crashed {
    /// Returns the files after another power failure while the log is opened. `opened` is the image
    /// of the opened log.
    pub(crate) fn crash_again(&self, opened: &Image, random: &mut Rng) -> Image {
        let mut left = opened.clone();
        let (is_synced, is_noted) = (random.usize(..4) == 0, random.bool());
        if is_synced && is_noted {
            return left;
        }
        left.newest.clone_from(&self.seen.newest);
        if is_synced {
            return left;
        }
        for (name, file) in &mut left.files {
            let versions = [&self.durable, &self.seen].map(|image| image.files.get(name));
            let versions = versions.into_iter().flatten().map(|file| file.bytes.as_slice());
            let versions: Vec<&[u8]> = versions.chain([file.bytes.as_slice()]).collect();
            file.bytes = mix(random, &versions);
        }
        // Opening a log first removes an empty last segment. The crash may happen before that.
        for (name, file) in self.seen.files.iter().filter(|_| random.bool()) {
            if !left.files.contains_key(name) {
                left = self.seen.clone();
                left.files.insert(name.clone(), file.clone());
            }
        }
        left
    }
}

fn name(path: &Path) -> String {
    path.file_name().expect("a listed path has a name").to_string_lossy().into_owned()
}

/// Builds a file from random sectors of several versions. Missing sectors are zeros.
fn mix(random: &mut Rng, versions: &[&[u8]]) -> Vec<u8> {
    let bytes = versions.iter().map(|version| version.len()).max().unwrap_or(0);
    // A half, an eighth or a fortieth of the sectors come from a random version.
    let odds = [2, 8, 40][random.usize(..3)];
    let usual = random.usize(..versions.len());
    let (mut file, mut length) = (vec![0; bytes], 0);
    for at in (0..bytes).step_by(SECTOR) {
        let is_usual = random.usize(..odds) > 0;
        let version = if is_usual { usual } else { random.usize(..versions.len()) };
        if let Some(sector) = versions[version].get(at..at + SECTOR) {
            file[at..at + SECTOR].copy_from_slice(sector);
            length = at + SECTOR;
        }
    }
    // A file that was growing may have any length up to the new one.
    length += random.usize(..=(bytes - length) / SECTOR) * SECTOR;
    file.truncate(length);
    file
}

/// Builds a file whose first pages are new and whose other pages are old.
fn begin(random: &mut Rng, old: &[u8], new: &[u8]) -> Vec<u8> {
    let written = random.usize(..=new.len() / PAGE) * PAGE;
    let rest = old.get(written..).unwrap_or_default();
    [&new[..written], rest].concat()
}
