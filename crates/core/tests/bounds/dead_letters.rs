use ferry_core::command::{Ack, Action, Nack, PutQueue, QueueSettings};
use ferry_core::{Command, StateName};

use crate::Node;
use crate::commands::{enqueue, settle, task};

#[test]
fn a_wait_for_a_dead_letter_keeps_the_meaning_of_its_level() {
    let mut node = Node::new();
    node.entry.level = 2;
    for (queue, dead_letter_queue) in [("failed", None), ("q", Some("failed".into()))] {
        let settings = QueueSettings { dead_letter_queue, ..QueueSettings::standard() };
        let put = PutQueue { queue: queue.into(), settings, ..PutQueue::default() };
        node.accept(Command::PutQueue(Box::new(put)));
    }
    node.accept(enqueue("q", [task(|_| {})]));
    let held = node.lease("q");
    node.accept(settle(&held, &Action::Nack(Nack { dead: true, ..Nack::default() })));
    for level in [2, 3] {
        node.entry.level = level;
        node.accept(enqueue("q", [task(|options| options.depends_on = vec![1])]));
    }
    let held = node.lease("failed");
    node.accept(settle(&held, &Action::Ack(Ack::default())));
    node.finish_work();
    assert_eq!(node.state(2), Some(StateName::Ready));
    assert_eq!(node.state(3), Some(StateName::Cancelled));
}
