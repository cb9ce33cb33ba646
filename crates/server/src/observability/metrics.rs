//! Metrics in the text format of Prometheus.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ferry_api::routes;
use ferry_core::{QueueTotals, QueueView};
use ferry_replica::Replica;
use ferry_types::Timestamp;

use super::Histogram;
use crate::config::Protection;
use crate::state::{ProcessState, Services};
use crate::translate;

pub(crate) mod metric {
    /// Responses by route and status. Counter.
    pub(crate) const REQUESTS: &str = "ferry_http_requests_total";
    /// Requests in flight. Gauge.
    pub(crate) const IN_FLIGHT: &str = "ferry_http_requests_in_flight";
    /// Response time in seconds by route, including long polling. Histogram.
    pub(crate) const SECONDS: &str = "ferry_http_request_seconds";
    /// Open connections. Gauge.
    pub(crate) const CONNECTIONS: &str = "ferry_http_connections";
    /// Time from which the certificate is no longer accepted, in seconds since 1970. Gauge.
    pub(crate) const CERTIFICATE_EXPIRY: &str = "ferry_certificate_expires_at_seconds";
    /// 1 if `allow_plaintext` is set, otherwise 0. Gauge.
    pub(crate) const PLAINTEXT_ALLOWED: &str = "ferry_plaintext_allowed";
    /// 1 if `allow_anonymous` is set, otherwise 0. Gauge.
    pub(crate) const ANONYMOUS_ALLOWED: &str = "ferry_anonymous_allowed";
    /// Free space on the disk of the data directory. Gauge.
    pub(crate) const DISK_FREE: &str = "ferry_disk_free_bytes";
    /// Memory that the process can still use. Gauge.
    pub(crate) const MEMORY_FREE: &str = "ferry_memory_free_bytes";
    /// Dequeues that are waiting for a task on this node. Gauge.
    pub(crate) const WAITERS: &str = "ferry_waiters";
    /// Registered workers. Gauge.
    pub(crate) const WORKERS: &str = "ferry_workers";
    /// Slots of registered workers by state: used or free. Gauge.
    pub(crate) const SLOTS: &str = "ferry_worker_slots";
    /// Open assignment streams on this node. Gauge.
    pub(crate) const STREAMS: &str = "ferry_assignment_streams";
    /// Assignments that this node proposed, by outcome. Counter.
    pub(crate) const ASSIGNMENTS: &str = "ferry_assignments_total";
    /// Worker sessions that this node ended. Counter.
    pub(crate) const SESSIONS_ENDED: &str = "ferry_worker_sessions_ended_total";
    /// Schedules, including paused ones. Gauge.
    pub(crate) const SCHEDULES: &str = "ferry_schedules";
    /// Firings that this node proposed, by outcome. Counter.
    pub(crate) const FIRINGS: &str = "ferry_schedule_firings_total";
    /// Delay in seconds of the firings that created a task. Histogram.
    pub(crate) const FIRING_LAG: &str = "ferry_schedule_firing_lag_seconds";
    /// Delay in seconds of the next firing, or 0 if it is not due. Gauge.
    pub(crate) const OVERDUE: &str = "ferry_schedule_overdue_seconds";
    /// Tasks by queue and state. Gauge.
    pub(crate) const TASKS: &str = "ferry_queue_tasks";
    /// Time since the oldest ready task was enqueued, or 0 if no task is ready, by queue. Gauge.
    pub(crate) const OLDEST_READY: &str = "ferry_queue_oldest_ready_seconds";
    /// Tasks enqueued since the node started, by queue. Counter.
    pub(crate) const ENQUEUED: &str = "ferry_queue_enqueued_total";
    /// Leases since the node started, by queue. Counter.
    pub(crate) const STARTED: &str = "ferry_queue_started_total";
    /// Tasks that succeeded since the node started, by queue. Counter.
    pub(crate) const COMPLETED: &str = "ferry_queue_completed_total";
    /// Attempts that failed or whose lease expired since the node started, by queue. Counter.
    pub(crate) const FAILED: &str = "ferry_queue_failed_total";
    /// Tasks that became dead since the node started, by queue. Counter.
    pub(crate) const DEAD: &str = "ferry_queue_dead_total";
    /// Payload bytes of unfinished tasks by queue. Gauge.
    pub(crate) const BYTES: &str = "ferry_queue_bytes";
    /// 1 if the queue is paused, otherwise 0. Gauge.
    pub(crate) const PAUSED: &str = "ferry_queue_paused";
    /// Workers needed so that at most 1 in 20 tasks waits longer than 30 seconds, by queue. Gauge.
    pub(crate) const WORKERS_NEEDED: &str = "ferry_queue_workers_needed";
    /// Queues without metrics, because there are too many. Gauge.
    pub(crate) const QUEUES_LEFT_OUT: &str = "ferry_queues_left_out";
    /// Responses stored for idempotency keys, by origin of the keys. Gauge.
    pub(crate) const KEPT_ANSWERS: &str = "ferry_idempotency_answers";
    /// Stored responses that were deleted early, because there were too many. Counter.
    pub(crate) const EVICTED_ANSWERS: &str = "ferry_idempotency_answers_evicted_total";
}

