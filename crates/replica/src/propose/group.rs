//! Proposals that stay together from their caller to the log: one place in the queue, one entry, and
//! one channel for their answers.

use ferry_core::Proposal;
use ferry_types::limits::{ENTRY_BYTES_MAX, ENTRY_COMMANDS_MAX};
use prost::Message;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::{Answer, ProposeError};

pub(super) type Caller = oneshot::Sender<Result<Vec<Step>, ProposeError>>;
pub(super) type Answers = oneshot::Receiver<Result<Vec<Step>, ProposeError>>;

#[derive(Default)]
pub(super) struct Group {
    pub(super) proposals: Vec<Proposal>,
    pub(super) bytes: usize,
}

/// The result of a proposal in its entry.
pub(super) enum Step {
    Applied(Answer),
    /// The entry had no room for its work. It is now a group of its own.
    Deferred(Answers),
    /// It has done nothing, because it names tasks that may be archived.
    NeedsLookup(Box<Proposal>),
}

impl Group {
    pub(super) fn of(proposal: Proposal) -> Self {
        Self { bytes: proposal.encoded_len(), proposals: vec![proposal] }
    }

    /// Returns true if an entry with up to `count_max` proposals has room for these and for more.
    pub(super) const fn has_room(&self, count: usize, bytes: usize, count_max: usize) -> bool {
        self.proposals.is_empty()
            || self.proposals.len() + count <= count_max && self.bytes + bytes <= ENTRY_BYTES_MAX
    }
}

/// Packs proposals into groups, in order. The error of a refused one stands between them.
pub(super) fn pack(
    checked: impl Iterator<Item = Result<Proposal, ProposeError>>,
) -> Vec<Result<Group, ProposeError>> {
    let mut groups: Vec<Result<Group, ProposeError>> = Vec::with_capacity(1);
    for proposal in checked {
        let bytes = proposal.as_ref().map_or(0, Proposal::encoded_len);
        match (groups.last_mut(), proposal) {
            (Some(Ok(last)), Ok(proposal)) if last.has_room(1, bytes, ENTRY_COMMANDS_MAX) => {
                last.proposals.push(proposal);
                last.bytes += bytes;
            }
            (_, proposal) => groups.push(proposal.map(|it| Group { proposals: vec![it], bytes })),
        }
    }
    groups
}

/// Waits for the result of a request.
pub(super) async fn wait<T>(
    receiver: oneshot::Receiver<Result<T, ProposeError>>,
    deadline: Instant,
) -> Result<T, ProposeError> {
    match timeout_at(deadline, receiver).await {
        Ok(Ok(result)) => result,
        Ok(Err(_dropped)) => Err(ProposeError::Stopped),
        Err(_elapsed) => Err(ProposeError::OutcomeUnknown),
    }
}

#[cfg(test)]
mod tests {
    use ferry_core::command::Idempotency;

    use super::*;

    #[test]
    fn groups_keep_the_order_and_are_as_large_as_an_entry_allows() {
        let mut random = fastrand::Rng::with_seed(1);
        for bytes_max in [1, 600, ENTRY_BYTES_MAX / 4, 2 * ENTRY_BYTES_MAX] {
            let mut proposal = |number: usize| {
                let key = format!("{number}{}", "k".repeat(random.usize(..bytes_max)));
                let idempotency = Some(Idempotency { key, ..Idempotency::default() });
                (random.u32(..1_500) > 0).then(|| Proposal { idempotency, ..Proposal::default() })
            };
            let sent: Vec<_> = (0..(8_000_000 / bytes_max).min(5_000)).map(&mut proposal).collect();
            let groups = pack(sent.iter().map(|it| it.clone().ok_or(ProposeError::Overloaded)));
            let mut packed = Vec::new();
            for group in groups {
                let Ok(Group { proposals, bytes }) = group else {
                    packed.push(None);
                    continue;
                };
                let count = proposals.len();
                assert_eq!(bytes, proposals.iter().map(Proposal::encoded_len).sum::<usize>());
                assert!(count == 1 || count <= ENTRY_COMMANDS_MAX && bytes <= ENTRY_BYTES_MAX);
                packed.extend(proposals.into_iter().map(Some));
                if let Some(Some(next)) = sent.get(packed.len()) {
                    let is_full = bytes + next.encoded_len() > ENTRY_BYTES_MAX;
                    assert!(is_full || count == ENTRY_COMMANDS_MAX);
                }
            }
            assert_eq!(packed, sent);
        }
    }
}
