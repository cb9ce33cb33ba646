//! The metrics of a node. Dashboards depend on their names and labels, so these must not change.
//! `docs/reference/metrics.md` is generated from the output.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ferry_api::routes;
use ferry_core::QueueView;
use ferry_replica::Replica;
use ferry_types::{GroupId, Timestamp};
use hyper::StatusCode;
use prometheus::local::LocalHistogram;
use prometheus::{HistogramOpts, HistogramVec};

use super::scrape::Scrape;
use crate::config::Protection;
use crate::state::{ProcessState, Services};
use crate::translate;

/// Maximum number of queues with metrics. If there are more, only the first by name are included.
const QUEUES_MAX: usize = 200;

/// Stands for the path of all requests to the SQS endpoint.
pub(crate) const SQS_ROUTE: &str = "sqs";
/// Stands for all paths without a route.
const OTHER_ROUTE: &str = "other";

/// Extends the response to combined writes with the status of each write.
#[derive(Clone)]
pub(crate) struct WriteStatuses(pub(crate) Vec<StatusCode>);

pub(crate) struct HttpMetrics {
    pub(crate) in_flight: AtomicU64,
    pub(crate) connections: AtomicU64,
    routes: [Mutex<RouteMetrics>; routes::PATHS.len() + 2],
    seconds: HistogramVec,
    /// Number of results of combined writes by status.
    writes: Mutex<BTreeMap<u16, f64>>,
}

struct RouteMetrics {
    name: &'static str,
    /// Number of responses by status.
    statuses: BTreeMap<u16, u64>,
    /// Durations since the last scrape, which need no atomic operations. `None` until the first one.
    seconds: Option<LocalHistogram>,
}

impl Default for HttpMetrics {
    fn default() -> Self {
        let help = "Response time in seconds, including long polling.";
        let seconds = durations("ferry_http_request_seconds", help);
        let mut names = routes::PATHS.iter().copied().chain([OTHER_ROUTE, SQS_ROUTE]);
        let route = |_| {
            let name = names.next().expect("each route has a name");
            // Prometheus sees no increase in the first value of a series.
            Mutex::new(RouteMetrics { name, statuses: [(503, 0), (504, 0)].into(), seconds: None })
        };
        Self {
            in_flight: AtomicU64::default(),
            connections: AtomicU64::default(),
            writes: Mutex::new([(507, 0.0)].into()),
            routes: std::array::from_fn(route),
            seconds: HistogramVec::new(seconds, &["route"]).expect("the options are valid"),
        }
    }
}

impl HttpMetrics {
    pub(crate) fn request_finished(&self, path: &str, status: u16, duration: Duration) {
        let route = routes::PATHS.iter().position(|template| matches_template(template, path));
        let route =
            &self.routes[route.unwrap_or(routes::PATHS.len() + usize::from(path == SQS_ROUTE))];
        let mut route = route.lock().unwrap_or_else(PoisonError::into_inner);
        let RouteMetrics { name, statuses, seconds } = &mut *route;
        *statuses.entry(status).or_default() += 1;
        let seconds =
            seconds.get_or_insert_with(|| self.seconds.with_label_values(&[name]).local());
        seconds.observe(duration.as_secs_f64());
    }

    pub(crate) fn writes_finished(&self, statuses: &WriteStatuses) {
        let mut writes = self.writes.lock().unwrap_or_else(PoisonError::into_inner);
        for same in statuses.0.chunk_by(StatusCode::eq) {
            *writes.entry(same[0].as_u16()).or_default() += same.len() as f64;
        }
    }

    fn write(&self, out: &mut Scrape) {
        let mut requests =
            out.counter("ferry_http_requests_total", "Responses by route and status.");
        for route in &self.routes {
            let route = route.lock().unwrap_or_else(PoisonError::into_inner);
            for (status, count) in &route.statuses {
                let labels = [("route", route.name), ("status", &status.to_string())];
                requests.labelled(&labels, *count as f64);
            }
            route.seconds.iter().for_each(LocalHistogram::flush);
        }
        let writes = self.writes.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let help = "Results of the writes in combined requests that this node has executed.";
        out.counter("ferry_http_combined_writes_total", help).by("status", writes);
        out.collect(&self.seconds);
        out.gauge("ferry_http_requests_in_flight", "Requests in flight.")
            .value(load(&self.in_flight));
        out.gauge("ferry_http_connections", "Open HTTP connections.")
            .value(load(&self.connections));
    }
}