/// Maximum number of queues with metrics. If there are more, only the first by name are included.
const QUEUES_MAX: usize = 200;

pub(crate) struct HttpMetrics {
    pub(crate) in_flight: AtomicU64,
    pub(crate) connections: AtomicU64,
    routes: [RouteMetrics; routes::PATHS.len() + 1],
}

struct RouteMetrics {
    /// Number of responses by status.
    statuses: Mutex<BTreeMap<u16, u64>>,
    seconds: Histogram,
}

impl Default for HttpMetrics {
    fn default() -> Self {
        Self {
            in_flight: AtomicU64::default(),
            connections: AtomicU64::default(),
            routes: std::array::from_fn(|_| RouteMetrics {
                // Prometheus sees no increase in the first value of a series.
                statuses: Mutex::new([(503, 0), (504, 0)].into()),
                seconds: Histogram::default(),
            }),
        }
    }
}

impl HttpMetrics {
    pub(crate) fn request_finished(&self, path: &str, status: u16, duration: Duration) {
        let route = routes::PATHS.iter().position(|template| matches_template(template, path));
        let route = &self.routes[route.unwrap_or(routes::PATHS.len())];
        let mut statuses = route.statuses.lock().unwrap_or_else(PoisonError::into_inner);
        *statuses.entry(status).or_default() += 1;
        drop(statuses);
        route.seconds.record(duration);
    }

    fn write(&self, out: &mut String) {
        write_head(out, metric::REQUESTS, "counter", "Responses by route and status.");
        for (name, route) in self.by_name() {
            let statuses = route.statuses.lock().unwrap_or_else(PoisonError::into_inner);
            for (status, count) in statuses.iter() {
                let labels = format!("route=\"{name}\",status=\"{status}\"");
                write_value(out, metric::REQUESTS, &labels, *count);
            }
        }
        let help = "Response time in seconds, including long polling.";
        write_head(out, metric::SECONDS, "histogram", help);
        for (name, route) in self.by_name() {
            route.seconds.write(out, metric::SECONDS, &format!("route=\"{name}\""));
        }
        write_head(out, metric::IN_FLIGHT, "gauge", "Requests in flight.");
        write_value(out, metric::IN_FLIGHT, "", self.in_flight.load(Ordering::Relaxed));
        write_head(out, metric::CONNECTIONS, "gauge", "Open HTTP connections.");
        write_value(out, metric::CONNECTIONS, "", self.connections.load(Ordering::Relaxed));
    }

    fn by_name(&self) -> impl Iterator<Item = (&'static str, &RouteMetrics)> {
        let names = routes::PATHS.iter().copied().chain(["other"]);
        names.zip(&self.routes)
    }
}

