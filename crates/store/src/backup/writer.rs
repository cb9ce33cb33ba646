use std::io::{self, Write};

use prost::Message;
use sha2::{Digest, Sha256};

use super::{BLOCK, BLOCK_BYTES, BackupHead, END, HEAD, MAGIC, VERSION, checksum};

/// Writes a backup. Each frame is passed to `out` in one piece.
pub(crate) struct BackupWriter<W> {
    out: W,
    block: Vec<u8>,
    checksum: u32,
    digest: Sha256,
}

impl<W: Write> BackupWriter<W> {
    pub(crate) fn begin(mut out: W, head: &BackupHead) -> io::Result<Self> {
        let start = [MAGIC.as_slice(), &VERSION.to_be_bytes()].concat();
        out.write_all(&start)?;
        let block = Vec::with_capacity(BLOCK_BYTES);
        let mut writer = Self { out, block, checksum: checksum(0, &start), digest: Sha256::new() };
        writer.frame(HEAD, &head.encode_to_vec())?;
        Ok(writer)
    }

    /// Adds a row. Keys must ascend.
    pub(crate) fn row(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        for part in [key, value] {
            self.add(&(part.len() as u64).to_be_bytes())?;
            self.add(part)?;
        }
        Ok(())
    }

    /// Ends the backup, and returns the digest of its rows.
    pub(crate) fn finish(mut self) -> io::Result<[u8; 32]> {
        if !self.block.is_empty() {
            self.end_block()?;
        }
        let digest: [u8; 32] = self.digest.clone().finalize().into();
        self.frame(END, &digest)?;
        self.out.flush().map(|()| digest)
    }

    fn add(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some((fitting, rest)) = bytes.split_at_checked(BLOCK_BYTES - self.block.len()) {
            self.block.extend_from_slice(fitting);
            self.end_block()?;
            bytes = rest;
        }
        self.block.extend_from_slice(bytes);
        Ok(())
    }

    fn end_block(&mut self) -> io::Result<()> {
        self.digest.update(&self.block);
        let compressed = lz4::block::compress(&self.block, None, false)?;
        self.block.clear();
        self.frame(BLOCK, &compressed)
    }

    fn frame(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        let mut frame = Vec::with_capacity(body.len() + 13);
        for part in [&[&[kind], length.to_be_bytes().as_slice()].concat(), body] {
            self.checksum = checksum(self.checksum, part);
            frame.extend_from_slice(part);
            frame.extend_from_slice(&self.checksum.to_be_bytes());
        }
        self.out.write_all(&frame)
    }
}
