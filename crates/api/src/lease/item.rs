//! A settlement as an item of a list.

use ferry_types::LeaseId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::{
    AckRequest, Action, ExtendRequest, InvalidField, NackRequest, NewRecord, ReleaseRequest,
    Report, Settlement, Wake, json,
};

/// The JSON form of a [`Settlement`]. The `action` determines which of the other fields are
/// allowed.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Item {
    lease: LeaseId,
    action: ActionName,
    #[serde(default, deserialize_with = "json::present")]
    result: Option<Box<RawValue>>,
    #[serde(default)]
    error: Option<String>,
    #[serde(default)]
    delay_ms: Option<u64>,
    #[serde(default)]
    dead: Option<bool>,
    #[serde(default)]
    decline_ms: Option<u64>,
    #[serde(default)]
    min_delay_ms: Option<u64>,
    #[serde(default)]
    lease_ms: Option<u64>,
    #[serde(default)]
    running_ms: Option<u64>,
    #[serde(default)]
    report: Option<Report>,
    #[serde(default)]
    late: Option<bool>,
    #[serde(default)]
    lost: Option<bool>,
    #[serde(default)]
    records: Option<Vec<NewRecord>>,
    #[serde(default)]
    wake: Option<Wake>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
enum ActionName {
    Ack,
    Nack,
    Extend,
    Release,
}

impl TryFrom<Item> for Settlement {
    type Error = InvalidField;

    fn try_from(item: Item) -> Result<Self, InvalidField> {
        let Item {
            lease,
            action,
            result,
            error,
            delay_ms,
            decline_ms,
            min_delay_ms,
            lease_ms,
            running_ms,
            report,
            ..
        } = item;
        let [dead, late, lost] = [item.dead, item.late, item.lost].map(|flag| flag == Some(true));
        let (records, wake) = (item.records.unwrap_or_default(), item.wake);
        for (field, is_given, owners) in [
            ("result", result.is_some(), &[ActionName::Ack][..]),
            ("error", error.is_some(), &[ActionName::Nack]),
            ("delay_ms", delay_ms.is_some(), &[ActionName::Nack, ActionName::Release]),
            ("dead", dead, &[ActionName::Nack]),
            ("decline_ms", decline_ms.is_some(), &[ActionName::Nack]),
            ("late", late, &[ActionName::Ack, ActionName::Extend, ActionName::Release]),
            ("min_delay_ms", min_delay_ms.is_some(), &[ActionName::Nack]),
            ("lost", lost, &[ActionName::Nack, ActionName::Release]),
            ("wake", wake.is_some(), &[ActionName::Release]),
            ("records", !records.is_empty(), &[ActionName::Extend]),
            ("lease_ms", lease_ms.is_some(), &[ActionName::Extend]),
            ("running_ms", running_ms.is_some(), &[ActionName::Ack, ActionName::Extend]),
            ("report", report.is_some(), &[ActionName::Ack, ActionName::Nack, ActionName::Extend]),
        ] {
            if is_given && !owners.contains(&action) {
                let owners: Vec<String> = owners.iter().map(|owner| format!("`{owner}`")).collect();
                let detail = format!("is only allowed with the action {}", owners.join(" or "));
                return Err(InvalidField::new(field, detail));
            }
        }
        let action = match action {
            ActionName::Ack => Action::Ack(AckRequest { result, report, late, running_ms }),
            ActionName::Nack => Action::Nack(NackRequest {
                error,
                delay_ms,
                dead,
                decline_ms,
                lost,
                min_delay_ms,
                report,
            }),
            ActionName::Extend => {
                Action::Extend(ExtendRequest { lease_ms, report, late, records, running_ms })
            }
            ActionName::Release => Action::Release(ReleaseRequest {
                delay_ms: delay_ms.unwrap_or(0),
                lost,
                late,
                wake,
            }),
        };
        Ok(Self { lease, action })
    }
}

impl From<Settlement> for Item {
    fn from(Settlement { lease, action }: Settlement) -> Self {
        let bare = |action| Self {
            lease,
            action,
            result: None,
            error: None,
            delay_ms: None,
            dead: None,
            decline_ms: None,
            min_delay_ms: None,
            lease_ms: None,
            running_ms: None,
            report: None,
            late: None,
            lost: None,
            records: None,
            wake: None,
        };
        match action {
            Action::Ack(AckRequest { result, report, late, running_ms }) => Self {
                result,
                report,
                late: late.then_some(true),
                running_ms,
                ..bare(ActionName::Ack)
            },
            Action::Nack(NackRequest {
                error,
                delay_ms,
                dead,
                decline_ms,
                lost,
                min_delay_ms,
                report,
            }) => {
                let [dead, lost] = [dead, lost].map(|flag| flag.then_some(true));
                Self {
                    error,
                    delay_ms,
                    dead,
                    decline_ms,
                    lost,
                    min_delay_ms,
                    report,
                    ..bare(ActionName::Nack)
                }
            }
            Action::Extend(ExtendRequest { lease_ms, report, late, records, running_ms }) => {
                let records = Some(records).filter(|records| !records.is_empty());
                Self {
                    lease_ms,
                    running_ms,
                    report,
                    records,
                    late: late.then_some(true),
                    ..bare(ActionName::Extend)
                }
            }
            Action::Release(ReleaseRequest { delay_ms, lost, late, wake }) => {
                let delay_ms = (delay_ms > 0).then_some(delay_ms);
                Self {
                    delay_ms,
                    lost: lost.then_some(true),
                    wake,
                    late: late.then_some(true),
                    ..bare(ActionName::Release)
                }
            }
        }
    }
}
