//! A panic in the state machine would stop all nodes, and again after each restart. It must
//! therefore survive every entry that it can read, even one that the API would never write.

use bytes::Bytes;
use ferry_core::{Entry, Machine};
use ferry_fuzz::Format;
use ferry_types::LogIndex;

/// Number of entries after which a new machine starts, so that small ids refer to existing tasks.
const ENTRIES_PER_MACHINE: u64 = 100;

#[test]
fn fuzzed_commands_keep_the_invariants() {
    let corpus = ferry_fuzz::hex_lines(include_str!("golden/commands.txt"), "");
    let (mut machine, mut index) = (Machine::default(), 0);
    ferry_fuzz::run(Format::Protobuf, &corpus, 100_000, |input| {
        let Ok(entry) = Entry::read(Bytes::copy_from_slice(input), u32::MAX) else { return false };
        index += 1;
        if index % ENTRIES_PER_MACHINE == 0 {
            machine = Machine::default();
        }
        machine.apply(LogIndex::new(index), entry);
        assert_eq!(machine.check(), Ok(()));
        true
    });
}
