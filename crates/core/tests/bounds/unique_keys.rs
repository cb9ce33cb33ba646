use ferry_core::command::{ChangeTasks, TaskAction, TaskFilter, Unique};
use ferry_core::{Command, Reply};
use ferry_types::limits::DUE_PER_ENTRY_MAX;

use super::Node;
use crate::commands::{HOUR_MS, enqueue, task};

fn held(node: &Node) -> u64 {
    node.machine().held_unique_keys().0
}

fn purge(node: &mut Node, free_unique_keys: bool) {
    let filter = TaskFilter { queue: Some("q".into()), ..TaskFilter::default() };
    let action = TaskAction::Delete.into();
    let mut change = ChangeTasks { filter, action, free_unique_keys, ..ChangeTasks::default() };
    for _ in 0..20 {
        let before = held(node);
        let reply = node.run(Command::ChangeTasks(Box::new(change.clone())));
        let Ok(Reply::TasksChanged(swept)) = reply else { panic!("{reply:?}") };
        assert!(before <= held(node) + DUE_PER_ENTRY_MAX as u64);
        change.from = swept.next;
        if swept.next.is_none() {
            return;
        }
    }
    panic!("the purge does not end");
}

#[test]
fn a_purge_frees_the_keys_of_an_earlier_level_in_steps() {
    let mut node = Node::new();
    let level = std::mem::replace(&mut node.entry.level, 3);
    let owner = |key| {
        let unique = Unique { key, until_ms: Some(HOUR_MS), ..Unique::default() };
        task(|options| options.unique = Some(Box::new(unique)))
    };
    for batch in 0..3 {
        node.accept(enqueue("q", (0..700).map(|number| owner(format!("{batch} {number}")))));
    }
    purge(&mut node, false);
    assert_eq!(held(&node), 2_100);
    node.entry.level = level;
    purge(&mut node, true);
    assert_eq!(held(&node), 0);
}
