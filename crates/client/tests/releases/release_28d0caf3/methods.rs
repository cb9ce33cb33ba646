//! The methods of the release. `mod.rs` calls those that are generic or asynchronous.

use super::*;

methods! {
    Access { describe(Access, &str) -> String; }
    AckRequest { check(AckRequest) -> Result<AckRequest, InvalidField>; }
    AddNode { check(AddNode) -> Result<AddNode, InvalidField>; }
    ApiKeyName { as_str(&ApiKeyName) -> &str; }
    ApiKeySettings { check(&ApiKeySettings) -> Result<Vec<[u8; 32]>, InvalidField>; }
    AssignPolicy { check(&AssignPolicy) -> Result<(), InvalidField>; }
    ChangeTaskRequest {
        check(ChangeTaskRequest, Timestamp) -> Result<CheckedTaskChange, InvalidField>;
    }
    ChangeTasksRequest { check(ChangeTasksRequest) -> Result<ChangeTasksRequest, InvalidField>; }
    Client {
        put_api_key(&Client, &ApiKeyName, &ApiKeySettings) -> Request<ApiKeyDocument>;
        api_key(&Client, &ApiKeyName) -> Request<ApiKeyDocument>;
        api_keys(&Client, &PageQuery) -> Request<ApiKeyList>;
        delete_api_key(&Client, &ApiKeyName) -> Request<()>;
        audit(&Client, &PageQuery) -> Request<AuditList>;
        cluster(&Client) -> Request<ClusterStatus>;
        history(&Client, Option<&QueueName>, &HistoryQuery) -> Request<HistoryDocument>;
        digest(&Client) -> Request<Digest>; add_node(&Client, &AddNode) -> Request<ClusterStatus>;
        remove_node(&Client, NodeId) -> Request<()>;
        transfer_leader(&Client, NodeId) -> Request<ClusterStatus>;
        snapshot(&Client) -> Request<ClusterStatus>;
        put_worker(&Client, &WorkerName, &WorkerSettings) -> Request<WorkerDocument>;
        worker(&Client, &WorkerName) -> Request<WorkerDocument>;
        workers(&Client, &PageQuery) -> Request<WorkerList>;
        heartbeat(&Client, &WorkerName) -> Request<Heartbeat>;
        drain_worker(&Client, &WorkerName) -> Request<WorkerDocument>;
        resume_worker(&Client, &WorkerName) -> Request<WorkerDocument>;
        delete_worker(&Client, &WorkerName) -> Request<()>; builder() -> ClientBuilder;
        put_queue(&Client, &QueueName, &QueueSettings) -> Request<QueueDocument>;
        queue(&Client, &QueueName) -> Request<QueueDocument>;
        queues(&Client, &PageQuery) -> Request<QueueList>;
        delete_queue(&Client, &QueueName, bool) -> Request<()>;
        pause_queue(&Client, &QueueName) -> Request<QueueDocument>;
        resume_queue(&Client, &QueueName) -> Request<QueueDocument>;
        purge(&Client, &QueueName, PurgedState) -> Request<Purged>;
        redrive(&Client, &QueueName, &RedriveRequest) -> Request<Redriven>;
        forecast(&Client, &QueueName, &ForecastQuery) -> Request<ForecastDocument>;
        put_limit(&Client, &LimitName, &LimitSettings) -> Request<LimitDocument>;
        limit(&Client, &LimitName) -> Request<LimitDocument>;
        limits(&Client, &PageQuery) -> Request<LimitList>;
        delete_limit(&Client, &LimitName) -> Request<()>;
        put_schedule(&Client, &ScheduleName, &ScheduleSettings) -> Request<ScheduleDocument>;
        schedule(&Client, &ScheduleName) -> Request<ScheduleDocument>;
        schedules(&Client, &PageQuery) -> Request<ScheduleList>;
        delete_schedule(&Client, &ScheduleName) -> Request<()>;
        enqueue(&Client, &QueueName, NewTask) -> Request<TaskDocument>;
        enqueue_many(&Client, &QueueName, Vec<NewTask>) -> Request<EnqueuedTasks>;
        task(&Client, TaskId) -> Request<TaskDocument>;
        task_history(&Client, TaskId) -> Request<TaskHistory>;
        tasks(&Client, &TasksQuery) -> Request<TaskList>;
        failures(&Client, &FailuresQuery) -> Request<FailureList>;
        change_tasks(&Client, &ChangeTasksRequest) -> Request<ChangedTasks>;
        change_task(&Client, TaskId, &ChangeTaskRequest) -> Request<TaskDocument>;
        cancel(&Client, TaskId) -> Request<TaskDocument>;
        retry(&Client, TaskId) -> Request<TaskDocument>;
        run_now(&Client, TaskId) -> Request<TaskDocument>;
        dequeue(&Client, &DequeueRequest) -> Request<DequeueResponse>;
        ack(&Client, LeaseId, &AckRequest) -> Request<Settled>;
        nack(&Client, LeaseId, &NackRequest) -> Request<Settled>;
        extend(&Client, LeaseId, &ExtendRequest) -> Request<Extended>;
        release(&Client, LeaseId, &ReleaseRequest) -> Request<Settled>;
        settle(&Client, Vec<Settlement>) -> Request<SettleResponse>;
        submit_workflow(&Client, &WorkflowRequest) -> Request<SubmittedWorkflow>;
        workflows(&Client, &PageQuery) -> Request<WorkflowList>;
        workflow(&Client, WorkflowId, &PageQuery) -> Request<WorkflowDocument>;
        cancel_workflow(&Client, WorkflowId) -> Request<WorkflowStatus>;
    }
    ClientBuilder {
        api_key(ClientBuilder, Secret) -> ClientBuilder;
        timeout(ClientBuilder, Duration) -> ClientBuilder;
        connect_timeout(ClientBuilder, Duration) -> ClientBuilder;
        try_timeout(ClientBuilder, Duration) -> ClientBuilder;
        stale_reads(ClientBuilder, bool) -> ClientBuilder;
        build(ClientBuilder) -> Result<Client, Error>;
    }
    ClusterId { as_str(&ClusterId) -> &str; }
    Code { status(Code) -> Option<u16>; as_str(Code) -> &'static str; title(Code) -> &'static str; }
    DequeueRequest {
        check(DequeueRequest, Option<QueueName>) -> Result<CheckedDequeue, InvalidField>;
    }
    Error { last_failure(&Error) -> Option<&Cause>; }
    Events { last_index(&Events) -> Option<LogIndex>; }
    ExtendRequest { check(ExtendRequest) -> Result<ExtendRequest, InvalidField>; }
    ForecastQuery { check(&ForecastQuery) -> Result<(), InvalidField>; }
    GroupId { new(u32) -> GroupId; get(GroupId) -> u32; }
    HistoryStep { duration(HistoryStep) -> Duration; points(HistoryStep) -> usize; }
    IdempotencyKey { as_str(&IdempotencyKey) -> &str; }
    InvalidField { at(InvalidField, usize) -> InvalidField; }
    Keys { fresh(&Keys) -> IdempotencyKey; }
    LeaseToken { new(u64) -> LeaseToken; get(LeaseToken) -> u64; }
    LimitName { as_str(&LimitName) -> &str; }
    LimitSettings { check(&LimitSettings) -> Result<(), InvalidField>; }
    LogIndex { new(u64) -> LogIndex; get(LogIndex) -> u64; }
    Method { as_str(Method) -> &'static str; }
    NackRequest { check(NackRequest) -> Result<NackRequest, InvalidField>; }
    NewTask {
        json(Box<RawValue>) -> NewTask; bytes(&[u8]) -> NewTask;
        check(NewTask, Timestamp) -> Result<CheckedTask, InvalidField>;
    }
    NodeId { new(u64) -> NodeId; get(NodeId) -> u64; }
    NodeRole { as_str(NodeRole) -> &'static str; }
    Permission { as_str(Permission) -> &'static str; }
    Priority { new(u8) -> Option<Priority>; get(Priority) -> u8; }
    PurgedState { as_str(PurgedState) -> &'static str; }
    QueueName { as_str(&QueueName) -> &str; }
    QueuePattern { as_str(&QueuePattern) -> &str; selects(&str, &str) -> bool; }
    QueueSettings { check(&QueueSettings) -> Result<(), InvalidField>; }
    Rate { check(&Rate) -> Result<CheckedRate, InvalidField>; }
    RedriveRequest { check(RedriveRequest) -> Result<RedriveRequest, InvalidField>; }
    ReleaseRequest { check(ReleaseRequest) -> Result<ReleaseRequest, InvalidField>; }
    Report { check(Report) -> Result<Report, InvalidField>; truncate_log(&mut Report); }
    RetryPolicy { check(&RetryPolicy) -> Result<CheckedRetry, InvalidField>; }
    Route { path_with(&Route, &str) -> String; }
    RunningTask { new(TaskDocument) -> RunningTask; report(&RunningTask) -> Option<Report>; }
    ScheduleDocument { into_settings(ScheduleDocument) -> ScheduleSettings; }
    ScheduleName { as_str(&ScheduleName) -> &str; }
    ScheduleSettings { check(ScheduleSettings) -> Result<CheckedSchedule, InvalidField>; }
    Secret { expose(&Secret) -> &str; authorization(&Secret) -> String; }
    SettleRequest { check(SettleRequest) -> Result<Vec<Settlement>, InvalidField>; }
    Settlement { check(Settlement) -> Result<Settlement, InvalidField>; }
    StateCounts { unfinished(&StateCounts) -> u64; }
    TaskBatch { check(TaskBatch, Timestamp) -> Result<Vec<CheckedTask>, InvalidField>; }
    TaskChange { as_str(TaskChange) -> &'static str; }
    TaskDocument { payload_bytes(&TaskDocument) -> Option<Vec<u8>>; }
    TaskFilter { check(&TaskFilter) -> Result<(), InvalidField>; }
    TaskId { new(u64) -> TaskId; get(TaskId) -> u64; }
    TaskRef { as_str(&TaskRef) -> &str; }
    TaskState { as_str(TaskState) -> &'static str; is_finished(TaskState) -> bool; }
    Timestamp {
        from_millis(u64) -> Timestamp; as_millis(Timestamp) -> u64;
        saturating_since(Timestamp, Timestamp) -> Duration;
        parse_rfc3339(&str) -> Option<Timestamp>; is_rfc3339_before_1970(&str) -> bool;
    }
    TransactionRequest {
        check(TransactionRequest, Timestamp) -> Result<Vec<CheckedOperation>, InvalidField>;
    }
    TransferLeader { check(TransferLeader) -> Result<TransferLeader, InvalidField>; }
    Unique { check(&Unique) -> Result<(), InvalidField>; }
    Worker {
        new(Client, Vec<QueueName>) -> Worker; name(Worker, WorkerName) -> Worker;
        registered(Worker, WorkerName, WorkerSettings) -> Worker;
        concurrency(Worker, usize) -> Worker; lease(Worker, Duration) -> Worker;
        wait(Worker, Duration) -> Worker; until_empty(Worker) -> Worker;
    }
    WorkerName { as_str(&WorkerName) -> &str; }
    WorkerSettings { check(&WorkerSettings) -> Result<(), InvalidField>; }
    WorkflowId { new(TaskId) -> WorkflowId; first_task(WorkflowId) -> TaskId; }
    WorkflowRequest {
        check(WorkflowRequest, Timestamp) -> Result<Vec<CheckedWorkflowTask>, InvalidField>;
    }
    WorkflowState { as_str(WorkflowState) -> &'static str; }
    WritesRequest { check(WritesRequest) -> Result<Vec<CombinedWrite>, InvalidField>; }
}
