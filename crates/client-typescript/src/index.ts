/** Background jobs on a Ferry cluster. `Ferry` declares tasks; a task enqueues jobs, and a worker runs them. */

export {
  ChildFailed,
  ClusterUnavailable,
  FerryError,
  Interrupted,
  InvalidInput,
  type Issue,
  JobNotFound,
  NonRetryableError,
  OutcomeUnknown,
  PartlyEnqueued,
  RequestRejected,
  ResultTimeout,
  RetryAfter,
  RunFailed,
  Snooze,
  TaskCancelled,
  TaskFailed,
  ValueDamaged,
  ValueUnavailable,
} from "./errors.js";
export { Ferry, type FerryOptions } from "./ferry.js";
export type { Handler } from "./serve/handler.js";
export type { ServeOptions } from "./serve/receiver.js";
export type {
  DurableContext,
  HandlerContext,
  MapOptions,
  RecordedRun,
  Run,
  RunOptions,
  Signal,
  SignalOptions,
  Sums,
  TaskContext,
} from "./tasks/context.js";
export type { Hook } from "./tasks/hooks.js";
export type { GroupJob, Job, RetryOptions } from "./tasks/job.js";
export type { JobFilter, Jobs } from "./tasks/jobs.js";
export type { Options, Overrides, QueueOptions, Retry, ScheduleOptions } from "./tasks/options.js";
export type { DatabaseClient, OutboxOptions, OutboxRow } from "./tasks/relay.js";
export type { WaitOptions } from "./tasks/results.js";
export type { Schema } from "./tasks/schema.js";
export type { JobStatus } from "./tasks/status.js";
export { type Group, group, type Step, type WorkflowOptions } from "./tasks/steps.js";
export type {
  AnyTask,
  BatchDefinition,
  Context,
  Definition,
  Failure,
  FailureHandler,
  JobContext,
  Task,
} from "./tasks/task.js";
export type { Chunk, JobUpdate, StepStatus, WatchOptions } from "./tasks/updates.js";
export type { Duration } from "./time.js";
export type { ValueStore } from "./transport/envelopes.js";
export type { Api } from "./transport/openapi.js";
export type { JobEvent, JobEventName, Logger } from "./worker/journal.js";
export type { DeclareOptions, WorkerOptions } from "./worker/options.js";
export type { Worker } from "./worker/worker.js";
