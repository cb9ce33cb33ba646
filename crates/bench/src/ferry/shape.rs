use std::fmt::Write;
use std::str::FromStr;

use bytes::{BufMut, BytesMut};

use crate::RequestError;

const JOB: &str =
    r#","type":"mail.send_welcome","max_attempts":5,"retry":{"initial_ms":2000,"max_ms":600000}"#;
/// An odd factor, which maps consecutive numbers to distinct and unordered ones.
const UUID_FACTOR: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;

/// The options that the tasks of a benchmark have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shape {
    /// Only a payload.
    #[default]
    Plain,
    /// Also a type, a number of attempts and a retry policy, the same in all tasks.
    Job,
    /// A job with its own key, a UUID as unique key, and two labels, one of them its own.
    Customer,
}

impl Shape {
    /// Appends the fields to a task's JSON. Tasks with different numbers have different keys.
    pub(super) fn put_fields(self, body: &mut BytesMut, number: u64) {
        match self {
            Self::Plain => {}
            Self::Job => body.put_slice(JOB.as_bytes()),
            Self::Customer => {
                let mut uuid = format!("{:032x}", u128::from(number).wrapping_mul(UUID_FACTOR));
                [8, 13, 18, 23].into_iter().for_each(|at| uuid.insert(at, '-'));
                write!(body, r#"{JOB},"key":"customer-{number}","unique":{{"key":"{uuid}"}}"#)
                    .and(write!(body, r#","labels":{{"customer":"{number}","region":"eu"}}"#))
                    .expect("the buffer grows as needed");
            }
        }
    }
}

impl FromStr for Shape {
    type Err = RequestError;

    fn from_str(name: &str) -> Result<Self, RequestError> {
        match name {
            "plain" => Ok(Self::Plain),
            "job" => Ok(Self::Job),
            "customer" => Ok(Self::Customer),
            _ => Err(RequestError::new("must be plain, job or customer")),
        }
    }
}

#[cfg(test)]
mod tests {
    use ferry_api::NewTask;

    use super::*;
    use crate::Workload;

    fn tasks(name: &str) -> [NewTask; 2] {
        let workload = Workload::default().with_shape(name.parse().expect("the shape exists"));
        [workload.task(None), workload.task(None)]
    }

    #[test]
    fn jobs_have_the_same_options() {
        let [first, second] = tasks("job");
        assert!(first.task_type.is_some() && first.max_attempts.is_some() && first.retry.is_some());
        assert_eq!(format!("{first:?}"), format!("{second:?}"));
        assert_eq!(tasks("plain")[0].task_type, None);
        assert!("jobs".parse::<Shape>().is_err());
    }

    #[test]
    fn customers_have_their_own_keys_and_label() {
        let [first, second] = tasks("customer");
        assert_ne!(first.key, second.key);
        assert_ne!(first.labels["customer"], second.labels["customer"]);
        assert_eq!(first.labels["region"], second.labels["region"]);
        let uuids = [first, second].map(|task| task.unique.expect("it has a unique key").key);
        assert_ne!(uuids[0], uuids[1]);
        assert_eq!(Vec::from_iter(uuids[1].split('-').map(str::len)), [8, 4, 4, 4, 12]);
    }

    #[test]
    fn a_repeated_request_has_the_same_task() {
        let workload = Workload::default().with_shape(Shape::Customer);
        assert_eq!(workload.task(Some("a")).key, workload.task(Some("a")).key);
        assert_ne!(workload.task(Some("a")).key, workload.task(Some("b")).key);
    }
}
