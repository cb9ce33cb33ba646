use ferry_core::StateName;
use ferry_core::command as transact;
use ferry_core::command::{Ack, Action, Cancel, Enqueue, LeaseAck, LeaseNack, Require, Settlement};
use proptest::prelude::*;
use proptest::sample::select;

use super::progress::Progress;
use super::{RandomSettlement, enqueue, settlement, with_payloads};

/// An operation that refers to tasks and leases by position.
#[derive(Clone, Debug)]
pub(crate) enum TransactionStep {
    Enqueue(Enqueue, Vec<usize>),
    /// Actions other than ack and nack are replaced with an ack.
    Settle(RandomSettlement),
    Cancel(u64),
    Require(u64, StateName),
}

impl TransactionStep {
    pub(crate) fn step(&self, progress: &Progress) -> Option<transact::Step> {
        Some(match self {
            Self::Enqueue(enqueue, sizes) => {
                transact::Step::Enqueue(with_payloads(enqueue, sizes, progress.tasks))
            }
            Self::Settle(settlement) => {
                let Settlement { task, token, action, .. } = settlement.settlement(progress)?;
                match action {
                    Some(Action::Ack(ack)) => transact::Step::Ack(LeaseAck {
                        task,
                        token,
                        ack: Ack { late: false, ..ack },
                    }),
                    Some(Action::Nack(mut nack)) => {
                        nack.decline_ms = None;
                        transact::Step::Nack(LeaseNack { task, token, nack })
                    }
                    _ => transact::Step::Ack(LeaseAck { task, token, ack: Ack::default() }),
                }
            }
            Self::Cancel(offset) => {
                transact::Step::Cancel(Cancel { task: progress.tasks.saturating_sub(*offset) })
            }
            Self::Require(offset, state) => transact::Step::Require(Require {
                task: progress.tasks.saturating_sub(*offset),
                state: (*state).into(),
            }),
        })
    }
}

pub(crate) fn transaction_step() -> impl Strategy<Value = TransactionStep> {
    let states = select(vec![StateName::Ready, StateName::Leased, StateName::Succeeded]);
    prop_oneof![
        2 => enqueue().prop_map(|(enqueue, sizes)| TransactionStep::Enqueue(enqueue, sizes)),
        4 => settlement().prop_map(TransactionStep::Settle),
        1 => (0..8_u64).prop_map(TransactionStep::Cancel),
        1 => (0..8_u64, states).prop_map(|(offset, state)| TransactionStep::Require(offset, state)),
    ]
}
