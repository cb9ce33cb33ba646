//! Maps the attributes of a queue to its settings. Those without a setting are annotations.

use std::collections::BTreeMap;

use ferry_api::{QueueDocument, QueueSettings};
use ferry_types::QueueName;
use ferry_types::limits::{CONCURRENCY_MAX, PAYLOAD_BYTES_MAX};
use serde_json::{Map, Value, json};

use crate::ACCOUNT;
use crate::error::{self, Error, Result};

/// The beginning of the annotations that hold attributes. Tags cannot begin with `aws:`.
const PREFIX: &str = "aws:sqs:";
pub(crate) const VISIBILITY_MAX: u64 = 43_200;
pub(crate) const DELAY_MAX: u64 = 900;
pub(crate) const WAIT_MAX: u64 = 20;
const RETENTION_MAX: u64 = 1_209_600;
const POLICY_BYTES_MAX: usize = 8_192;

pub(crate) type Attributes = BTreeMap<String, String>;

/// An attribute that clients can set.
struct Attribute {
    name: &'static str,
    values: Values,
    default: Option<&'static str>,
    is_fifo_only: bool,
}

enum Values {
    Integer(u64, u64),
    OneOf(&'static [&'static str]),
    /// An empty value removes the attribute, as for `Text`.
    Json,
    Text,
}

const BOOLEAN: Values = Values::OneOf(&["true", "false"]);

const fn any(name: &'static str, values: Values, default: Option<&'static str>) -> Attribute {
    Attribute { name, values, default, is_fifo_only: false }
}

const fn fifo(name: &'static str, values: Values, default: &'static str) -> Attribute {
    Attribute { name, values, default: Some(default), is_fifo_only: true }
}

const SETTABLE: &[Attribute] = &[
    any("DelaySeconds", Values::Integer(0, DELAY_MAX), Some("0")),
    any("KmsDataKeyReusePeriodSeconds", Values::Integer(60, 86_400), None),
    any("KmsMasterKeyId", Values::Text, None),
    any("MaximumMessageSize", Values::Integer(1_024, PAYLOAD_BYTES_MAX as u64), Some("1048576")),
    any("MessageRetentionPeriod", Values::Integer(60, RETENTION_MAX), None),
    any("Policy", Values::Json, None),
    any("ReceiveMessageWaitTimeSeconds", Values::Integer(0, WAIT_MAX), Some("0")),
    any("RedriveAllowPolicy", Values::Json, None),
    any("RedrivePolicy", Values::Text, None),
    any("SqsManagedSseEnabled", BOOLEAN, Some("true")),
    any("VisibilityTimeout", Values::Integer(0, VISIBILITY_MAX), None),
    fifo("ContentBasedDeduplication", BOOLEAN, "false"),
    fifo("DeduplicationScope", Values::OneOf(&["queue", "messageGroup"]), "queue"),
    fifo("FifoQueue", BOOLEAN, "true"),
    fifo("FifoThroughputLimit", Values::OneOf(&["perQueue", "perMessageGroupId"]), "perQueue"),
];

pub(crate) fn is_fifo(queue: &QueueName) -> bool {
    queue.as_str().ends_with(".fifo")
}

pub(crate) fn arn(region: &str, queue: &QueueName) -> String {
    format!("arn:aws:sqs:{region}:{ACCOUNT}:{queue}")
}

/// Returns the queue of an ARN, whatever its region and account are.
pub(crate) fn queue_of_arn(arn: &str) -> Option<QueueName> {
    let ["arn", _, "sqs", _, _, name] = arn.splitn(6, ':').collect::<Vec<_>>()[..] else {
        return None;
    };
    name.parse().ok()
}

/// Returns the name of the annotation that holds an attribute.
pub(crate) fn annotation(name: &str) -> String {
    format!("{PREFIX}{name}")
}

/// Returns an attribute that is an annotation, or its default.
pub(crate) fn get<'a>(settings: &'a QueueSettings, name: &str) -> Option<&'a str> {
    let mut annotations = settings.annotations.iter();
    let stored = annotations.find(|(key, _)| key.strip_prefix(PREFIX) == Some(name));
    let attribute = find(name);
    // Operators can store anything in an annotation.
    let is_valid = |value: &&str| attribute.is_none_or(|attribute| attribute.check(value).is_ok());
    stored.map(|(_, value)| value.as_str()).filter(is_valid).or_else(|| attribute?.default)
}

pub(crate) fn integer(settings: &QueueSettings, name: &str) -> u64 {
    get(settings, name).and_then(|value| value.parse().ok()).unwrap_or_default()
}

/// Returns the visibility timeout in seconds. No lease is 0, so that value is an annotation.
pub(crate) fn visibility(settings: &QueueSettings) -> u64 {
    if get(settings, "VisibilityTimeout") == Some("0") {
        0
    } else {
        settings.lease_ms.div_ceil(1_000)
    }
}

fn find(name: &str) -> Option<&'static Attribute> {
    SETTABLE.iter().find(|attribute| attribute.name == name)
}

