//! Delivers tasks to a URL. `docs/reference/push.md` has the rules.
//!
//! [`Pusher`] is the handler of an ordinary worker. `target` and `credentials` build the request,
//! `response` turns the answer into an outcome, and `throttle` sets the concurrency of the worker.

mod credentials;
mod pusher;
mod response;
mod target;
mod throttle;

pub use credentials::new_secret;
pub use pusher::{Options, Pusher};
