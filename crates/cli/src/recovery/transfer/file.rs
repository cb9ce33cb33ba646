//! Reads the lines of an export, as editors and shells save it.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek};
use std::path::Path;

use ferry_server::offline::is_backup;
use ferry_types::encoding::{Utf16, without_byte_order_mark};

use super::lines::{self, Line};
use crate::failure::Failure;
use crate::recovery::source::open_file;

/// Maximum length of a line. A task with the largest payload, result and lists is shorter.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// An export that can be read several times.
pub(super) struct ExportFile {
    pub(super) name: String,
    reader: BufReader<File>,
    /// Offset of the first line.
    start: u64,
    text: Vec<u8>,
    /// Number of the last line that was read, from 1.
    number: u64,
}

impl ExportFile {
    /// Opens a file, or stdin for `-`. A pipe and a file in UTF-16 are copied to a temporary file.
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let (file, name) = open_file(path)?;
        let fail = |error| Failure::new(format!("cannot read {name}: {error}"));
        let is_file = file.metadata().is_ok_and(|metadata| metadata.is_file());
        let mut input = BufReader::new(file);
        let first = input.fill_buf().map_err(fail)?;
        if path.is_dir() || is_backup(first) {
            let advice = format!("make one with `ferry export --from {name}`");
            return Err(Failure::new(format!("{name} is a backup, not an export; {advice}")));
        }
        let utf16 = Utf16::detect(first);
        if utf16.is_some() || !is_file {
            let copy = copy(input, utf16).map_err(|error| {
                Failure::new(format!("cannot copy {name} to a temporary file: {error}"))
            });
            input = BufReader::new(copy?);
        }
        let start = input.stream_position().map_err(fail)?;
        Ok(Self { name, reader: input, start, text: Vec::new(), number: 0 })
    }

    pub(super) fn rewind(&mut self) -> Result<(), Failure> {
        self.number = 0;
        let moved = self.reader.seek(io::SeekFrom::Start(self.start));
        moved.map(drop).map_err(|error| self.unreadable(&error))
    }

    /// Returns the next line that is not empty.
    pub(super) fn next(&mut self) -> Result<Option<Line>, Failure> {
        loop {
            self.text.clear();
            let read = self.reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut self.text);
            let bytes = read.map_err(|error| self.unreadable(&error))?;
            if bytes == 0 {
                return Ok(None);
            }
            self.number += 1;
            if bytes as u64 == LINE_BYTES_MAX {
                return Err(self.invalid("the line is too long"));
            }
            if !self.text().is_empty() {
                return serde_json::from_slice(self.text())
                    .map(Some)
                    .map_err(|it| self.malformed(&it));
            }
        }
    }

    /// Returns the last line without a byte-order mark and surrounding white space.
    pub(super) fn text(&self) -> &[u8] {
        without_byte_order_mark(&self.text).trim_ascii()
    }

    /// Blames the last line.
    pub(super) fn invalid(&self, what: impl std::fmt::Display) -> Failure {
        Failure::new(format!("{}, line {}: {what}", self.name, self.number))
    }

    pub(super) fn foreign(&self) -> Failure {
        let advice = "it must begin with the first line that `ferry export` writes";
        Failure::new(format!("{} is not an export of Ferry; {advice}", self.name))
    }

    pub(super) fn incomplete(&self) -> Failure {
        let advice = "it lacks its last line, {\"end\":{}}; export it again";
        Failure::new(format!("{} is incomplete: {advice}", self.name))
    }

    fn malformed(&self, error: &serde_json::Error) -> Failure {
        if self.text() == b"{" {
            return self.invalid("each object must be on one line, as `jq -c` prints it");
        }
        if self.number == 1 && !lines::is_export(self.text()) {
            return self.foreign();
        }
        if error.is_eof() && !self.text.ends_with(b"\n") {
            return self.incomplete();
        }
        self.invalid(lines::reason(error))
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        Failure::new(format!("cannot read {}: {error}", self.name))
    }
}

/// Copies the input to a temporary file without a name, in UTF-8.
fn copy(mut input: BufReader<File>, utf16: Option<Utf16>) -> io::Result<File> {
    let mut out = BufWriter::new(tempfile::tempfile()?);
    match utf16 {
        None => drop(io::copy(&mut input, &mut out)?),
        Some(order) => order.convert(input, &mut out)?,
    }
    let mut file = out.into_inner()?;
    file.rewind().map(|()| file)
}
