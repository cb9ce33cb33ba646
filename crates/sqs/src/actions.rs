//! The actions of SQS. Each checks its parameters, and returns its result as JSON.

mod batch;
mod moves;
mod permissions;
mod queues;
mod receive;
mod send;
mod settle;
mod tags;

use ferry_types::QueueName;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::Method;
use serde_json::{Map, Value, json};

use crate::ACCOUNT;
use crate::error::{Error, Result};
use crate::native::Native;
use crate::wire::Params;

/// The parts of a request that are not parameters.
pub(crate) struct Context<'a> {
    pub(crate) node: Native<'a>,
    /// The scheme and host under which the client knows this node.
    pub(crate) origin: &'a str,
    pub(crate) region: &'a str,
    /// The queue in the path of the request.
    pub(crate) path_queue: Option<String>,
}

macro_rules! actions {
    ($($name:literal => $function:path,)*) => {
        pub(crate) fn exists(action: &str) -> bool {
            matches!(action, $($name)|*)
        }

        /// Runs an action that [`exists`].
        pub(crate) fn run<'a>(
            action: &str,
            params: Params,
            context: &'a Context<'a>,
        ) -> BoxFuture<'a, Result<Value>> {
            match action {
                $($name => $function(params, context).boxed(),)*
                _ => unreachable!("the caller has checked the action"),
            }
        }
    };
}

actions! {
    "AddPermission" => permissions::add,
    "CancelMessageMoveTask" => moves::cancel,
    "ChangeMessageVisibility" => settle::change_visibility,
    "ChangeMessageVisibilityBatch" => settle::change_visibility_batch,
    "CreateQueue" => queues::create,
    "DeleteMessage" => settle::delete,
    "DeleteMessageBatch" => settle::delete_batch,
    "DeleteQueue" => queues::delete,
    "GetQueueAttributes" => queues::get_attributes,
    "GetQueueUrl" => queues::get_url,
    "ListDeadLetterSourceQueues" => queues::list_sources,
    "ListMessageMoveTasks" => moves::list,
    "ListQueueTags" => tags::list,
    "ListQueues" => queues::list,
    "PurgeQueue" => queues::purge,
    "ReceiveMessage" => receive::receive,
    "RemovePermission" => permissions::remove,
    "SendMessage" => send::one,
    "SendMessageBatch" => send::batch,
    "SetQueueAttributes" => queues::set_attributes,
    "StartMessageMoveTask" => moves::start,
    "TagQueue" => tags::add,
    "UntagQueue" => tags::remove,
}

impl Context<'_> {
    /// Returns the queue of the request: the last segment of `QueueUrl`, or else that of the path.
    fn queue(&self, params: &mut Params) -> Result<QueueName> {
        let url = params.text("QueueUrl")?.filter(|url| !url.is_empty());
        let url = url.as_deref().or(self.path_queue.as_deref());
        let url = url.ok_or_else(|| Error::missing("QueueUrl"))?;
        let name = url.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        name.parse().map_err(|_| Error::no_queue())
    }

    fn url(&self, queue: &QueueName) -> String {
        format!("{}/{ACCOUNT}/{queue}", self.origin)
    }

    /// Changes some settings of a queue.
    async fn patch(&self, queue: &QueueName, patch: Value) -> Result<Value> {
        self.node.change(Method::PATCH, format!("/v1/queues/{queue}"), &patch).await?;
        Ok(Value::Null)
    }

    /// Sets annotations of a queue, and removes those that are `null`.
    async fn annotate(
        &self,
        queue: &QueueName,
        annotations: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Value> {
        self.patch(queue, json!({ "annotations": Map::from_iter(annotations) })).await
    }
}
