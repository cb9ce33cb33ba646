//! The tasks, queues and schedules of an application.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ferry_api::{QueueSettings, ScheduleSettings};
use ferry_types::QueueName;
use ferry_types::limits::{FAILURE_SUFFIX, WORKER_SLOTS_MAX};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::capture::Records;
use super::definition::{DeclaredTask, Function};
use super::errors::{invalid, invalid_option};
use super::plan::Planned;
use super::{
    Context, Definition, Options, QueueOptions, Run, Schedule, Step, TaskError, safe_name,
};
use crate::codec::{Codec, Opening};
use crate::{Client, ClientBuilder, Error, SealingKeys, ValueStore};

type Hook = Arc<dyn Fn(Context, Run) -> Run + Send + Sync>;
type ScheduledStep = Box<dyn FnOnce(&Declared) -> Result<Planned, Error> + Send>;

/// Enqueues jobs and creates workers. Clones are cheap, and share their connections.
#[derive(Clone)]
pub struct App {
    pub(super) declared: Arc<Declared>,
    pub(super) client: Client,
    /// Replaces the cluster in a test.
    pub(super) records: Option<Arc<Records>>,
}

#[derive(Default)]
pub(super) struct Declared {
    /// The queue of the application.
    pub(super) home: String,
    pub(super) defaults: Options,
    pub(super) tasks: BTreeMap<String, DeclaredTask>,
    /// The fields of the API that the code has set, by the name of a queue or schedule.
    pub(super) queues: BTreeMap<String, Value>,
    pub(super) schedules: BTreeMap<String, Value>,
    pub(super) name: String,
    pub(super) codec: Arc<Codec>,
    hooks: Vec<Hook>,
}

/// Declares an application whose functions share the state `S`.
#[must_use]
pub struct AppBuilder<S> {
    state: S,
    client: Option<Client>,
    codec: Codec,
    declared: Declared,
    tasks: Vec<Result<(String, DeclaredTask), Error>>,
    queues: Vec<(String, Value)>,
    schedules: Vec<(String, Schedule, ScheduledStep)>,
}

impl App {
    /// `queue` is the queue of tasks that name no other. Each attempt gets a clone of `state`.
    pub fn builder<S>(queue: &str, state: S) -> AppBuilder<S> {
        let declared = Declared { home: queue.into(), ..Declared::default() };
        let (codec, tasks, queues, schedules) = Default::default();
        AppBuilder { state, client: None, codec, declared, tasks, queues, schedules }
    }

    /// Returns the client, for the rest of the API.
    ///
    /// # Errors
    /// `Invalid` in a capture.
    pub fn client(&self) -> Result<&Client, Error> {
        match self.records {
            Some(_) => {
                Err(Error::Invalid("a capture sends no requests; test this with a node".into()))
            }
            None => Ok(&self.client),
        }
    }
}

impl<S: Clone + Send + Sync + 'static> AppBuilder<S> {
    /// Sets the client. The default is [`ClientBuilder::from_env`]. The application gets its keys,
    /// store and prefix. Where it has none, the variables of the environment still apply.
    pub fn client(self, client: Client) -> Self {
        Self { client: Some(client), ..self }
    }

    /// Seals all values, logs and errors with the first key. Default: `FERRY_SEALING_KEYS_FILE`.
    pub fn sealing_keys(mut self, keys: SealingKeys) -> Self {
        self.codec.keys = Some(keys);
        self
    }

    /// Sends values above 64 KiB to a store. They can then have up to 256 MiB.
    pub fn store(mut self, store: impl ValueStore) -> Self {
        self.codec.store = Some(Arc::new(store));
        self
    }

    /// Gives this copy of the program its own queues, schedules, workers and locks.
    /// Default: `FERRY_PREFIX`.
    pub fn prefix(mut self, prefix: &str) -> Self {
        self.codec.set_prefix(prefix);
        self
    }

    /// Sets options of all tasks.
    pub fn defaults(mut self, options: Options) -> Self {
        self.declared.defaults = options;
        self
    }

    /// Tells the application apart from others with the same queue. By default, its functions do.
    pub fn name(mut self, name: &str) -> Self {
        self.declared.name = name.into();
        self
    }

    /// Declares a task, as in `task(WELCOME.run(welcome))`.
    pub fn task<E>(mut self, definition: Definition<S, E>) -> Self {
        match definition.bind(&self.state) {
            Ok(tasks) => self.tasks.extend(tasks.into_iter().map(Ok)),
            Err(error) => self.tasks.push(Err(error)),
        }
        self
    }

    /// Makes workers give a queue these settings when they start, and reset those that earlier code has set.
    pub fn declare_queue(mut self, name: &str, settings: QueueOptions) -> Self {
        let fields = if settings.fields.is_null() { json!({}) } else { settings.fields };
        self.queues.push((name.into(), fields));
        self
    }

    /// Makes workers create a schedule when they start. It is named `QUEUE.NAME`, after the queue of
    /// the application.
    pub fn schedule<O: 'static>(mut self, name: &str, when: Schedule, step: Step<O>) -> Self {
        let name = safe_name(&format!("{}.{name}", self.declared.home));
        self.schedules.push((name, when, Box::new(move |declared| declared.single(&step))));
        self
    }

    /// Runs each attempt inside a hook, which must await the rest. The first hook is the outermost.
    pub fn around<F>(mut self, hook: impl Fn(Context, Run) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Box<RawValue>, TaskError>> + Send + 'static,
    {
        self.declared.hooks.push(Arc::new(move |task, run| Box::pin(hook(task, run))));
        self
    }

    /// Creates the application. It connects at first use.
    ///
    /// # Errors
    /// `Invalid` for a name, an option or a variable of the environment that cannot work.
    pub fn build(self) -> Result<App, Error> {
        let client = self.client.map_or_else(|| ClientBuilder::from_env()?.build(), Ok)?;
        let codec = self.codec.or_env(&client.codec)?.checked()?;
        let client = Client { codec: codec.clone(), opening: Opening::Inline, ..client };
        let mut declared = Declared { codec, ..self.declared };
        for (name, fields) in self.queues {
            if declared.queues.insert(name.clone(), fields).is_some() {
                let subject = format!("the queue {name}");
                return Err(invalid(&subject, "it has a declaration already; merge the two"));
            }
        }
        declared.queues.entry(declared.home.clone()).or_insert_with(|| json!({}));
        declared.queues.iter().try_for_each(|(name, fields)| check_queue(name, fields))?;
        declared.check_options("the defaults")?;
        for task in self.tasks {
            let (name, task) = task?;
            if task.batch.is_some_and(|batch| !(1..=WORKER_SLOTS_MAX).contains(&batch.size)) {
                return Err(invalid(
                    &name,
                    format!("the size of a batch must be from 1 to {WORKER_SLOTS_MAX}"),
                ));
            }
            if declared.tasks.insert(name.clone(), task).is_some() {
                return Err(invalid(&name, "there is a task with this name already"));
            }
            declared.check_options(&name)?;
        }
        for (name, when, step) in self.schedules {
            let fields = schedule_fields(&name, when, step(&declared)?)?;
            if declared.schedules.insert(name.clone(), fields).is_some() {
                return Err(invalid(&name, "there is a schedule with this name already"));
            }
        }
        Ok(App { declared: Arc::new(declared), client, records: None })
    }
}

