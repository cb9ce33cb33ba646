//! States in which many tasks have much in common.

use std::collections::BTreeMap;

use ferry_core::Command;
use ferry_core::command::{LimitScope, LimitSettings, NewTask, OnConflict, PutLimit, Requirements};
use ferry_types::limits::{
    BODY_BYTES_MAX, CONCURRENCY_MAX, DEPENDENCIES_MAX, KEY_BYTES_MAX, LABELS_MAX, LIMITS_MAX,
    LOCK_CLASSES_MAX, LOCKS_MAX, OPERATIONS_MAX, QUEUES_MAX, RESOURCE_AMOUNT_MAX,
    TASKS_PER_REQUEST_MAX, WORKFLOW_DEPENDENCIES_MAX, WORKFLOW_TASKS_MAX,
};
use prost::Message;

use crate::commands::{HOUR_MS, enqueue, fan_in, full_labels, put_worker, task, text, unique};
use crate::driver::Driver;
use crate::random::Random;

/// Number of locks, labels and dependencies in a state. It keeps the test short.
const ITEMS_MAX: usize = 200_000;
pub(crate) const WORKER: &str = "w";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) tasks: usize,
    /// Number of different tasks in a transaction or a settlement.
    pub(crate) batch: usize,
    pub(crate) locks: usize,
    /// Number of different sets of locks. Tasks take them in turn, like classes and keys.
    pub(crate) lock_sets: usize,
    pub(crate) class: Class,
    pub(crate) classes: usize,
    pub(crate) keys: usize,
    pub(crate) has_labels: bool,
    /// Length of locks, keys and types.
    pub(crate) text_bytes: usize,
    pub(crate) relation: Relation,
    pub(crate) limits: Limits,
    pub(crate) has_idempotency_keys: bool,
    pub(crate) has_small_tables: bool,
}

