use ferry_core::command::Settle;
use ferry_core::{Change, Command};
use ferry_types::limits::{OUTPUT_BLOCK_BYTES, OUTPUT_BYTES_MAX};

use crate::commands::emit;
use crate::records::{ack, parent};

/// The checked machine finds rows that stay, or that the ring has not replaced.
#[test]
fn output_that_has_wrapped_is_deleted_with_its_task() {
    let (mut node, lease) = parent();
    for offset in (0..60).step_by(15) {
        let items = vec![emit(lease.task, lease.token, offset, 15, 60_000)];
        node.accept(Command::Settle(Settle { items }));
    }
    let mut changes = node.accept(ack(&[lease], 0)).changes;
    changes.extend(node.finish_work());
    let slots = |it: &Change| if let Change::DeleteOutput(_, slots) = it { slots.len() } else { 0 };
    assert_eq!(changes.iter().map(slots).sum::<usize>(), 1 + OUTPUT_BYTES_MAX / OUTPUT_BLOCK_BYTES);
}
