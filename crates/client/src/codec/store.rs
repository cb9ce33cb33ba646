//! The store that an application supplies for its large values.

use std::fmt;
use std::time::Duration;

use futures::future::BoxFuture;
use ring::digest::{SHA256, digest};

use crate::tasks::BoxError;

/// Keeps the values above 64 KiB, such as in a bucket of S3. Its methods need their own time limits.
pub trait ValueStore: Send + Sync + 'static {
    /// Returns the time after which the store drops a value, or `None` if it never does.
    fn keeps(&self) -> Option<Duration>;

    /// Stores bytes. The same name always has the same bytes.
    fn put(&self, name: &str, data: Vec<u8>) -> impl Future<Output = Result<(), BoxError>> + Send;

    /// Returns `None` only if the store certainly lacks the name. An outage must be an error.
    fn get(&self, name: &str) -> impl Future<Output = Result<Option<Vec<u8>>, BoxError>> + Send;
}

/// A [`ValueStore`] without its type.
pub(crate) trait Store: Send + Sync {
    fn retention(&self) -> Option<Duration>;
    fn upload<'a>(&'a self, name: &'a str, data: Vec<u8>) -> Pending<'a, ()>;
    fn download<'a>(&'a self, name: &'a str) -> Pending<'a, Option<Vec<u8>>>;
}

type Pending<'a, T> = BoxFuture<'a, Result<T, BoxError>>;

impl<S: ValueStore> Store for S {
    fn retention(&self) -> Option<Duration> {
        self.keeps()
    }

    fn upload<'a>(&'a self, name: &'a str, data: Vec<u8>) -> Pending<'a, ()> {
        Box::pin(self.put(name, data))
    }

    fn download<'a>(&'a self, name: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        Box::pin(self.get(name))
    }
}

impl fmt::Debug for dyn Store {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("ValueStore")
    }
}

pub(super) fn name_of(data: &[u8]) -> String {
    super::hex(digest(&SHA256, data).as_ref())
}
