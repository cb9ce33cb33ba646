use ferry_api::{
    ForecastDocument, ForecastQuery, KeyList, KeyRequest, LimitDocument, LimitList, LimitSettings,
    MoveList, MoveRequest, Moved, PageQuery, PurgeRequest, Purged, PurgedState, QueueDocument,
    QueueList, QueueSettings, RedriveRequest, Redriven, ScheduleDocument, ScheduleList,
    ScheduleSettings, StartedRun, TaskFilter, TasksQuery, read_response, routes,
};
use ferry_types::{LimitName, QueueName, ScheduleName};
use serde::Serialize;
use serde_json::Value;

use super::Client;
use crate::Request;
use crate::call::{Call, Retry};

/// Queues, limits and schedules.
impl Client {
    /// Creates a queue or replaces its settings.
    pub fn put_queue(&self, queue: &QueueName, settings: &QueueSettings) -> Request<QueueDocument> {
        self.write(routes::PUT_QUEUE, Some(queue.as_str()), settings).reading_newer(read_queue)
    }

    /// Changes some settings of a queue and keeps the others. `changes` is a JSON object with the
    /// new values, such as `json!({"rate": {"per_second": 20}})`; `null` resets a setting.
    pub fn change_queue(
        &self,
        queue: &QueueName,
        changes: &impl Serialize,
    ) -> Request<QueueDocument> {
        self.write(routes::CHANGE_QUEUE, Some(queue.as_str()), changes).reading_newer(read_queue)
    }

    /// Like [`change_queue`](Self::change_queue), even if a shorter retention deletes tasks at once.
    pub fn force_queue_change(
        &self,
        queue: &QueueName,
        changes: &impl Serialize,
    ) -> Request<QueueDocument> {
        self.change_queue(queue, changes).forced()
    }

    /// Returns a queue with its settings and statistics.
    pub fn queue(&self, queue: &QueueName) -> Request<QueueDocument> {
        self.read(routes::GET_QUEUE, Some(queue.as_str()), &()).reading_newer(read_queue)
    }

    /// Returns a page of the queues, sorted by name.
    pub fn queues(&self, page: &PageQuery) -> Request<QueueList> {
        self.read(routes::LIST_QUEUES, None, page).reading_newer(read_queues)
    }

    /// Deletes a queue. A queue with unfinished or dead tasks is only deleted if `force` is set.
    pub fn delete_queue(&self, queue: &QueueName, force: bool) -> Request<()> {
        let query = force.then(|| ("force".to_owned(), "true".to_owned()));
        let call = self.call(routes::DELETE_QUEUE, Some(queue.as_str()));
        self.request(Call {
            query: query.into_iter().collect(),
            retry: Retry::with_new_key(),
            ..call
        })
    }

    /// Pauses a queue: none of its tasks are leased until it is resumed.
    pub fn pause_queue(&self, queue: &QueueName) -> Request<QueueDocument> {
        self.act(routes::PAUSE_QUEUE, queue.as_str())
    }

    /// Counts the unfinished and dead tasks of a queue that match a filter, for up to `limit` keys.
    pub fn keys(&self, queue: &QueueName, filter: TaskFilter, limit: usize) -> Request<KeyList> {
        let query = TasksQuery { queue: None, limit: Some(limit), ..filter.into() };
        self.read(routes::LIST_KEYS, Some(queue.as_str()), &query)
    }

    /// Pauses the tasks of a queue that have a key. The others run on.
    pub fn pause_key(&self, queue: &QueueName, key: &str) -> Request<()> {
        self.write(routes::PAUSE_KEY, Some(queue.as_str()), &key_request(key))
    }

    /// Resumes a paused key.
    pub fn resume_key(&self, queue: &QueueName, key: &str) -> Request<()> {
        self.write(routes::RESUME_KEY, Some(queue.as_str()), &key_request(key))
    }

    /// Resumes a paused queue, so that its tasks can be leased again.
    pub fn resume_queue(&self, queue: &QueueName) -> Request<QueueDocument> {
        self.act(routes::RESUME_QUEUE, queue.as_str())
    }

    /// Deletes the ready, the dead or all tasks of a queue, except leased ones.
    pub fn purge(&self, queue: &QueueName, state: PurgedState) -> Request<Purged> {
        self.write(routes::PURGE, Some(queue.as_str()), &PurgeRequest { state })
    }

    /// Makes the matching dead tasks of a queue ready again and resets their attempts. A dry run
    /// only counts them.
    pub fn redrive(&self, queue: &QueueName, request: &RedriveRequest) -> Request<Redriven> {
        self.write(routes::REDRIVE, Some(queue.as_str()), request)
    }

