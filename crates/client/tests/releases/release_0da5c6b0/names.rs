//! The types of the release with their traits, and its constants.

use super::*;

traits! {
    [Clone + Copy + Debug + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Display + Send +
        Sync]
        Timestamp;
    [Clone + Copy + Debug + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Send + Sync]
        Priority;
    [Clone + Copy + Debug + Default + PartialEq + Eq + PartialOrd + Ord + Hash + Serialize +
        DeserializeOwned + Display + Send + Sync]
        LogIndex, NodeId;
    [Clone + Copy + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync]
        CatchUp, ForecastQuery, OnDependencyFailure, Overlap, Purged, StateCounts, UniqueUntil;
    [Clone + Copy + Debug + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync]
        QueueRates, RetryPolicy;
    [Clone + Copy + Debug + PartialEq + Eq + Hash + Serialize + DeserializeOwned + Display + Send +
        Sync]
        Code;
    [Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + Serialize + DeserializeOwned
        + Display + FromStr + Send + Sync]
        LeaseId, TaskId, TaskState, WorkflowId;
    [Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + Serialize + DeserializeOwned
        + Display + Send + Sync]
        GroupId, LeaseToken, TaskChange;
    [Clone + Copy + Debug + PartialEq + Eq + Send + Sync]
        CheckedRate, CheckedRetry, Due;
    [Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync]
        EnqueuedTask, Extended, NodeRole, OperationResult, PurgeRequest, PurgedState, Redriven,
        Settled, TransferLeader, WorkflowProgress, WorkflowState;
    [Clone + Copy + Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync]
        Rate;
    [Clone + Copy + Debug + Serialize + DeserializeOwned + Send + Sync]
        CancelOperation, RequireOperation;
    [Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync]
        AssignPolicy, DeadFilter, EnqueuedTasks, ExtendRequest, LimitMatch, NackRequest,
        NodeAddress, PageQuery, RedriveRequest, SettleResponse, TaskHistory, TasksQuery,
        TransactionResponse, WorkerLoad, WorkerSettings;
    [Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync]
        LimitSettings, QueueSettings;
    [Clone + Debug + Default + Send + Sync]
        ClientBuilder;
    [Clone + Debug + Default + Serialize + DeserializeOwned + Send + Sync]
        AckRequest, DequeueRequest, DequeueResponse, NewTask, ScheduleSettings, SettleRequest,
        TaskBatch, TaskList, TransactionRequest;
    [Clone + Debug + PartialEq + Eq + PartialOrd + Ord + Display + FromStr + Send + Sync]
        IdempotencyKey;
    [Clone + Debug + PartialEq + Eq + PartialOrd + Ord + Hash + Serialize + DeserializeOwned +
        Display + FromStr + Send + Sync]
        ClusterId, LimitName, QueueName, ScheduleName, TaskRef, WorkerName;
    [Clone + Debug + PartialEq + Eq + Send + Sync]
        Recurrence;
    [Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync]
        AddNode, ClusterStatus, Digest, EventChange, EventDocument, FiringDocument, GraphTask,
        Heartbeat, HistoryItem, LeaseDocument, NodeStatus, Problem, SettledItem, SkippedFiring,
        SubmittedTask, SubmittedWorkflow, Unique, WorkerDocument, WorkerLease, WorkerList,
        WorkflowDocument, WorkflowGraph, WorkflowStatus;
    [Clone + Debug + PartialEq + Eq + StdError + Send + Sync]
        Invalid, InvalidField;
    [Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync]
        ForecastDocument, LimitDocument, LimitList, QueueDocument, QueueList;
    [Clone + Debug + Send + Sync]
        Action, CheckedDequeue, CheckedOperation, CheckedSchedule, CheckedTask, CheckedWorkflowTask,
        Client, Outcome, Payload, Worker;
    [Clone + Debug + Serialize + DeserializeOwned + Send + Sync]
        AckOperation, EnqueueOperation, EnqueueRequest, NackOperation, Operation, ScheduleDocument,
        ScheduleList, Settlement, TaskDocument, WorkflowRequest, WorkflowTask;
    [Clone + Debug + StdError + Send + Sync]
        Cause, Error;
    [Debug + Default + Send + Sync]
        Keys;
    [Debug + Send + Sync]
        Assignments, Event<'static>, Request<()>;
}