/// The property in which classes differ.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Class {
    Type,
    Selector,
    Resources,
    Queue,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Relation {
    None,
    /// All other tasks depend on this number of first tasks.
    FanOut(usize),
    /// In a workflow, this number of last tasks depend on all others. Only they have long lists.
    FanIn(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Limits {
    None,
    PerType,
    PerKey,
    /// All limits apply to the first queue.
    Stacked,
}

impl Shape {
    pub(crate) const PLAIN: Self = Self {
        tasks: 1,
        batch: OPERATIONS_MAX,
        locks: 0,
        lock_sets: 1,
        class: Class::Type,
        classes: 1,
        keys: 0,
        has_labels: false,
        text_bytes: 1,
        relation: Relation::None,
        limits: Limits::None,
        has_idempotency_keys: false,
        has_small_tables: false,
    };

    pub(crate) fn draw(random: &mut Random) -> Self {
        let widest = WORKFLOW_DEPENDENCIES_MAX / WORKFLOW_TASKS_MAX;
        let relations = [
            Relation::FanOut(1),
            Relation::FanOut(DEPENDENCIES_MAX),
            Relation::FanIn(1),
            Relation::FanIn(widest),
        ];
        let limits = [Limits::PerType, Limits::PerKey, Limits::Stacked];
        let shape = Self {
            tasks: WORKFLOW_TASKS_MAX,
            batch: OPERATIONS_MAX,
            locks: random.pick(&[0, 1, 20, LOCKS_MAX, LOCKS_MAX]),
            lock_sets: random.pick(&[1, 1, 10, usize::MAX]),
            class: random.pick(&[Class::Type, Class::Selector, Class::Resources, Class::Queue]),
            classes: random.pick(&[1, LOCK_CLASSES_MAX, QUEUES_MAX, QUEUES_MAX]),
            keys: random.pick(&[0, 0, 10, usize::MAX]),
            has_labels: random.flag(),
            text_bytes: random.pick(&[1, KEY_BYTES_MAX]),
            relation: if random.flag() { random.pick(&relations) } else { Relation::None },
            limits: if random.flag() { random.pick(&limits) } else { Limits::None },
            has_idempotency_keys: random.flag(),
            has_small_tables: random.flag(),
        };
        let dependencies = match shape.relation {
            Relation::None => 0,
            Relation::FanOut(first) => first,
            Relation::FanIn(_) => return shape,
        };
        let items = 20 + shape.locks + dependencies + usize::from(shape.has_labels) * LABELS_MAX;
        Self { tasks: (ITEMS_MAX / items).max(2 * TASKS_PER_REQUEST_MAX) / 10 * 10, ..shape }
    }

    /// The first tasks of a fan-out all stay, so that a tenth of the dependencies remains.
    pub(crate) fn tenth(self) -> Self {
        let first = if let Relation::FanOut(first) = self.relation { first } else { 0 };
        Self { tasks: first + (self.tasks - first) / 10, batch: self.batch / 10, ..self }
    }

    pub(crate) fn queue_of(&self, id: u64) -> String {
        format!("q{}", (id as usize - 1) % self.queue_count())
    }

    pub(crate) fn queues(&self) -> Vec<String> {
        (0..self.queue_count()).map(|number| format!("q{number}")).collect()
    }

    fn queue_count(&self) -> usize {
        let is_spread = self.class == Class::Queue && !matches!(self.relation, Relation::FanIn(_));
        if is_spread { self.classes.min(self.tasks) } else { 1 }
    }

    /// Adds the limits, a worker and the tasks. The ids of the tasks begin at 1.
    pub(crate) fn build(&self, driver: &mut Driver<'_>) {
        driver.has_keys = self.has_idempotency_keys;
        if self.has_small_tables {
            (driver.limits.finished_tasks_max, driver.limits.table_bytes_max) = (1, 1 << 10);
        }
        let worker = put_worker(WORKER, "", |settings| {
            settings.resources.insert("cpu".into(), RESOURCE_AMOUNT_MAX);
            settings.labels.insert("host".into(), text(0, self.text_bytes));
        });
        let limits = (0..LIMITS_MAX).filter_map(|number| self.limit(number));
        driver.sizes.limits = match self.limits {
            Limits::None => 0,
            Limits::PerType | Limits::PerKey => 1,
            Limits::Stacked => LIMITS_MAX,
        };
        let results = driver.run(limits.chain([worker]).chain(self.enqueues()));
        assert_eq!(results.into_iter().find_map(Result::err), None);
        assert_eq!(driver.unfinished(), self.tasks as u64);
    }

    fn limit(&self, number: usize) -> Option<Command> {
        let (name, all) = (Some(text(number, self.text_bytes)), LimitScope::default());
        let (scope, max) = match self.limits {
            Limits::None => return None,
            Limits::PerType => (LimitScope { task_type: name, ..all }, 1),
            Limits::PerKey => (LimitScope { key: name, ..all }, 1),
            Limits::Stacked => (LimitScope { queue: Some("q0".into()), ..all }, CONCURRENCY_MAX),
        };
        let settings =
            LimitSettings { scope, max_concurrency: Some(max), rate: None, paused: false };
        Some(Command::PutLimit(Box::new(PutLimit { limit: format!("l{number}"), settings })))
    }

    /// Returns requests that are as large as the API allows.
    fn enqueues(&self) -> Vec<Command> {
        if let Relation::FanIn(last) = self.relation {
            let short =
                Self { locks: self.locks.min(1), has_labels: false, text_bytes: 1, ..*self };
            let first = (0..self.tasks - last).map(|position| short.task(position));
            let last = (self.tasks - last..self.tasks).map(|position| self.task(position));
            return vec![fan_in("q0", first.collect(), last.collect())];
        }
        let (mut commands, mut tasks, mut bytes) = (Vec::new(), Vec::new(), 0);
        for id in 1..=self.tasks {
            let task = self.task(id - 1);
            let task_bytes = task.encoded_len() + 16;
            bytes += task_bytes;
            tasks.push(task);
            let is_full =
                tasks.len() == TASKS_PER_REQUEST_MAX || bytes + 2 * task_bytes > BODY_BYTES_MAX;
            let ends = id == self.tasks || self.relation == Relation::FanOut(id);
            if is_full || ends || self.queue_count() > 1 {
                commands.push(enqueue(&self.queue_of(id as u64), tasks.drain(..)));
                bytes = 0;
            }
        }
        commands
    }

    fn task(&self, position: usize) -> NewTask {
        let (class, name) = (position % self.classes, |number| text(number, self.text_bytes));
        let mut task = task(|options| {
            let first_lock = position % self.lock_sets * self.locks;
            options.locks = (first_lock..first_lock + self.locks).map(name).collect();
            options.key = position.checked_rem(self.keys).map(name);
            options.task_type = (self.class == Class::Type).then(|| name(class));
            options.labels = if self.has_labels { full_labels() } else { BTreeMap::new() };
            options.unique = unique(position as u64 + 1, OnConflict::Reject);
            options.ttl_ms = Some(HOUR_MS);
            if let Relation::FanOut(first) = self.relation
                && position >= first
            {
                options.depends_on = (1..=first as u64).collect();
            }
        });
        let resources = (self.class == Class::Resources).then(|| ("cpu".into(), 1 + class as u64));
        let selector = (self.class == Class::Selector).then(|| ("host".into(), name(class)));
        task.requirements =
            Requirements::new(resources.into_iter().collect(), selector.into_iter().collect());
        task
    }
}
