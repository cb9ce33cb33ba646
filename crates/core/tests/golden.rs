//! Checks that stored encodings stay readable. `tests/golden` contains encoded examples of all
//! commands, replies, rejections and rows, one per line.
//!
//! `FERRY_BLESS=1` adds missing lines and never changes existing ones. If an encoding differs, the
//! format is broken: give the field a new tag.

mod samples;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bytes::Bytes;
use ferry_core::command::{
    Action, ChangeTasks, DeadLetter, DeadTask, Dequeue, DigestAt, Fire, Import, ImportedTask, Load,
    Nack, PutQueue, RecordBackup, Settle, Settlement, SubmitWorkflow, TableLimits, TaskFilter,
    TaskIdentity, WorkflowOptions, WorkflowTask,
};
use ferry_core::rejection::{Deferred, TableFull};
use ferry_core::reply::{NumberedReplies, Refused, WorkflowView};
use ferry_core::row::{
    CountersRow, FailureRow, IdempotencyRow, OldKeyRules, OlderOffset, PastLeases, QueueRow,
    ReleasedLockRow, ReplyKind, Run, ScheduleRow, StoredReply, TaskRow, TimeOffset, WaitRow,
    WorkflowRow,
};
use ferry_core::{Command, Entry, FORMAT_LEVELS, Feature, Proposal, Rejection, Reply, StateName};
use prost::Message;
use samples::{
    api_keys, commands, order, rejections, replies, rows, schedule, tick, workers, workflows,
};

const FILES: [&str; 4] = ["commands", "replies", "rejections", "rows"];

/// Golden lines by name, and the names that were compared.
struct Golden {
    lines: BTreeMap<String, String>,
    checked: BTreeSet<String>,
}

impl Golden {
    fn read() -> Self {
        let mut lines = BTreeMap::new();
        for file in FILES {
            let text = std::fs::read_to_string(path(file)).expect("golden files are readable");
            let parsed = text
                .lines()
                .map(|line| line.split_once(':').expect("lines have the form `name: hex`"));
            lines.extend(parsed.map(|(name, hex)| (name.to_owned(), hex.trim().to_owned())));
        }
        Self { lines, checked: BTreeSet::new() }
    }

    /// Checks that a message is encoded as in its golden line, and can be decoded again.
    fn check<M: Message + Default + PartialEq>(&mut self, (name, message): (&str, M)) {
        let encoded = hex(&message.encode_to_vec());
        if is_blessing() {
            self.lines.entry(name.into()).or_insert_with(|| encoded.clone());
        }
        let expected = self.lines.get(name).map(String::as_str);
        assert_eq!(Some(encoded.as_str()), expected, "the encoding of {name} has changed");
        let decoded = M::decode(bytes(&encoded).as_slice()).expect("a golden line can be decoded");
        assert!(decoded == message, "{name} decodes to another value");
        self.checked.insert(name.into());
    }

    /// Fails if a line was not compared. With `FERRY_BLESS=1`, first adds new lines to the files.
    fn finish(self) {
        if is_blessing() {
            for file in FILES {
                let lines = self.lines.iter().filter(|(name, _)| file_of(name) == file);
                let text: String = lines.map(|(name, hex)| format!("{name}: {hex}\n")).collect();
                std::fs::write(path(file), text).expect("golden files are writable");
            }
        }
        assert_eq!(
            self.checked,
            self.lines.into_keys().collect::<BTreeSet<_>>(),
            "a golden line has no sample"
        );
    }
}

fn path(file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/{file}.txt"))
}

fn is_blessing() -> bool {
    std::env::var_os("FERRY_BLESS").is_some()
}

/// Returns the golden file that contains a name. Names begin with the kind of message.
fn file_of(name: &str) -> &'static str {
    match name.split('-').next() {
        Some("command" | "entry") => "commands",
        Some("reply") => "replies",
        Some("rejection") => "rejections",
        _ => "rows",
    }
}

