//! The output of a task, and the steps that it has begun.

use bytes::Bytes;

/// The parts of a report that do not replace its progress and log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NewOutput {
    /// Number of chunks that the lease has emitted before these. Repeated ones are skipped.
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    /// The chunks: lines of JSON, each with its line break.
    #[prost(bytes = "bytes", tag = "2")]
    pub chunks: Bytes,
    /// Replaces the open steps, unless it is empty.
    #[prost(message, repeated, tag = "3")]
    pub steps: Vec<OpenStep>,
}

/// A durable step that has no record, because it is running or has failed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenStep {
    /// Name of the step.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Number of earlier steps with this name.
    #[prost(uint32, tag = "2")]
    pub occurrence: u32,
    /// Time since its start.
    #[prost(uint64, tag = "3")]
    pub running_ms: u64,
    /// Set if it has failed.
    #[prost(string, optional, tag = "4")]
    pub error: Option<String>,
}

impl NewOutput {
    /// Keeps only the number of the chunks, so that readers learn of their loss.
    pub fn drop_content(&mut self) {
        self.offset += lines(&self.chunks).count() as u64;
        (self.chunks, self.steps) = Default::default();
    }
}

/// Returns each chunk with its line break.
pub(crate) fn lines(chunks: &[u8]) -> impl Iterator<Item = &[u8]> {
    chunks.split_inclusive(|byte| *byte == b'\n')
}
