//! Keeps requests whose cost users can enlarge away from the threads that serve other nodes.
//!
//! The threads of the runtime also carry the heartbeats of Raft. Lists, pages and most other
//! requests therefore compute while another thread has taken over the runtime. Each step between two
//! waits needs a turn, so few requests compute at once, and a waiting request blocks no other.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use ferry_api::routes::{self, Route};
use hyper::Request;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use crate::shares::{Client, Turns};

/// Maximum number of requests that compute at once.
const COMPUTING_MAX: usize = 2;

/// Routes that stay on the threads of the runtime, the most frequent first. Changing threads would
/// cost more than a usual request, and large bodies are parsed on another thread anyway. The health
/// of a node must also be visible while all turns are in use.
const NOT_OFFLOADED: &[Route] = &[
    routes::ENQUEUE,
    routes::DEQUEUE_FROM_QUEUE,
    routes::ACK,
    routes::WRITES,
    routes::DEQUEUE,
    routes::SETTLE,
    routes::NACK,
    routes::EXTEND,
    routes::RELEASE,
    routes::TRANSACT,
    routes::HEARTBEAT,
    routes::ASSIGNMENTS,
    routes::FOLLOW_EVENTS,
    routes::GET_TASK,
    routes::GET_TASK_RESULT,
    routes::WATCH_TASK,
    routes::GET_QUEUE,
    routes::GET_CLUSTER,
    routes::GET_LIVENESS,
    routes::LIVEZ,
    routes::READYZ,
];

/// Runs the offloaded requests of a port.
pub(super) struct Offload(Turns);

impl Default for Offload {
    fn default() -> Self {
        Self(Turns::new(COMPUTING_MAX))
    }
}

impl Offload {
    /// Gives one client as many turns as the runtime has threads.
    pub(super) fn for_all_threads() -> Self {
        Self(Turns::new(2 * Handle::current().metrics().num_workers()))
    }

    pub(super) fn applies_to<B>(request: &Request<B>) -> bool {
        let matches = |route: &Route| {
            request.method() == route.method.as_str()
                && route.parameter_in(request.uri().path()).is_some_and(|name| !name.contains('/'))
        };
        !NOT_OFFLOADED.iter().any(matches) && !ferry_sqs::is_frequent(request.headers())
    }

    pub(super) async fn run<T>(&self, client: Option<&Client>, work: impl Future<Output = T>) -> T {
        // Only this runtime has other threads.
        if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return work.await;
        }
        let mut work = pin!(work);
        loop {
            let turn = self.0.take(client).await;
            let step = poll_fn(|cx| Poll::Ready(block_in_place(|| work.as_mut().poll(cx)))).await;
            drop(turn);
            match step {
                Poll::Ready(output) => return output,
                Poll::Pending => futures::pending!(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    fn client(name: &str) -> Client {
        Client::ApiKey(name.into())
    }

    #[test]
    fn only_the_listed_routes_stay_on_the_runtime() {
        let applies = |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path).body(());
            Offload::applies_to(&request.expect("the request is well-formed"))
        };
        for route in routes::ALL {
            let is_offloaded = applies(route.method.as_str(), &route.path_with("name"));
            assert_eq!(is_offloaded, !NOT_OFFLOADED.contains(route), "{route}");
        }
        assert!(applies("GET", "/workflows/w1") && applies("POST", "/forms"));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn computing_requests_leave_the_runtime_free_and_others_wait_for_a_turn() {
        let offload = Arc::new(Offload::default());
        let compute = async |name: &'static str| {
            let (started, has_started) = oneshot::channel();
            let (finish, may_finish) = mpsc::channel::<()>();
            let work = async move { (started.send(()), may_finish.recv()) };
            let offload = Arc::clone(&offload);
            tokio::spawn(async move { offload.run(Some(&client(name)), work).await });
            has_started.await.expect("the work starts");
            finish
        };
        let has_turn = |name| offload.run(Some(&client(name)), async {}).now_or_never().is_some();
        let first = compute("first").await;
        assert!(!has_turn("first") && has_turn("second"));
        let _second = compute("second").await;
        assert!(!has_turn("third"));
        assert_eq!(tokio::spawn(async { 7 }).await.expect("the runtime runs other tasks"), 7);
        drop(first);
        offload.run(Some(&client("third")), async {}).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_waiting_request_has_no_turn() {
        let offload = Offload::default();
        let (send, receive) = oneshot::channel();
        let waiting = offload.run(None, receive);
        let (received, _) =
            tokio::join!(biased; waiting, offload.run(None, async { send.send(7) }));
        assert_eq!(received, Ok(7));
    }
}
