//! The feature that each command needs.

use ferry_types::record_names;

use super::Feature;
use crate::Command;
use crate::command::{
    Action, Dequeue, ImportedTask, NewTask, Rate, Record, Settle, Settlement, TaskAction,
    UniqueEnd, WorkflowOptions,
};

impl Command {
    /// Returns the feature that the command or one of its fields needs. If there are several,
    /// returns the one with the highest level.
    ///
    /// The list must be complete from level 2 on, which `tests/golden.rs` checks. No cluster writes
    /// entries below level 1.
    pub fn feature(&self) -> Option<Feature> {
        highest([self.own_feature(), self.feature_of_tasks()])
    }

    /// Removes the parts of new records that need [`Feature::RecordDetails`], unless `level` returns
    /// one that has it. A record that makes others void keeps them, because older nodes would ignore it.
    /// Also removes the output of reports.
    pub fn fit_records_to(&mut self, level: impl Fn() -> u32) {
        let fit = |record: &mut Record| {
            if has_details(record)
                && record.name != record_names::VOID
                && level() < Feature::RecordDetails.level()
            {
                (record.digest, record.is_note) = (String::new(), false);
            }
        };
        if let Self::Import(import) = self {
            import.tasks.iter_mut().flat_map(|it| &mut it.records).for_each(fit);
        } else if let Self::Dequeue(Dequeue { settle: items, .. })
        | Self::Settle(Settle { items }) = self
        {
            for item in items {
                if item.has_output() && level() < Feature::Output.level() {
                    item.report.take_if(|report| report.has_only_output());
                    item.report.iter_mut().for_each(|report| report.output = None);
                }
                if let Some(Action::Extend(extend)) = &mut item.action {
                    extend.records.iter_mut().for_each(fit);
                }
            }
        }
    }

    /// Returns the feature that the options of new tasks and workflows need.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few commands add tasks")]
    fn feature_of_tasks(&self) -> Option<Feature> {
        let of_workflow = |options: Option<&WorkflowOptions>| {
            options?.on_failure.as_ref().map(|_| Feature::FailureTasks)
        };
        match self {
            Self::Enqueue(enqueue) => highest(enqueue.tasks.iter().map(of_task)),
            Self::StartChildren(start) => highest(start.enqueue.tasks.iter().map(of_task)),
            Self::PutSchedule(put) => of_task(&put.settings.task),
            Self::Transact(all) => highest(all.enqueues().flat_map(|it| &it.tasks).map(of_task)),
            Self::SubmitWorkflow(submit) => {
                let tasks = submit.tasks.iter().map(|it| of_task(&it.task));
                highest(tasks.chain([of_workflow(submit.options.as_deref())]))
            }
            Self::Import(import) => {
                let tasks = import.tasks.iter().map(of_imported);
                highest(tasks.chain([of_workflow(import.workflow_options.as_deref())]))
            }
            _ => None,
        }
    }