/// Returns the options of a histogram of durations in seconds.
pub(crate) fn durations(name: &str, help: &str) -> HistogramOpts {
    let bounds = [0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 15.0, 60.0];
    HistogramOpts::new(name, help).buckets(bounds.into())
}

/// Returns the metrics of this node. Until the replica has started, these are only the HTTP
/// metrics, the uptime and the readiness.
pub(crate) fn text(process: &ProcessState) -> String {
    let mut out = Scrape::default();
    process.metrics.write(&mut out);
    write_health(&mut out, process);
    let Some(services) = process.try_services() else { return out.into_text() };
    let help = "The setting `connections_max`.";
    out.gauge("ferry_http_connections_max", help).value(services.config.connections_max as f64);
    write_protection(&mut out, process, &services.config.protection);
    write_resources(&mut out, services);
    let help = "Dequeues that are waiting for a task on this node.";
    out.gauge("ferry_waiters", help).value(services.waiters.len() as f64);
    out.gauge("ferry_waiters_max", "The setting `waiters_max`.")
        .value(services.config.waiters_max as f64);
    write_workers(&mut out, services);
    write_schedules(&mut out, services);
    let (queues, stored, evicted) = services.replica.view(|_, machine| {
        let queues = machine.queues(None, ferry_types::limits::QUEUES_MAX);
        (queues, machine.cached_replies(), machine.evicted_replies())
    });
    write_queues(&mut out, &queues, services.replica.now());
    write_forecasts(&mut out, &queues, &services.replica);
    super::type_metrics::write(&mut out, &services.replica.view(|_, machine| machine.types()));
    out.gauge("ferry_idempotency_answers", "Responses stored for idempotency keys.")
        .by("keys", [("callers", stored.0 as f64), ("forwarders", stored.1 as f64)]);
    let help = "Stored responses that were deleted early, because there were too many.";
    out.counter("ferry_idempotency_answers_evicted_total", help).value(evicted as f64);
    let (held, evicted) = services.replica.view(|_, machine| machine.held_unique_keys());
    let help = "Unique keys that are taken until a time, although their tasks were removed.";
    out.gauge("ferry_held_unique_keys", help).value(held as f64);
    let help = "Such keys that became free early. Only a format level below 5 evicts them.";
    out.counter("ferry_held_unique_keys_evicted_total", help).value(evicted as f64);
    let (archived, complete_since) =
        services.replica.view(|_, it| (it.archived_tasks(), it.complete_since(|_| true)));
    out.gauge("ferry_archived_tasks", "Finished tasks that are only on disk.")
        .value(archived as f64);
    let help =
        "Time before which a full disk has removed finished tasks early, or 0 if none are missing.";
    out.gauge("ferry_archive_complete_since_seconds", help)
        .value(complete_since.map_or(0, |at| at.as_millis() / 1_000) as f64);
    let last_backup = services.replica.view(|_, machine| machine.last_backup());
    let help = "Time at which the last complete backup was taken, or 0 if there is none.";
    out.gauge("ferry_last_backup_at_seconds", help)
        .value(last_backup.map_or(0, |at| at.as_millis() / 1_000) as f64);
    for (name, help, value) in services.replica.metrics() {
        out.gauge(name, help).by("group", [(GroupId::FIRST, value)]);
    }
    let help =
        "Leaders that this node gave up for their silence, and that answered a moment later.";
    out.counter("ferry_raft_needless_elections_total", help)
        .by("group", [(GroupId::FIRST, services.replica.needless_elections() as f64)]);
    out.gauge("ferry_raft_members", "Members of the cluster, including learners.")
        .by("group", [(GroupId::FIRST, services.replica.members().len() as f64)]);
    out.into_text()
}

