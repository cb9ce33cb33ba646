mod outcome;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use ferry_api::{NackRequest, TaskDocument, headers};
use ferry_client::worker::{Outcome, RunningTask};
use ferry_tls::Authorities;
use ferry_types::values::format_duration;
use reqwest::RequestBuilder;
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderValue};
use ring::hmac;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::outcome::{nack, unsent};
use crate::credentials::{read_headers, read_keys, sign};
use crate::response::{Response, is_sealed};
use crate::target::Target;
use crate::throttle::{Health, Throttle};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Shorter than that of common servers. A request would fail if it met the end of its connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);

/// The options of `ferry push`, whose help explains them.
#[derive(Default)]
#[non_exhaustive]
pub struct Options {
    pub secret_file: Option<PathBuf>,
    pub headers_file: Option<PathBuf>,
    pub authority: Option<PathBuf>,
    pub is_raw: bool,
    pub takes_failure_tasks: bool,
    pub takes_sealed_tasks: bool,
    pub requires_action: bool,
    pub drains: bool,
    pub concurrency: usize,
    pub dead_on: Vec<u16>,
    pub timeout_ms: u64,
    pub decline_ms: u64,
    pub pause_max_ms: u64,
}

/// Sends tasks to the target.
pub struct Pusher {
    target: Target,
    options: Options,
    /// Separate from the client of the cluster, which has its API key.
    http: reqwest::Client,
    state: Mutex<State>,
    slots: watch::Sender<usize>,
    notify: Box<dyn Fn(&str) + Send + Sync>,
}

struct State {
    keys: Vec<hmac::Key>,
    headers: HeaderMap,
    throttle: Throttle,
    /// The statuses for which advice has been given.
    advised: BTreeSet<u16>,
}

/// A running request. Dropping it informs the throttle.
struct Delivery<'a> {
    pusher: &'a Pusher,
    task: &'a RunningTask,
    start: Instant,
    is_long: bool,
    /// Begins as that of a timeout, because the time limit of a task drops its request.
    health: Health,
}

impl Pusher {
    /// Checks the URL and reads the files. `notify` gets the messages for people.
    ///
    /// # Errors
    /// One of them is invalid.
    pub fn new(
        url: &str,
        options: Options,
        notify: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let target = Target::new(url)?;
        let authorities = match &options.authority {
            Some(path) => Authorities::File(path),
            None if target.uses_tls() => Authorities::System,
            None => Authorities::None,
        };
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(
                authorities
                    .client_config()
                    .map_err(|error| format!("{error}; check --target-authority"))?,
            )
            .user_agent(concat!("ferry-push/", env!("CARGO_PKG_VERSION")))
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            // It must come first, because only this timeout shows that nothing was sent.
            .connect_timeout(CONNECT_TIMEOUT.min(Duration::from_millis(options.timeout_ms) / 2))
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(|error| format!("cannot create an HTTP client: {error}"))?;
        let state = State {
            keys: options.secret_file.as_deref().map(read_keys).transpose()?.unwrap_or_default(),
            headers: options
                .headers_file
                .as_deref()
                .map(read_headers)
                .transpose()?
                .unwrap_or_default(),
            throttle: Throttle::new(
                options.concurrency,
                Duration::from_millis(options.pause_max_ms),
            ),
            advised: BTreeSet::new(),
        };
        let slots = watch::Sender::new(state.throttle.slots(Instant::now()));
        Ok(Self {
            target,
            options,
            http,
            state: Mutex::new(state),
            slots,
            notify: Box::new(notify),
        })
    }

    fn origin(&self) -> String {
        self.target.origin()
    }

    /// Returns the number of requests that may run, which changes.
    pub fn slots(&self) -> watch::Receiver<usize> {
        self.slots.subscribe()
    }

    /// Ends pauses, and reads changed files. It must run beside the worker.
    pub async fn maintain(&self) -> Infallible {
        let end_pauses = async {
            let mut slots = self.slots();
            loop {
                let end = self.adjust(|throttle| throttle.pause_end());
                let is_paused = *slots.borrow_and_update() == 0;
                tokio::select! {
                    () = sleep_until(end.unwrap_or_else(Instant::now)), if is_paused => {}
                    _ = slots.changed() => {}
                }
            }
        };
        tokio::select! {
            never = end_pauses => never,
            never = self.reload_files() => never,
        }
    }

    async fn reload_files(&self) -> Infallible {
        // A pipe can be read only once.
        let [secrets, headers] = [&self.options.secret_file, &self.options.headers_file]
            .map(|path| path.as_deref().filter(|path| path.is_file()));
        let mut reported = Ok(());
        loop {
            sleep(RELOAD_INTERVAL).await;
            let keys =
                secrets.map_or(Ok(()), |path| read_keys(path).map(|new| self.state().keys = new));
            let result =
                keys.and(headers.map_or(Ok(()), |path| {
                    read_headers(path).map(|new| self.state().headers = new)
                }));
            if let Err(error) = &result
                && result != reported
            {
                (self.notify)(&format!("{error}; the previous content stays in use"));
            }
            reported = result;
        }
    }