#[test]
fn encodings_have_not_changed() {
    let mut golden = Golden::read();
    commands().for_each(|sample| golden.check(sample));
    golden.check(tick());
    golden.check(("entry-level", Entry { level: 7, ..tick().1 }));
    let sha256 = Bytes::from_static(b"0123456789abcdef0123456789abcdef");
    let majority = Some(DigestAt { index: 9, sha256 });
    golden.check(("entry-majority", Entry { majority, ..tick().1 }));
    golden.check(("entry-audit", api_keys::audited()));
    replies().for_each(|sample| golden.check(sample));
    rejections().for_each(|sample| golden.check(sample));
    check_rows(&mut golden);
    check_feature_rows(&mut golden);
    check_time_offset(&mut golden);
    check_bounds(&mut golden);
    check_recovery(&mut golden);
    check_workflow_options(&mut golden);
    check_exact_rates(&mut golden);
    check_numbered_keys(&mut golden);
    check_failure_filter_and_runs(&mut golden);
    samples::moves::commands().into_iter().for_each(|sample| golden.check(sample));
    golden.check(("row-task-moved", samples::moves::task()));
    golden.check(("row-task-spilled", samples::moves::spilled_task()));
    check_combinations(&mut golden);
    check_deploys(&mut golden);
    samples::histories::check(&mut golden);
    samples::endings::commands().for_each(|sample| golden.check(sample));
    samples::endings::check_rows(&mut golden);
    let old_key_rates_from = Some("k".into());
    golden.check(("row-queue-old-key-rates", QueueRow { old_key_rates_from, ..rows().queue }));
    samples::timing::commands().for_each(|sample| golden.check(sample));
    golden.check(("row-queue-retimings", samples::timing::rows().0));
    golden.check(("row-task-yielded", samples::timing::rows().1));
    golden.check(("reply-lease-queue", samples::timing::answers().0));
    golden.check(("reply-swept-denied", samples::timing::answers().1));
    golden.check(("rejection-annotation", samples::timing::answers().2));
    samples::records::check(&mut golden);
    golden.finish();
}

fn check_combinations(golden: &mut Golden) {
    let letter = DeadLetter { from: "q".into(), attempts: 901, last_error: Some("e".into()) };
    let letter = ImportedTask { dead_letter: Some(letter), ..ImportedTask::default() };
    let mut following = ImportedTask::default();
    following.task.task.options.follows_moves = true;
    for (name, task) in [("command-import-letter", letter), ("command-import-moves", following)] {
        let command = Some(Command::Import(Import { tasks: vec![task], ..Import::default() }));
        let proposals = vec![Proposal { command, ..Proposal::default() }];
        golden.check((name, Entry { proposals, ..tick().1 }));
    }
    let past = PastLeases {
        tokens: vec![902],
        payload_token: 903,
        late_token: Some(904),
        ..PastLeases::default()
    };
    let mut task = TaskRow { past_leases: Some(Box::new(past)), ..rows().task };
    task.options.has_moved = true;
    golden.check(("row-task-past-leases", task));
    let kind = ReplyKind::UniqueKey.into();
    golden.check(("row-held-unique-key", IdempotencyRow { kind, ..rows().idempotency }));
    let [second, third, fourth, fifth] =
        [2, 3, 4, 5].map(|ms| Some(OlderOffset { before_ms: 905, ms }));
    golden.check((
        "row-older-offsets",
        TimeOffset { second, third, fourth, fifth, ..TimeOffset::default() },
    ));
}

fn check_deploys(golden: &mut Golden) {
    let action = Some(Action::Nack(Nack { decline_ms: Some(906), ..Nack::default() }));
    let decline =
        Command::Settle(Settle { items: vec![Settlement { action, ..Settlement::default() }] });
    let mut put = Box::<PutQueue>::default();
    put.settings.declared = Some("d".into());
    for (name, command) in
        [("command-decline", decline), ("command-declare", Command::PutQueue(put))]
    {
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        golden.check((name, Entry { proposals, ..tick().1 }));
    }
    let past = PastLeases {
        declined_at_ms: Some(907),
        declined_token: Some(908),
        ..PastLeases::default()
    };
    golden
        .check(("row-task-declined", TaskRow { past_leases: Some(Box::new(past)), ..rows().task }));
}

fn check_rows(golden: &mut Golden) {
    let rows = rows();
    golden.check(("row-counters-level", CountersRow { level: 8, ..rows.counters }));
    golden.check(("row-counters", rows.counters));
    golden.check(("row-queue", rows.queue));
    golden.check(("row-queue-deleted", rows.queue_deleted));
    golden.check(("row-task", rows.task));
    golden.check(("row-idempotency", rows.idempotency));
    golden.check(("row-task-cancelled", rows.task_cancelled));
    golden.check(("row-ended", rows.ended));
    golden.check(("row-task-reported", rows.task_reported));
    golden.check(("row-report", rows.report));
    golden.check(("row-counters-with-events", rows.events.counters));
    golden.check(("row-task-with-history", rows.events.task));
    golden.check(("row-history", rows.events.history));
    golden.check(("row-events", rows.events.events));
    golden.check(("row-leaders", rows.events.leaders));
    golden.check(("row-failure", rows.events.failure.clone()));
    let failure = FailureRow { last_error: "l".into(), ..rows.events.failure };
    golden.check(("row-failure-last-error", failure));
}

