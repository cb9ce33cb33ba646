//! The routes of the HTTP API and their handlers, with one file for each resource.
//!
//! Handlers convert a request to a command or a query, and the result to a response. The state
//! machine makes all decisions.

mod api_keys;
mod applications;
mod cluster;
mod events;
mod history;
mod leases;
mod limits;
mod liveness;
mod local;
mod queues;
mod register;
mod schedules;
mod tasks;
mod transactions;
mod workers;
mod workflows;
mod writes;

use std::sync::Arc;

use axum::Router;
use ferry_api::{Code, routes};
use ferry_types::QueueName;
use hyper::{Method, Uri};

use crate::response::ApiError;
use crate::state::ProcessState;
use register::Register;
pub(crate) use register::dispatch::handler;
use tasks::records;

pub(crate) fn router(process: Arc<ProcessState>) -> Router {
    Router::new()
        .on(routes::LIST_QUEUES, queues::list)
        .on(routes::GET_QUEUE, queues::get)
        .on(routes::PUT_QUEUE, queues::put)
        .on(routes::CHANGE_QUEUE, queues::change)
        .on(routes::DELETE_QUEUE, queues::delete)
        .on(routes::ENQUEUE, tasks::enqueue)
        .on(routes::PAUSE_QUEUE, queues::pause)
        .on(routes::RESUME_QUEUE, queues::resume)
        .on(routes::LIST_KEYS, tasks::groups::keys)
        .on(routes::PAUSE_KEY, queues::set_key_paused::<true>)
        .on(routes::RESUME_KEY, queues::set_key_paused::<false>)
        .on(routes::PURGE, queues::purge)
        .on(routes::REDRIVE, queues::redrive)
        .on(routes::MOVE_TASKS, queues::move_tasks)
        .on(routes::LIST_MOVES, queues::moves)
        .on(routes::FORECAST, queues::forecast)
        .on(routes::GET_QUEUE_HISTORY, history::of_queue)
        .on(routes::GET_TYPE_HISTORY, history::of_type)
        .on(routes::LIST_TYPES, history::types)
        .on(routes::DEQUEUE_FROM_QUEUE, leases::dequeue)
        .on(routes::DEQUEUE, leases::dequeue_from_several)
        .on(routes::LIST_TASKS, tasks::list)
        .on(routes::CHANGE_TASKS, tasks::change_many::post)
        .on(routes::IMPORT_TASKS, tasks::import::post)
        .on(routes::GET_TASK, tasks::get)
        .on(routes::CHANGE_TASK, tasks::change)
        .on(routes::CANCEL, tasks::cancel)
        .on(routes::RETRY, tasks::retry)
        .on(routes::DELETE_TASK, tasks::delete::post)
        .on(routes::RUN_NOW, tasks::run_now)
        .on(routes::GET_TASK_HISTORY, tasks::history)
        .on(routes::GET_TASK_RESULT, tasks::result::get)
        .on(routes::WATCH_TASK, tasks::watch::get)
        .on(routes::LIST_FAILURES, tasks::groups::failures)
        .on(routes::SETTLE, leases::settle)
        .on(routes::ACK, leases::ack)
        .on(routes::NACK, leases::nack)
        .on(routes::EXTEND, leases::extend)
        .on(routes::RELEASE, leases::release)
        .on(routes::GET_TASK_RECORDS, records::of_task)
        .on(routes::GET_LEASE_RECORDS, records::of_lease)
        .on(routes::SIGNAL_TASK, records::signal_task)
        .on(routes::SIGNAL_BY_KEY, records::signal_by_key)
        .on(routes::START_CHILDREN, records::start_children)
        .on(routes::RETRY_CHILDREN, records::retry_children)
        .on(routes::FOLLOW_EVENTS, events::get)
        .on(routes::TRANSACT, transactions::post)
        .on(routes::WRITES, writes::post)
        .on(routes::LIST_WORKFLOWS, workflows::list)
        .on(routes::SUBMIT_WORKFLOW, workflows::submit)
        .on(routes::GET_WORKFLOW, workflows::get)
        .on(routes::GET_WORKFLOW_RESULTS, workflows::results::of_workflow)
        .on(routes::GET_LEASE_RESULTS, workflows::results::of_lease)
        .on(routes::CANCEL_WORKFLOW, workflows::cancel)
        .on(routes::LIST_SCHEDULES, schedules::list)
        .on(routes::GET_SCHEDULE, schedules::get)
        .on(routes::PUT_SCHEDULE, schedules::put)
        .on(routes::PAUSE_SCHEDULE, schedules::set_paused::<true>)
        .on(routes::RESUME_SCHEDULE, schedules::set_paused::<false>)
        .on(routes::RUN_SCHEDULE, schedules::run_now)
        .on(routes::DELETE_SCHEDULE, schedules::delete)
        .on(routes::PUT_APPLICATION, applications::put)
        .on(routes::LIST_LIMITS, limits::list)
        .on(routes::GET_LIMIT, limits::get)
        .on(routes::PUT_LIMIT, limits::put)
        .on(routes::DELETE_LIMIT, limits::delete)
        .on(routes::LIST_WORKERS, workers::list)
        .on(routes::GET_WORKER, workers::get)
        .on(routes::PUT_WORKER, workers::put)
        .on(routes::DELETE_WORKER, workers::delete)
        .on(routes::HEARTBEAT, workers::heartbeat)
        .on(routes::DRAIN_WORKER, workers::drain)
        .on(routes::RESUME_WORKER, workers::resume)
        .on(routes::ASSIGNMENTS, workers::assignments)
        .on(routes::GET_HISTORY, history::of_cluster)
        .on(routes::LIST_ACTIVITIES, cluster::activities)
        .on(routes::GET_CLUSTER, cluster::status)
        .on(routes::ADD_NODE, cluster::add)
        .on(routes::REMOVE_NODE, cluster::remove)
        .on(routes::TRANSFER_LEADER, cluster::transfer)
        .on(routes::SET_TIME, cluster::set_time)
        .on(routes::TAKE_SNAPSHOT, cluster::snapshot)
        .on(routes::GET_LIVENESS, liveness::get)
        .on(routes::GET_DIGEST, cluster::digest)
        .on(routes::GET_BACKUP, cluster::backup::get)
        .on(routes::RECORD_BACKUP, cluster::backup::record)
        .on(routes::LIST_API_KEYS, api_keys::list)
        .on(routes::GET_API_KEY, api_keys::get)
        .on(routes::PUT_API_KEY, api_keys::put)
        .on(routes::DELETE_API_KEY, api_keys::delete)
        .on(routes::LOG_OUT, api_keys::log_out)
        .on(routes::GET_PERMISSIONS, api_keys::permissions)
        .on(routes::LIST_AUDIT, api_keys::audit)
        .on(routes::LIVEZ, local::live)
        .on(routes::READYZ, local::ready)
        .on(routes::METRICS, local::metrics)
        .on(routes::OPENAPI, local::openapi)
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(unknown_path)
        .with_state(process)
}

/// axum adds the header `Allow`.
async fn method_not_allowed(method: Method) -> ApiError {
    let detail = format!("this route does not support {method}; see the Allow header");
    ApiError::new(Code::MethodNotAllowed, detail)
}

async fn unknown_path(uri: Uri) -> ApiError {
    let path = uri.path();
    if path.starts_with("/v1/") && path.split('/').skip(1).any(str::is_empty) {
        return ApiError::invalid("path", "must not contain an empty name");
    }
    // Most clients resolve dot segments before they send a request, so the remaining ones are
    // probably meant as names.
    let is_dots = |segment: &str| {
        let decoded = segment.to_ascii_lowercase().replace("%2e", ".");
        matches!(decoded.as_str(), "." | "..")
    };
    if path.split('/').any(is_dots) {
        let grammar = "..".parse::<QueueName>().map_or_else(|invalid| invalid.grammar, |_| "");
        return ApiError::invalid("path", format!("must contain valid names: {grammar}"));
    }
    ApiError::new(Code::NotFound, "this route does not exist; see /openapi.json")
}
