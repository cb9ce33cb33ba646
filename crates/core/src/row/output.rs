//! The output of tasks. It is a ring of blocks on disk, so `apply` can drop the oldest chunks without
//! knowing them. A row has the slot of its first block, and its other blocks stay empty.

use std::ops::Range;

use bytes::Bytes;
use ferry_types::limits::{OUTPUT_BLOCK_BYTES, OUTPUT_BYTES_MAX};

use crate::command::{OpenStep, lines};

const BLOCKS: u64 = (OUTPUT_BYTES_MAX / OUTPUT_BLOCK_BYTES) as u64;

/// The counts of a task's output.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Output {
    /// Number of the last chunk. The first is 1.
    #[prost(uint64, tag = "1")]
    pub chunks: u64,
    /// Number of blocks that were ever written.
    #[prost(uint64, tag = "2")]
    pub blocks: u64,
    /// Token of the lease that has written last.
    #[prost(uint64, tag = "3")]
    pub token: u64,
    /// Number of chunks before that lease.
    #[prost(uint64, tag = "4")]
    pub earlier_chunks: u64,
    /// Number of times that the open steps were replaced.
    #[prost(uint64, tag = "5")]
    pub step_reports: u64,
}

impl Output {
    /// The slot of the row with the open steps.
    pub const STEPS_SLOT: u32 = 0;

    pub const fn slot(block: u64) -> u32 {
        1 + (block % BLOCKS) as u32
    }

    pub const fn kept_blocks(self) -> Range<u64> {
        self.blocks.saturating_sub(BLOCKS)..self.blocks
    }

    /// Returns the number of slots that can have a row.
    pub fn slots(self) -> u32 {
        1 + self.blocks.min(BLOCKS) as u32
    }

    /// Returns true if the slot of a block has been used before.
    pub(crate) const fn wraps(block: u64) -> bool {
        block >= BLOCKS
    }
}

/// Consecutive chunks of one lease, or its open steps. Only on disk.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OutputRow {
    /// Number of its first block.
    #[prost(uint64, tag = "1")]
    pub block: u64,
    /// Number of its first chunk.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// Lines of JSON, each with its line break.
    #[prost(bytes = "bytes", tag = "3")]
    pub chunks: Bytes,
    /// Number of the attempt.
    #[prost(uint32, tag = "4")]
    pub attempt: u32,
    /// Token of its lease.
    #[prost(uint64, tag = "5")]
    pub token: u64,
    /// Replicated time of the report.
    #[prost(uint64, tag = "6")]
    pub at_ms: u64,
    /// The steps that were running or had failed then.
    #[prost(message, repeated, tag = "7")]
    pub steps: Vec<OpenStep>,
    /// With steps: the number of attempts from the last one that has recorded a step, including both.
    #[prost(uint32, tag = "8")]
    pub tries: u32,
}

impl OutputRow {
    /// Returns the block after its last one.
    pub fn end(&self) -> u64 {
        self.block + self.chunks.len().div_ceil(OUTPUT_BLOCK_BYTES) as u64
    }

    /// Returns the number and the JSON of each chunk.
    pub fn numbered_chunks(&self) -> impl Iterator<Item = (u64, &[u8])> {
        (self.first..).zip(lines(&self.chunks).map(<[u8]>::trim_ascii_end))
    }
}
