//! JSON schemas of names, ids and numbers. The OpenAPI document is generated from them.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::{
    ApiKeyName, ClusterId, FailureId, LeaseId, LeaseToken, LimitName, LogIndex, NodeId, QueueName,
    QueuePattern, ScheduleName, TaskId, TaskRef, WorkerName, WorkflowId,
};

/// Implements a named string schema, which other schemas refer to.
macro_rules! text {
    ($type:ident, $description:expr, $pattern:expr, $example:literal) => {
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({
                    "type": "string",
                    "description": $description,
                    "pattern": $pattern,
                    "examples": [$example],
                })
            }
        }
    };
}

/// Implements the schema of a name with up to `$max` characters.
macro_rules! name {
    ($type:ident, $noun:literal, $max:expr, $example:literal) => {
        text!(
            $type,
            format!(
                "{}: 1 to {} of the characters `A-Z a-z 0-9 . _ -`, at least one of them not a dot.",
                $noun, $max
            ),
            format!("^(?=.*[^.])[A-Za-z0-9._-]{{1,{}}}$", $max),
            $example
        );
    };
}

/// Implements a number schema, which is inlined into other schemas.
macro_rules! number {
    ($type:ident, $minimum:literal) => {
        impl JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": "integer", "minimum": $minimum })
            }
        }
    };
}

name!(ApiKeyName, "Name of an API key", ApiKeyName::BYTES_MAX, "billing-service");
name!(ClusterId, "Name of a cluster", ClusterId::BYTES_MAX, "production");
name!(LimitName, "Name of a limit", LimitName::BYTES_MAX, "payment-provider");
name!(QueueName, "Name of a queue", QueueName::BYTES_MAX, "mail");
name!(ScheduleName, "Name of a schedule", ScheduleName::BYTES_MAX, "nightly-report");
name!(TaskRef, "Name of a task within its workflow", TaskRef::BYTES_MAX, "resize");
name!(WorkerName, "Name of a worker", WorkerName::BYTES_MAX, "worker-1");

text!(
    QueuePattern,
    "Selects queues: one by its name, those that begin with a prefix and `*`, or all with `*`.",
    format!(r"^(\*|(?=[^*]*[^.*])[A-Za-z0-9._-]{{1,{}}}\*?)$", QueueName::BYTES_MAX),
    "billing.*"
);
text!(TaskId, "Id of a task. Treat it as opaque.", "^t(0|[1-9][0-9]{0,19})$", "t42");
text!(WorkflowId, "Id of a workflow. Treat it as opaque.", "^w(0|[1-9][0-9]{0,19})$", "w42");
text!(
    FailureId,
    "Id of a group of similar failures. Treat it as opaque.",
    "^f[0-9a-f]{16}$",
    "f3c9a51e07b2d8846"
);
text!(
    LeaseId,
    "Id of a lease. Treat it as opaque.",
    r"^l(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)$",
    "l42.7"
);

number!(LeaseToken, 0);
number!(LogIndex, 0);
number!(NodeId, 1);