fn write_health(out: &mut Scrape, process: &ProcessState) {
    let help = "1 if a majority has lately confirmed the node's leader, and the node has caught up with it.";
    out.gauge("ferry_ready", help).value(f64::from(process.is_ready()));
    out.gauge("ferry_uptime_seconds", "Time since the node started.")
        .value(process.started_at.elapsed().as_secs_f64());
}

fn write_resources(out: &mut Scrape, services: &Services) {
    let (resources, config) = (&services.resources, &services.config);
    if let Some(size) = resources.disk_size_bytes() {
        out.gauge("ferry_disk_size_bytes", "Size of the disk of the data directory.")
            .value(size as f64);
    }
    if let Some(free) = resources.disk.free_bytes() {
        let help =
            "Free space on the disk of the data directory, less what earlier writes still need.";
        out.gauge("ferry_disk_free_bytes", help).value(free as f64);
    }
    let help = "Size of the state on disk. A snapshot from another node needs as much again.";
    out.gauge("ferry_disk_state_bytes", help).value(load(&resources.state_bytes));
    let help = "The setting `disk_free_min_bytes`.";
    out.gauge("ferry_disk_free_min_bytes", help).value(config.disk_free_min_bytes as f64);
    if let Some(free) = resources.memory.free_bytes() {
        let help = "Memory that producers can still reserve, plus `memory_free_min_bytes`.";
        out.gauge("ferry_memory_free_bytes", help).value(free as f64);
    }
    let help = "Memory that is reserved for the tasks, the unique keys and the stored responses.";
    let reserved = services.replica.view(|_, machine| machine.usage().bytes);
    out.gauge("ferry_memory_reserved_bytes", help).value(reserved as f64);
    if let Some(quota) = resources.own_space().quota_bytes {
        let help = "The most that may be reserved. Producers stop at seven eighths of it.";
        out.gauge("ferry_memory_quota_bytes", help).value(quota as f64);
    }
    let help = "Memory that request bodies, responses and streams hold.";
    out.gauge("ferry_memory_buffered_bytes", help).value(services.memory.buffered_bytes() as f64);
    let help = "The setting `memory_free_min_bytes`.";
    out.gauge("ferry_memory_free_min_bytes", help).value(config.memory_free_min_bytes as f64);
}

fn write_protection(out: &mut Scrape, process: &ProcessState, protection: &Protection) {
    if let Some(certificates) = &process.credentials.certificates {
        let help = "Time from which the certificate is no longer accepted.";
        let seconds = certificates.expires_at().as_millis() / 1_000;
        out.gauge("ferry_certificate_expires_at_seconds", help).value(seconds as f64);
    }
    let help = "1 if other machines may connect without TLS, otherwise 0.";
    out.gauge("ferry_plaintext_allowed", help).value(f64::from(protection.allow_plaintext));
    let help = "1 if other machines may send requests without an API key, otherwise 0.";
    out.gauge("ferry_anonymous_allowed", help).value(f64::from(protection.allow_anonymous));
}

fn write_workers(out: &mut Scrape, services: &Services) {
    let (registered, slots, used) = services.replica.view(|_, machine| {
        machine.workers(None).fold((0, 0, 0), |(workers, slots, used), worker| {
            let own = u64::from(worker.settings.slots);
            (workers + 1, slots + own, used + own.min(worker.held.len() as u64))
        })
    });
    let workers = &services.workers;
    out.gauge("ferry_workers", "Registered workers.").value(f64::from(registered));
    out.gauge("ferry_worker_slots", "Slots of registered workers.")
        .by("state", [("used", used as f64), ("free", slots.saturating_sub(used) as f64)]);
    let help = "Open assignment streams on this node.";
    out.gauge("ferry_assignment_streams", help).value(workers.streams.len() as f64);
    out.counter("ferry_assignments_total", "Assignments that this node proposed.")
        .by("outcome", [("leased", load(&workers.assigned)), ("refused", load(&workers.rejected))]);
    let help = "Worker sessions that this node ended.";
    out.counter("ferry_worker_sessions_ended_total", help).value(load(&workers.ended));
}