fn check_queue(name: &str, fields: &Value) -> Result<(), Error> {
    let subject = format!("the queue {name}");
    name.parse::<QueueName>().map_err(|rule| invalid(&subject, rule))?;
    let settings = serde_json::from_value::<QueueSettings>(fields.clone());
    let settings = settings.map_err(|error| {
        invalid(
            &subject,
            error.to_string().replace("missing field `per_second`", "a burst needs its rate"),
        )
    })?;
    settings.check().map_err(|field| invalid_option(&subject, &field))
}

fn schedule_fields(
    name: &str,
    when: Schedule,
    Planned { queue, task, .. }: Planned,
) -> Result<Value, Error> {
    if task.delay_ms.is_some() || task.run_at.is_some() {
        return Err(invalid(name, "its schedule sets the time of a job; remove delay and run_at"));
    }
    let mut fields = when.fields;
    fields["queue"] = json!(queue);
    fields["task"] = serde_json::to_value(task).map_err(|error| invalid(name, error))?;
    let settings = serde_json::from_str::<ScheduleSettings>(&fields.to_string());
    settings
        .map_err(|error| invalid(name, error))?
        .check()
        .map_err(|field| invalid_option(name, &field))?;
    Ok(fields)
}

impl Declared {
    pub(super) fn queue_of(&self, task: &str) -> QueueName {
        let task = task.strip_suffix(FAILURE_SUFFIX).unwrap_or(task);
        let own = self.tasks.get(task).and_then(|task| task.options.fields["queue"].as_str());
        let name = own.or(self.defaults.fields["queue"].as_str()).unwrap_or(&self.home);
        name.parse().expect("`build` has checked the name")
    }

    /// Returns the options that the cluster can store, for the tasks that have a function.
    pub(super) fn options_of_types(&self) -> impl Iterator<Item = (&String, Value)> {
        let own = self
            .tasks
            .iter()
            .filter(|(name, it)| it.function.is_some() && !name.ends_with(FAILURE_SUFFIX));
        own.map(|(name, task)| {
            (name, self.defaults.clone().with(&task.options).take_declared(&Options::new()).into())
        })
    }

    pub(super) fn function(&self, name: &str) -> Result<Function, TaskError> {
        let function = self.tasks.get(name).and_then(|task| task.function.clone());
        function
            .ok_or_else(|| TaskError::decline(format!("this worker has no task named {name:?}")))
    }

    pub(super) fn within_hooks(&self, task: &Context, run: Run) -> Run {
        self.hooks.iter().rev().fold(run, |run, hook| {
            let (hook, task) = (hook.clone(), task.clone());
            Box::pin(async move { hook(task, run).await })
        })
    }

    fn check_options(&self, task: &str) -> Result<(), Error> {
        self.planned(task, &Options::new(), Box::default()).map(drop)
    }
}

impl fmt::Debug for App {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("App").field("queue", &self.declared.home).finish_non_exhaustive()
    }
}
