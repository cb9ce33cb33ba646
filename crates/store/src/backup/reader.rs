use std::fmt::Display;
use std::io::Read;

use ferry_types::ClusterId;
use ferry_types::limits::FRAME_BYTES_MAX;
use prost::Message;
use sha2::{Digest, Sha256};

use super::{BLOCK, BLOCK_BYTES, BackupHead, END, HEAD, MAGIC, VERSION, checksum};
use crate::offline::OfflineError;
use crate::state::keyspace::{COUNTERS_KEY, HIDDEN_COUNTERS_KEY, HIDDEN_TYPE_PREFIX};

/// The first bytes of files that are mistaken for backups, and what to do with them.
const OTHER_FILES: [(&[u8], &str); 7] = [
    (b"{\"ferry_exp", "it is an export, which `ferry import` reads"),
    (b"\x1f\x8b", "it is compressed with gzip; pipe it through `gzip -d`"),
    (b"\x28\xb5\x2f\xfd", "it is compressed with zstd; pipe it through `zstd -d`"),
    (b"\xfd7zXZ", "it is compressed with xz; pipe it through `xz -d`"),
    (b"age-encrypt", "it is encrypted; pipe it through `age -d`"),
    (b"Salted__", "it is encrypted; pipe it through `openssl enc -d`"),
    (b"\xff\xfe", "it was converted to UTF-16, as the > of PowerShell does; take it again"),
];

/// Reads a backup and verifies it. It is only complete once [`row`](Self::row) has returned false.
pub(crate) struct BackupReader<'a> {
    input: Box<dyn Read + 'a>,
    /// Names the input in messages.
    name: String,
    /// Number of bytes that were read.
    offset: u64,
    checksum: u32,
    block: Vec<u8>,
    /// Number of bytes of `block` that were returned.
    used: usize,
    digest: Sha256,
}

impl<'a> BackupReader<'a> {
    pub(crate) fn open(
        input: Box<dyn Read + 'a>,
        name: &str,
    ) -> Result<(Self, BackupHead), OfflineError> {
        let (name, block, digest) = (name.to_owned(), Vec::new(), Sha256::new());
        let mut reader = Self { input, name, offset: 0, checksum: 0, block, used: 0, digest };
        reader.check_start()?;
        let (kind, body) = reader.frame()?;
        let is_valid =
            |head: &BackupHead| kind == HEAD && head.cluster.parse::<ClusterId>().is_ok();
        let head = BackupHead::decode(body.as_slice()).ok().filter(is_valid);
        let head = head.ok_or_else(|| reader.damaged("its head is invalid"))?;
        Ok((reader, head))
    }

