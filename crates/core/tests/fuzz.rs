//! A panic in the state machine would stop all nodes, and again after each restart. It must
//! therefore survive every entry that it can read, even one that the API would never write.

use bytes::Bytes;
use ferry_core::command::Proposal;
use ferry_core::reply::Refused;
use ferry_core::row::StoredReply;
use ferry_core::{Entry, Machine};
use ferry_fuzz::Format;
use ferry_types::LogIndex;
use prost::Message;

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

/// The tags of a `oneof` are listed twice, and prost panics at one that only its field has.
#[test]
fn no_tag_of_a_long_oneof_causes_a_panic() {
    for tag in 1..100 {
        let mut field = Vec::new();
        prost::encoding::bytes::encode(tag, &Vec::new(), &mut field);
        let field = field.as_slice();
        drop((Proposal::decode(field), Refused::decode(field)));
        let stored = StoredReply::decode(field).unwrap_or_default();
        assert!(stored.reply.is_none() || stored.encode_to_vec()[0] == field[0], "{tag}");
    }
}
