//! The rules and the results of the three batch actions.

use serde_json::{Value, json};

use crate::error::{self, Result};
use crate::text;
use crate::wire::Params;

const ENTRIES_MAX: usize = 10;

/// Returns the ids and the parameters of the entries.
pub(super) fn entries(params: &mut Params, action: &str) -> Result<(Vec<String>, Vec<Params>)> {
    let mut entries = params.entries("Entries")?;
    match entries.len() {
        0 => {
            let message =
                format!("There should be at least one {action}RequestEntry in the request.");
            return Err(error::EMPTY_BATCH.with(message));
        }
        1..=ENTRIES_MAX => {}
        count => {
            return Err(error::TOO_MANY_ENTRIES.with(format!(
                "Maximum number of entries per request are {ENTRIES_MAX}. You have sent {count}."
            )));
        }
    }
    let mut ids = Vec::new();
    for entry in &mut entries {
        let id = entry.text("Id")?.filter(|id| text::is_name(id)).ok_or_else(|| {
            error::INVALID_ENTRY_ID.with(
                "A batch entry id can only contain alphanumeric characters, hyphens and \
                 underscores. It can be at most 80 letters long.",
            )
        })?;
        if ids.contains(&id) {
            return Err(error::IDS_NOT_DISTINCT.with(format!("Id {id} repeated.")));
        }
        ids.push(id);
    }
    Ok((ids, entries))
}

/// Returns the result of a batch. Each outcome is an object, or `null`.
pub(super) fn result(ids: Vec<String>, outcomes: Vec<Result<Value>>) -> Value {
    let (mut successful, mut failed) = (Vec::new(), Vec::new());
    for (id, outcome) in ids.into_iter().zip(outcomes) {
        match outcome {
            Ok(mut entry) => {
                entry["Id"] = id.into();
                successful.push(entry);
            }
            Err(error) => failed.push(json!({
                "Id": id,
                "Code": error.kind.code,
                "Message": error.message,
                "SenderFault": error.kind.status.is_client_error(),
            })),
        }
    }
    json!({ "Successful": successful, "Failed": failed })
}