fn write_schedules(out: &mut Scrape, services: &Services) {
    let now = services.replica.now();
    let (schedules, overdue) = services.replica.view(|_, machine| {
        let delay = |at| now.saturating_since(at);
        (machine.schedule_count(), machine.next_firing().map(delay).unwrap_or_default())
    });
    out.gauge("ferry_schedules", "Schedules, including paused ones.").value(schedules as f64);
    out.collect(&services.firings.outcomes);
    out.collect(&services.firings.lag);
    let help = "Seconds since the next firing was due, or 0 if it is not due yet.";
    out.gauge("ferry_schedule_overdue_seconds", help).value(overdue.as_secs_f64());
}

fn write_queues(out: &mut Scrape, queues: &[QueueView], now: Timestamp) {
    let shown = &queues[..queues.len().min(QUEUES_MAX)];
    let each = |value: fn(&QueueView) -> u64| {
        shown.iter().map(move |queue| (&queue.name, value(queue) as f64))
    };
    let age = |at| now.saturating_since(at).as_secs_f64();
    let ages = shown.iter().map(|queue| (&queue.name, queue.oldest_ready_at.map_or(0.0, age)));
    let help = "Time since the oldest ready task was enqueued, or 0 if no task is ready.";
    out.gauge("ferry_queue_oldest_ready_seconds", help).by("queue", ages);
    out.counter("ferry_queue_enqueued_total", "Tasks enqueued.")
        .by("queue", each(|queue| queue.totals.enqueued));
    out.counter("ferry_queue_started_total", "Leases.")
        .by("queue", each(|queue| queue.totals.started));
    out.counter("ferry_queue_completed_total", "Tasks that succeeded.")
        .by("queue", each(|queue| queue.totals.completed));
    out.counter("ferry_queue_failed_total", "Attempts that failed or whose lease expired.")
        .by("queue", each(|queue| queue.totals.failed));
    out.counter("ferry_queue_dead_total", "Tasks that became dead.")
        .by("queue", each(|queue| queue.totals.dead));
    let help = "First attempts of tasks without dependencies.";
    out.counter("ferry_queue_waits_total", help).by("queue", each(|queue| queue.totals.waits));
    let waited = each(|queue| queue.totals.waited_ms).map(|(name, ms)| (name, ms / 1_000.0));
    let help = "Time for which these tasks waited for a worker after they were due.";
    out.counter("ferry_queue_waited_seconds_total", help).by("queue", waited);
    let mut tasks = out.gauge("ferry_queue_tasks", "Tasks by queue and state.");
    for queue in shown {
        let counts = translate::counts(&queue.counts);
        for (state, count) in [
            ("scheduled", counts.scheduled),
            ("blocked", counts.blocked),
            ("ready", counts.ready),
            ("leased", counts.leased),
            ("retrying", counts.retrying),
            ("succeeded", counts.succeeded),
            ("dead", counts.dead),
            ("cancelled", counts.cancelled),
            ("expired", counts.expired),
        ] {
            tasks.labelled(&[("queue", queue.name.as_str()), ("state", state)], count as f64);
        }
    }
    out.gauge("ferry_queue_bytes", "Payload bytes of unfinished tasks.")
        .by("queue", each(|queue| queue.bytes));
    let limited = |limit: fn(&QueueView) -> Option<u64>| {
        shown.iter().filter_map(move |queue| Some((&queue.name, limit(queue)? as f64)))
    };
    out.gauge("ferry_queue_tasks_max", "The setting `max_tasks`, if the queue has it.")
        .by("queue", limited(|queue| queue.settings.max_tasks));
    out.gauge("ferry_queue_bytes_max", "The setting `max_bytes`, if the queue has it.")
        .by("queue", limited(|queue| queue.settings.max_bytes));
    out.gauge("ferry_queue_paused", "1 if the queue is paused, otherwise 0.")
        .by("queue", each(|queue| queue.paused.into()));
    let help = "Queues without metrics, because there are too many.";
    out.gauge("ferry_queues_left_out", help).value((queues.len() - shown.len()) as f64);
}

