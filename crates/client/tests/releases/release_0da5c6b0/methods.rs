//! The methods of the release. `mod.rs` calls those that are generic or asynchronous.

use super::*;

methods! {
    AckRequest { check(AckRequest) -> Result<AckRequest, InvalidField>; }
    AddNode { check(AddNode) -> Result<AddNode, InvalidField>; }
    AssignPolicy { check(&AssignPolicy) -> Result<(), InvalidField>; }
    Client {
        builder() -> ClientBuilder;
        put_queue(&Client, &QueueName, &QueueSettings) -> Request<QueueDocument>;
        queue(&Client, &QueueName) -> Request<QueueDocument>;
        forecast(&Client, &QueueName, &ForecastQuery) -> Request<ForecastDocument>;
        queues(&Client, &PageQuery) -> Request<QueueList>;
        delete_queue(&Client, &QueueName, bool) -> Request<()>;
        pause_queue(&Client, &QueueName) -> Request<QueueDocument>;
        resume_queue(&Client, &QueueName) -> Request<QueueDocument>;
        purge(&Client, &QueueName, PurgedState) -> Request<Purged>;
        redrive(&Client, &QueueName, &RedriveRequest) -> Request<Redriven>;
        put_limit(&Client, &LimitName, &LimitSettings) -> Request<LimitDocument>;
        limit(&Client, &LimitName) -> Request<LimitDocument>;
        limits(&Client, &PageQuery) -> Request<LimitList>;
        delete_limit(&Client, &LimitName) -> Request<()>;
        submit_workflow(&Client, &WorkflowRequest) -> Request<SubmittedWorkflow>;
        workflow(&Client, WorkflowId, &PageQuery) -> Request<WorkflowDocument>;
        cancel_workflow(&Client, WorkflowId) -> Request<WorkflowStatus>;
        enqueue(&Client, &QueueName, NewTask) -> Request<TaskDocument>;
        enqueue_many(&Client, &QueueName, Vec<NewTask>) -> Request<EnqueuedTasks>;
        task(&Client, TaskId) -> Request<TaskDocument>;
        task_history(&Client, TaskId) -> Request<TaskHistory>;
        cancel(&Client, TaskId) -> Request<TaskDocument>;
        retry(&Client, TaskId) -> Request<TaskDocument>;
        run_now(&Client, TaskId) -> Request<TaskDocument>;
        tasks(&Client, &TasksQuery) -> Request<TaskList>;
        dequeue(&Client, &DequeueRequest) -> Request<DequeueResponse>;
        ack(&Client, LeaseId, &AckRequest) -> Request<Settled>;
        nack(&Client, LeaseId, &NackRequest) -> Request<Settled>;
        extend(&Client, LeaseId, &ExtendRequest) -> Request<Extended>;
        settle(&Client, Vec<Settlement>) -> Request<SettleResponse>;
        cluster(&Client) -> Request<ClusterStatus>; digest(&Client) -> Request<Digest>;
        add_node(&Client, &AddNode) -> Request<ClusterStatus>;
        remove_node(&Client, NodeId) -> Request<()>;
        transfer_leader(&Client, NodeId) -> Request<ClusterStatus>;
        put_schedule(&Client, &ScheduleName, &ScheduleSettings) -> Request<ScheduleDocument>;
        schedule(&Client, &ScheduleName) -> Request<ScheduleDocument>;
        schedules(&Client, &PageQuery) -> Request<ScheduleList>;
        delete_schedule(&Client, &ScheduleName) -> Request<()>;
        put_worker(&Client, &WorkerName, &WorkerSettings) -> Request<WorkerDocument>;
        worker(&Client, &WorkerName) -> Request<WorkerDocument>;
        workers(&Client, &PageQuery) -> Request<WorkerList>;
        heartbeat(&Client, &WorkerName) -> Request<Heartbeat>;
        drain_worker(&Client, &WorkerName) -> Request<WorkerDocument>;
        delete_worker(&Client, &WorkerName) -> Request<()>;
    }
    ClientBuilder {
        timeout(ClientBuilder, Duration) -> ClientBuilder;
        try_timeout(ClientBuilder, Duration) -> ClientBuilder;
        build(ClientBuilder) -> Result<Client, Error>;
    }
    ClusterId { as_str(&ClusterId) -> &str; }
    Code { status(Code) -> Option<u16>; as_str(Code) -> &'static str; title(Code) -> &'static str; }
    DequeueRequest {
        check(DequeueRequest, Option<QueueName>) -> Result<CheckedDequeue, InvalidField>;
    }
    ExtendRequest { check(ExtendRequest) -> Result<ExtendRequest, InvalidField>; }
    ForecastQuery { check(&ForecastQuery) -> Result<(), InvalidField>; }
    GroupId { new(u32) -> GroupId; get(GroupId) -> u32; }
    IdempotencyKey { as_str(&IdempotencyKey) -> &str; }
    InvalidField { at(InvalidField, usize) -> InvalidField; }
    Keys { fresh(&Keys) -> IdempotencyKey; }
    LeaseToken { new(u64) -> LeaseToken; get(LeaseToken) -> u64; }
    LimitName { as_str(&LimitName) -> &str; }
    LimitSettings { check(&LimitSettings) -> Result<(), InvalidField>; }
    LogIndex { new(u64) -> LogIndex; get(LogIndex) -> u64; }
    NackRequest { check(NackRequest) -> Result<NackRequest, InvalidField>; }
    NewTask {
        json(Box<RawValue>) -> NewTask; bytes(&[u8]) -> NewTask;
        check(NewTask, Timestamp) -> Result<CheckedTask, InvalidField>;
    }
    NodeId { new(u64) -> NodeId; get(NodeId) -> u64; }
    NodeRole { as_str(NodeRole) -> &'static str; }
    Priority { new(u8) -> Option<Priority>; get(Priority) -> u8; }
    PurgedState { as_str(PurgedState) -> &'static str; }
    QueueName { as_str(&QueueName) -> &str; }
    QueueSettings { check(&QueueSettings) -> Result<(), InvalidField>; }
    Rate { check(&Rate) -> Result<CheckedRate, InvalidField>; }
    RedriveRequest { check(RedriveRequest) -> Result<RedriveRequest, InvalidField>; }
    RetryPolicy { check(&RetryPolicy) -> Result<CheckedRetry, InvalidField>; }
    ScheduleDocument { into_settings(ScheduleDocument) -> ScheduleSettings; }
    ScheduleName { as_str(&ScheduleName) -> &str; }
    ScheduleSettings { check(ScheduleSettings) -> Result<CheckedSchedule, InvalidField>; }
    SettleRequest { check(SettleRequest) -> Result<Vec<Settlement>, InvalidField>; }
    Settlement { check(Settlement) -> Result<Settlement, InvalidField>; }
    StateCounts { unfinished(&StateCounts) -> u64; }
    TaskBatch { check(TaskBatch, Timestamp) -> Result<Vec<CheckedTask>, InvalidField>; }
    TaskChange { as_str(TaskChange) -> &'static str; }
    TaskDocument { payload_bytes(&TaskDocument) -> Option<Vec<u8>>; }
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
}