constants! {
    &str => {
        Problem::CONTENT_TYPE, TaskState::GRAMMAR, headers::FERRY_FORWARDED_BY,
        headers::FERRY_FORWARD_KEY, headers::FERRY_FORWARD_REPEAT, headers::FERRY_FORWARD_WAIT_MS,
        headers::FERRY_INDEX, headers::FERRY_NODE, headers::FERRY_REPLAYED, headers::FERRY_STALE_MS,
        headers::FERRY_TIMEOUT_MS, headers::IDEMPOTENCY_KEY, headers::LAST_EVENT_ID,
        headers::PREFER, headers::PREFERENCE_APPLIED, headers::TRACEPARENT, routes::CLUSTER,
        routes::DIGEST, routes::DRAIN, routes::EVENTS, routes::HISTORY, routes::LIMIT,
        routes::LIMITS, routes::NODE, routes::NODES, routes::PAUSE, routes::QUEUE, routes::QUEUES,
        routes::QUEUE_DEQUEUE, routes::QUEUE_TASKS, routes::RESULT, routes::RESUME,
        routes::SCHEDULE, routes::SCHEDULES, routes::SNAPSHOT, routes::TASK, routes::TASKS,
        routes::TRANSACTIONS, routes::WORKER, routes::WORKERS, routes::WORKFLOW, routes::WORKFLOWS,
    }
    Duration => {
        limits::DELAY_MAX, limits::DEQUEUE_WAIT_MAX, limits::FIRING_LATENESS_MAX,
        limits::FORECAST_SLO, limits::FORWARDED_RETENTION, limits::IDEMPOTENCY_RETENTION,
        limits::LEASE_MAX, limits::REQUEST_TIMEOUT, limits::REQUEST_TIMEOUT_MAX,
        limits::RESULT_WAIT_MAX, limits::SCHEDULE_EVERY_MIN, limits::SCHEDULE_JITTER_MAX,
        limits::SESSION_DEFAULT, limits::SESSION_MAX, limits::SESSION_MIN,
    }
    GroupId => { GroupId::FIRST }
    Timestamp => { Timestamp::MAX }
    [WorkflowState; 4] => { WorkflowState::ALL }
    u32 => {
        limits::ATTEMPTS_MAX, limits::DEQUEUE_MAX, limits::FORECAST_WORKERS_MAX,
        limits::WORKER_SLOTS_MAX,
    }
    u64 => {
        limits::BURST_MAX, limits::CONCURRENCY_MAX, limits::DEQUEUE_BYTES_MAX, limits::EVENTS_MAX,
        limits::FINISHED_TASKS_MAX, limits::IDEMPOTENCY_KEYS_MAX,
        limits::LEASES_ENDED_PER_ENTRY_MAX, limits::RATE_PER_SECOND_MAX,
        limits::RESOURCE_AMOUNT_MAX,
    }
    usize => {
        ClusterId::BYTES_MAX, IdempotencyKey::BYTES_MAX, LimitName::BYTES_MAX, Priority::COUNT,
        QueueName::BYTES_MAX, ScheduleName::BYTES_MAX, TaskRef::BYTES_MAX, WorkerName::BYTES_MAX,
        limits::ASSIGNMENTS_MAX, limits::BODY_BYTES_MAX, limits::BROWSE_SCAN_MAX,
        limits::CONNECTIONS_MAX, limits::CRON_BYTES_MAX, limits::CYCLE_PATH_MAX,
        limits::DEPENDENCIES_MAX, limits::DEQUEUE_QUEUES_MAX, limits::DUE_PER_ENTRY_MAX,
        limits::ENTRY_BYTES_MAX, limits::ENTRY_COMMANDS_MAX, limits::ERROR_BYTES_MAX,
        limits::EVICTIONS_PER_INSERT_MAX, limits::FIRINGS_PER_LOOK_MAX,
        limits::FIRINGS_PER_SCHEDULE_MAX, limits::FRAME_BYTES_MAX, limits::HISTORY_MAX,
        limits::KEYS_SETTLED_MAX, limits::KEY_BYTES_MAX, limits::LABELS_MAX,
        limits::LABEL_KEY_BYTES_MAX, limits::LABEL_VALUE_BYTES_MAX, limits::LEADERS_MAX,
        limits::LIMITS_MAX, limits::LINES_PER_DEQUEUE_MAX, limits::LINES_PER_PICK_MAX,
        limits::LOCKS_MAX, limits::OPERATIONS_MAX, limits::PAGE_DEFAULT, limits::PAGE_MAX,
        limits::PAYLOAD_BYTES_MAX, limits::QUEUES_MAX, limits::RESOURCES_MAX,
        limits::RESOURCE_NAME_BYTES_MAX, limits::SCHEDULES_MAX, limits::SCHEDULE_PAYLOAD_BYTES_MAX,
        limits::SETTLE_MAX, limits::SWEPT_PER_ENTRY_MAX, limits::SWEPT_TASKS_PER_ENTRY_MAX,
        limits::TASKS_PER_LOOK_MAX, limits::TASKS_PER_REQUEST_MAX, limits::UNIQUE_KEY_BYTES_MAX,
        limits::WAITERS_MAX, limits::WORKERS_MAX, limits::WORKERS_SEEN_MAX,
        limits::WORKER_QUEUES_MAX, limits::WORKFLOW_DEPENDENCIES_MAX, limits::WORKFLOW_TASKS_MAX,
    }
}
