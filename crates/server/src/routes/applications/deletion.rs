//! Remembers the declared schedules that an operator deletes, so that no restart brings them back.

use ferry_core::command::{PutQueue, QueueSettings};
use ferry_core::{Command, Proposal, Rejection};
use ferry_types::{Permission, ScheduleName};
use tokio::sync::MutexGuard;

use super::merge::TIMING;
use super::owner::Owner;
use super::record::{Records, ScheduleRecord};
use super::{catch_up, take_turn};
use crate::access;
use crate::operations::{LeaderRouter, RequestKind};
use crate::request::ApiRequest;
use crate::response::{ApiError, Exit};
use crate::rollbacks::Rollbacks;
use crate::state::Services;

/// Copies the record of a schedule to its application. Declarations wait until the result is dropped.
pub(in crate::routes) async fn note_deletion<'a>(
    services: &'a Services,
    request: &ApiRequest,
    name: &ScheduleName,
) -> Result<Option<MutexGuard<'a, Rollbacks>>, Exit> {
    let mut router = LeaderRouter::new(services, request, RequestKind::Write);
    catch_up(services, &mut router).await?;
    let record = access::view(services, request, |_, machine, grants| {
        let queue = machine.queue_of_schedule(name.as_str());
        let may_delete = queue.is_some_and(|it| grants.allows(Permission::Manage, it));
        Ok(ScheduleRecord::read(machine.record_of_schedule(name.as_str())).filter(|_| may_delete))
    })?;
    let Some(ScheduleRecord { application, mut fields }) = record else { return Ok(None) };
    let owner = Owner(application);
    fields.retain(|field, _| TIMING.contains(&field.as_str()));
    let turn = take_turn(services, &mut router, owner.home()).await?;
    while let Some(stored) = services.replica.view(|_, it| it.queue_settings(owner.home()).cloned())
    {
        let mut records = Records::of(Some(&stored));
        if owner.record(&records).is_some() {
            owner.record_mut(&mut records).schedules.insert(name.to_string(), fields.clone());
        }
        let declared @ Some(_) = records.change_of(Some(&stored)) else { break };
        let (queue, settings) = (owner.home().into(), QueueSettings { declared, ..stored.clone() });
        let put = PutQueue { queue, settings, expected: Some(stored), ..PutQueue::default() };
        let proposal = Proposal::from(Command::PutQueue(put.into()));
        match services.replica.propose(proposal, router.remaining()).await {
            Ok(answer) => match answer.outcome.result {
                Ok(_) | Err(Rejection::SettingsChanged(_) | Rejection::QueueNotFound(_)) => {}
                Err(rejection) => return Err(ApiError::rejected(&rejection, answer.index).into()),
            },
            Err(error) => router.retry_proposal(&error).await?,
        }
        catch_up(services, &mut router).await?;
    }
    Ok(Some(turn))
}
