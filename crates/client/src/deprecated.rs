//! Names of earlier releases. They stay, so that programs that use them still compile.

// Only a re-export can rename a trait, and the compiler does not warn about its use.
/// Deprecated: use [`Response`](crate::Response).
#[deprecated(note = "use `Response`")]
pub use crate::request::Response as Answer;
