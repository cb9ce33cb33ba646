// Generated from the OpenAPI document. Run scripts/test typescript with FERRY_BLESS=1.

/** The schemas of the HTTP API that this package uses, by name. */
export interface Api {
    /** @description Completes the task. */
    AckSettlement: {
        /** @constant */
        action: "ack";
        /** @description Completes the task even if the lease has ended, and another worker may have it now. Fails if the task has moved or got another payload since. */
        late?: boolean | null;
        lease: Api["LeaseId"];
        /** @description The last progress and log of the attempt. */
        report?: Api["Report"] | null;
        /** @description The result of the task: any JSON value of up to 1 MiB. */
        result?: unknown;
        /**
         * Format: int64
         * @description The milliseconds for which the task has run, if it has waited in the worker before. Metrics and forecasts then use this time.
         */
        running_ms?: number | null;
    };
    /**
     * @description The rule by which tasks are assigned to registered workers. They can always dequeue tasks as well.
     *
     *     - `pull`: No tasks are assigned. Workers must dequeue them.
     *     - `least_loaded`: Each task is assigned to the worker with the lowest load.
     *     - `best_fit`: Each task is assigned to the worker whose free capacity exceeds its needs by the least. This keeps capacity free for large tasks.
     *     - `spread`: Tasks are spread evenly over the values that workers have for this label.
     */
    AssignPolicy: ("pull" | "least_loaded" | "best_fit") | {
        spread: string;
    };
    /**
     * @description The events for which a durable step can wait.
     *
     *     - `signal`: A signal.
     *     - `children`: The outcomes of children.
     *     - `sleep`: Only a time.
     * @enum {string}
     */
    Awaited: "signal" | "children" | "sleep";
    /**
     * @description The rule for missed firings: those during a pause, and those more than 30 seconds late.
     *
     *     - `outages`: Enqueue one task for the latest firing that an outage has missed, and skip those of a pause.
     *     - `none`: Skip all of them.
     *     - `latest`: Enqueue one task for the latest of them.
     *     - `all`: Enqueue a task for each of them.
     * @enum {string}
     */
    CatchUp: "outages" | "none" | "latest" | "all";
    /** @description The body of `POST /v1/tasks/change`. */
    ChangeTasksRequest: {
        /** @description The change. Without a `state` in the filter, it selects the states to which it applies. */
        action: Api["TaskAction"];
        /** @description Counts the tasks without changing them, as if all queues had room. Default: `false`. */
        dry_run?: boolean | null;
        /** @description The tasks to change. At least one field must be set. */
        filter: Api["TaskFilter"];
        /** @description For `retry`, and for `move` without `to`: the durable step from which each task runs again. */
        from_step?: string | null;
        /**
         * Format: int64
         * @description The maximum number of tasks to change, oldest first. By default, all.
         */
        max?: number | null;
        /**
         * Format: int64
         * @description The number of earlier steps with the name `from_step`. By default, 0.
         */
        occurrence?: number | null;
        /** @description The `next_page_token` of the previous response. Each page needs its own idempotency key. */
        page_token?: string | null;
        /** @description Responds after at most 10,000 tasks, with a `next_page_token` if there may be more. */
        paged?: boolean | null;
        /** @description For `retry` and `move`: the fate of the records of tasks whose failure was handled. By default, such tasks are skipped. */
        records?: Api["OldRecords"] | null;
        /** @description For `set`: the new values. */
        set?: Api["TaskChanges"] | null;
        /** @description For `move`: the target. By default, each task returns to the queue in which it died. */
        to?: Api["QueueName"] | null;
    };
    /** @description The response to `POST /v1/tasks/change`. Its numbers include those of earlier pages. */
    ChangedTasks: {
        /**
         * Format: int64
         * @description The number of changed tasks; in a dry run, the number that would be changed.
         */
        changed: number;
        /** @description In a dry run, up to 10 of these tasks. */
        examples?: Api["TaskId"][];
        /** @description With `paged`, the `page_token` with which the change goes on; left out at its end. */
        next_page_token?: string;
        /** @description The matching tasks that were left alone; left out if there are none. */
        skipped?: Api["Skipped"];
        /** @description Up to 10 of these tasks for each field of `skipped`. */
        skipped_examples?: {
            [key: string]: Api["TaskId"][];
        };
        /** @description `queue_full` if a queue became full before all tasks were changed; otherwise left out. */
        stopped?: Api["ProblemCode"];
    };
    /** @description The body of `POST /v1/leases/{lease}/children`. */
    ChildrenRequest: {
        /** @description The name of the step. */
        name: string;
        /**
         * Format: int64
         * @description The number of earlier steps with this name.
         */
        occurrence?: number | null;
        /** @description The queue of the children. */
        queue: Api["QueueName"];
        /** @description True to count all of them as one child, which succeeds when each has ended once. Its result is `{"succeeded": N, "failed": N}`. A task can so have millions of children. */
        summed?: boolean | null;
        /** @description The children. They can have no dependencies, and their unique keys only `reject`. */
        tasks: Api["NewTask"][];
        /** @description The value of the record: any JSON value of up to 1 MiB. */
        value?: unknown;
    };
    /** @description A chunk of a task's output. */
    Chunk: {
        /**
         * Format: int64
         * @description The number of the attempt that has emitted it.
         */
        attempt: number;
        /**
         * Format: int64
         * @description Counts from 1, across all attempts.
         */
        number: number;
        /**
         * Format: int64
         * @description The number of earlier runs with that name; left out if it is 0.
         */
        occurrence?: number;
        /** @description Identifies that run, or the code between two steps. It is empty before the first step. Default: `""`. */
        part: string;
        /** @description The name of the durable step `run` that has emitted it. */
        step?: string;
        /**
         * Format: int64
         * @description The token of that lease. Unlike `attempt`, it changes whenever a worker starts the task.
         */
        token: number;
        /** @description Changes when that part runs again. Its earlier chunks are then outdated. Default: `""`. */
        try_id: string;
        /** @description Any JSON value. */
        value: unknown;
    };
    /** @description The place in a function at which a chunk was emitted. `{}` is the beginning of the function. */
    ChunkOrigin: {
        /**
         * Format: int64
         * @description The number of its earlier tries that are recorded.
         */
        failed_tries?: number | null;
        /**
         * Format: int64
         * @description The number of earlier runs with this name.
         */
        occurrence?: number | null;
        /** @description Identifies the place. It is the same when the code there runs again. */
        part?: string | null;
        /** @description The name of the run that has emitted the chunk. */
        step?: string | null;
    };
    /** @description The body of `PUT /v1/applications/{application}`. */
    Declaration: {
        /**
         * Format: int64
         * @description The `applied_at_ms` of the last answer, by which a repetition notices a restore.
         */
        applied_at_ms?: number | null;
        /** @description Also overwrites the values of an operator or of another application, and does not wait for a rollback. Default: `false`. */
        force?: boolean | null;
        /** @description The purpose of the request. Default: `"deploy"`. */
        mode?: Api["DeclareMode"] | null;
        /** @description Tells apart the applications with one default queue. If it is empty, the `types` of its queues do. With neither a name nor types, the declaration owns no setting, and resets none. */
        name?: string | null;
        /** @description Deletes the schedules that only other versions of this application declare. Default: `false`. */
        prune?: boolean | null;
        /** @description The settings that the code names, by queue. Dead-letter queues and the queues of schedules are created too. */
        queues?: {
            [key: string]: Api["QueueSettings"];
        } | null;
        /**
         * Format: int64
         * @description The time without a worker of a newer version after which `start` and `rollback` apply an earlier one, in milliseconds. By default, a minute.
         */
        rollback_after_ms?: number | null;
        /** @description The schedules, by name. */
        schedules?: {
            [key: string]: Api["ScheduleSettings"];
        } | null;
        /**
         * Format: int64
         * @description The time for which the application's store keeps large values, in milliseconds. The request fails unless all its queues drop their ended tasks sooner.
         */
        values_kept_ms?: number | null;
    };
    /**
     * @description The purpose of a declaration.
     *
     *     - `deploy`: Makes this version current, even if it is an earlier one. Writes nothing if a permission is missing.
     *     - `preview`: Writes nothing, and returns the changes that `deploy` would make.
     *     - `check`: Writes nothing.
     *     - `start`: For a worker that starts. Applies what the API key may change, unless the version is an earlier one.
     *     - `rollback`: The repetition of `start` after `repeat_ms`. Writes only if the newer workers are gone, or as `watch` does.
     *     - `watch`: The repetition of `start` after `watch_ms`. Writes only if the cluster has lost the declaration, with a queue or by a restore.
     * @enum {string}
     */
    DeclareMode: "deploy" | "preview" | "check" | "start" | "rollback" | "watch";
    /** @description The result of a declaration. */
    Declared: {
        /**
         * Format: int64
         * @description The time at which this version became current; left out for another version.
         */
        applied_at_ms?: number;
        /** @description The changes that the request has made. */
        changed: Api["DeclaredItem"][];
        /** @description True if this version is the one that was applied last. */
        current: boolean;
        /** @description The values that stay as an operator has set them. */
        kept: Api["DeclaredItem"][];
        /**
         * Format: int64
         * @description The time after which to send the declaration with the mode `rollback`, in milliseconds. Left out if there is no newer version.
         */
        repeat_ms?: number;
        /** @description The queues and schedules that are missing, differ, are paused, or are not declared. */
        unapplied: Api["DeclaredItem"][];
        /** @description A digest of the declaration. A worker registers it as its label `ferry.declared`. Left out if the application has never declared anything. */
        version?: string;
        /**
         * Format: int64
         * @description Otherwise, the time after which a worker sends it with the mode `watch`, or again with `check`.
         */
        watch_ms?: number;
    };
    /** @description A finding about a queue or a schedule. */
    DeclaredItem: {
        /** @description The error that has prevented a change. `schedule_not_found` means that an operator has deleted the schedule, and `already_exists` that another application declares another value. */
        code?: Api["ProblemCode"];
        /** @description A sentence for a log, without payloads. */
        detail: string;
        /** @description The setting, or its part, such as `rate.burst`. */
        field?: string;
        /** @description The queue that it concerns. */
        queue?: Api["QueueName"];
        /** @description The schedule that it concerns. */
        schedule?: Api["ScheduleName"];
    };
    /** @description The body of `POST /v1/dequeue` and, without `queues`, of `POST /v1/queues/{queue}/dequeue`. */
    DequeueFromRequest: {
        /** @description The tasks may wait in the worker. If a lease then has `time_limit_ms`, that limit begins only with the `running_ms` of an extension. */
        ahead?: boolean | null;
        /** @description Ends the wait when one of the queues is deleted, and never waits for the creation of one. */
        ends_on_delete?: boolean | null;
        /** @description Leases the following tasks of a key too, in order, although the key has one lease at a time. Its other tasks wait until all of these leases have ended. */
        key_batch?: boolean | null;
        /** @description The duration of the leases, in milliseconds. By default, the setting of the task or its queue. */
        lease_ms?: number | null;
        /** @description The maximum number of tasks to lease. Default: `1`. */
        max?: number | null;
        /** @description Rules for a task whose lease expires, or is released as lost. */
        on_loss?: Api["OnLoss"] | null;
        /** @description The queues to lease tasks from, in this order. Queues that do not exist are skipped. */
        queues: Api["QueueName"][];
        /** @description Leases to settle before new tasks are leased. */
        settle?: Api["Settlement"][] | null;
        /** @description The maximum time to wait for a task if none is ready, in milliseconds. If enqueues create queues, the dequeue also waits for a queue that does not exist yet. Default: `0`. */
        wait_ms?: number | null;
        /** @description The number of the `max` tasks for which the worker has no free slot. They are leased only while all tasks may wait, which then count as `ahead`. Without any free slot, `wait_ms` is ignored. */
        waiting?: number | null;
        /** @description The name of the worker. Only a registered worker can lease tasks with `resources` or a `selector`. */
        worker?: Api["WorkerName"] | null;
    };
    /** @description The leased tasks, and the results of the settlements in the request. */
    DequeueResponse: {
        /** @description The result of each settlement, in the order of the request; left out if there were none. */
        settled?: Api["SettledItem"][];
        /** @description The leased tasks, each with its payload and lease; empty if none was ready in time. */
        tasks: Api["TaskDocument"][];
    };
    /** @description A task that was enqueued in a batch, or with `Prefer: id-only`. */
    EnqueuedTask: {
        /** @description True if the task existed already and owns the unique key of the request. */
        existed?: boolean;
        /** @description The id of the task, as in `/v1/tasks/{task}`. */
        id: Api["TaskId"];
    };
    /** @description The ids of the tasks of a batch. */
    EnqueuedTasks: {
        /** @description The tasks, in the order of the request. */
        tasks: Api["EnqueuedTask"][];
    };
    /** @description Extends the lease. */
    ExtendSettlement: {
        /** @constant */
        action: "extend";
        /** @description If the lease has ended, extends the task's current one, if its dequeue had `on_loss`. A task without a lease is `retrying` for this time. The report is then ignored. */
        late?: boolean | null;
        lease: Api["LeaseId"];
        /** @description The new time until the lease expires, in milliseconds from now. By default, the previous duration of the lease. */
        lease_ms?: number | null;
        /** @description Records to append to the task: all or none. Excludes `late`. */
        records?: Api["NewRecord"][] | null;
        /** @description The progress and log of the attempt so far. */
        report?: Api["Report"] | null;
        /**
         * Format: int64
         * @description The milliseconds since the worker has started the task. For a lease with `time_limit_ms`, the first such extension moves `started_at` there, and the limit begins.
         */
        running_ms?: number | null;
    };
    /** @description The task and its lease after an extend. */
    Extended: {
        /**
         * Format: int64
         * @description The attempt count after the operation.
         */
        attempt: number;
        /** @description True if the worker must stop, because the task was cancelled or has passed its time limit. The lease lasts until the worker releases it, or stops extending it. Default: `false`. */
        cancelled: boolean;
        /**
         * Format: date-time
         * @description The time at which the lease expires.
         */
        expires_at: string;
        /** @description The current state: `leased`, `cancelled` if the worker can stop, or `retrying` after a late extend. */
        state: Api["TaskState"];
        /** @description The id of the leased task. */
        task: Api["TaskId"];
        /** @description True if the time limit has passed. */
        timed_out?: boolean;
    };
    /** @description The task whose death, expiry or cancellation a failure task reports. */
    FailedTask: {
        /**
         * Format: int64
         * @description The number of its attempts.
         */
        attempt: number;
        /** @description True if it was cancelled; left out otherwise. */
        cancelled?: boolean | null;
        /** @description True if its time to live has ended. Default: `false`. */
        expired?: boolean | null;
        /** @description Its id. An import leaves it out, because ids differ between clusters. */
        id?: Api["TaskId"] | null;
        /** @description The error of its last failed attempt. */
        last_error?: string | null;
        /** @description Its type. */
        type?: string | null;
    };
    /**
     * @description Id of a group of similar failures. Treat it as opaque.
     * @example f3c9a51e07b2d8846
     */
    FailureId: string;
    /** @description The failure task of a workflow. It is enqueued when a task dies or expires while no other is dead or has expired, in the queue of that task. */
    FailureTask: {
        /** @description Its payload: a string with up to 4 KiB of JSON. */
        payload_json: string;
        /** @description The type of the task. */
        type: string;
    };
    /** @description The firing of a schedule that created a task. */
    FiringDocument: {
        /**
         * Format: date-time
         * @description The scheduled time, without the random delay.
         */
        at: string;
        /** @description The name of the schedule. It may have been deleted or replaced since. */
        schedule: Api["ScheduleName"];
    };
    /** @description Chunks that were dropped, because of a limit or a full disk. */
    Gap: {
        /**
         * Format: int64
         * @description The number of the first one.
         */
        first: number;
        /**
         * Format: int64
         * @description The number of the last one.
         */
        last: number;
    };
    /** @description A task and its dependencies. */
    GraphTask: {
        /**
         * Format: int64
         * @description The attempt count of the task.
         */
        attempt: number;
        /** @description The tasks that it depends on: by `ref`, or by id if they are outside the workflow or no longer kept. */
        depends_on?: string[];
        /** @description The id of the task, as in `/v1/tasks/{task}`. */
        id: Api["TaskId"];
        /** @description The queue of the task. */
        queue: Api["QueueName"];
        /** @description The name within the workflow. */
        ref: Api["TaskRef"];
        /** @description The current state of the task. */
        state: Api["TaskState"];
    };
    /** @description The session of a worker after a heartbeat. */
    Heartbeat: {
        /** @description True if the worker gets no new tasks until it registers again. */
        draining: boolean;
        /**
         * Format: int64
         * @description The number of the session. It changes when the worker registers again after its session has ended.
         */
        session: number;
        /**
         * Format: int64
         * @description The time without another heartbeat after which the session ends, in milliseconds.
         */
        session_ms: number;
        /** @description The worker that sent the heartbeat. */
        worker: Api["WorkerName"];
    };
    /** @description The tasks of a queue that share a key. */
    KeyDocument: {
        /** @description The numbers of its unfinished and dead tasks. The other states are not counted. */
        counts: Api["StateCounts"];
        /** @description The key. */
        key: string;
        /** @description The limits that name the key. Only administrators see them. */
        limits?: Api["LimitName"][];
        /**
         * Format: date-time
         * @description The time at which that task was enqueued.
         */
        oldest_enqueued_at?: string;
        /** @description The oldest of these tasks. */
        oldest_task?: Api["TaskId"];
        /** @description True while none of its tasks are leased. */
        paused: boolean;
    };
    /** @description The keys of a queue: the paused ones, and then those with the most tasks. */
    KeyList: {
        /** @description Up to `limit` keys. */
        keys: Api["KeyDocument"][];
        /** @description True if the keys may have more tasks, because there are too many tasks or keys to count. */
        partly_counted?: boolean;
    };
    /** @description Up to 64 labels: keys of 1 to 128 bytes, values of up to 256 bytes of UTF-8. */
    Labels: {
        [key: string]: string;
    };
    /** @description A worker's exclusive right to run a task until a deadline. */
    LeaseDocument: {
        /**
         * Format: int64
         * @description The number of this attempt, counted from 1.
         */
        attempt: number;
        /**
         * Format: date-time
         * @description The time at which the lease expires.
         */
        expires_at: string;
        /** @description The id with which the lease is settled. */
        id: Api["LeaseId"];
        /**
         * Format: int64
         * @description A time limit that has not begun, in milliseconds; only after a dequeue with `ahead` or `waiting`. Send `running_ms` with each extension after the start, first within this time.
         */
        time_limit_ms?: number;
        /**
         * Format: int64
         * @description The fencing token: every later lease has a larger one.
         */
        token: number;
        /** @description The name of the worker, if it gave one. */
        worker?: Api["WorkerName"];
    };
    /**
     * @description Id of a lease. Treat it as opaque.
     * @example l42.7
     */
    LeaseId: string;
    /**
     * @description Name of a limit: 1 to 80 of the characters `A-Z a-z 0-9 . _ -`, at least one of them not a dot.
     * @example payment-provider
     */
    LimitName: string;
    /** @description Reports a failure. */
    NackSettlement: {
        /** @constant */
        action: "nack";
        /** @description Makes the task dead at once, without further attempts. Default: `false`. */
        dead?: boolean | null;
        /**
         * Format: int64
         * @description Declines a task that this worker cannot run. The attempt does not count until workers have declined the task for this many milliseconds. Meanwhile, the default backoff grows from a second to a minute, and rate limits get their tokens back. The maximum means no limit, and without `error`, no failure is recorded. Excludes `dead`.
         */
        decline_ms?: number | null;
        /**
         * Format: int64
         * @description The backoff before the next attempt, in milliseconds. By default, calculated from the retry policy.
         */
        delay_ms?: number | null;
        /** @description The error message. Only the first 4,096 bytes are kept. The first line should describe the error, because histories contain only this line. */
        error?: string | null;
        lease: Api["LeaseId"];
        /** @description Reports that the outcome is unknown. The attempt counts towards `max_lost_leases`, and has no backoff by default. Excludes `dead` and `decline_ms`. */
        lost?: boolean | null;
        /**
         * Format: int64
         * @description The least backoff, in milliseconds, as a `Retry-After` asks for it.
         */
        min_delay_ms?: number | null;
        /** @description The last progress and log of the attempt. */
        report?: Api["Report"] | null;
    };
    /** @description A record that a worker appends to its task. */
    NewRecord: {
        /** @description A digest of the step's arguments. */
        digest?: string | null;
        /**
         * Format: int64
         * @description The time for which the step has run, in milliseconds.
         */
        duration_ms?: number | null;
        /** @description Its meaning. Default: `"result"`. */
        kind?: Api["RecordKind"] | null;
        /** @description The name of the step. */
        name: string;
        /**
         * Format: int64
         * @description The number of earlier steps with this name.
         */
        occurrence?: number | null;
        /** @description Any JSON value of up to 1 MiB. */
        value?: unknown;
    };
    /** @description A task to enqueue. Only the payload is required: either `payload` or `payload_base64`. */
    NewTask: {
        /** @description The options that the producer's code declares for the type. They apply while the queue does not declare the type, unless the task has its own. */
        declared?: Api["TaskDefaults"] | null;
        /**
         * Format: int64
         * @description The time to wait before the task may run, in milliseconds. Default: `0`.
         */
        delay_ms?: number | null;
        /** @description The tasks that this one waits for. */
        depends_on?: Api["TaskId"][] | null;
        /** @description Keeps the task in its queue, even if its type has moved to another. */
        keeps_queue?: boolean | null;
        /** @description A name that tasks of a queue can share. By default, tasks with the same key run one at a time and in order. In a fair queue, keys take turns instead. */
        key?: string | null;
        /** @description Names and values of your choice. A redrive can select dead tasks by them. */
        labels?: Api["Labels"] | null;
        /** @description The duration of a lease, in milliseconds. Defaults to the queue's setting. */
        lease_ms?: number | null;
        /** @description Names of locks that the task holds while it is leased. Only one task can hold a lock at a time, across all queues. Use few combinations of queue, type and requirements for one lock: beyond 1,000 of them, dequeues become slower. */
        locks?: string[] | null;
        /** @description The maximum number of failed attempts. After the last one, the task is dead; 0 means no limit. Defaults to the queue's setting. */
        max_attempts?: number | null;
        /** @description The maximum number of lost leases: those that expire or end with the session of their worker. After the last one, the task is dead; 0 means no limit. Defaults to the queue's setting. */
        max_lost_leases?: number | null;
        /** @description Enqueues a failure task when this task is cancelled, or when its lease ends after that. Until then, its worker can extend the lease and append records. */
        on_cancel?: boolean | null;
        /** @description The reaction to a dependency that does not succeed. Default: `"cancel"`. */
        on_dependency_failure?: Api["OnDependencyFailure"] | null;
        /** @description Enqueues a failure task in the same queue when this task dies or expires. It has the same payload and labels, the type with `:failed` appended, and the field `failed`. */
        on_failure?: boolean | null;
        /** @description The payload: any JSON value of up to 1 MiB. */
        payload?: unknown;
        /** @description A binary payload of up to 1 MiB, in base64 with padding. */
        payload_base64?: string | null;
        /** @description The priority, from 0 (lowest) to 9 (highest). Default: `4`. */
        priority?: number | null;
        /** @description The resources that the task uses while it is leased. Only registered workers with enough free resources get the task. Use few different combinations of `resources` and `selector`: to find a task for a worker, Ferry checks at most 1,000 of them. */
        resources?: Api["Resources"] | null;
        /** @description The backoff after a nack. Defaults to the queue's setting. */
        retry?: Api["RetryPolicy"] | null;
        /**
         * Format: date-time
         * @description The earliest time to run the task, at most ten years ahead. Cannot be combined with `delay_ms`.
         */
        run_at?: string | null;
        /** @description The labels that a worker must have to run the task. */
        selector?: Api["Labels"] | null;
        /**
         * Format: int64
         * @description The maximum duration of an attempt, in milliseconds. After that, the attempt has failed, even if its worker extends the lease. Defaults to the queue's setting.
         */
        time_limit_ms?: number | null;
        /**
         * Format: int64
         * @description The time to live, in milliseconds, counted from the end of the delay. After that, the task expires unless it has started. Defaults to the queue's setting.
         */
        ttl_ms?: number | null;
        /** @description A name for this kind of task, for filters and limits. */
        type?: string | null;
        /** @description Sets `on_failure` and `on_cancel` for a failure task that undoes the work of this task. A dead task then cannot be moved, its retry must discard its records, and its children are cancelled. */
        undo?: boolean | null;
        /** @description A key that prevents the task from being enqueued twice. */
        unique?: Api["Unique"] | null;
        /** @description The event at which the task gives up its unique key earlier. */
        unique_ends?: Api["UniqueEnd"] | null;
        /** @description The options of its type that do not apply to this task: `max_attempts`, `max_lost_leases`, `retry`, `lease_ms`, `time_limit_ms`, `ttl_ms` or `handlers`. Those of the queue apply instead. */
        without?: string[] | null;
    };
    /**
     * @description The fate of the records of a dead task that runs again.
     *
     *     - `keep`: The task continues with them, as after a failure handler that only reports.
     *     - `discard`: The task runs from its start with a new job key, as after a handler that has undone its steps.
     * @enum {string}
     */
    OldRecords: "keep" | "discard";
    /**
     * @description The reaction of an enqueue if another task of the queue owns its unique key. With `return` and `replace`, the request also needs the permission `read`, because the response contains the existing task.
     *
     *     - `reject`: The request is rejected with `already_exists`.
     *     - `return`: The response contains the existing task, whatever its state. Nothing is stored.
     *     - `replace`: The payload, priority and time of the existing task are replaced. Its other fields stay. If the task is leased or dead, or has another type, the request is rejected with `already_exists`.
     * @enum {string}
     */
    OnConflict: "reject" | "return" | "replace";
    /**
     * @description The reaction of a task to a dependency that is dead, cancelled or expired, or was deleted before it succeeded.
     *
     *     - `cancel`: The task is cancelled.
     *     - `run`: The task runs as if the dependency had succeeded.
     * @enum {string}
     */
    OnDependencyFailure: "cancel" | "run";
    /** @description Rules for a task that loses its lease. */
    OnLoss: {
        /** @description If the attempt is its last, its time to live in the dead-letter queue counts from the move. */
        restart_ttl?: boolean | null;
        /** @description The task is ready again, and not dead, if its dead-letter queue is missing or full. */
        stay?: boolean | null;
        /**
         * Format: int64
         * @description From this attempt on, the task goes behind the others of its priority. A key with one lease at a time keeps its order. By default, the task keeps its place.
         */
        yield_after?: number | null;
    };
    /** @description A run of a durable step that has no record yet. */
    OpenStep: {
        /** @description Set if it has failed. Only the first 512 bytes are kept. */
        error?: string | null;
        /** @description The name of the step. */
        name: string;
        /**
         * Format: int64
         * @description The number of earlier steps with this name.
         */
        occurrence?: number | null;
        /**
         * Format: int64
         * @description The time for which it has run, in milliseconds. Default: `0`.
         */
        running_ms?: number | null;
    };
    /**
     * @description The rule for a firing while the schedule's latest task is unfinished.
     *
     *     - `allow`: Enqueue another task.
     *     - `skip`: Skip the firing.
     * @enum {string}
     */
    Overlap: "allow" | "skip";
    /** @description The reason why a request failed (RFC 9457), sent as `application/problem+json`. Fields that do not apply are left out. */
    Problem: {
        /**
         * Format: int64
         * @description The current attempt count of the task.
         */
        attempt?: number;
        /** @description The kind of problem, for programs. */
        code: Api["ProblemCode"];
        /** @description The number of tasks in each state, if the queue cannot be deleted because of them. */
        counts?: Api["StateCounts"];
        /** @description A description of the problem and its remedy. */
        detail: string;
        /** @description The field or parameter that caused the problem. */
        field?: string;
        /**
         * Format: int64
         * @description The limit that the request would exceed. With `disk_full` and `memory_full`, the minimum number of free bytes.
         */
        limit?: number;
        /**
         * Format: int64
         * @description The oldest log index for which events are still kept.
         */
        oldest_index?: number;
        /**
         * Format: int64
         * @description The index of the operation that failed in a transaction, counted from 0. The transaction changed nothing.
         */
        operation?: number;
        /** @description The `ref`s of workflow tasks that form a cycle. Each task depends on the next, and the first is repeated at the end. If the cycle has more than 100 tasks, only the first 100 are listed. */
        path?: Api["TaskRef"][];
        /**
         * Format: int64
         * @description The position of the first invalid character in the field, counted from 1.
         */
        position?: number;
        /** @description The queue that the problem concerns. */
        queue?: Api["QueueName"];
        /**
         * Format: int64
         * @description The recommended time to wait before the next try, in milliseconds.
         */
        retry_after_ms?: number;
        /** @description The current state of the task. */
        state?: Api["TaskState"];
        /** @description The HTTP status of the response. */
        status: number;
        /** @description The task that the problem concerns. */
        task?: Api["TaskId"];
        /** @description A short summary that is the same for every problem with this code. */
        title: string;
        /** @description A URI that identifies the code. */
        type: string;
    };
    /**
     * @description The kind of a problem, for programs.
     *
     *     - `malformed_json`: The body is not valid JSON. Correct it at the line and column in `detail`.
     *     - `invalid_argument`: A field or parameter has a value that is not allowed. `detail` describes the allowed values.
     *     - `unknown_field`: The body or the query has a field that does not exist. `detail` suggests the closest name.
     *     - `unauthorized`: The request has no API key, or an unknown or expired one. Send a valid key in the `Authorization` header.
     *     - `forbidden`: The API key lacks a permission, the `Host` header is neither an IP address nor an allowed name, or a web page of another site sent the request. `detail` gives the reason.
     *     - `not_found`: There is no route with this path.
     *     - `queue_not_found`: The queue does not exist. Create it, or correct its name.
     *     - `task_not_found`: The task never existed or is no longer kept.
     *     - `lease_not_found`: The task of the lease never existed or is no longer kept. Abandon the work.
     *     - `node_not_found`: The cluster has no node with this id.
     *     - `limit_not_found`: The limit does not exist. Create it, or correct its name.
     *     - `worker_not_found`: The worker is not registered, or its session has ended. Register it again.
     *     - `workflow_not_found`: The workflow never existed, or none of its tasks are kept any more.
     *     - `schedule_not_found`: The schedule does not exist. Create it, or correct its name.
     *     - `api_key_not_found`: The API key does not exist. Create it, or correct its name.
     *     - `method_not_allowed`: The route does not support this method. The `Allow` header lists the supported methods.
     *     - `not_acceptable`: The `Accept` header allows no format that the route can send.
     *     - `request_timeout`: The client sent the request too slowly.
     *     - `events_expired`: The requested events are no longer kept. Read the current state, then follow new events.
     *     - `body_too_large`: The body is larger than the limit, which `detail` contains.
     *     - `uri_too_long`: The URI is longer than the limit, which `detail` contains.
     *     - `unsupported_media_type`: The body is not `application/json`, or has a content encoding.
     *     - `headers_too_large`: There are too many headers, or one of them is too large.
     *     - `lease_lost`: The lease expired or was settled, and another worker may have the task. Abandon the work.
     *     - `wrong_state`: The current state of the task or of the cluster does not allow the operation. `detail` gives the reason.
     *     - `already_exists`: The unique key, the node id or the secret of an API key is already in use.
     *     - `not_empty`: The queue has unfinished or dead tasks. Remove them first, or delete with `force`.
     *     - `precondition_failed`: The queue has too many keys to change `fair` or `key_concurrency`. Wait until fewer tasks have a key, or use another queue.
     *     - `idempotency_mismatch`: The `Idempotency-Key` was used for another request. Use a new key.
     *     - `dependency_cycle`: Tasks of the workflow depend on each other in a cycle, which `path` shows.
     *     - `queue_full`: The queue has reached its limit on tasks or bytes. Try again later, or raise the limit.
     *     - `quota_exceeded`: The cluster already has the maximum number of queues, limits, schedules, workers or API keys. Delete some first.
     *     - `too_many_waiters`: Too many requests are waiting for tasks, results or digests. Use fewer at the same time.
     *     - `too_many_requests`: The client uses its share of the node's connections, streams or memory for bodies, or the cluster is overloaded or almost out of disk space. Use less at the same time, or try again later.
     *     - `no_leader`: The cluster has no leader at the moment. Nothing was written; try again.
     *     - `shutting_down`: The node is shutting down. Nothing was written; try another node.
     *     - `index_not_reached`: The node did not reach the log index in time. Try again later, or ask for a lower index.
     *     - `too_many_connections`: The node has too many open connections. Use fewer, or try again later.
     *     - `outcome_unknown`: The write may or may not have taken effect. Repeat it with the same `Idempotency-Key`.
     *     - `disk_full`: A node is short of disk space. New tasks are rejected; workers go on while its reserve lasts.
     *     - `memory_full`: A node is short of memory. New tasks are rejected; leases can still be settled.
     * @enum {string}
     */
    ProblemCode: "malformed_json" | "invalid_argument" | "unknown_field" | "unauthorized" | "forbidden" | "not_found" | "queue_not_found" | "task_not_found" | "lease_not_found" | "node_not_found" | "limit_not_found" | "worker_not_found" | "workflow_not_found" | "schedule_not_found" | "api_key_not_found" | "method_not_allowed" | "not_acceptable" | "request_timeout" | "events_expired" | "body_too_large" | "uri_too_long" | "unsupported_media_type" | "headers_too_large" | "lease_lost" | "wrong_state" | "already_exists" | "not_empty" | "precondition_failed" | "idempotency_mismatch" | "dependency_cycle" | "queue_full" | "quota_exceeded" | "too_many_waiters" | "too_many_requests" | "no_leader" | "shutting_down" | "index_not_reached" | "too_many_connections" | "outcome_unknown" | "disk_full" | "memory_full";
    /** @description A queue with its settings and statistics. */
    QueueDocument: {
        /**
         * Format: int64
         * @description The size of all unfinished tasks in bytes, as `max_bytes` counts it.
         */
        bytes: number;
        /**
         * Format: date-time
         * @description Set if a full disk has ended retentions early. Tasks that finished before this time may be missing. Left out in responses that change the queue.
         */
        complete_since?: string;
        /** @description The number of tasks in each state. */
        counts: Api["StateCounts"];
        /**
         * Format: int64
         * @description The time since the oldest ready task was enqueued, in milliseconds; left out if no task is ready.
         */
        oldest_ready_age_ms?: number;
        /** @description True while the queue is paused, so that none of its tasks are leased. Default: `false`. */
        paused: boolean;
        /** @description The keys for which it is paused. Left out without the permission `read`, and in responses that change the queue. */
        paused_keys?: string[];
        /** @description The name of the queue, as in `/v1/queues/{queue}`. */
        queue: Api["QueueName"];
        /** @description The current throughput. Left out in responses that change an existing queue, because a repeated write returns the first response. */
        rates?: Api["QueueRates"];
        /** @description All settings, including defaults. */
        settings: Api["QueueSettings"];
        /** @description The reason why no ready task is leased. Left out if tasks can be leased or none is ready, and in responses that change the queue. */
        waits_for?: Api["WaitsFor"];
    };
    /**
     * @description Name of a queue: 1 to 80 of the characters `A-Z a-z 0-9 . _ -`, at least one of them not a dot.
     * @example mail
     */
    QueueName: string;
    /** @description The throughput of a queue over the last minute, as measured by the node that answers. */
    QueueRates: {
        /** @description Completed tasks per second. Default: `0.0`. */
        ack_per_second: number;
        /** @description Enqueued tasks per second. Default: `0.0`. */
        enqueue_per_second: number;
    };
    /** @description The settings of a queue. `PUT /v1/queues/{queue}` resets settings that are left out to their defaults, `PATCH /v1/queues/{queue}` keeps them. */
    QueueSettings: {
        /** @description Up to 100 texts that have no effect, such as the owner of the queue. `null` removes one. */
        annotations?: {
            [key: string]: string;
        } | null;
        /** @description The rule by which tasks are assigned to registered workers. Default: `"pull"`. */
        assign?: Api["AssignPolicy"] | null;
        /** @description The queue to which tasks move when they die. They are ready there, with all their attempts. A task stays dead if that queue is missing or full, or if other tasks depend on it. */
        dead_letter_queue?: Api["QueueName"] | null;
        /**
         * Format: int64
         * @description The time for which dead tasks are kept, in milliseconds. By default, they are kept forever.
         */
        dead_retention_ms?: number | null;
        /** @description A text of up to 64 KiB that records what applications have declared. It stays unless a request replaces it, and only a read with `declared=true` returns it. */
        declared?: string | null;
        /** @description Has no effect, because every `rate` is exact. Never part of a response. */
        exact_rate?: boolean | null;
        /** @description Makes keys take turns, regardless of the priority and age of their tasks. Tasks without a key share one turn. Default: `false`. */
        fair?: boolean | null;
        /** @description The maximum number of tasks with the same key that can be leased at a time. The default is 1, so that they run in order. For fair queues, the default is no limit. */
        key_concurrency?: number | null;
        /** @description The maximum rate at which the tasks of each key are leased. By default, there is no limit. */
        key_rate?: Api["Rate"] | null;
        /** @description The duration of a lease, in milliseconds. Default: `30000`. */
        lease_ms?: number | null;
        /** @description The maximum number of failed attempts. After the last one, the task is dead; 0 means no limit. Default: `25`. */
        max_attempts?: number | null;
        /**
         * Format: int64
         * @description The maximum total size of the unfinished tasks, in bytes: payloads, labels, locks and selectors. By default, there is no limit.
         */
        max_bytes?: number | null;
        /** @description The maximum number of tasks that are leased at a time. By default, there is no limit. */
        max_concurrency?: number | null;
        /** @description The maximum number of lost leases: those that expire or end with the session of their worker. After the last one, the task is dead; 0 means no limit. A lost lease is not a failed attempt. Default: `25`. */
        max_lost_leases?: number | null;
        /**
         * Format: int64
         * @description The maximum number of unfinished tasks. By default, there is no limit.
         */
        max_tasks?: number | null;
        /** @description The maximum rate at which tasks are leased. By default, there is no limit. */
        rate?: Api["Rate"] | null;
        /**
         * Format: int64
         * @description The time for which succeeded, cancelled and expired tasks are kept, in milliseconds. Only a full disk ends it earlier. With 0, tasks are deleted at once: a repeated ack or a request for the result returns 404. Default: `3600000`.
         */
        result_retention_ms?: number | null;
        /** @description The backoff of tasks after a failed attempt. */
        retry?: Api["RetryPolicy"] | null;
        /** @description Refuses payloads and signals that are not sealed, and workers without the header `Ferry-Sealing`. It stays when an application stops declaring it. */
        sealed?: boolean | null;
        /**
         * Format: int64
         * @description The maximum duration of an attempt, in milliseconds. After that, the attempt has failed, even if its worker extends the lease. By default, there is no limit.
         */
        time_limit_ms?: number | null;
        /**
         * Format: int64
         * @description The time to live of tasks, in milliseconds, counted from the end of their delay. After that, a task expires unless it has started. By default, there is no limit. A change also reaches the waiting tasks that have none of their own.
         */
        ttl_ms?: number | null;
        /** @description The options of up to 2,000 task types, by name. A change also reaches the tasks that exist. They stay unless a request replaces them. In a `PATCH`, `null` removes one, or all. */
        types?: {
            [key: string]: Api["TaskDefaults"];
        } | null;
    };
    /** @description A rate limit: a token bucket from which each lease takes a token. */
    Rate: {
        /** @description The maximum number of leases at once after an idle period. By default, `per_second` rounded down, but at least 1. */
        burst?: number | null;
        /** @description The maximum number of leases per second. The result of a division, such as 1 / 3600 for one per hour, counts as that exact fraction. */
        per_second: number;
    };
    /** @description A record of a task. */
    RecordDocument: {
        /**
         * Format: date-time
         * @description The time at which it was appended.
         */
        at: string;
        /**
         * Format: int64
         * @description The number of the child that has ended, or of the first one that has started, from 0.
         */
        child?: number | null;
        /**
         * Format: int64
         * @description The number of children that have started. Their numbers and ids are consecutive.
         */
        count?: number | null;
        /** @description A digest of the step's arguments. */
        digest?: string | null;
        /**
         * Format: int64
         * @description The time for which the step has run, in milliseconds.
         */
        duration_ms?: number | null;
        /** @description One line of the error of a dead child. */
        error?: string | null;
        /** @description Its meaning. */
        kind: Api["RecordKind"];
        /** @description The name of the step or signal. An outcome has none. */
        name?: string | null;
        /**
         * Format: int64
         * @description The number of earlier steps with this name; left out if it is 0.
         */
        occurrence?: number | null;
        /** @description True if the result or the error of the child did not fit into the records. */
        omitted?: boolean | null;
        /** @description The state in which the child has ended; left out if it was deleted. */
        state?: Api["TaskState"] | null;
        /**
         * Format: int64
         * @description The number of tasks that count as this one child, if they were started with `summed`.
         */
        summed?: number | null;
        /** @description The id of that child. An import leaves it out, because ids differ between clusters. */
        task?: Api["TaskId"] | null;
        /** @description Any JSON value. In an outcome, the result of the child. */
        value?: unknown;
    };
    /**
     * @description The meaning of a record. Workers append the kinds up to `restart`.
     *
     *     - `result`: A step has returned this value.
     *     - `failure`: A step has failed, and the task went on.
     *     - `sleep`: A sleep has begun.
     *     - `wait`: A wait for a signal has begun.
     *     - `decision`: Such a wait has ended.
     *     - `restart`: The failed children of a step must start again.
     *     - `children`: Children have started.
     *     - `outcome`: A child has ended.
     *     - `signal`: A signal has arrived.
     *     - `other`: A kind that only a later version knows.
     * @enum {string}
     */
    RecordKind: "result" | "failure" | "sleep" | "wait" | "decision" | "restart" | "children" | "outcome" | "signal" | "other";
    /** @description The records of a task. */
    RecordList: {
        /** @description True if the task may keep its lease for its next wait. Its worker then passes the wait to a read, in place of a release. */
        may_stay?: boolean;
        /**
         * Format: int64
         * @description The `after` for the next read with this lease.
         */
        next?: number;
        /**
         * Format: date-time
         * @description The time of the cluster's last change. Later records are not older than this.
         */
        now: string;
        /** @description The runs that a worker has reported, and that have no record: they are running, have failed or were interrupted. Only `GET /v1/tasks/{task}/records` returns them. */
        open_steps?: Api["StepDocument"][];
        /** @description The records, oldest first. */
        records: Api["RecordDocument"][];
    };
    /** @description Returns the task to its place without counting the attempt. */
    ReleaseSettlement: {
        /** @constant */
        action: "release";
        /**
         * Format: int64
         * @description The time until the task is ready again, in milliseconds. Until then, it is `scheduled`. It keeps its key, unless `wake` is set. Default: `0`.
         */
        delay_ms?: number | null;
        /** @description If the lease has ended, releases the task's current one, if its dequeue had `on_loss`. For a task without a lease, the delay replaces its backoff. */
        late?: boolean | null;
        lease: Api["LeaseId"];
        /** @description Ends the lease as if it had expired, so it counts towards `max_lost_leases`. Excludes a delay. */
        lost?: boolean | null;
        /** @description Makes this the wait of a durable step, which also ends when the task has reached a total. With a total, no delay means ten years. Excludes `lost` and `late`. */
        wake?: Api["Wake"] | null;
    };
    /** @description The progress, log and output of an attempt. Each report replaces the progress and the log of the task, unless it has only `output` or `steps`. */
    Report: {
        /** @description The last lines of the log. Only the newest 100 lines and 8 KiB are kept. */
        log?: string[] | null;
        /** @description Chunks to append to the output: JSON values of up to 64 KiB each. Only a live lease appends. */
        output?: unknown[] | null;
        /**
         * Format: int64
         * @description The number of chunks that this lease has emitted before these. The cluster skips those that it has, so a report can be repeated. If some are missing, readers see a gap. Needed with `output`.
         */
        output_offset?: number | null;
        /** @description The origin of each chunk in `output`, for a function with durable steps. */
        output_origins?: Api["ChunkOrigin"][] | null;
        /** @description The progress: any JSON value of up to 1 KiB. */
        progress?: unknown;
        /** @description The runs of durable steps that are in progress or have failed. They replace those of earlier reports. Only the first 16 are kept. */
        steps?: Api["OpenStep"][] | null;
    };
    /** @description The last report of a task's worker. */
    ReportDocument: {
        /**
         * Format: date-time
         * @description The time at which the cluster received the report.
         */
        at: string;
        /**
         * Format: int64
         * @description The number of the attempt that sent the report. It can be an earlier one than the current.
         */
        attempt: number;
        /** @description The last lines of the log. */
        log?: string[];
        /** @description The progress: any JSON value. */
        progress?: unknown;
    };
    /** @description Amounts of resources by name, for example `{"memory_mb": 512}`. You choose the names. */
    Resources: {
        [key: string]: number;
    };
    /** @description The backoff after a nack: `initial_ms * multiplier^(attempt - 1)`, at most `max_ms`, then increased or decreased by a random share of up to `jitter`. */
    RetryPolicy: {
        /**
         * Format: int64
         * @description The backoff after the first attempt, in milliseconds. At most `max_ms`. Default: `1000`.
         */
        initial_ms?: number | null;
        /** @description The largest random change of the backoff, as a fraction of it. Rounded to thousandths. Default: `0.1`. */
        jitter?: number | null;
        /**
         * Format: int64
         * @description The longest backoff before jitter, in milliseconds. Default: `3600000`.
         */
        max_ms?: number | null;
        /** @description The factor by which the backoff grows with each attempt. Rounded to thousandths. Default: `2.0`. */
        multiplier?: number | null;
    };
    /** @description A schedule and its latest firings. */
    ScheduleDocument: {
        /** @description The rule for missed firings. Default: `"outages"`. */
        catch_up: Api["CatchUp"];
        /** @description The cron expression, unless the schedule has an interval. */
        cron?: string;
        /** @description `cron` in English words. Only requests with `details=true` return it. */
        description?: string;
        /**
         * Format: int64
         * @description The interval between firings, in milliseconds.
         */
        every_ms?: number;
        /**
         * Format: int64
         * @description The maximum random delay of each task, in milliseconds. Default: `0`.
         */
        jitter_ms: number;
        /**
         * Format: date-time
         * @description The time of the latest firing that enqueued a task.
         */
        last_at?: string;
        /** @description The latest firing that was skipped. */
        last_skip?: Api["SkippedFiring"];
        /** @description The task that was enqueued at `last_at`. It may no longer be kept. */
        last_task?: Api["TaskId"];
        /**
         * Format: date-time
         * @description The time of the next firing, without the random delay; left out while the schedule is paused.
         */
        next_at?: string;
        /** @description The rule for a firing while the schedule's latest task is unfinished. Default: `"allow"`. */
        overlap: Api["Overlap"];
        /** @description True while the schedule is paused. Firings during a pause count as missed. Default: `false`. */
        paused: boolean;
        /** @description The queue to which tasks are added. */
        queue: Api["QueueName"];
        /** @description Up to 10 firings that enqueued a task, latest first. Only requests with `details=true` return them. */
        runs?: Api["ScheduleRun"][];
        /** @description The name of the schedule, as in `/v1/schedules/{schedule}`. */
        schedule: Api["ScheduleName"];
        /** @description The task that each firing enqueues. */
        task: Api["NewTask"];
        /** @description The IANA time zone of `cron`. */
        timezone?: string;
        /** @description The next five firings, in RFC 3339 with the offset of `timezone`. Only requests with `details=true` return them. */
        upcoming?: string[];
    };
    /** @description A page of schedules, sorted by name. */
    ScheduleList: {
        /** @description The `page_token` of the next page; left out on the last page. */
        next_page_token?: string;
        /** @description Up to `limit` schedules with their latest firings. */
        schedules: Api["ScheduleDocument"][];
    };
    /**
     * @description Name of a schedule: 1 to 80 of the characters `A-Z a-z 0-9 . _ -`, at least one of them not a dot.
     * @example nightly-report
     */
    ScheduleName: string;
    /** @description A firing that enqueued a task. */
    ScheduleRun: {
        /**
         * Format: date-time
         * @description The scheduled time.
         */
        at: string;
        /** @description The state of the task, which outlasts its retention; left out if it was deleted before it ended. */
        state?: Api["TaskState"];
        /** @description The task. It may have been removed since. */
        task: Api["TaskId"];
    };
    /** @description A schedule: the body of `PUT /v1/schedules/{schedule}`. It needs either `cron` or `every_ms`. */
    ScheduleSettings: {
        /** @description The rule for missed firings. By default, `outages`. */
        catch_up?: Api["CatchUp"] | null;
        /** @description A cron expression: minute, hour, day of month, month and day of week, optionally with seconds first. If day of month or day of week begins with `*`, as `*\/2` does, both have to match; otherwise one is enough. `5/15` is stored as `5-59/15`, and `@hourly`, `@daily`, `@midnight`, `@weekly`, `@monthly`, `@yearly` and `@annually` as five fields. */
        cron?: string | null;
        /**
         * Format: int64
         * @description The interval between firings, in milliseconds. The first firing is one interval from now.
         */
        every_ms?: number | null;
        /** @description The maximum random delay of each task, in milliseconds. Default: `0`. */
        jitter_ms?: number | null;
        /** @description The rule for a firing while the schedule's latest task is unfinished. Default: `"allow"`. */
        overlap?: Api["Overlap"] | null;
        /** @description True while the schedule is paused. Firings during a pause count as missed. Default: `false`. */
        paused?: boolean | null;
        /** @description The queue to which tasks are added. */
        queue: Api["QueueName"];
        /** @description The task to enqueue, with up to 64 KiB of payload and without `run_at`, `delay_ms` and `depends_on`. */
        task: Api["NewTask"];
        /** @description The IANA time zone of `cron`, for example `Europe/Berlin`. Default: `"UTC"`. */
        timezone?: string | null;
    };
    /** @description A task after one of its leases was settled, or after an operation of a transaction. */
    Settled: {
        /**
         * Format: int64
         * @description The attempt count after the operation.
         */
        attempt: number;
        /** @description The state after the operation. */
        state: Api["TaskState"];
        /** @description The id of the task that was changed or checked. */
        task: Api["TaskId"];
    };
    /** @description The result of one settlement in a list. */
    SettledItem: {
        /**
         * Format: int64
         * @description The attempt count of the task, if known.
         */
        attempt?: number;
        /** @description After an extend: true if the task was cancelled or has passed its time limit. Its worker must stop. */
        cancelled?: boolean;
        /** @description The kind of problem, if the settlement failed. */
        code?: Api["ProblemCode"];
        /** @description A description of the problem, if the settlement failed. */
        detail?: string;
        /**
         * Format: date-time
         * @description After an extend: the time at which the lease expires.
         */
        expires_at?: string;
        /** @description The id of the lease, from the request. */
        lease: Api["LeaseId"];
        /** @description The current state of the task, if known. */
        state?: Api["TaskState"];
        /** @description The HTTP status that the settlement would have had as a separate request. */
        status: number;
        /** @description The id of the leased task, if known. */
        task?: Api["TaskId"];
    };
    /** @description An ack, nack, extend or release of a lease. */
    Settlement: Api["AckSettlement"] | Api["NackSettlement"] | Api["ExtendSettlement"] | Api["ReleaseSettlement"];
    /** @description The body of `POST /v1/tasks/{task}/signals`. */
    SignalRequest: {
        /** @description The name of the signal. */
        name: string;
        /** @description The unique key of the task. Only the route of a queue takes it, and needs it. */
        unique?: string | null;
        /** @description Any JSON value. */
        value?: unknown;
    };
    /** @description The numbers of tasks that a bulk operation has left alone, by reason. */
    Skipped: {
        /**
         * Format: int64
         * @description Failure tasks and their children. A filter with `type` includes them. Default: `0`.
         */
        failure_tasks: number;
        /**
         * Format: int64
         * @description Tasks whose target the API key may not use. Default: `0`.
         */
        forbidden: number;
        /**
         * Format: int64
         * @description Dead tasks whose failure a handler or a parent has dealt with. See `records`. Default: `0`.
         */
        handled: number;
        /**
         * Format: int64
         * @description Tasks that cannot be copied, because their input came from a workflow. Default: `0`.
         */
        needs_workflow: number;
        /**
         * Format: int64
         * @description Tasks without a record of `from_step`. A plain retry runs that step. Default: `0`.
         */
        no_such_step: number;
        /**
         * Format: int64
         * @description Dead letters whose own queue is full. Default: `0`.
         */
        queue_full: number;
        /**
         * Format: int64
         * @description Tasks whose state does not allow the change, such as leased ones. Default: `0`.
         */
        wrong_state: number;
    };
    /** @description A firing that enqueued no task. */
    SkippedFiring: {
        /**
         * Format: date-time
         * @description The scheduled time.
         */
        at: string;
        /**
         * @description The reason why no task was enqueued.
         * @enum {string}
         */
        reason: "missed" | "overlap" | "queue_full" | "queue_not_found" | "already_exists";
    };
    /** @description The number of tasks in each state. */
    StateCounts: {
        /**
         * Format: int64
         * @description Waiting for the tasks that they depend on. Default: `0`.
         */
        blocked: number;
        /**
         * Format: int64
         * @description Cancelled by a client, or because a task that they depend on failed. Default: `0`.
         */
        cancelled: number;
        /**
         * Format: int64
         * @description Out of attempts, or given up by their worker. Default: `0`.
         */
        dead: number;
        /**
         * Format: int64
         * @description Not leased when their time to live (`ttl_ms`) ended. Default: `0`.
         */
        expired: number;
        /**
         * Format: int64
         * @description Leased to a worker. Default: `0`.
         */
        leased: number;
        /**
         * Format: int64
         * @description Waiting for a worker. Default: `0`.
         */
        ready: number;
        /**
         * Format: int64
         * @description Waiting for their next attempt after a failure. Default: `0`.
         */
        retrying: number;
        /**
         * Format: int64
         * @description Waiting for their `run_at` or `delay_ms`. Default: `0`.
         */
        scheduled: number;
        /**
         * Format: int64
         * @description Completed by a worker, and still kept. Default: `0`.
         */
        succeeded: number;
    };
    /** @description The state of a durable step. */
    StepDocument: {
        /**
         * Format: date-time
         * @description The time at which the cluster has learned this.
         */
        at: string;
        /**
         * Format: int64
         * @description The time for which it had run then, in milliseconds.
         */
        duration_ms?: number;
        /** @description The error of a step that has failed. */
        error?: string;
        /** @description The name of the step. */
        name: string;
        /**
         * Format: int64
         * @description The number of earlier steps with this name; left out if it is 0.
         */
        occurrence?: number;
        /** @description Its state. */
        state: Api["StepState"];
        /**
         * Format: int64
         * @description For a step without a record: the number of attempts since the task has last recorded one.
         */
        tries?: number;
    };
    /**
     * @description The states of a durable step.
     *
     *     - `running`: Its function is running. Workers report this after about half a second.
     *     - `waiting`: A sleep, a wait for a signal, or a call of children has begun.
     *     - `succeeded`: A run has returned, or a wait for a signal has ended.
     *     - `failed`: A run, or one of its tries, has failed.
     *     - `interrupted`: It was running when its lease ended.
     * @enum {string}
     */
    StepState: "running" | "waiting" | "succeeded" | "failed" | "interrupted";
    /** @description The id of a submitted task, and its name within the workflow. */
    SubmittedTask: {
        /** @description The id of the task, as in `/v1/tasks/{task}`. */
        id: Api["TaskId"];
        /** @description The name within the workflow. */
        ref: Api["TaskRef"];
    };
    /** @description The ids of a submitted workflow and its tasks. */
    SubmittedWorkflow: {
        /** @description The id of the workflow, as in `/v1/workflows/{workflow}`. */
        id: Api["WorkflowId"];
        /** @description The ids of the tasks, in the order of the request. */
        tasks: Api["SubmittedTask"][];
    };
    /**
     * @description A change of all tasks that match a filter.
     *
     *     - `cancel`: Cancels unfinished tasks.
     *     - `retry`: Retries dead tasks. They get all their attempts again.
     *     - `run_now`: Makes scheduled and retrying tasks ready.
     *     - `delete`: Deletes tasks that are not leased.
     *     - `set`: Changes the options of waiting and dead tasks.
     *     - `copy`: Enqueues a copy of each succeeded task, whose steps all run again. Needs `since`, `max_age_ms` or `max`, and the permissions `read` and `produce`. With a `state`, also for cancelled and expired tasks.
     *     - `move`: Moves ready, retrying and dead tasks out of the queue of the filter.
     * @enum {string}
     */
    TaskAction: "cancel" | "retry" | "run_now" | "delete" | "set" | "copy" | "move";
    /** @description New options for tasks. Those that are left out do not change. */
    TaskChanges: {
        /**
         * Format: int64
         * @description Like `run_at`, in milliseconds from now.
         */
        delay_ms?: number | null;
        /** @description The maximum number of failed attempts; 0 means no limit. */
        max_attempts?: number | null;
        /** @description The priority, from 0 (lowest) to 9 (highest). */
        priority?: number | null;
        /** @description The backoff after later failures. */
        retry?: Api["RetryPolicy"] | null;
        /**
         * Format: date-time
         * @description The earliest time to run. Dead tasks are then skipped.
         */
        run_at?: string | null;
        /**
         * Format: int64
         * @description The maximum duration of an attempt, in milliseconds.
         */
        time_limit_ms?: number | null;
    };
    /** @description The options that the tasks of a type have, unless their calls set others. */
    TaskDefaults: {
        /** @description The duration of a lease, in milliseconds. */
        lease_ms?: number | null;
        /** @description The maximum number of failed attempts; 0 means no limit. */
        max_attempts?: number | null;
        /** @description The maximum number of lost leases; 0 means no limit. */
        max_lost_leases?: number | null;
        /** @description Enqueues a failure task when a task is cancelled. */
        on_cancel?: boolean | null;
        /** @description Enqueues a failure task when a task dies or expires. */
        on_failure?: boolean | null;
        /** @description The queue to which the type has moved. Its waiting and new tasks follow it. Only for the settings of a queue, and needs `manage` for both. */
        queue?: Api["QueueName"] | null;
        /** @description The backoff after a failed attempt. */
        retry?: Api["RetryPolicy"] | null;
        /**
         * Format: int64
         * @description The maximum duration of an attempt, in milliseconds.
         */
        time_limit_ms?: number | null;
        /**
         * Format: int64
         * @description The time to live, in milliseconds.
         */
        ttl_ms?: number | null;
        /** @description Sets both, for a failure task that undoes the work. */
        undo?: boolean | null;
    };
    /** @description A task. Fields that are not set are left out. */
    TaskDocument: {
        /**
         * Format: int64
         * @description The number of attempts since the task was enqueued or an operator last retried it. Released leases do not count.
         */
        attempt: number;
        /**
         * Format: int64
         * @description The number of children that it has started, including those that ran again; left out if it is 0.
         */
        children?: number;
        /** @description The tasks that this one depends on, including finished ones. */
        depends_on?: Api["TaskId"][];
        /**
         * Format: int64
         * @description The number of its attempts before it came to this dead-letter queue.
         */
        earlier_attempts?: number;
        /**
         * Format: date-time
         * @description The time of the enqueue, or at which the task last started over.
         */
        enqueued_at: string;
        /** @description True if the task existed already and owns the unique key of the request. Only the response to an enqueue has this field. */
        existed?: boolean;
        /** @description The task that has died, expired or been cancelled, if this is a failure task. */
        failed?: Api["FailedTask"];
        /** @description The group of failures of its last error. Only `GET /v1/tasks/{task}` returns it. */
        failure?: Api["FailureId"];
        /**
         * Format: date-time
         * @description The time at which the task ended.
         */
        finished_at?: string;
        /** @description The firing of a schedule that created the task. */
        firing?: Api["FiringDocument"];
        /**
         * Format: date-time
         * @description The time of the enqueue; left out unless the task has started over.
         */
        first_enqueued_at?: string;
        /**
         * Format: date-time
         * @description The start of the first attempt; left out until there is a later one.
         */
        first_started_at?: string;
        /** @description The id, as in `/v1/tasks/{task}`. */
        id: Api["TaskId"];
        /**
         * Format: int64
         * @description The log index of the latest change.
         */
        index: number;
        /** @description The options that the call has not set, each with its origin: `function` for the declaration in the queue's `types`, `producer` for the field `declared`, or `queue`. `handlers` stands for `on_failure`, `on_cancel` and `undo`. A dequeue leaves this out. */
        inherited?: {
            [key: string]: string;
        };
        /** @description The idempotency key for other services. It is unique among clusters, and retries, restores and imports keep it. A task that starts over gets a new one. The response to an enqueue or a change may lack it. */
        job_key?: string;
        /** @description Keeps the task in its queue, even if its type has moved to another. */
        keeps_queue?: boolean;
        /** @description The key that the task shares with other tasks of its queue. */
        key?: string;
        /** @description The labels that the producer gave the task. */
        labels?: Api["Labels"];
        /** @description True if the task is leased, and dead if this attempt fails. */
        last_attempt?: boolean;
        /**
         * Format: int64
         * @description The number of the last chunk of its output; left out without one.
         */
        last_chunk?: number;
        /** @description The error of the last failed attempt: the message of a nack, or the reason why its lease ended. */
        last_error?: string;
        /** @description The current lease. A cancelled task keeps it until its worker has been notified or the lease has expired. */
        lease?: Api["LeaseDocument"];
        /**
         * Format: int64
         * @description The duration of a lease in milliseconds, unless the queue's applies.
         */
        lease_ms?: number;
        /** @description The locks that the task holds while it is leased. */
        locks?: string[];
        /**
         * Format: int64
         * @description The number of attempts whose lease expired or ended with the session of its worker; left out if it is 0. They do not count towards `max_attempts`.
         */
        lost_leases?: number;
        /**
         * Format: int64
         * @description The maximum number of failed attempts, unless the queue's applies.
         */
        max_attempts?: number;
        /**
         * Format: int64
         * @description The maximum number of lost leases, unless the queue's applies.
         */
        max_lost_leases?: number;
        /** @description The queue in which the task has died, if it is in the dead-letter queue of that one. */
        moved_from?: Api["QueueName"];
        /** @description Enqueues a failure task when this task is cancelled, or when its lease ends after that. Until then, its worker can extend the lease and append records. */
        on_cancel?: boolean;
        /** @description The reaction to a dependency that does not succeed; left out if it is `cancel`. */
        on_dependency_failure?: Api["OnDependencyFailure"];
        /** @description Enqueues a failure task in the same queue when this task dies or expires. It has the same payload and labels, the type with `:failed` appended, and the field `failed`. */
        on_failure?: boolean;
        /** @description The task that has started this one as its child. */
        parent?: Api["TaskId"];
        /** @description The payload, if it is JSON. */
        payload?: unknown;
        /** @description The payload in base64, if it is not JSON. */
        payload_base64?: string;
        /** @description The priority, from 0 (lowest) to 9 (highest). */
        priority: number;
        /** @description The name of its queue. */
        queue: Api["QueueName"];
        /**
         * Format: int64
         * @description The number of its records; left out if it is 0.
         */
        records?: number;
        /** @description The name of the task within its workflow. */
        ref?: Api["TaskRef"];
        /** @description The last progress and log that a worker has reported. */
        report?: Api["ReportDocument"];
        /** @description The resources that the task uses while it is leased. */
        resources?: Api["Resources"];
        /** @description The result that the worker returned with its ack: any JSON value. */
        result?: unknown;
        /** @description The backoff after a nack, unless the queue's applies. */
        retry?: Api["RetryPolicy"];
        /**
         * Format: date-time
         * @description The time from which the task may run, including its backoff; left out if it is `enqueued_at`.
         */
        run_at?: string;
        /** @description The labels that a worker must have to run the task. */
        selector?: Api["Labels"];
        /** @description The dead task for whose retry its workflow waits, once no other task of that can run. `last_error` is then the error of that task. Only `result` and `watch` return it. */
        stalled_by?: Api["TaskId"];
        /**
         * Format: date-time
         * @description The start of the latest attempt.
         */
        started_at?: string;
        /** @description The current state. */
        state: Api["TaskState"];
        /**
         * Format: int64
         * @description The maximum duration of an attempt in milliseconds, unless the queue's applies.
         */
        time_limit_ms?: number;
        /** @description The W3C trace context of the enqueue. */
        traceparent?: string;
        /**
         * Format: int64
         * @description The time to live, in milliseconds, counted from the end of the delay.
         */
        ttl_ms?: number;
        /** @description The type that the producer gave the task. */
        type?: string;
        /** @description True if its failure task undoes its work, so that a retry must discard its records. */
        undo?: boolean;
        /**
         * Format: int64
         * @description The number of those that have not ended; left out if it is 0. The children of a request with `summed` end together.
         */
        unfinished_children?: number;
        /** @description The key that prevents the task from being enqueued twice. */
        unique?: Api["Unique"];
        /** @description The event at which the task gives up its unique key earlier. */
        unique_ends?: Api["UniqueEnd"];
        /** @description The reason why the task is not leased. Only `GET /v1/tasks/{task}` returns it. */
        waits_for?: Api["WaitsFor"];
        /** @description Set while it waits in a durable step. */
        wake?: Api["Wake"];
        /** @description The options of its type that do not apply to this task: `max_attempts`, `max_lost_leases`, `retry`, `lease_ms`, `time_limit_ms`, `ttl_ms` or `handlers`. Those of the queue apply instead. */
        without?: string[];
        /** @description The id of the workflow, if the task belongs to one. */
        workflow?: Api["WorkflowId"];
    };
    /** @description A filter for tasks. A task must match all given fields. */
    TaskFilter: {
        /** @description Only tasks whose last error contains this text. */
        error?: string | null;
        /** @description Only tasks whose last error belongs to this group of `GET /v1/failures`. */
        failure?: Api["FailureId"] | null;
        /** @description Only tasks with this key. */
        key?: string | null;
        /** @description Only tasks with all of these labels. */
        labels?: Api["Labels"] | null;
        /**
         * Format: int64
         * @description Only tasks that have been in their state for at most this time, in milliseconds.
         */
        max_age_ms?: number | null;
        /**
         * Format: int64
         * @description Only tasks that have been in their state for at least this time, in milliseconds.
         */
        min_age_ms?: number | null;
        /** @description Only the children of this task. */
        parent?: Api["TaskId"] | null;
        /** @description Only tasks of this queue. */
        queue?: Api["QueueName"] | null;
        /**
         * Format: date-time
         * @description Only tasks that entered their state at this time or later.
         */
        since?: string | null;
        /** @description Only tasks in this state. */
        state?: Api["TaskState"] | null;
        /** @description Only tasks of this type. */
        type?: string | null;
        /** @description Only the task that owns this unique key. Needs `queue`. */
        unique?: string | null;
        /**
         * Format: date-time
         * @description Only tasks that entered their state before this time.
         */
        until?: string | null;
        /** @description Only tasks that wait for this in a durable step. */
        waits_for?: Api["Awaited"] | null;
        /** @description Only tasks that this worker has leased. */
        worker?: Api["WorkerName"] | null;
    };
    /**
     * @description Id of a task. Treat it as opaque.
     * @example t42
     */
    TaskId: string;
    /** @description A page of tasks. */
    TaskList: {
        /**
         * Format: date-time
         * @description Set if a full disk has ended retentions early. Tasks that finished before this time may be missing.
         */
        complete_since?: string;
        /** @description The number of matching tasks in each state; left out without `counts=true`. */
        counts?: Api["StateCounts"];
        /** @description The `page_token` of the next page; left out on the last page. */
        next_page_token?: string;
        /** @description The states whose counts are lower bounds, because a request counts only up to 1,000 tasks of each state, and examines a bounded number of others. */
        partly_counted?: Api["TaskState"][];
        /**
         * Format: int64
         * @description The number of payloads that this request has searched; left out without a search.
         */
        payloads_searched?: number;
        /** @description True if the query searches payloads or errors, and cannot read those of a sealed queue. */
        skips_sealed?: boolean;
        /** @description The tasks with their payloads. There can be fewer than `limit` although more pages follow, if the payloads are large or the query searches payloads, errors or the archive. */
        tasks: Api["TaskDocument"][];
    };
    /**
     * @description Name of a task within its workflow: 1 to 80 of the characters `A-Z a-z 0-9 . _ -`, at least one of them not a dot.
     * @example resize
     */
    TaskRef: string;
    /**
     * @description The stage of a task between its enqueue and its deletion.
     *
     *     - `scheduled`: Waits for its `run_at`, or for the end of its `delay_ms`.
     *     - `blocked`: Waits for the tasks that it depends on.
     *     - `ready`: Waits for a worker.
     *     - `leased`: Leased to a worker, which runs it.
     *     - `retrying`: Waits for its next attempt after a failure.
     *     - `succeeded`: Completed by a worker. The queue setting `result_retention_ms` limits the time for which it is kept.
     *     - `dead`: Out of attempts, or given up by its worker. An operator can retry it.
     *     - `cancelled`: Cancelled by a client, or because a task that it depends on failed.
     *     - `expired`: Its time to live (`ttl_ms`) ended, and it was not leased.
     * @enum {string}
     */
    TaskState: "scheduled" | "blocked" | "ready" | "leased" | "retrying" | "succeeded" | "dead" | "cancelled" | "expired";
    /** @description A key that only one task of a queue can own at a time. By default, other tasks with the same key are rejected meanwhile. */
    Unique: {
        /** @description The key. Tasks in different queues can own the same key. */
        key: string;
        /**
         * Format: int64
         * @description With `replace`: the maximum time by which the task can be postponed, in milliseconds, counted from its first enqueue.
         */
        max_delay_ms?: number | null;
        /** @description The reaction of an enqueue if another task owns the key. Default: `"reject"`. */
        on_conflict?: Api["OnConflict"] | null;
        /** @description The end of the ownership. `done`: the task owns the key until it has succeeded, expired or been cancelled; a dead task still owns it. An integer: the task owns the key for this time after its enqueue, in milliseconds. Default: `"done"`. */
        until?: "done" | number | null;
    };
    /**
     * @description An event at which a task gives up its unique key for good, if `unique.until` has not ended it.
     *
     *     - `start`: Its first lease, so that one more task can wait while it runs.
     *     - `death`: Its death, so that a dead task blocks no new one.
     * @enum {string}
     */
    UniqueEnd: "start" | "death";
    /**
     * @description A rule that keeps a task from being leased.
     *
     *     - `time`: Its delay or backoff has not ended.
     *     - `dependencies`: It depends on tasks that have not ended.
     *     - `paused`: The queue is paused.
     *     - `concurrency`: The queue has reached its `max_concurrency`.
     *     - `rate`: The queue has reached its `rate`, or the key in `name` its `key_rate`.
     *     - `limit`: A limit of `/v1/limits` is reached.
     *     - `key`: A task with the same key is not done.
     *     - `lock`: Another task holds a lock.
     *     - `order`: Other tasks come first.
     *     - `worker`: No worker takes tasks from the queue, or none has the required labels and resources.
     * @enum {string}
     */
    WaitReason: "time" | "dependencies" | "paused" | "concurrency" | "rate" | "limit" | "key" | "lock" | "order" | "worker";
    /** @description The first rule that keeps a task from being leased. */
    WaitsFor: {
        /** @description The reason as a sentence. */
        message: string;
        /** @description The name of the lock, the limit or the key. */
        name?: string;
        /** @description The rule. */
        reason: Api["WaitReason"];
        /** @description The task that has to end or run first. */
        task?: Api["TaskId"];
        /**
         * Format: date-time
         * @description The time at which the task can be leased.
         */
        until?: string;
    };
    /** @description The totals at which a waiting task becomes ready before its time. A sleep has neither. */
    Wake: {
        /** @description The number of outcomes, including those that the task has already. */
        outcomes?: number | null;
        /** @description True if a step waits for its next try. The task then keeps its key. */
        retry?: boolean | null;
        /** @description The number of signals, including those that the task has already. */
        signals?: number | null;
    };
    /** @description An event of `GET /v1/tasks/{task}/watch`. It has one of `task`, `step`, `chunk`, `gap` and `removed`. Skip events without any of them. */
    WatchEvent: {
        /** @description The next chunk of its output. */
        chunk?: Api["Chunk"];
        /** @description True in the last event: the task has finished, or has `stalled_by`. If a stream ends without it, continue on any node. */
        end?: boolean;
        /** @description The next chunks are lost. */
        gap?: Api["Gap"];
        /** @description True if the task was removed before its end could be sent. */
        removed?: boolean;
        /** @description A durable step has begun or ended. */
        step?: Api["StepDocument"];
        /** @description The task at the start of the stream, and after changes of its state, report or children. Changes in quick succession can share an event. Only the first one of a stream has the payload. */
        task?: Api["TaskDocument"];
    };
    /** @description A worker with its session and load. If it is not registered, only `worker`, `queues`, `draining`, `load`, `oldest_lease_at` and `leases` have a meaning. */
    WorkerDocument: {
        /** @description True if the worker gets no new tasks until it resumes or registers again. */
        draining: boolean;
        /** @description The labels by which tasks select their worker. */
        labels: Api["Labels"];
        /** @description The current leases. Only `GET /v1/workers/{worker}` returns them. */
        leases?: Api["WorkerLease"][];
        /** @description The slots and resources in use. */
        load: Api["WorkerLoad"];
        /**
         * Format: date-time
         * @description The start of its oldest lease; left out if it has none.
         */
        oldest_lease_at?: string;
        /** @description The queues from which tasks are assigned to the worker; if it is not registered, those of its latest long poll. */
        queues: Api["QueueName"][];
        /** @description False if the worker dequeues tasks without being registered. Default: `false`. */
        registered: boolean;
        /** @description The resources that the worker has for its tasks. */
        resources: Api["Resources"];
        /**
         * Format: int64
         * @description The number of the session. Later sessions have larger numbers, across all workers.
         */
        session: number;
        /**
         * Format: int64
         * @description The time without a heartbeat after which the session ends, in milliseconds.
         */
        session_ms: number;
        /**
         * Format: int64
         * @description The maximum number of tasks that the worker runs at a time.
         */
        slots: number;
        /** @description The name of the worker, as in `/v1/workers/{worker}`. */
        worker: Api["WorkerName"];
    };
    /** @description A task that a worker has leased. */
    WorkerLease: {
        /** @description The id with which the lease is settled. */
        lease: Api["LeaseId"];
        /** @description The queue of the task. */
        queue: Api["QueueName"];
        /**
         * Format: date-time
         * @description The start of the lease.
         */
        started_at?: string;
        /** @description The id of the leased task. */
        task: Api["TaskId"];
        /** @description The type that the producer gave the task. */
        type?: string;
    };
    /** @description A page of workers, sorted by name. */
    WorkerList: {
        /** @description The `page_token` of the next page; left out on the last page. */
        next_page_token?: string;
        /** @description Up to `limit` workers, without their leases. */
        workers: Api["WorkerDocument"][];
    };
    /** @description The slots and resources that a worker's leases use. */
    WorkerLoad: {
        /** @description The sum of the resources that the leased tasks use, by name. */
        resources: Api["Resources"];
        /**
         * Format: int64
         * @description The number of leases. Each uses one slot, or waits for one.
         */
        slots: number;
    };
    /**
     * @description Name of a worker: 1 to 128 of the characters `A-Z a-z 0-9 . _ -`, at least one of them not a dot.
     * @example worker-1
     */
    WorkerName: string;
    /** @description The registration of a worker: the body of `PUT /v1/workers/{worker}`. It may be left out. */
    WorkerSettings: {
        /** @description The labels by which tasks select their worker. */
        labels?: Api["Labels"] | null;
        /** @description A random text of up to 64 bytes that all workers of one process share. The process then gets no suspect beside another task that has lost a lease. */
        process?: string | null;
        /** @description The queues from which tasks are assigned to the worker, without duplicates. The worker can dequeue from any queue. */
        queues?: Api["QueueName"][] | null;
        /** @description The resources that the worker has for its tasks. */
        resources?: Api["Resources"] | null;
        /** @description The time without a heartbeat after which the session ends, in milliseconds. Default: `10000`. */
        session_ms?: number | null;
        /** @description The maximum number of tasks that the worker runs at a time. Default: `1`. */
        slots?: number | null;
    };
    /** @description A workflow with a page of its tasks. */
    WorkflowDocument: {
        /** @description The workflow's tasks and their dependencies, one page at a time. */
        graph: Api["WorkflowGraph"];
        /** @description The id of the workflow, as in `/v1/workflows/{workflow}`. */
        id: Api["WorkflowId"];
        /** @description True if the submission had `keep_results`, or dependencies among its tasks. Left out otherwise. */
        keep_results?: boolean;
        /** @description The name from the submission. */
        name?: string;
        /** @description The `page_token` of the next page of the graph; left out on the last page. */
        next_page_token?: string;
        /** @description The failure task from the submission. */
        on_failure?: Api["FailureTask"];
        /** @description The number of tasks that have ended, and of tasks in each state. */
        progress: Api["WorkflowProgress"];
        /** @description True if a running workflow with `wait_for_retry` has dead tasks, and all its unfinished tasks are blocked. Left out otherwise. */
        stalled?: boolean;
        /** @description The state of the workflow as a whole. */
        state: Api["WorkflowState"];
        /**
         * Format: date-time
         * @description The time of the submission.
         */
        submitted_at: string;
        /** @description True if the submission had `wait_for_retry`. Left out otherwise. */
        wait_for_retry?: boolean;
    };
    /** @description The tasks of a workflow that are still kept, with their dependencies. */
    WorkflowGraph: {
        /** @description The tasks, in the order of the submission. */
        tasks: Api["GraphTask"][];
    };
    /**
     * @description Id of a workflow. Treat it as opaque.
     * @example w42
     */
    WorkflowId: string;
    /** @description The progress of a workflow. Tasks that are no longer kept are included. */
    WorkflowProgress: {
        /** @description The number of all other tasks by state. */
        counts: Api["StateCounts"];
        /**
         * Format: int64
         * @description The number of tasks that have ended or were removed.
         */
        finished: number;
        /**
         * Format: int64
         * @description The number of tasks that were purged, or deleted with their queue, before they ended.
         */
        removed: number;
        /**
         * Format: int64
         * @description The number of tasks that were submitted.
         */
        total: number;
    };
    /** @description Tasks that depend on each other. Either all of them are enqueued or none. Together they may have up to 100,000 dependencies. */
    WorkflowRequest: {
        /** @description Keeps succeeded, cancelled and expired tasks while any task is unfinished or dead. Their retention begins after that. Always true if tasks of the workflow depend on each other. */
        keep_results?: boolean | null;
        /** @description A name for people to read, of up to 256 bytes. It need not be unique. */
        name?: string | null;
        /** @description A task to enqueue if the workflow fails. */
        on_failure?: Api["FailureTask"] | null;
        /** @description The tasks. Their ids increase in this order. */
        tasks: Api["WorkflowTask"][];
        /** @description Leaves the dependants of a dead task blocked, so that the workflow continues after a retry. */
        wait_for_retry?: boolean | null;
    };
    /** @description The outcome of a task in a workflow. */
    WorkflowResult: {
        /** @description The id of the task, as in `/v1/tasks/{task}`. */
        id: Api["TaskId"];
        /** @description The error of the last failed attempt, unless the task has succeeded. */
        last_error?: string;
        /** @description The name within the workflow. */
        ref: Api["TaskRef"];
        /** @description The result, if the task has succeeded and its ack had one. */
        result?: unknown;
        /** @description The current state of the task. */
        state: Api["TaskState"];
    };
    /** @description A page of the outcomes of tasks in a workflow. It has fewer than `limit` items if their results and errors exceed 4 MiB. */
    WorkflowResults: {
        /** @description The `page_token` of the next page; left out on the last page. */
        next_page_token?: string;
        /** @description The outcomes, in the order of the submission. Deleted tasks are left out. */
        results: Api["WorkflowResult"][];
    };
    /**
     * @description The state of a workflow, which follows from the states of its tasks.
     *
     *     - `running`: Some tasks have not ended.
     *     - `succeeded`: All tasks have succeeded.
     *     - `failed`: All tasks have ended, and some have not succeeded.
     *     - `cancelled`: The workflow was cancelled, and all tasks have ended.
     * @enum {string}
     */
    WorkflowState: "running" | "succeeded" | "failed" | "cancelled";
    /** @description A task of a workflow: a new task with its queue and a name. */
    WorkflowTask: {
        /** @description The options that the producer's code declares for the type. They apply while the queue does not declare the type, unless the task has its own. */
        declared?: Api["TaskDefaults"] | null;
        /**
         * Format: int64
         * @description The time to wait before the task may run, in milliseconds. Default: `0`.
         */
        delay_ms?: number | null;
        /** @description The tasks that this one waits for: by `ref`, or by id if they are outside the workflow. */
        depends_on?: string[] | null;
        /** @description Keeps the task in its queue, even if its type has moved to another. */
        keeps_queue?: boolean | null;
        /** @description A name that tasks of a queue can share. By default, tasks with the same key run one at a time and in order. In a fair queue, keys take turns instead. */
        key?: string | null;
        /** @description Names and values of your choice. A redrive can select dead tasks by them. */
        labels?: Api["Labels"] | null;
        /** @description The duration of a lease, in milliseconds. Defaults to the queue's setting. */
        lease_ms?: number | null;
        /** @description Names of locks that the task holds while it is leased. Only one task can hold a lock at a time, across all queues. Use few combinations of queue, type and requirements for one lock: beyond 1,000 of them, dequeues become slower. */
        locks?: string[] | null;
        /** @description The maximum number of failed attempts. After the last one, the task is dead; 0 means no limit. Defaults to the queue's setting. */
        max_attempts?: number | null;
        /** @description The maximum number of lost leases: those that expire or end with the session of their worker. After the last one, the task is dead; 0 means no limit. Defaults to the queue's setting. */
        max_lost_leases?: number | null;
        /** @description Enqueues a failure task when this task is cancelled, or when its lease ends after that. Until then, its worker can extend the lease and append records. */
        on_cancel?: boolean | null;
        /** @description The reaction to a dependency that does not succeed. Default: `"cancel"`. */
        on_dependency_failure?: Api["OnDependencyFailure"] | null;
        /** @description Enqueues a failure task in the same queue when this task dies or expires. It has the same payload and labels, the type with `:failed` appended, and the field `failed`. */
        on_failure?: boolean | null;
        /** @description The payload: any JSON value of up to 1 MiB. */
        payload?: unknown;
        /** @description A binary payload of up to 1 MiB, in base64 with padding. */
        payload_base64?: string | null;
        /** @description The priority, from 0 (lowest) to 9 (highest). Default: `4`. */
        priority?: number | null;
        /** @description The queue to which the task is added. */
        queue: Api["QueueName"];
        /** @description The name, unique within the workflow. Other tasks use it in their `depends_on`. */
        ref: Api["TaskRef"];
        /** @description The resources that the task uses while it is leased. Only registered workers with enough free resources get the task. Use few different combinations of `resources` and `selector`: to find a task for a worker, Ferry checks at most 1,000 of them. */
        resources?: Api["Resources"] | null;
        /** @description The backoff after a nack. Defaults to the queue's setting. */
        retry?: Api["RetryPolicy"] | null;
        /**
         * Format: date-time
         * @description The earliest time to run the task, at most ten years ahead. Cannot be combined with `delay_ms`.
         */
        run_at?: string | null;
        /** @description The labels that a worker must have to run the task. */
        selector?: Api["Labels"] | null;
        /**
         * Format: int64
         * @description The maximum duration of an attempt, in milliseconds. After that, the attempt has failed, even if its worker extends the lease. Defaults to the queue's setting.
         */
        time_limit_ms?: number | null;
        /**
         * Format: int64
         * @description The time to live, in milliseconds, counted from the end of the delay. After that, the task expires unless it has started. Defaults to the queue's setting.
         */
        ttl_ms?: number | null;
        /** @description A name for this kind of task, for filters and limits. */
        type?: string | null;
        /** @description Sets `on_failure` and `on_cancel` for a failure task that undoes the work of this task. A dead task then cannot be moved, its retry must discard its records, and its children are cancelled. */
        undo?: boolean | null;
        /** @description A key that prevents the task from being enqueued twice. */
        unique?: Api["Unique"] | null;
        /** @description The event at which the task gives up its unique key earlier. */
        unique_ends?: Api["UniqueEnd"] | null;
        /** @description The options of its type that do not apply to this task: `max_attempts`, `max_lost_leases`, `retry`, `lease_ms`, `time_limit_ms`, `ttl_ms` or `handlers`. Those of the queue apply instead. */
        without?: string[] | null;
    };
    /** @description The response to one of several combined writes. */
    WriteResult: {
        /** @description The response body, or the problem if the write was rejected. A task that existed already is returned without its payload and result. */
        body: unknown;
        /** @description True if this is the stored response to an earlier write with the same idempotency key. */
        replayed?: boolean;
        /** @description The HTTP status of the write. */
        status: number;
    };
    /** @description The response to `POST /v1/writes`. */
    WritesResponse: {
        /** @description The result of each write, in the order of the request. */
        results: Api["WriteResult"][];
    };
}