/// Returns the metrics of this node. Until the replica has started, these are only the HTTP
/// metrics.
pub(crate) fn text(process: &ProcessState) -> String {
    let mut out = String::new();
    process.metrics.write(&mut out);
    let Some(services) = process.try_services() else { return out };
    write_protection(&mut out, process, &services.config.protection);
    if let Some(free) = services.resources.disk.free_bytes() {
        write_head(
            &mut out,
            metric::DISK_FREE,
            "gauge",
            "Free space on the disk of the data directory.",
        );
        write_value(&mut out, metric::DISK_FREE, "", free);
    }
    if let Some(free) = services.resources.memory.free_bytes() {
        write_head(&mut out, metric::MEMORY_FREE, "gauge", "Memory that the node can still use.");
        write_value(&mut out, metric::MEMORY_FREE, "", free);
    }
    write_head(
        &mut out,
        metric::WAITERS,
        "gauge",
        "Dequeues that are waiting for a task on this node.",
    );
    write_value(&mut out, metric::WAITERS, "", services.waiters.len());
    write_workers(&mut out, services);
    write_schedules(&mut out, services);
    let (queues, stored, evicted) = services.replica.view(|_, machine| {
        let queues = machine.queues(None, ferry_types::limits::QUEUES_MAX);
        (queues, machine.cached_replies(), machine.evicted_replies())
    });
    write_queues(&mut out, &queues, services.replica.now());
    write_forecasts(&mut out, &queues, &services.replica);
    write_head(&mut out, metric::KEPT_ANSWERS, "gauge", "Responses stored for idempotency keys.");
    write_value(&mut out, metric::KEPT_ANSWERS, "keys=\"callers\"", stored.0);
    write_value(&mut out, metric::KEPT_ANSWERS, "keys=\"forwarders\"", stored.1);
    write_head(
        &mut out,
        metric::EVICTED_ANSWERS,
        "counter",
        "Stored responses that were deleted early, because there were too many.",
    );
    write_value(&mut out, metric::EVICTED_ANSWERS, "", evicted);
    out.push_str(&services.replica.metrics());
    out
}

fn write_protection(out: &mut String, process: &ProcessState, protection: &Protection) {
    if let Some(certificates) = &process.credentials.certificates {
        let help = "Time from which the certificate is no longer accepted.";
        write_head(out, metric::CERTIFICATE_EXPIRY, "gauge", help);
        let seconds = certificates.expires_at().as_millis() / 1_000;
        write_value(out, metric::CERTIFICATE_EXPIRY, "", seconds);
    }
    let help = "1 if other machines may connect without TLS, otherwise 0.";
    write_head(out, metric::PLAINTEXT_ALLOWED, "gauge", help);
    write_value(out, metric::PLAINTEXT_ALLOWED, "", u8::from(protection.allow_plaintext));
    let help = "1 if other machines may send requests without an API key, otherwise 0.";
    write_head(out, metric::ANONYMOUS_ALLOWED, "gauge", help);
    write_value(out, metric::ANONYMOUS_ALLOWED, "", u8::from(protection.allow_anonymous));
}

fn write_workers(out: &mut String, services: &Services) {
    let (workers, slots, used) = services.replica.view(|_, machine| {
        machine.workers(None).fold((0, 0, 0), |(workers, slots, used), worker| {
            (workers + 1, slots + u64::from(worker.settings.slots), used + worker.held.len() as u64)
        })
    });
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    write_head(out, metric::WORKERS, "gauge", "Registered workers.");
    write_value(out, metric::WORKERS, "", workers);
    write_head(out, metric::SLOTS, "gauge", "Slots of registered workers.");
    write_value(out, metric::SLOTS, "state=\"used\"", used);
    write_value(out, metric::SLOTS, "state=\"free\"", slots.saturating_sub(used));
    write_head(out, metric::STREAMS, "gauge", "Open assignment streams on this node.");
    write_value(out, metric::STREAMS, "", services.workers.streams.len());
    write_head(out, metric::ASSIGNMENTS, "counter", "Assignments that this node proposed.");
    write_value(out, metric::ASSIGNMENTS, "outcome=\"leased\"", count(&services.workers.assigned));
    write_value(out, metric::ASSIGNMENTS, "outcome=\"refused\"", count(&services.workers.rejected));
    write_head(out, metric::SESSIONS_ENDED, "counter", "Worker sessions that this node ended.");
    write_value(out, metric::SESSIONS_ENDED, "", count(&services.workers.ended));
}

fn write_schedules(out: &mut String, services: &Services) {
    let now = services.replica.now();
    let (schedules, overdue) = services.replica.view(|_, machine| {
        let delay = |at| now.saturating_since(at);
        (machine.schedule_count(), machine.next_firing().map(delay).unwrap_or_default())
    });
    write_head(out, metric::SCHEDULES, "gauge", "Schedules, including paused ones.");
    write_value(out, metric::SCHEDULES, "", schedules);
    write_head(out, metric::FIRINGS, "counter", "Firings that this node proposed.");
    for (outcome, count) in services.firings.by_outcome() {
        write_value(out, metric::FIRINGS, &format!("outcome=\"{outcome}\""), count);
    }
    let help = "Delay in seconds of the firings that created a task.";
    write_head(out, metric::FIRING_LAG, "histogram", help);
    services.firings.lag.write(out, metric::FIRING_LAG, "");
    let help = "Seconds since the next firing was due, or 0 if it is not due yet.";
    write_head(out, metric::OVERDUE, "gauge", help);
    write_value(out, metric::OVERDUE, "", overdue.as_secs_f64());
}

