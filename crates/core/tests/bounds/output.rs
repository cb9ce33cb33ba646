use ferry_core::command::Settle;
use ferry_core::{Change, Command};
use ferry_types::limits::DUE_PER_ENTRY_MAX;

use crate::commands::emit;
use crate::records::{ack, parent};

/// The checked machine finds rows that stay, or that the ring has not replaced.
#[test]
fn output_that_has_wrapped_is_deleted_over_several_entries() {
    let (mut node, lease) = parent();
    for offset in (0..60).step_by(15) {
        let items = vec![emit(lease.task, lease.token, offset, 15, 60_000)];
        node.accept(Command::Settle(Settle { items }));
    }
    let mut changes = node.accept(ack(&[lease], 0)).changes;
    assert!(node.has_work());
    changes.extend(node.finish_work());
    for change in changes {
        if let Change::DeleteOutput(_, slots) = change {
            assert!(slots.len() <= DUE_PER_ENTRY_MAX);
        }
    }
}
