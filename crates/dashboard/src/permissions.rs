//! Lets pages show only the buttons that the API key of the user may use.

use ferry_api::Permissions;
use ferry_types::QueuePattern;
use minijinja::Value;
use minijinja::value::Serde;

use crate::{Api, response};

/// Returns no permissions if they cannot be read.
pub(crate) async fn read(api: Api<'_>) -> Value {
    let read = async { response::document(&api(response::get("/v1/permissions")?).await) };
    let permissions: Permissions = read.await.unwrap_or_default();
    Serde(permissions).into()
}

/// Returns true if the user has a permission for a queue, for all (`*`), or by default for any.
pub(crate) fn may(Serde(user): Serde<Permissions>, permission: &str, queue: Option<&str>) -> bool {
    let patterns = match permission {
        "produce" => user.produce,
        "consume" => user.consume,
        "manage" => user.manage,
        "read" => user.read,
        _ => Vec::new(),
    };
    let selects =
        |pattern: &String| queue.is_none_or(|queue| QueuePattern::selects(pattern, queue));
    user.admin || patterns.iter().any(selects)
}