    fn own_feature(&self) -> Option<Feature> {
        match self {
            Self::ChangeTasks(change) if change.free_unique_keys => Some(Feature::FreedUniqueKeys),
            Self::ChangeTasks(change) if change.error_matches.is_some() => Some(Feature::Spilling),
            Self::ChangeTasks(change) if change.leaves_records => Some(Feature::MoveRules),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(
                    |it| matches!(it.action, Some(Action::Release(it)) if it.room.is_some()),
                ) =>
            {
                Some(Feature::RoomWaits)
            }
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(has_nack_options) =>
            {
                Some(Feature::NackOptions)
            }
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(Settlement::has_output) =>
            {
                Some(Feature::Output)
            }
            Self::ChangeTasks(change)
                if change.filter.parent.is_some() || change.filter.waits_for.is_some() =>
            {
                Some(Feature::DurableFilters)
            }
            Self::PutApiKey(put) if put.settings.backup => Some(Feature::BackupKeys),
            Self::Dequeue(dequeue) if dequeue.ahead => Some(Feature::LeasesAhead),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(reports_start) =>
            {
                Some(Feature::LeasesAhead)
            }
            Self::PutWorker(put) if !put.settings.process.is_empty() => Some(Feature::Processes),
            Self::PutQueue(put) if put.settings.types.is_some() => Some(Feature::TaskTypes),
            Self::RetryChildren(_) => Some(Feature::Revivals),
            Self::RetryFrom(_) => Some(Feature::RetriesFromSteps),
            Self::StartOver(_) => Some(Feature::StartOver),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().flat_map(Settlement::records).any(has_details) =>
            {
                Some(Feature::RecordDetails)
            }
            Self::Signal(_) | Self::StartChildren(_) => Some(Feature::Records),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(is_durable) =>
            {
                Some(Feature::Records)
            }
            Self::Import(import)
                if import.tasks.iter().any(|it| !it.records.is_empty() || it.wake.is_some()) =>
            {
                Some(Feature::Records)
            }
            Self::PutQueue(put) if put.retroactive_ttl || put.delay.is_some() => {
                Some(Feature::Retiming)
            }
            Self::PutQueue(put) if put.if_annotation.is_some() => {
                Some(Feature::AnnotationConditions)
            }
            Self::Enqueue(enqueue) if enqueue.if_annotation.is_some() => {
                Some(Feature::AnnotationConditions)
            }
            Self::Dequeue(dequeue) if dequeue.on_loss.is_some() => Some(Feature::LossRules),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(Settlement::is_late_change) =>
            {
                Some(Feature::LateChanges)
            }
            Self::ChangeTasks(change)
                if change.per_second.is_some() || !change.api_key.is_empty() =>
            {
                Some(Feature::MoveOptions)
            }
            Self::PutQueue(put) if put.settings.key_rate.is_some() => Some(Feature::KeyRates),
            Self::ChangeTasks(change) if change.filter.unique.is_some() => {
                Some(Feature::UniqueEnds)
            }
            Self::PutApiKey(put) if !put.settings.signing_keys.is_empty() => {
                Some(Feature::SigningKeys)
            }
            Self::PutQueue(put) if put.settings.declared.is_some() => Some(Feature::Declarations),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(declines) =>
            {
                Some(Feature::Declines)
            }
            Self::PutQueue(put) if !put.settings.annotations.is_empty() => {
                Some(Feature::Annotations)
            }
            Self::PutQueue(put) if put.settings.dead_letter_queue.is_some() => {
                Some(Feature::MovedTasks)
            }
            Self::PutQueue(put) if put.if_absent => Some(Feature::QueueIfAbsent),
            Self::ChangeTasks(change) if change.action() == TaskAction::Move => {
                Some(Feature::MovedTasks)
            }
            Self::ChangeTasks(change) if change.force => Some(Feature::ForcedDelete),
            Self::Dequeue(dequeue) if dequeue.key_batch => Some(Feature::KeyBatches),
            Self::Dequeue(Dequeue { settle: items, .. }) | Self::Settle(Settle { items })
                if items.iter().any(has_options) =>
            {
                Some(Feature::SettlementOptions)
            }
            Self::PutApiKey(_) | Self::DeleteApiKey(_) => Some(Feature::ApiKeys),
            Self::ChangeTask(_) => Some(Feature::TaskChanges),
            Self::Fire(fire) if fire.only_moves => Some(Feature::TimeOffset),
            Self::Dequeue(dequeue) if !dequeue.api_key.is_empty() => Some(Feature::WorkerOwners),
            Self::Import(import) if import.tasks.iter().any(knows_moves) => {
                Some(Feature::WholeImports)
            }
            Self::Import(_) => Some(Feature::Import),
            // `expected` is a copy of the state, so it has a divisor only with the feature.
            Self::PutQueue(put) if Rate::has_divisor(put.settings.rate.as_ref()) => {
                Some(Feature::ExactRates)
            }
            Self::PutLimit(put) if Rate::has_divisor(put.settings.rate.as_ref()) => {
                Some(Feature::ExactRates)
            }
            Self::ChangeTasks(change) if change.filter.failure.is_some() => {
                Some(Feature::FailureFilter)
            }
            Self::RecordBackup(_) => Some(Feature::BackupTime),
            Self::RecordBorrowing(_) => Some(Feature::RoomWaits),
            Self::SubmitWorkflow(submit) if submit.options.is_some() => {
                Some(Feature::WorkflowOptions)
            }
            Self::Enqueue(_)
            | Self::Dequeue(_)
            | Self::Settle(_)
            | Self::PutQueue(_)
            | Self::DeleteQueue(_)
            | Self::Cancel(_)
            | Self::Retry(_)
            | Self::RunNow(_)
            | Self::PauseQueue(_)
            | Self::ChangeTasks(_)
            | Self::Transact(_)
            | Self::PutLimit(_)
            | Self::DeleteLimit(_)
            | Self::PutWorker(_)
            | Self::DrainWorker(_)
            | Self::DeleteWorker(_)
            | Self::EndSessions(_)
            | Self::Assign(_)
            | Self::SubmitWorkflow(_)
            | Self::CancelWorkflow(_)
            | Self::PutSchedule(_)
            | Self::DeleteSchedule(_)
            | Self::Fire(_)
            | Self::RecordChange(_) => None,
        }
    }
}

fn highest(features: impl IntoIterator<Item = Option<Feature>>) -> Option<Feature> {
    features.into_iter().flatten().max_by_key(|feature| feature.level())
}

fn of_imported(imported: &ImportedTask) -> Option<Feature> {
    let failed = imported.failed.as_ref().map(|failed| match failed.cancelled {
        true => Feature::CancelHandlers,
        false => Feature::FailureTasks,
    });
    let records = imported.records.iter().any(has_details).then_some(Feature::RecordDetails);
    highest([of_task(&imported.task.task), failed, records])
}

const fn has_details(record: &Record) -> bool {
    record.is_note || !record.digest.is_empty()
}

fn of_task(NewTask { options, age_ms, .. }: &NewTask) -> Option<Feature> {
    if age_ms.is_some() {
        return Some(Feature::StoredRequests);
    }
    let ends = options.unique.as_ref().is_some_and(|unique| unique.ends() != UniqueEnd::Unset);
    if options.on_cancel || options.undo {
        return Some(Feature::CancelHandlers);
    }
    options.on_failure.then_some(Feature::FailureTasks).or(ends.then_some(Feature::UniqueEnds))
}

const fn knows_moves(imported: &ImportedTask) -> bool {
    imported.dead_letter.is_some() || imported.task.task.options.follows_moves
}

fn is_durable(settlement: &Settlement) -> bool {
    !settlement.records().is_empty()
        || matches!(settlement.action, Some(Action::Release(release)) if release.wake.is_some())
}

fn declines(settlement: &Settlement) -> bool {
    matches!(&settlement.action, Some(Action::Nack(nack)) if nack.decline_ms.is_some())
}

fn has_nack_options(settlement: &Settlement) -> bool {
    matches!(&settlement.action, Some(Action::Nack(nack)) if nack.lost || nack.min_delay_ms > 0)
}

const fn reports_start(settlement: &Settlement) -> bool {
    matches!(&settlement.action, Some(Action::Extend(extend)) if extend.running_ms.is_some())
}

fn has_options(settlement: &Settlement) -> bool {
    match &settlement.action {
        Some(Action::Ack(ack)) => ack.late,
        Some(Action::Release(release)) => release.lost,
        Some(Action::Nack(_) | Action::Extend(_)) | None => false,
    }
}