fn check_feature_rows(golden: &mut Golden) {
    let rows = order::rows();
    golden.check(("row-counters-turn", rows.counters));
    golden.check(("row-queue-rate-and-keys", rows.queue));
    golden.check(("row-task-key-and-locks", rows.task));
    golden.check(("row-limit", rows.limit));
    golden.check(("row-key-turn", rows.key_turn));

    let rows = workers::rows();
    golden.check(("row-worker", rows.worker));
    golden.check(("row-queue-assign", rows.queue));
    golden.check(("row-task-requirements", rows.task));

    let rows = workflows::rows();
    golden.check(("row-task-workflow", rows.task));
    golden.check(("row-workflow", rows.workflow));
    golden.check(("row-wait", rows.wait));

    let rows = schedule::rows();
    golden.check(("row-counters-schedules", rows.counters));
    golden.check(("row-task-firing", rows.task));
    golden.check(("row-schedule", rows.schedule));
    golden.check(("row-schedule-every", rows.schedule_every));

    let rows = api_keys::rows();
    golden.check(("row-api-key", rows.api_key));
    golden.check(("row-audit", rows.audit));
    golden.check(("row-counters-audit", rows.counters));
    golden.check(("row-worker-owner", rows.worker));
}

fn check_time_offset(golden: &mut Golden) {
    let command = Some(Command::Fire(Fire { only_moves: true, ..Fire::default() }));
    let proposals = vec![Proposal { command, ..Proposal::default() }];
    golden.check(("entry-time-offset", Entry { time_offset_ms: 9, proposals, ..tick().1 }));
    let time_offset =
        Some(TimeOffset { ms: 9, from_ms: 8, earlier_ms: 7, ..TimeOffset::default() });
    golden.check(("row-counters-time-offset", CountersRow { time_offset, ..Default::default() }));
}

fn check_recovery(golden: &mut Golden) {
    let entry = |command| {
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        Entry { proposals, ..tick().1 }
    };
    let task = ImportedTask {
        task: WorkflowTask { queue: "q".into(), after: vec![601], ..WorkflowTask::default() },
        original: TaskIdentity { task: 602, enqueued_at_ms: 603 },
        original_dependencies: vec![TaskIdentity { task: 604, enqueued_at_ms: 605 }],
        dead: Some(DeadTask { attempt: 606, last_error: Some("e".into()) }),
        dead_letter: None,
        failed: None,
        records: Default::default(),
        wake: None,
    };
    let import = Import {
        copies: Vec::new(),
        tasks: vec![task],
        is_workflow: true,
        create_queues: true,
        workflow_options: None,
    };
    golden.check(("command-import", entry(Command::Import(import))));
    let backup = RecordBackup { taken_at_ms: 607 };
    golden.check(("command-record-backup", entry(Command::RecordBackup(backup))));
    let counters = CountersRow { last_backup_ms: 608, ..CountersRow::default() };
    golden.check(("row-counters-backup", counters));
    let mut task = rows().task;
    task.options.imported_from = Some(Box::new(TaskIdentity { task: 609, enqueued_at_ms: 610 }));
    golden.check(("row-task-imported", task));
}

fn check_failure_filter_and_runs(golden: &mut Golden) {
    let filter = TaskFilter { failure: Some(801), ..TaskFilter::default() };
    let command = Command::ChangeTasks(Box::new(ChangeTasks { filter, ..ChangeTasks::default() }));
    let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
    golden.check(("command-change-tasks-failure", Entry { proposals, ..tick().1 }));
    let runs = vec![Run { at_ms: 802, task: 803, state: Some(StateName::Dead.into()) }];
    golden.check(("row-schedule-runs", ScheduleRow { runs, ..schedule::rows().schedule }));
}

fn check_workflow_options(golden: &mut Golden) {
    let entry = |command| {
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        Entry { proposals, ..tick().1 }
    };
    let options = WorkflowOptions {
        name: "n".into(),
        keep_results: true,
        wait_for_retry: true,
        on_failure: None,
    };
    let options = Some(Box::new(options));
    let submit = SubmitWorkflow { options: options.clone(), ..SubmitWorkflow::default() };
    golden.check(("command-submit-workflow-options", entry(Command::SubmitWorkflow(submit))));
    let import = Import { workflow_options: options.clone(), ..Import::default() };
    golden.check(("command-import-workflow-options", entry(Command::Import(import))));
    let view = WorkflowView { options: options.clone(), stalled: true, ..WorkflowView::default() };
    golden.check(("reply-workflow-options", view));

    let rows = workflows::rows();
    golden.check(("row-workflow-options", WorkflowRow { options, ..rows.workflow }));
    golden.check(("row-wait-for-retry", WaitRow { waits_for_retry: true, ..rows.wait }));
    let task = TaskRow { kept_for_workflow: true, kept_from_ms: Some(701), ..rows.task };
    golden.check(("row-task-kept-for-workflow", task));
}