    /// Replaces `key` and `value` with the next row. Returns false after the last one.
    pub(crate) fn row(
        &mut self,
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Result<bool, OfflineError> {
        if !self.has_more()? {
            return Ok(false);
        }
        for part in [&mut *key, value] {
            self.take(8, part)?;
            let length = part.iter().fold(0, |length, byte| length << 8 | u64::from(*byte));
            let length = usize::try_from(length).ok().filter(|length| *length <= FRAME_BYTES_MAX);
            self.take(length.ok_or_else(|| self.damaged("a row is too long"))?, part)?;
        }
        if *key == HIDDEN_COUNTERS_KEY {
            *key = COUNTERS_KEY.into();
        } else if key.starts_with(&HIDDEN_TYPE_PREFIX) {
            key.drain(..HIDDEN_TYPE_PREFIX.len());
        }
        Ok(true)
    }

    /// Returns the digest of the rows that were read.
    pub(crate) fn digest(&self) -> [u8; 32] {
        self.digest.clone().finalize().into()
    }

    fn check_start(&mut self) -> Result<(), OfflineError> {
        let start = self.read_up_to(MAGIC.len() + 4)?;
        let name = &self.name;
        if start.is_empty() {
            return Err(OfflineError::new(format!("{name} is empty; use another backup")));
        }
        if !start.starts_with(&MAGIC) && !MAGIC.starts_with(&start) {
            let known = OTHER_FILES.iter().find(|(first, _)| start.starts_with(first));
            let advice = known
                .map_or("if you have compressed or encrypted it, undo that", |(_, advice)| advice);
            return Err(OfflineError::new(format!("{name} is not a backup of Ferry; {advice}")));
        }
        let version = start.get(MAGIC.len()..).and_then(|version| version.try_into().ok());
        match u32::from_be_bytes(version.ok_or_else(|| self.incomplete())?) {
            VERSION => self.checksum = checksum(0, &start),
            0 => return Err(self.damaged("it has no version")),
            version => return Err(OfflineError::newer(name, "version", version, VERSION)),
        }
        Ok(())
    }

    /// Replaces `out` with the next bytes of the rows.
    fn take(&mut self, length: usize, out: &mut Vec<u8>) -> Result<(), OfflineError> {
        out.clear();
        while out.len() < length {
            if !self.has_more()? {
                return Err(self.damaged("its last row is incomplete"));
            }
            let count = (length - out.len()).min(self.block.len() - self.used);
            out.extend_from_slice(&self.block[self.used..][..count]);
            self.used += count;
        }
        Ok(())
    }

    /// Reads the next frame if the block is used up. Returns false at the valid end of the backup.
    fn has_more(&mut self) -> Result<bool, OfflineError> {
        while self.used == self.block.len() {
            match self.frame()? {
                (BLOCK, body) => self.decompress(&body)?,
                (END, digest) if digest != self.digest() => {
                    return Err(self.damaged("its digest does not match"));
                }
                (END, _) if self.read_up_to(1)?.is_empty() => return Ok(false),
                (END, _) => return Err(self.damaged("other data follows its end")),
                (_, _) => return Err(self.damaged("a frame has an unknown kind")),
            }
        }
        Ok(true)
    }

    fn decompress(&mut self, body: &[u8]) -> Result<(), OfflineError> {
        self.block.resize(BLOCK_BYTES, 0);
        let bytes_max = i32::try_from(BLOCK_BYTES).ok();
        let length = lz4::block::decompress_to_buffer(body, bytes_max, &mut self.block);
        self.block.truncate(length.map_err(|_| self.damaged("a block cannot be decompressed"))?);
        self.digest.update(&self.block);
        self.used = 0;
        Ok(())
    }

    /// Returns the kind and the body of the next frame.
    fn frame(&mut self) -> Result<(u8, Vec<u8>), OfflineError> {
        let head = self.checked(5)?;
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if length > 2 * BLOCK_BYTES {
            return Err(self.damaged("a frame is too long"));
        }
        Ok((head[0], self.checked(length)?))
    }

    /// Reads a part of a frame and the checksum after it.
    fn checked(&mut self, length: usize) -> Result<Vec<u8>, OfflineError> {
        let mut part = self.read_up_to(length + 4)?;
        if part.len() < length + 4 {
            return Err(self.incomplete());
        }
        self.checksum = checksum(self.checksum, &part[..length]);
        if part.split_off(length) != self.checksum.to_be_bytes() {
            return Err(self.damaged(format!("the checksum at byte {} is wrong", self.offset - 4)));
        }
        Ok(part)
    }

    fn read_up_to(&mut self, length: usize) -> Result<Vec<u8>, OfflineError> {
        let mut bytes = Vec::with_capacity(length);
        let read = self.input.by_ref().take(length as u64).read_to_end(&mut bytes);
        read.map_err(|error| OfflineError::new(format!("cannot read {}: {error}", self.name)))?;
        self.offset += bytes.len() as u64;
        Ok(bytes)
    }

    fn incomplete(&self) -> OfflineError {
        let Self { name, offset, .. } = self;
        OfflineError::new(format!(
            "{name} is incomplete: it ends after {offset} bytes; copy it again, or use another backup"
        ))
    }

    pub(crate) fn damaged(&self, what: impl Display) -> OfflineError {
        let name = &self.name;
        OfflineError::new(format!(
            "{name} is damaged: {what}; copy it again, or use another backup"
        ))
    }
}
