//! Sums up all queues, and finds those that need attention.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ferry_api::{QueueDocument, QueueList, QueueRates, StateCounts, WaitReason};
use serde::Serialize;

use crate::response::{self, Problem};
use crate::{Api, format};

/// Maximum number of queues in a table.
const LISTED_MAX: usize = 200;
const BUSIEST_MAX: usize = 8;
/// Time for which a ready task may wait before its queue counts as slow.
const WAIT_MAX_MS: u64 = 60_000;
/// Time for which a task may wait if none of the queue can be leased.
const BLOCKED_MAX_MS: u64 = 5_000;

/// All queues that the user may read.
#[derive(Serialize)]
pub(crate) struct Summary {
    total: usize,
    names: Vec<String>,
    /// By the name of a queue, its dead-letter queue.
    letters_in: BTreeMap<String, String>,
    /// The number of queues that need attention.
    troubled: usize,
    /// The queues with the worst trouble.
    ranked: Vec<RankedQueue>,
    /// The queues with the highest throughput, then those with the most unfinished tasks.
    busiest: Vec<RankedQueue>,
}

/// A queue with the reason why it needs attention.
#[derive(Clone, Serialize)]
struct RankedQueue {
    queue: String,
    paused: bool,
    counts: StateCounts,
    rates: QueueRates,
    /// `bad`, `warning` or `ok`.
    level: &'static str,
    /// Sentences about what is wrong.
    troubles: Vec<Trouble>,
}

/// Something that needs attention.
#[derive(Clone, Serialize)]
struct Trouble {
    #[serde(skip)]
    weight: u64,
    text: String,
    /// The state of the tasks that are concerned, if they can be listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
}

/// Reads all pages of a list of queues.
///
/// # Errors
/// The API has rejected a request.
pub(crate) async fn read(path: &str, api: Api<'_>) -> Result<Vec<QueueDocument>, Problem> {
    let (mut queues, mut page) = (Vec::new(), path.to_owned());
    loop {
        let list: QueueList = response::document(&api(response::get(&page)?).await)?;
        queues.extend(list.queues);
        let Some(token) = list.next_page_token else { return Ok(queues) };
        page = format!("{path}&page_token={token}");
    }
}

/// Sums up the queues whose names contain a text.
pub(crate) fn summary(mut queues: Vec<QueueDocument>, text: &str) -> Summary {
    queues.retain(|queue| queue.queue.as_str().contains(text));
    let mut ranked = ranked(&queues);
    let troubled = ranked.iter().filter(|queue| !queue.troubles.is_empty()).count();
    let rate = |queue: &RankedQueue| queue.rates.enqueue_per_second + queue.rates.ack_per_second;
    let mut busiest: Vec<_> = ranked.iter().collect();
    busiest.sort_by(|one, other| {
        let by_tasks = other.counts.unfinished().cmp(&one.counts.unfinished());
        rate(other).total_cmp(&rate(one)).then(by_tasks)
    });
    let busiest = busiest.into_iter().take(BUSIEST_MAX).cloned().collect();
    ranked.truncate(LISTED_MAX);
    let names = queues.iter().map(|queue| queue.queue.to_string()).collect();
    let target = |it: &QueueDocument| {
        Some((it.queue.to_string(), it.settings.dead_letter_queue.as_ref()?.to_string()))
    };
    let letters_in = queues.iter().filter_map(target).collect();
    Summary { total: queues.len(), names, letters_in, troubled, ranked, busiest }
}

/// Returns the number of tasks in each state.
pub(crate) fn sum(queues: &[QueueDocument]) -> StateCounts {
    let sum = |count: fn(&StateCounts) -> u64| queues.iter().map(|it| count(&it.counts)).sum();
    StateCounts {
        scheduled: sum(|counts| counts.scheduled),
        blocked: sum(|counts| counts.blocked),
        ready: sum(|counts| counts.ready),
        leased: sum(|counts| counts.leased),
        retrying: sum(|counts| counts.retrying),
        succeeded: sum(|counts| counts.succeeded),
        dead: sum(|counts| counts.dead),
        cancelled: sum(|counts| counts.cancelled),
        expired: sum(|counts| counts.expired),
    }
}

