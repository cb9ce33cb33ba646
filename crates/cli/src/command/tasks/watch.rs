//! Follows a task until its end.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};

use clap::Args;
use ferry_api::{
    Chunk, StepDocument, TaskDocument, TaskState, WatchEvent, error_summary, escape_line,
    escape_lines,
};
use ferry_client::Client;
use ferry_types::TaskId;

use crate::arguments::Global;
use crate::failure::Failure;
use crate::payload::shown;

#[derive(Debug, Args)]
pub(super) struct Watch {
    /// Task id
    task: TaskId,
    /// Leave out the chunks of output up to this number
    #[arg(long, value_name = "N")]
    after: Option<u64>,
}

/// Prints the output of a task to stdout, and everything else to stderr.
#[derive(Default)]
struct Printer {
    /// True while the last line of the output has no line break.
    is_in_line: bool,
    /// The latest try of each part of the output.
    tries: BTreeMap<String, String>,
    /// The last descriptions of the state, the progress and the children.
    known: [String; 3],
}

impl Watch {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let mut watch = client.watch(self.task).after(self.after.unwrap_or(0).to_string());
        let (mut printer, mut last) = (Printer::default(), None);
        // The events before the first state are of the past, so their outdated chunks can be left out.
        let mut past = Some(Vec::new());
        while let Some(json) = watch.next_json().await? {
            let event: WatchEvent =
                ferry_api::read_response(json.get().as_bytes()).unwrap_or_default();
            if global.output().json {
                global.output().document(&json)?;
            } else if let Some(events) = &mut past {
                events.push(event.clone());
                if event.task.is_some() || event.end {
                    printer.print_latest(&past.take().unwrap_or_default())?;
                }
            } else {
                printer.print(&event)?;
            }
            last = if event.removed { None } else { event.task.or(last) };
        }
        match last {
            Some(task) if task.state == TaskState::Succeeded => Ok(()),
            Some(task) => Err(Failure::new(match task.stalled_by {
                Some(dead) => format!("{} is stalled: retry the dead task {dead}", task.id),
                None => format!("{} is {}", task.id, task.state),
            })),
            None => Err(Failure::new(format!("{} was removed", self.task))),
        }
    }
}

impl Printer {
    fn print_latest(&mut self, events: &[WatchEvent]) -> io::Result<()> {
        let chunks = events.iter().filter_map(|it| it.chunk.as_ref());
        let latest: BTreeMap<_, _> = chunks.map(|it| (&it.part, &it.try_id)).collect();
        let is_latest = |it: &Chunk| latest[&it.part] == &it.try_id;
        let mut shown = events.iter().filter(|it| it.chunk.as_ref().is_none_or(is_latest));
        shown.try_for_each(|event| self.print(event))
    }

    fn print(&mut self, event: &WatchEvent) -> io::Result<()> {
        if let Some(chunk) = &event.chunk {
            self.chunk(chunk)?;
        }
        let gap = event.gap.map(|gap| format!("chunks {} to {} were dropped", gap.first, gap.last));
        let mut notes = Vec::from_iter(gap.into_iter().chain(event.step.as_ref().map(step)));
        for (known, text) in
            self.known.iter_mut().zip(event.task.as_deref().map(task).unwrap_or_default())
        {
            if !text.is_empty() && *known != text {
                known.clone_from(&text);
                notes.push(text);
            }
        }
        // The end comes last.
        notes.reverse();
        notes.iter().try_for_each(|note| self.note(note))
    }

    fn chunk(&mut self, chunk: &Chunk) -> io::Result<()> {
        let earlier = self.tries.insert(chunk.part.clone(), chunk.try_id.clone());
        if earlier.is_some_and(|it| it != chunk.try_id) {
            let subject = chunk.step.as_ref().map_or("the task".into(), |it| format!("step {it}"));
            self.note(&format!("{subject} starts again, which outdates its earlier output"))?;
        }
        let json = chunk.value.get();
        let text = serde_json::from_str(json).unwrap_or_else(|_| shown(&chunk.value) + "\n");
        self.is_in_line = text.chars().last().map_or(self.is_in_line, |last| last != '\n');
        let mut stdout = io::stdout().lock();
        stdout.write_all(escape_lines(&text).as_bytes())?;
        stdout.flush()
    }

    fn note(&mut self, text: &str) -> io::Result<()> {
        let begins_line = std::mem::take(&mut self.is_in_line) && io::stdout().is_terminal();
        writeln!(io::stderr(), "{}[{}]", if begins_line { "\n" } else { "" }, escape_line(text))
    }
}

fn step(step: &StepDocument) -> String {
    let error = step.error.as_deref().map(|error| format!(": {}", error_summary(error)));
    format!("step {} {}{}", step.name, <&str>::from(step.state), error.unwrap_or_default())
}

fn task(task: &TaskDocument) -> [String; 3] {
    let has_failed =
        matches!(task.state, TaskState::Retrying | TaskState::Dead) || task.stalled_by.is_some();
    let error = task.last_error.as_deref().filter(|_| has_failed).map(error_summary);
    let detail = task.result.as_deref().map(shown).or(error).map(|it| format!(": {it}"));
    let attempt = Some(task.attempt).filter(|it| *it > 1).map(|it| format!(" in attempt {it}"));
    let state = match (task.stalled_by, task.wake) {
        (Some(dead), _) => format!("stalled by {dead}"),
        (None, Some(_)) => "waiting".into(),
        (None, None) => task.state.to_string(),
    };
    let progress = task.report.as_ref().and_then(|it| it.progress.as_ref());
    let ended = task.children - task.unfinished_children;
    [
        Some(format!("{state}{}{}", attempt.unwrap_or_default(), detail.unwrap_or_default())),
        progress.map(|it| format!("progress {}", shown(it))),
        (task.children > 0).then(|| format!("{ended} of {} children have ended", task.children)),
    ]
    .map(Option::unwrap_or_default)
}