pub(crate) fn unknown(name: &str) -> Error {
    error::INVALID_ATTRIBUTE_NAME.with(format!("Unknown Attribute {name:.256}."))
}

/// Returns true if a queue of this kind can have the attribute, although it may not be set.
pub(crate) fn is_optional(queue: &QueueName, name: &str) -> bool {
    find(name).is_some_and(|attribute| !attribute.is_fifo_only || is_fifo(queue))
}

/// Returns all attributes that a queue has.
pub(crate) fn all(queue: &QueueDocument, region: &str) -> Attributes {
    let QueueDocument { queue, settings, counts, .. } = queue;
    let settable = SETTABLE.iter().filter(|it| !it.is_fifo_only || is_fifo(queue));
    let stored = settable.filter_map(|it| Some((it.name, get(settings, it.name)?.to_owned())));
    let seconds = |millis: u64| millis.div_ceil(1_000);
    let numbers = [
        ("ApproximateNumberOfMessages", counts.ready),
        ("ApproximateNumberOfMessagesDelayed", counts.scheduled + counts.retrying + counts.blocked),
        ("ApproximateNumberOfMessagesNotVisible", counts.leased),
        ("MessageRetentionPeriod", settings.ttl_ms.map_or(RETENTION_MAX, seconds)),
        ("VisibilityTimeout", visibility(settings)),
    ];
    let times = ["CreatedTimestamp", "LastModifiedTimestamp"];
    let redrive = settings.dead_letter_queue.as_ref();
    let redrive = redrive.map(|target| redrive_policy(region, target, settings.max_lost_leases));
    let all = stored
        .chain(numbers.map(|(name, number)| (name, number.to_string())))
        .chain(times.map(|name| (name, get(settings, name).unwrap_or("0").to_owned())))
        .chain([("QueueArn", arn(region, queue))])
        .chain(redrive.map(|policy| ("RedrivePolicy", policy)));
    all.map(|(name, value)| (name.to_owned(), value)).collect()
}

