//! Describes an entry for operators, without payloads and other data of users.

use std::collections::BTreeMap;

use crate::command::{Command, Entry, Idempotency};

/// Maximum number of different commands in a summary.
const KINDS_MAX: usize = 10;

impl Entry {
    /// Names the commands with their subjects and, if the entry contains them, their API keys.
    pub fn summary(&self) -> String {
        let mut counts = BTreeMap::<String, usize>::new();
        for proposal in &self.proposals {
            let mut text = proposal.command.as_ref().map(Command::summary).unwrap_or_default();
            let owner = proposal.idempotency.as_ref().map(|it| Idempotency::owner(&it.key));
            if let Some(owner) = owner.filter(|owner| !owner.is_empty()) {
                text = format!("{text} by API key {owner}");
            }
            *counts.entry(text).or_default() += 1;
        }
        let describe = |(text, count): (&String, &usize)| match count {
            1 => text.clone(),
            _ => format!("{count} times {text}"),
        };
        let named: Vec<String> = counts.iter().take(KINDS_MAX).map(describe).collect();
        match counts.len() - named.len() {
            0 if named.is_empty() => "no commands, only deadlines".into(),
            0 => named.join("; "),
            more => format!("{}; {more} other kinds", named.join("; ")),
        }
    }
}

impl Command {
    fn summary(&self) -> String {
        match self {
            Self::Enqueue(it) => format!("enqueue to {}", it.queue),
            Self::Dequeue(it) => format!("dequeue from {}", it.queues.join(", ")),
            Self::Settle(_) => "settle leases".into(),
            Self::PutQueue(it) => format!("put queue {}", it.queue),
            Self::DeleteQueue(it) => format!("delete queue {}", it.queue),
            Self::Cancel(it) => format!("cancel t{}", it.task),
            Self::Retry(it) => format!("retry t{}", it.task),
            Self::RunNow(it) => format!("run t{} now", it.task),
            Self::ChangeTask(it) => format!("change t{}", it.task),
            Self::PauseQueue(it) => format!("pause or resume queue {}", it.queue),
            Self::ChangeTasks(it) => {
                format!("change tasks of {}", it.filter.queue.as_deref().unwrap_or("all queues"))
            }
            Self::Transact(it) => format!("transaction of {} operations", it.operations.len()),
            Self::PutLimit(it) => format!("put limit {}", it.limit),
            Self::DeleteLimit(it) => format!("delete limit {}", it.limit),
            Self::PutWorker(it) => format!("register worker {}", it.worker),
            Self::DrainWorker(it) => format!("drain or resume worker {}", it.worker),
            Self::DeleteWorker(it) => format!("delete worker {}", it.worker),
            Self::EndSessions(_) => "end sessions".into(),
            Self::Assign(_) => "assign tasks".into(),
            Self::SubmitWorkflow(it) => format!("workflow of {} tasks", it.tasks.len()),
            Self::CancelWorkflow(it) => format!("cancel the workflow of t{}", it.workflow),
            Self::PutSchedule(it) => format!("put schedule {}", it.schedule),
            Self::DeleteSchedule(it) => format!("delete schedule {}", it.schedule),
            Self::Fire(it) => format!("fire schedule {}", it.schedule),
            Self::RunSchedule(it) => format!("run schedule {}", it.schedule),
            Self::LogOut(_) => "log out".into(),
            Self::PutApiKey(it) => format!("put API key {}", it.api_key),
            Self::DeleteApiKey(it) => format!("delete API key {}", it.api_key),
            Self::RecordChange(_) => "record a change".into(),
            Self::Import(it) => format!("import of {} tasks", it.tasks.len()),
            Self::Signal(it) if it.unique.is_some() => format!("signal a task of {}", it.queue),
            Self::Signal(it) => format!("signal t{}", it.task),
            Self::RetryChildren(it) => format!("retry children of t{}", it.task),
            Self::RetryFrom(it) => format!("retry t{} from a step", it.task),
            Self::StartOver(it) => format!("start t{} over", it.task),
            Self::StartChildren(it) => format!("start children of t{}", it.task),
            Self::DropArchived(_) => "remove archived tasks".into(),
            Self::RecordBackup(_) => "record a backup".into(),
            Self::RecordBorrowing(_) => "record borrowed memory".into(),
        }
    }
}