    /// Moves tasks to another queue, or from a dead-letter queue back to their own.
    pub fn move_tasks(&self, queue: &QueueName, request: &MoveRequest) -> Request<Moved> {
        self.write(routes::MOVE_TASKS, Some(queue.as_str()), request)
    }

    /// Returns the latest moves with a rate out of a queue.
    pub fn moves(&self, queue: &QueueName) -> Request<MoveList> {
        self.read(routes::LIST_MOVES, Some(queue.as_str()), &())
    }

    /// Forecasts waiting times and the number of workers needed.
    pub fn forecast(&self, queue: &QueueName, query: &ForecastQuery) -> Request<ForecastDocument> {
        self.read(routes::FORECAST, Some(queue.as_str()), query)
    }

    /// Creates or replaces a limit.
    pub fn put_limit(&self, limit: &LimitName, settings: &LimitSettings) -> Request<LimitDocument> {
        self.write(routes::PUT_LIMIT, Some(limit.as_str()), settings)
    }

    /// Returns a limit and the number of leases that count towards it.
    pub fn limit(&self, limit: &LimitName) -> Request<LimitDocument> {
        self.read(routes::GET_LIMIT, Some(limit.as_str()), &())
    }

    /// Returns a page of the limits, sorted by name.
    pub fn limits(&self, page: &PageQuery) -> Request<LimitList> {
        self.read(routes::LIST_LIMITS, None, page)
    }

    /// Deletes a limit. This also affects tasks that are already enqueued.
    pub fn delete_limit(&self, limit: &LimitName) -> Request<()> {
        self.act(routes::DELETE_LIMIT, limit.as_str())
    }

    /// Creates or replaces a schedule.
    pub fn put_schedule(
        &self,
        schedule: &ScheduleName,
        settings: &ScheduleSettings,
    ) -> Request<ScheduleDocument> {
        self.write(routes::PUT_SCHEDULE, Some(schedule.as_str()), settings)
    }

    /// Returns a schedule with its next and latest firings.
    pub fn schedule(&self, schedule: &ScheduleName) -> Request<ScheduleDocument> {
        self.read(routes::GET_SCHEDULE, Some(schedule.as_str()), &())
    }

    /// Returns a page of the schedules, sorted by name.
    pub fn schedules(&self, page: &PageQuery) -> Request<ScheduleList> {
        self.read(routes::LIST_SCHEDULES, None, page)
    }

    /// Pauses a schedule.
    pub fn pause_schedule(&self, schedule: &ScheduleName) -> Request<()> {
        self.act(routes::PAUSE_SCHEDULE, schedule.as_str())
    }

    /// Resumes a paused schedule.
    pub fn resume_schedule(&self, schedule: &ScheduleName) -> Request<()> {
        self.act(routes::RESUME_SCHEDULE, schedule.as_str())
    }

    /// Enqueues the task of a schedule now, as one of its runs.
    pub fn run_schedule(&self, schedule: &ScheduleName) -> Request<StartedRun> {
        self.act(routes::RUN_SCHEDULE, schedule.as_str())
    }

    /// Deletes a schedule. The tasks that it has enqueued stay.
    pub fn delete_schedule(&self, schedule: &ScheduleName) -> Request<()> {
        self.act(routes::DELETE_SCHEDULE, schedule.as_str())
    }
}

fn read_queue(body: &[u8]) -> serde_json::Result<QueueDocument> {
    let mut queue = read_response(body)?;
    keep_unknown(&mut queue, &serde_json::from_slice(body)?)?;
    Ok(queue)
}

fn read_queues(body: &[u8]) -> serde_json::Result<QueueList> {
    let (mut list, json): (QueueList, Value) =
        (read_response(body)?, serde_json::from_slice(body)?);
    for (position, queue) in list.queues.iter_mut().enumerate() {
        keep_unknown(queue, &json["queues"][position])?;
    }
    Ok(list)
}

/// Without the settings of a newer node, a program that writes the others back would reset them.
fn keep_unknown(queue: &mut QueueDocument, json: &Value) -> serde_json::Result<()> {
    let known = serde_json::to_value(&queue.settings)?;
    let all = json["settings"].as_object().into_iter().flatten();
    let unknown = all.filter(|(name, _)| known.get(name).is_none());
    queue.settings.unknown = unknown.map(|(name, it)| (name.clone(), it.clone())).collect();
    Ok(())
}

fn key_request(key: &str) -> KeyRequest {
    let mut request = KeyRequest::default();
    request.key = key.into();
    request
}
