//! A rate is spent on useful work, whatever has happened before.

use ferry_core::Command;
use ferry_core::command::{
    Ack, Action, LimitScope, LimitSettings, PutLimit, PutQueue, QueueSettings, Rate,
};
use ferry_types::TaskId;

use crate::Node;
use crate::commands::{enqueue, settle, task};

/// Returns the number of tasks that expire after a burst, although they use at most half the rate.
fn starved(seed: u64, level: u32) -> usize {
    let (mut node, mut random) = (Node::new(), fastrand::Rng::with_seed(seed));
    node.entry.level = level;
    let rate = Some(Rate {
        per_second_milli: random.u64(2_000..6_000),
        burst: Some(random.u64(1..4)),
        divisor: 0,
    });
    let mut settings =
        QueueSettings { ttl_ms: Some(2_000), fair: random.bool(), ..QueueSettings::standard() };
    if random.bool() {
        settings.rate = rate;
    } else {
        let scope = LimitScope { queue: Some("q".into()), ..LimitScope::default() };
        let settings = LimitSettings { scope, rate, max_concurrency: None, paused: false };
        node.accept(Command::PutLimit(Box::new(PutLimit { limit: "l".into(), settings })));
    }
    node.accept(Command::PutQueue(Box::new(PutQueue {
        queue: "q".into(),
        settings,
        ..PutQueue::default()
    })));
    let job = task(|it| (it.task_type, it.on_failure) = (Some("sms".into()), true));
    node.accept(enqueue("q", vec![job.clone(); random.usize(40..60)]));
    node.entry.at_ms += 2_000;
    node.finish_work();
    let mut waiting = Vec::new();
    for second in 0..8 {
        if second < 5 {
            waiting.push(node.machine().next_task());
            node.accept(enqueue("q", [job.clone()]));
        }
        let leases = node.lease("q");
        waiting.retain(|id| leases.iter().all(|lease| TaskId::new(lease.task) != *id));
        node.entry.at_ms += 1_000;
        node.accept(settle(&leases, &Action::Ack(Ack::default())));
    }
    waiting.len()
}

#[test]
fn the_failure_tasks_of_a_burst_starve_no_later_task() {
    for seed in 0..12 {
        assert!(starved(seed, 3) > 0, "seed {seed} does not overload the older rules");
        assert_eq!(starved(seed, 4), 0, "seed {seed}");
    }
}
