use std::str::FromStr;

use axum::extract::{FromRequestParts, Path};
use ferry_types::{
    ApiKeyName, Invalid, LeaseId, LimitName, NodeId, QueueName, ScheduleName, TaskId, WorkerName,
    WorkflowId,
};
use hyper::http::request::Parts;

use crate::response::ApiError;

/// The name or id in a path such as `/v1/queues/{queue}`.
pub(crate) struct PathParam<T>(pub(crate) T);

/// A type that a path can contain.
pub(crate) trait FromPath: Sized {
    /// The parameter's name in error messages.
    const FIELD: &'static str;

    fn parse(text: &str) -> Result<Self, Invalid>;
}

macro_rules! from_path {
    ($type:ty, $field:literal) => {
        impl FromPath for $type {
            const FIELD: &'static str = $field;

            fn parse(text: &str) -> Result<Self, Invalid> {
                Self::from_str(text)
            }
        }
    };
}

from_path!(ApiKeyName, "api_key");
from_path!(QueueName, "queue");
from_path!(TaskId, "task");
from_path!(LeaseId, "lease");
from_path!(LimitName, "limit");
from_path!(WorkflowId, "workflow");
from_path!(WorkerName, "worker");
from_path!(ScheduleName, "schedule");

impl FromPath for NodeId {
    const FIELD: &'static str = "id";

    fn parse(text: &str) -> Result<Self, Invalid> {
        let number = text.parse::<u64>().ok().filter(|&number| number > 0);
        let invalid = Invalid { what: "a node id", grammar: "a positive number" };
        number.map(Self::new).ok_or(invalid)
    }
}

impl<T: FromPath, S: Send + Sync> FromRequestParts<S> for PathParam<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let Path(text) = Path::<String>::from_request_parts(parts, state)
            .await
            .map_err(|_| ApiError::invalid(T::FIELD, "must be percent-encoded UTF-8"))?;
        Self::parse(&text)
    }
}

impl<T: FromPath> PathParam<T> {
    pub(crate) fn parse(text: &str) -> Result<Self, ApiError> {
        T::parse(text).map(Self).map_err(|invalid| ApiError::invalid_name(T::FIELD, &invalid))
    }
}