fn redrive_policy(region: &str, target: &QueueName, count: u32) -> String {
    format!(r#"{{"deadLetterTargetArn":"{}","maxReceiveCount":{count}}}"#, arn(region, target))
}

/// Checked attributes, and the change of the settings that stores them.
pub(crate) struct Change {
    /// The values as [`all`] returns them. An empty one removes its attribute.
    pub(crate) values: Attributes,
    pub(crate) dead_letter_queue: Option<QueueName>,
    settings: Map<String, Value>,
    annotations: Map<String, Value>,
}

impl Change {
    /// Checks attributes for a queue that has these `current` settings.
    pub(crate) fn new(
        queue: &QueueName,
        given: &Attributes,
        current: &QueueSettings,
        region: &str,
    ) -> Result<Self> {
        let (settings, annotations) = (Map::new(), Map::new());
        let mut change =
            Self { values: Attributes::new(), dead_letter_queue: None, settings, annotations };
        for (name, value) in given {
            let attribute = find(name).ok_or_else(|| unknown(name))?;
            match name.as_str() {
                "FifoQueue" if is_fifo(queue) && !value.eq_ignore_ascii_case("true") => {
                    return Err(invalid(name, " Reason: Modifying queue type is not supported."));
                }
                "DeduplicationScope" | "FifoThroughputLimit" if !is_fifo(queue) => {
                    let message =
                        format!("You can specify the {name} only when FifoQueue is set to true.");
                    return Err(error::INVALID_ATTRIBUTE_NAME.with(message));
                }
                _ if attribute.is_fifo_only && !is_fifo(queue) => return Err(unknown(name)),
                _ => {}
            }
            let value = change.set(queue, name, attribute.check(value)?, region)?;
            change.values.insert(name.clone(), value);
        }
        change.check_combinations(current)?;
        change.annotate("LastModifiedTimestamp", &now());
        Ok(change)
    }

    /// Adds an attribute to the change, and returns its value as it is shown.
    fn set(
        &mut self,
        queue: &QueueName,
        name: &str,
        value: String,
        region: &str,
    ) -> Result<String> {
        let millis = || value.parse::<u64>().unwrap_or_default() * 1_000;
        match name {
            "FifoQueue" => {}
            "VisibilityTimeout" if millis() == 0 => self.annotate(name, &value),
            "VisibilityTimeout" => {
                self.setting("lease_ms", millis());
                self.annotate(name, "");
            }
            "MessageRetentionPeriod" => self.setting("ttl_ms", millis()),
            "RedrivePolicy" => {
                let policy =
                    (!value.is_empty()).then(|| read_redrive(queue, &value)).transpose()?;
                let (target, count) = policy.clone().unzip();
                self.setting("dead_letter_queue", json!(target));
                self.setting("max_lost_leases", count.unwrap_or(0));
                self.setting("max_attempts", count.unwrap_or(0));
                self.dead_letter_queue = target;
                return Ok(
                    policy.map_or(value, |(target, count)| redrive_policy(region, &target, count))
                );
            }
            _ => self.annotate(name, &value),
        }
        Ok(value)
    }

    fn check_combinations(&mut self, current: &QueueSettings) -> Result<()> {
        let given = |name| self.values.get(name).map(String::as_str);
        let after = |name| given(name).or_else(|| get(current, name));
        if after("FifoThroughputLimit") == Some("perMessageGroupId")
            && after("DeduplicationScope") != Some("messageGroup")
        {
            let reason = " Reason: perMessageGroupId needs the DeduplicationScope messageGroup.";
            return Err(invalid("FifoThroughputLimit", reason));
        }
        let has_key = given("KmsMasterKeyId").is_some_and(|key| !key.is_empty());
        let needs_period = has_key && after("KmsDataKeyReusePeriodSeconds").is_none();
        match (has_key, given("SqsManagedSseEnabled") == Some("true")) {
            (true, true) => {
                return Err(error::INVALID_ATTRIBUTE_NAME.with(
                    "You can use one type of server-side encryption (SSE) at one time. You can \
                     either enable KMS SSE or SQS SSE.",
                ));
            }
            (true, false) => self.annotate("SqsManagedSseEnabled", "false"),
            (false, true) => self.annotate("KmsMasterKeyId", ""),
            (false, false) => {}
        }
        if needs_period {
            self.annotate("KmsDataKeyReusePeriodSeconds", "300");
        }
        Ok(())
    }

    fn setting(&mut self, name: &str, value: impl Into<Value>) {
        self.settings.insert(name.into(), value.into());
    }

    fn annotate(&mut self, name: &str, value: &str) {
        self.annotations.insert(annotation(name), Some(value).filter(|it| !it.is_empty()).into());
    }

    /// Returns the body of `PATCH /v1/queues/{queue}`.
    pub(crate) fn into_patch(mut self) -> Map<String, Value> {
        self.settings.insert("annotations".into(), self.annotations.into());
        self.settings
    }

    /// Returns the settings of a new queue. Its messages are retried until they expire, and are gone
    /// when they are deleted.
    pub(crate) fn into_new_queue(
        mut self,
        queue: &QueueName,
        tags: Attributes,
    ) -> Map<String, Value> {
        self.annotate("CreatedTimestamp", &now());
        self.annotations.extend(tags.into_iter().map(|(key, value)| (key, value.into())));
        let defaults = [
            ("key_concurrency", if is_fifo(queue) { 1 } else { CONCURRENCY_MAX }),
            ("max_attempts", 0),
            ("max_lost_leases", 0),
            ("result_retention_ms", 0),
            ("ttl_ms", 345_600_000),
        ];
        let defaults = defaults.into_iter().map(|(name, value)| (name.to_owned(), value.into()));
        defaults.chain(self.into_patch()).collect()
    }
}

impl Attribute {
    /// Returns the value in its usual spelling.
    fn check(&self, value: &str) -> Result<String> {
        let is_object = || serde_json::from_str::<Map<String, Value>>(value).is_ok();
        let checked = match self.values {
            Values::Integer(least, most) => {
                let number = value.parse().ok().filter(|number| (least..=most).contains(number));
                number.map(|number: u64| number.to_string())
            }
            Values::OneOf(words) => words
                .iter()
                .find(|word| word.eq_ignore_ascii_case(value))
                .map(|word| (*word).into()),
            _ if value.len() > POLICY_BYTES_MAX => None,
            Values::Json => (value.is_empty() || is_object()).then(|| value.into()),
            Values::Text => Some(value.into()),
        };
        checked.ok_or_else(|| invalid(self.name, ""))
    }
}

fn invalid(name: &str, reason: &str) -> Error {
    error::INVALID_ATTRIBUTE_VALUE.with(format!("Invalid value for the parameter {name}.{reason}"))
}

/// Returns the target and the number of receives of a redrive policy.
fn read_redrive(queue: &QueueName, policy: &str) -> Result<(QueueName, u32)> {
    let invalid = |reason: &str| Error::invalid("RedrivePolicy", policy, reason);
    let members: Map<String, Value> = serde_json::from_str(policy)
        .map_err(|_| invalid("Redrive policy is not a valid JSON map."))?;
    let member = |name: &str| {
        let reason = format!("Redrive policy does not contain mandatory attribute: {name}.");
        let value = members.get(name).ok_or_else(|| invalid(&reason))?;
        Ok::<_, Error>(value.as_str().map_or_else(|| value.to_string(), Into::into))
    };
    let (target, count) = (member("deadLetterTargetArn")?, member("maxReceiveCount")?);
    let target = queue_of_arn(&target).filter(|target| target != queue);
    let target = target.ok_or_else(|| invalid("Invalid value for deadLetterTargetArn."))?;
    if is_fifo(&target) != is_fifo(queue) {
        return Err(invalid("Dead-letter queue must be same type of queue as the source."));
    }
    let range = "valid values are from 1 to 1000 both inclusive";
    let reason = format!("Invalid value for maxReceiveCount: {count:.64}, {range}.");
    let count = count.parse().ok().filter(|count| (1..=1_000).contains(count));
    Ok((target, count.ok_or_else(|| invalid(&reason))?))
}

fn now() -> String {
    jiff::Timestamp::now().as_second().to_string()
}
