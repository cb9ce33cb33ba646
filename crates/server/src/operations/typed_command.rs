//! The type of the reply to each command that a request can propose.

use ferry_core::{Command, Reply, command, reply};

use crate::response::ApiError;

/// A command with the type of its reply.
pub(crate) trait TypedCommand {
    type Reply;

    fn into_command(self) -> Command;

    /// # Errors
    /// The reply belongs to another kind of command, so the outcome of this one is unknown.
    fn unpack(reply: Reply) -> Result<Self::Reply, ApiError>;
}

/// For callers that propose several kinds of commands.
impl TypedCommand for Command {
    type Reply = Reply;

    fn into_command(self) -> Command {
        self
    }

    fn unpack(reply: Reply) -> Result<Reply, ApiError> {
        Ok(reply)
    }
}

/// Each line names a command, and the variant of [`Reply`] with which the state machine answers it.
macro_rules! typed_commands {
    ($($command:ident => $variant:ident($reply:ty),)*) => {$(
        impl TypedCommand for command::$command {
            type Reply = $reply;

            fn into_command(self) -> Command {
                // Large commands are boxed.
                Command::$command(self.into())
            }

            fn unpack(reply: Reply) -> Result<$reply, ApiError> {
                let Reply::$variant(reply) = reply else { return Err(ApiError::outcome_unknown()) };
                Ok(reply)
            }
        }
    )*};
}

typed_commands! {
    Enqueue => Enqueued(reply::Enqueued),
    Import => Enqueued(reply::Enqueued),
    StartChildren => Enqueued(reply::Enqueued),
    Signal => Signalled(reply::Accepted),
    RetryChildren => Signalled(reply::Accepted),
    RetryFrom => TaskChanged(Box<reply::TaskChanged>),
    RecordBackup => ChangeRecorded(reply::ChangeRecorded),
    Dequeue => Dequeued(reply::Dequeued),
    Settle => Settled(reply::Settled),
    Cancel => TaskChanged(Box<reply::TaskChanged>),
    Retry => TaskChanged(Box<reply::TaskChanged>),
    RunNow => TaskChanged(Box<reply::TaskChanged>),
    ChangeTask => TaskChanged(Box<reply::TaskChanged>),
    ChangeTasks => TasksChanged(Box<reply::Swept>),
    Transact => Transacted(reply::Transacted),
    SubmitWorkflow => WorkflowSubmitted(reply::WorkflowSubmitted),
    CancelWorkflow => WorkflowCancelled(Box<reply::WorkflowCancelled>),
    PutQueue => QueuePut(reply::QueuePut),
    PauseQueue => QueuePaused(reply::QueuePaused),
    DeleteQueue => QueueDeleted(reply::QueueDeleted),
    PutLimit => LimitPut(reply::LimitPut),
    DeleteLimit => LimitDeleted(reply::LimitDeleted),
    PutSchedule => SchedulePut(reply::SchedulePut),
    DeleteSchedule => ScheduleDeleted(reply::ScheduleDeleted),
    RunSchedule => Fired(reply::Fired),
    LogOut => ChangeRecorded(reply::ChangeRecorded),
    PutWorker => WorkerPut(reply::WorkerPut),
    DrainWorker => WorkerDrained(reply::WorkerDrained),
    DeleteWorker => WorkerDeleted(reply::WorkerDeleted),
    PutApiKey => ApiKeyPut(reply::ApiKeyPut),
    DeleteApiKey => ApiKeyDeleted(reply::ApiKeyDeleted),
}