fn check_exact_rates(golden: &mut Golden) {
    for (name, command) in order::exact_rates() {
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        golden.check((name, Entry { proposals, ..tick().1 }));
    }
}

fn check_numbered_keys(golden: &mut Golden) {
    let (numbers, fingerprints, ends) = (vec![0, 601], vec![602, 603], vec![2, 4]);
    let replies = NumberedReplies { numbers, fingerprints, ends, replies: vec![10, 0, 26, 0] };
    golden.check(("reply-numbered", StoredReply { reply: Some(Reply::Numbered(replies)) }));
}

fn check_bounds(golden: &mut Golden) {
    let command = Some(Command::Dequeue(Dequeue { api_key: "a".into(), ..Dequeue::default() }));
    let proposals = vec![Proposal { command, ..Proposal::default() }];
    let entry = Entry { proposals, ..tick().1 };
    golden.check(("command-dequeue-api-key", entry.clone()));
    let limits = TableLimits { table_bytes_max: 501, ..entry.limits };
    golden.check(("entry-table-bytes", Entry { limits, ..entry.clone() }));
    golden.check(("entry-resumes-deadlines", Entry { resumes_deadlines: true, ..entry }));

    let refused = |rejection| Refused { rejection: Some(rejection) };
    golden.check(("rejection-deferred", refused(Rejection::Deferred(Deferred::default()))));
    let full = TableFull { table: "workers".into(), limit: 502 };
    golden.check(("rejection-table-full", refused(Rejection::TableFull(full))));

    let counters = CountersRow {
        deadlines_held: true,
        recent_events_bytes: 503,
        recent_events_from: 504,
        fitting_events_from: 505,
        ..CountersRow::default()
    };
    golden.check(("row-counters-bounds", counters));
    golden
        .check(("row-counters-upgraded", CountersRow { predates_reservations: true, ..counters }));
    let load_before_borrowing = Some(Load { tasks: 917, growth_bytes: 918 });
    golden.check(("row-counters-borrowing", CountersRow { load_before_borrowing, ..counters }));
    let old = OldKeyRules { updated: Some("k".into()), fair: true, key_concurrency: Some(506) };
    let queue = QueueRow { old_key_rules: Some(Box::new(old)), ..rows().queue };
    golden.check(("row-queue-old-key-rules", queue));
    golden.check(("row-released-lock", ReleasedLockRow { lock: "l".into() }));
    golden.check(("row-task-namesake", TaskRow { has_namesake: true, ..rows().task }));
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

fn bytes(hex: &str) -> Vec<u8> {
    let pairs = (0..hex.len() / 2).map(|pair| &hex[2 * pair..2 * pair + 2]);
    pairs.map(|pair| u8::from_str_radix(pair, 16).expect("a golden line is hex")).collect()
}

/// Without its feature, a new command or field would get into the log of a node that cannot read it.
#[test]
fn commands_that_a_release_does_not_know_need_a_higher_level() {
    let golden = Golden::read();
    for release in ferry_pages::Release::since_level(1) {
        let released =
            std::fs::read_to_string(release.file("commands.txt")).expect("it is recorded");
        let mut count = 0;
        for (name, line) in golden.lines.iter().filter(|(name, _)| file_of(name) == "commands") {
            let entry = Entry::decode(bytes(line).as_slice()).expect("the line is valid");
            let commands = entry.proposals.iter().filter_map(|proposal| proposal.command.as_ref());
            let level = commands.filter_map(|command| Some(command.feature()?.level())).max();
            let level = level.max((entry.process != 0).then(|| Feature::Histories.level()));
            let has_lookup = entry.proposals.iter().any(|it| it.lookup.is_some());
            let level = level.max(has_lookup.then(|| Feature::Archive.level()));
            let is_new = !released.lines().any(|released| released == format!("{name}: {line}"));
            let is_right = (level > Some(release.level)) == is_new;
            assert!(is_right || release.level < *FORMAT_LEVELS.start(), "{name}: see its feature");
            assert!(level <= Some(*FORMAT_LEVELS.end()), "{name}: raise FORMAT_LEVELS");
            count += usize::from(!is_new);
        }
        assert_eq!(count, released.lines().count(), "a command of {release:?} has changed");
    }
}