fn write_queues(out: &mut String, queues: &[QueueView], now: Timestamp) {
    let shown = &queues[..queues.len().min(QUEUES_MAX)];
    let help = "Time since the oldest ready task was enqueued, or 0 if no task is ready.";
    write_head(out, metric::OLDEST_READY, "gauge", help);
    for queue in shown {
        let age = queue.oldest_ready_at.map_or(0.0, |at| now.saturating_since(at).as_secs_f64());
        write_value(out, metric::OLDEST_READY, &format!("queue=\"{}\"", queue.name), age);
    }
    type Count = fn(&QueueTotals) -> u64;
    let counters: [(_, _, Count); 5] = [
        (metric::ENQUEUED, "Tasks enqueued.", |totals| totals.enqueued),
        (metric::STARTED, "Leases.", |totals| totals.started),
        (metric::COMPLETED, "Tasks that succeeded.", |totals| totals.completed),
        (metric::FAILED, "Attempts that failed or whose lease expired.", |totals| totals.failed),
        (metric::DEAD, "Tasks that became dead.", |totals| totals.dead),
    ];
    for (name, help, count) in counters {
        write_head(out, name, "counter", help);
        for queue in shown {
            write_value(out, name, &format!("queue=\"{}\"", queue.name), count(&queue.totals));
        }
    }
    write_head(out, metric::TASKS, "gauge", "Tasks by queue and state.");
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
            let labels = format!("queue=\"{}\",state=\"{state}\"", queue.name);
            write_value(out, metric::TASKS, &labels, count);
        }
    }
    write_head(out, metric::BYTES, "gauge", "Payload bytes of unfinished tasks.");
    for queue in shown {
        write_value(out, metric::BYTES, &format!("queue=\"{}\"", queue.name), queue.bytes);
    }
    write_head(out, metric::PAUSED, "gauge", "1 if the queue is paused, otherwise 0.");
    for queue in shown {
        let labels = format!("queue=\"{}\"", queue.name);
        write_value(out, metric::PAUSED, &labels, u8::from(queue.paused));
    }
    write_head(
        out,
        metric::QUEUES_LEFT_OUT,
        "gauge",
        "Queues without metrics, because there are too many.",
    );
    write_value(out, metric::QUEUES_LEFT_OUT, "", queues.len() - shown.len());
}

fn write_forecasts(out: &mut String, queues: &[QueueView], replica: &Replica) {
    let help = "Workers needed so that at most 1 in 20 tasks waits longer than 30 seconds.";
    write_head(out, metric::WORKERS_NEEDED, "gauge", help);
    for queue in queues.iter().take(QUEUES_MAX) {
        // The state is locked for each queue separately, to keep the locks short.
        let now = replica.now();
        let traffic = replica.view(|_, machine| machine.traffic(queue.name.as_str(), now));
        let needed = traffic.and_then(|traffic| translate::workers_needed(queue, &traffic, now));
        if let Some(needed) = needed {
            write_value(out, metric::WORKERS_NEEDED, &format!("queue=\"{}\"", queue.name), needed);
        }
    }
}

fn write_head(out: &mut String, name: &str, kind: &str, help: &str) {
    let _ = writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}");
}

pub(super) fn write_value(
    out: &mut String,
    name: &str,
    labels: &str,
    value: impl std::fmt::Display,
) {
    let _ = match labels {
        "" => writeln!(out, "{name} {value}"),
        labels => writeln!(out, "{name}{{{labels}}} {value}"),
    };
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
    use super::*;

    #[test]
    fn requests_are_counted_by_route() {
        let metrics = HttpMetrics::default();
        metrics.request_finished("/v1/queues/mail/tasks", 201, Duration::from_millis(2));
        metrics.request_finished("/v1/queues/mail/tasks", 201, Duration::from_millis(30));
        metrics.request_finished("/v1/leases/settle", 200, Duration::ZERO);
        metrics.request_finished("/nowhere", 404, Duration::from_secs(61));
        let mut text = String::new();
        metrics.write(&mut text);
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
