//! Applies random histories with numbered idempotency keys and with others, and compares the outcomes.

use ferry_core::Entry;
use proptest::prelude::*;

use crate::checked_machine::CheckedMachine;
use crate::config;
use crate::steps::progress::Progress;
use crate::steps::step;

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, ..config() })]

    #[test]
    fn numbered_keys_behave_like_other_keys(history in prop::collection::vec(step(), 0..=100)) {
        let (mut numbered, mut other) = (CheckedMachine::default(), CheckedMachine::default());
        let (mut clock, mut progress) = (0_u64, Progress::default());
        for step in &history {
            if step.restart {
                numbered.restart();
            }
            clock = clock.saturating_add_signed(step.clock);
            progress.tasks = other.machine.next_task().get() - 1;
            let entry = step.entry(clock, &progress);
            let applied = other.apply(with_keys(entry.clone(), '.'));
            let outcomes = numbered.apply(with_keys(entry, '#')).outcomes;
            let expected = format!("{:?}", applied.outcomes).replace("key.", "key#");
            prop_assert_eq!(format!("{outcomes:?}"), expected);
            progress.record(&applied, &step.registered_workers());
        }
    }
}

/// Gives the commands of an entry keys that are not evicted, and repeats them.
fn with_keys(mut entry: Entry, separator: char) -> Entry {
    entry.limits.idempotency_keys_max = u64::MAX;
    for (position, proposal) in (0..).zip(&mut entry.proposals) {
        let key = proposal.idempotency.get_or_insert_default();
        key.key = format!("{}key{separator}{}", key.key, position + entry.at_ms % 3);
        key.retention_ms = key.retention_ms.max(2_000);
    }
    entry.proposals.extend_from_within(..);
    entry
}
