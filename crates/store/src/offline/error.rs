use std::path::Path;

use crate::StoreError;

/// The reason why a source cannot be read or restored, as one line for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct OfflineError(String);

impl OfflineError {
    pub(crate) const fn new(message: String) -> Self {
        Self(message)
    }

    /// Reports that a newer version of Ferry wrote the source `name`. `what` names the number.
    pub(crate) fn newer(name: &str, what: &str, found: u32, highest: u32) -> Self {
        Self(format!(
            "{name} has {what} {found}, and this ferry binary reads only up to {highest}; use a newer one"
        ))
    }

    /// Blames damage in a copy on the source `name`.
    pub(super) fn in_copy(error: StoreError, name: &str) -> Self {
        let StoreError::Corrupt { what, .. } = error else { return error.into() };
        Self(format!("{name} is damaged: {what}"))
    }

    /// Adds the advice for a damaged state, if it applies.
    pub(super) fn with_way_out(mut self, is_untried: bool) -> Self {
        if is_untried && self.0.contains(" is damaged: ") {
            self.0 += "; --skip-damaged saves the readable tasks";
        }
        self
    }

    /// Names the files of the original, where the message names those of a copy.
    pub(super) fn about_original(self, copy: &Path, original: &Path) -> Self {
        Self(self.0.replace(&*copy.to_string_lossy(), &original.to_string_lossy()))
    }
}

/// Leaves out the advice, which is meant for a node of a running cluster.
impl From<StoreError> for OfflineError {
    fn from(error: StoreError) -> Self {
        Self(match error {
            StoreError::Io { operation, path, source } => {
                format!("cannot {operation} {}: {source}", path.display())
            }
            StoreError::Database { operation, source } => {
                format!("cannot {operation} the database: {source}")
            }
            StoreError::Corrupt { path, what } => format!("{} is damaged: {what}", path.display()),
            StoreError::Newer { path, level, highest } => {
                return Self::newer(&path.to_string_lossy(), "format level", level, highest);
            }
            StoreError::Migration { .. } => error.to_string(),
        })
    }
}
