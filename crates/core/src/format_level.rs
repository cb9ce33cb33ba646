//! Format levels allow nodes of different versions in one cluster.
//!
//! The leader marks each entry with a level that all members can read. A node stops when it finds a
//! higher level or any unknown content. If it skipped a command or a field, its state would differ
//! from that of the other nodes.

use std::fmt;
use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::Entry;

/// The levels at which this version works with other nodes and writes entries: that of the last
/// release, and its own. It replays the entries of all lower levels too.
///
/// A new command, field or variant is a [`Feature`](crate::Feature) of the highest level, and so is
/// a change in the behaviour of a command. A level is closed by its first release.
pub const FORMAT_LEVELS: RangeInclusive<u32> = 4..=5;

/// The reason why an entry cannot be applied. The node must stop; it must not skip the entry.
#[derive(Clone, Debug, PartialEq)]
pub enum UnreadableEntry {
    /// The entry was written by a newer version.
    NewerLevel {
        /// Level of the entry.
        level: u32,
        /// Highest level that this node can read.
        highest: u32,
    },
    /// The entry contains an unknown command or field, although its level is supported.
    UnknownContent,
    /// The entry cannot be decoded.
    Malformed(DecodeError),
}

impl fmt::Display for UnreadableEntry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewerLevel { level, highest } => write!(
                out,
                "it has format level {level}, and this ferry binary reads levels up to {highest}: \
                 upgrade the binary of this node, then start it again"
            ),
            Self::UnknownContent => write!(
                out,
                "it contains a command or a field that this ferry binary does not know: upgrade \
                 the binary of this node, then start it again"
            ),
            Self::Malformed(error) => write!(out, "{error}"),
        }
    }
}

impl std::error::Error for UnreadableEntry {}

impl Entry {
    /// Decodes an entry with a level up to `highest`.
    ///
    /// # Errors
    /// See [`UnreadableEntry`].
    pub fn read(encoded: Bytes, highest: u32) -> Result<Self, UnreadableEntry> {
        let bytes = encoded.len();
        let entry = Self::decode(encoded).map_err(UnreadableEntry::Malformed)?;
        if entry.level > highest {
            return Err(UnreadableEntry::NewerLevel { level: entry.level, highest });
        }
        // prost drops unknown fields and variants, so an entry with unknown content is shorter when
        // it is encoded again.
        let is_complete = entry.encoded_len() >= bytes
            && entry.proposals.iter().all(|proposal| proposal.command.is_some());
        if is_complete { Ok(entry) } else { Err(UnreadableEntry::UnknownContent) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, DeleteQueue, Proposal};

    const HIGHEST: u32 = 1;

    fn entry() -> Entry {
        let command = Command::DeleteQueue(DeleteQueue { queue: "mail".into(), force: true });
        let proposal = Proposal::from(command);
        Entry { at_ms: 1, proposals: vec![proposal], level: HIGHEST, ..Entry::default() }
    }

    /// Adds a field to the proposal of [`entry`], as a newer version would.
    fn with_field_in_proposal(field: &[u8]) -> Bytes {
        let mut proposal = entry().proposals[0].encode_to_vec();
        proposal.extend(field);
        let length = u8::try_from(proposal.len()).expect("the proposal is short");
        let mut encoded = Entry { proposals: Vec::new(), ..entry() }.encode_to_vec();
        encoded.extend([0x1a, length]);
        encoded.extend(proposal);
        encoded.into()
    }

    #[test]
    fn entries_of_this_version_are_accepted() {
        assert_eq!(Entry::read(entry().encode_to_vec().into(), HIGHEST), Ok(entry()));
        assert_eq!(Entry::read(with_field_in_proposal(&[]), HIGHEST), Ok(entry()));
    }

    #[test]
    fn higher_levels_are_rejected() {
        let newer = Entry { level: HIGHEST + 1, ..entry() }.encode_to_vec();
        let refused = Err(UnreadableEntry::NewerLevel { level: HIGHEST + 1, highest: HIGHEST });
        assert_eq!(Entry::read(newer.into(), HIGHEST), refused);
    }

    /// Field 99 with an empty message stands for a future command.
    #[test]
    fn unknown_commands_are_rejected() {
        let mut encoded = Entry { proposals: Vec::new(), ..entry() }.encode_to_vec();
        encoded.extend([0x1a, 3, 0x9a, 0x06, 0]);
        let read = Entry::read(encoded.into(), HIGHEST);
        assert_eq!(read, Err(UnreadableEntry::UnknownContent));
    }

    #[test]
    fn unknown_fields_are_rejected() {
        let read = Entry::read(with_field_in_proposal(&[0x98, 0x06, 1]), HIGHEST);
        assert_eq!(read, Err(UnreadableEntry::UnknownContent));
    }

    #[test]
    fn proposals_without_a_command_are_rejected() {
        let proposals =
            vec![Proposal { command: None, idempotency: None, audit: None, lookup: None }];
        let encoded = Entry { proposals, ..entry() }.encode_to_vec();
        assert_eq!(Entry::read(encoded.into(), HIGHEST), Err(UnreadableEntry::UnknownContent));
    }
}