/// Returns the queues, the ones with the worst trouble first.
fn ranked(queues: &[QueueDocument]) -> Vec<RankedQueue> {
    let for_letters: BTreeSet<_> =
        queues.iter().flat_map(|it| &it.settings.dead_letter_queue).collect();
    let rank = |document: &QueueDocument| {
        let troubles = troubles(document, for_letters.contains(&document.queue));
        let weight = troubles.iter().map(|trouble| trouble.weight).sum::<u64>();
        let level = match weight {
            0 => "ok",
            1..BAD => "warning",
            _ => "bad",
        };
        let QueueDocument { paused, counts, .. } = *document;
        let (queue, rates) = (document.queue.to_string(), document.rates.unwrap_or_default());
        (weight, RankedQueue { queue, paused, counts, rates, level, troubles })
    };
    let mut ranked: Vec<_> = queues.iter().map(rank).collect();
    ranked.sort_by_key(|(weight, queue)| Reverse((*weight, queue.counts.unfinished())));
    ranked.into_iter().map(|(_, queue)| queue).collect()
}

/// Weight from which a trouble is bad, not only a warning.
const BAD: u64 = 100;

fn troubles(queue: &QueueDocument, has_letters: bool) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    let wait_ms = queue.oldest_ready_age_ms.unwrap_or_default();
    let tasks = |count: u64, one: &str, many: &str| match count {
        1 => format!("1 task {one}"),
        _ => format!("{} tasks {many}", format::count(count)),
    };
    let wait_max_ms = if queue.waits_for.is_some() { BLOCKED_MAX_MS } else { WAIT_MAX_MS };
    if has_letters && queue.counts.ready > 0 {
        let text = tasks(queue.counts.ready, "waits", "wait") + " in this dead-letter queue.";
        troubles.push(Trouble {
            weight: 20 + queue.counts.ready.min(50),
            text,
            state: Some("ready"),
        });
    } else if wait_ms > wait_max_ms {
        let ready = tasks(queue.counts.ready, "waits", "wait");
        let reason = queue
            .waits_for
            .as_ref()
            .map_or(String::new(), |waits_for| format!(" {}", waits_for.message));
        let is_intended = queue.waits_for.as_ref().is_some_and(|waits_for| {
            matches!(waits_for.reason, WaitReason::Paused | WaitReason::Rate)
        });
        troubles.push(Trouble {
            weight: if is_intended { 10 } else { BAD + wait_ms / WAIT_MAX_MS },
            text: format!("{ready}, the oldest for {}.{reason}", format::duration(wait_ms)),
            state: Some("ready"),
        });
    } else if queue.paused {
        let text = "The queue is paused.".into();
        troubles.push(Trouble { weight: 10, text, state: None });
    }
    if queue.counts.dead > 0 {
        let text = tasks(queue.counts.dead, "is dead", "are dead");
        let weight = 20 + queue.counts.dead.min(50);
        troubles.push(Trouble { weight, text: format!("{text}."), state: Some("dead") });
    }
    if queue.counts.retrying > 0 {
        let text = tasks(
            queue.counts.retrying,
            "has failed and is tried again",
            "have failed and are tried again",
        );
        troubles.push(Trouble { weight: 5, text: format!("{text}."), state: Some("retrying") });
    }
    troubles
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(json: &str) -> QueueDocument {
        let mut document = serde_json::json!({ "queue": "a", "settings": {}, "paused": false, "counts": {}, "bytes": 0 });
        let changes: serde_json::Value = serde_json::from_str(json).expect("valid JSON");
        for (name, value) in changes.as_object().expect("an object") {
            document[name] = value.clone();
        }
        serde_json::from_value(document).expect("a valid queue")
    }

    #[test]
    fn the_worst_queue_comes_first_with_a_reason() {
        let stuck = r#"{"queue": "stuck", "counts": {"ready": 1200}, "oldest_ready_age_ms": 600000,
            "waits_for": {"reason": "lock", "message": "The lock disk is held by task t5."}}"#;
        let dead = r#"{"queue": "dead", "counts": {"dead": 1}}"#;
        let fine = r#"{"queue": "fine", "counts": {"ready": 5}, "oldest_ready_age_ms": 20}"#;
        let ranked = ranked(&[fine, dead, stuck].map(queue));
        let levels: Vec<_> =
            ranked.iter().map(|queue| (queue.queue.as_str(), queue.level)).collect();
        assert_eq!(levels, [("stuck", "bad"), ("dead", "warning"), ("fine", "ok")]);
        let text = "1,200 tasks wait, the oldest for 10 min. The lock disk is held by task t5.";
        assert_eq!(ranked[0].troubles[0].text, text);
        assert_eq!(ranked[1].troubles[0].text, "1 task is dead.");
    }
}