fn write_forecasts(out: &mut Scrape, queues: &[QueueView], replica: &Replica) {
    let needed = queues.iter().take(QUEUES_MAX).filter_map(|queue| {
        // The state is locked for each queue separately, to keep the locks short.
        let now = replica.now();
        let traffic = replica.view(|_, machine| machine.traffic(queue.name.as_str(), now))?;
        Some((&queue.name, translate::workers_needed(queue, &traffic, now)? as f64))
    });
    let help = "Workers needed so that at most 1 in 20 tasks waits longer than 30 seconds.";
    out.gauge("ferry_queue_workers_needed", help).by("queue", needed);
}

fn load(counter: &AtomicU64) -> f64 {
    counter.load(Ordering::Relaxed) as f64
}

/// Returns true if the path matches a template such as `/v1/queues/{queue}`.
fn matches_template(template: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    template.split('/').all(|part| match segments.next() {
        Some(segment) => part.starts_with('{') || part == segment,
        None => false,
    }) && segments.next().is_none()
}

#[cfg(test)]
mod tests {
    use ferry_core::QueueTotals;
    use ferry_core::command::QueueSettings;
    use ferry_types::QueueName;

    use super::*;

    #[test]
    fn queues_report_their_waits_and_only_the_limits_that_they_have() {
        let queue = QueueView {
            name: "mail".parse::<QueueName>().expect("the name is valid"),
            settings: QueueSettings { max_tasks: Some(50), ..QueueSettings::default() },
            paused: false,
            counts: ferry_core::rejection::StateCounts::default(),
            bytes: 0,
            oldest_ready_at: None,
            enqueued_recently: 0,
            acked_recently: 0,
            totals: QueueTotals { waits: 2, waited_ms: 1_500, ..QueueTotals::default() },
            complete_since: None,
        };
        let mut out = Scrape::default();
        write_queues(&mut out, &[queue], Timestamp::from_millis(0));
        let text = out.into_text();
        for expected in [
            "ferry_queue_waits_total{queue=\"mail\"} 2\n",
            "ferry_queue_waited_seconds_total{queue=\"mail\"} 1.5\n",
            "ferry_queue_tasks_max{queue=\"mail\"} 50\n",
        ] {
            assert!(text.contains(expected), "{expected} is missing in\n{text}");
        }
        assert!(text.contains("# TYPE ferry_queue_bytes_max gauge\n"), "{text}");
        assert!(!text.contains("ferry_queue_bytes_max{"), "{text}");
    }

    #[test]
    fn requests_are_counted_by_route() {
        let metrics = HttpMetrics::default();
        metrics.request_finished("/v1/queues/mail/tasks", 201, Duration::from_millis(2));
        metrics.request_finished("/v1/queues/mail/tasks", 201, Duration::from_millis(30));
        metrics.request_finished("/v1/leases/settle", 200, Duration::ZERO);
        metrics.request_finished("/nowhere", 404, Duration::from_secs(61));
        let mut out = Scrape::default();
        metrics.write(&mut out);
        let text = out.into_text();
        let tasks = "route=\"/v1/queues/{queue}/tasks\"";
        for expected in [
            format!("ferry_http_requests_total{{{tasks},status=\"201\"}} 2\n"),
            format!("ferry_http_requests_total{{{tasks},status=\"503\"}} 0\n"),
            format!("ferry_http_requests_total{{{tasks},status=\"504\"}} 0\n"),
            format!("ferry_http_request_seconds_bucket{{{tasks},le=\"0.002\"}} 1\n"),
            format!("ferry_http_request_seconds_bucket{{{tasks},le=\"+Inf\"}} 2\n"),
            "ferry_http_requests_total{route=\"/v1/leases/settle\",status=\"200\"} 1\n".into(),
            "ferry_http_requests_total{route=\"other\",status=\"404\"} 1\n".into(),
        ] {
            assert!(text.contains(&expected), "{expected} is missing in\n{text}");
        }
    }
}