    /// Sends a task. Dropping the future closes its connection.
    pub async fn deliver(&self, task: &RunningTask) -> Outcome {
        let declined = task.decline_failure_task("`ferry push --raw` needs --failure-tasks");
        if let Some(declined) = declined.filter(|_| !self.options.takes_failure_tasks) {
            return declined;
        }
        if is_sealed(task.payload.as_deref()) && !self.options.takes_sealed_tasks {
            return task
                .decline("the task is sealed, so `ferry push` needs --sealed", Duration::MAX);
        }
        let task_type = task.task_type.as_deref().unwrap_or_default();
        // A drain would end before a declined task is back.
        if !self.options.drains
            && let Some(pause) = self.adjust(|it| it.admit(task_type, Instant::now()))
        {
            return unsent(None, pause);
        }
        let request = match self.request(task) {
            Ok(request) => request,
            Err(error) => return Outcome::Failed(NackRequest { dead: true, ..nack(error) }),
        };
        let mut delivery = Delivery {
            pusher: self,
            task,
            start: Instant::now(),
            is_long: false,
            health: Health::Overloaded,
        };
        let (patience, is_probe) = self.adjust(|it| (it.patience(), it.is_failing()));
        let exchange = async { Response::read(request.send().await?).await };
        let become_long = async {
            sleep(patience).await;
            self.adjust(|throttle| throttle.long_requests += 1);
            delivery.is_long = true;
            std::future::pending::<Infallible>().await
        };
        let result = tokio::select! {
            result = timeout(Duration::from_millis(self.options.timeout_ms), exchange) => result,
            never = become_long => match never {},
        };
        let (health, outcome) = match result {
            Ok(Ok(response)) if response.status.is_success() => self.accepted(task, &response),
            Ok(Ok(response)) => self.refused(task, &response),
            Ok(Err(error)) => self.disconnected(task, error, is_probe),
            Err(_) => {
                let limit = format_duration(self.options.timeout_ms);
                let error = format!("no response within {limit}, the --timeout of `ferry push`");
                (Health::Overloaded, Outcome::Failed(nack(error)))
            }
        };
        delivery.health = health;
        outcome
    }

    fn request(&self, task: &TaskDocument) -> Result<RequestBuilder, String> {
        let (content_type, body) = match &task.payload {
            _ if !self.options.is_raw => {
                ("application/json", serde_json::to_vec(task).expect("a task has a JSON form"))
            }
            Some(json) => ("application/json", json.get().into()),
            None => ("application/octet-stream", task.payload_bytes().unwrap_or_default()),
        };
        let id = task.short_job_key().replace(':', "_");
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mut request =
            self.http.post(self.target.url_of(task)?).header(CONTENT_TYPE, content_type);
        let State { keys, headers, .. } = &*self.state();
        if !keys.is_empty() {
            request = request.header("webhook-signature", sign(keys, &id, timestamp, &body));
        }
        if let Some(parent) =
            task.traceparent.as_ref().and_then(|it| HeaderValue::from_str(it).ok())
        {
            request = request.header(headers::TRACEPARENT, parent);
        }
        Ok(request
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .headers(headers.clone())
            .header(CONTENT_LENGTH, body.len())
            .body(body))
    }

    /// Uses the throttle, and tells the worker its result.
    fn adjust<T>(&self, change: impl FnOnce(&mut Throttle) -> T) -> T {
        let throttle = &mut self.state().throttle;
        let result = change(throttle);
        let slots = throttle.slots(Instant::now());
        self.slots.send_if_modified(|old| std::mem::replace(old, slots) != slots);
        result
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Delivery<'_> {
    fn drop(&mut self) {
        if self.task.was_cancelled() {
            self.health = Health::Unknown;
        }
        let pauses = self.pusher.adjust(|throttle| {
            let before = throttle.is_in_trouble();
            throttle.long_requests -= usize::from(self.is_long);
            throttle.note(
                (self.task.id, self.task.task_type.as_deref().unwrap_or_default()),
                self.health,
                self.start,
                Instant::now(),
            );
            (before, throttle.is_in_trouble())
        });
        let news = match pauses {
            (false, true) if self.health != Health::Unreachable => {
                "keeps failing; slowing down until a task succeeds (see --max-pause)"
            }
            (true, false) => "works again",
            _ => return,
        };
        (self.pusher.notify)(&format!("{} {news}", self.pusher.origin()));
    }
}
