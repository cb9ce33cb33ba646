use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ferry_api::{
    GraphTask, NewWorkflow, PageQuery, WorkflowGraph, WorkflowProgress, WorkflowResult,
    WorkflowStatus,
};
use ferry_client::Client;
use ferry_types::{WorkflowId, encoding, limits};

use crate::arguments::Global;
use crate::document::{Document, fetch, to_json};
use crate::failure::Failure;
use crate::input::{self, Input, ReadError};
use crate::output::{self, Table};

/// Longer results and errors are shortened in the table. `--json` prints them in full.
const CELL_CHARACTERS_MAX: usize = 200;

/// List, submit and cancel workflows (tasks with dependencies)
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry workflows
  ferry workflows submit build.json
  ferry workflows show w42
  ferry workflows results w42
  ferry workflows cancel w42

The file is the body of POST /v1/workflows:
  {\"tasks\": [{\"ref\": \"fetch\", \"queue\": \"io\", \"payload\": 1},
             {\"ref\": \"parse\", \"queue\": \"cpu\", \"payload\": 2, \"depends_on\": [\"fetch\"]}]}")]
pub(crate) struct Workflows {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List workflows, newest first (default)
    List,
    /// Submit the workflow described in a file, atomically
    Submit {
        /// Path to the file; - reads stdin
        file: PathBuf,
    },
    /// Show the progress of a workflow and its tasks
    Show {
        /// Workflow id
        workflow: WorkflowId,
    },
    /// Show the results and errors of a workflow's tasks
    Results {
        /// Workflow id
        workflow: WorkflowId,
    },
    /// Cancel all unfinished tasks of a workflow
    Cancel {
        /// Workflow id
        workflow: WorkflowId,
    },
}

impl Workflows {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self.action.unwrap_or(Action::List) {
            Action::List => {
                let client = global.client()?;
                let page = |page: &PageQuery| client.workflows(page);
                global.output().show_pages(page, "workflows", "there are no workflows", list).await
            }
            Action::Submit { file } => {
                let request = read(&file)?;
                let submitted =
                    fetch(global.bulk_client().await?.submit_workflow_with_options(&request))
                        .await?;
                global.output().show(&submitted, |submitted| submitted.id.to_string())
            }
            Action::Show { workflow } => {
                let (document, tasks) = complete(&global.client()?, workflow).await?;
                global.output().show(&document, |document| {
                    format!("{}\n{}", progress_line(document), table(&tasks))
                })
            }
            Action::Results { workflow } => {
                let client = global.client()?;
                let page = |page: &PageQuery| client.workflow_results(workflow, page);
                global.output().show_pages(page, "results", "there are no results", results).await
            }
            Action::Cancel { workflow } => {
                let status = fetch(global.bulk_client().await?.cancel_workflow(workflow)).await?;
                global.output().show(&status, progress_line)
            }
        }
    }
}

fn read(file: &Path) -> Result<NewWorkflow, Failure> {
    let Input { name, file, .. } = Input::open(file)?;
    let text = encoding::decode(file).map_err(|error| ReadError::Io(error).failure(&name))?;
    input::json::check_syntax(&text).map_err(|error| error.failure(&name))?;
    let invalid = |error| Failure::new(format!("{name} is not a valid workflow: {error}"));
    ferry_server::offline::parse_workflow(&text).map_err(invalid)
}

/// Fetches a workflow with all pages of its graph.
async fn complete(
    client: &Client,
    workflow: WorkflowId,
) -> Result<(Document<WorkflowStatus>, Vec<Document<GraphTask>>), Failure> {
    let mut query = PageQuery { limit: Some(limits::PAGE_MAX), page_token: None };
    let mut tasks = Vec::new();
    loop {
        let page = fetch(client.workflow(workflow, &query)).await?;
        let graph = page.part::<WorkflowGraph>("graph")?;
        tasks.extend(graph.items("tasks")?);
        query.page_token = page.next_page_token.clone();
        if query.page_token.is_none() {
            let (mut whole, mut graph) = (page.fields(), graph.fields());
            graph.set("tasks", &tasks);
            whole.set("graph", &graph);
            return Ok((Document::parse(to_json(&whole))?, tasks));
        }
    }
}

fn progress_line(status: &Document<WorkflowStatus>) -> String {
    let WorkflowStatus { id, progress, .. } = &**status;
    let WorkflowProgress { total, finished, counts, .. } = progress;
    let succeeded = counts.succeeded;
    let state = state(status);
    let name = status.name.as_deref().map(|name| format!(" ({})", output::escape(name)));
    let name = name.unwrap_or_default();
    let dead = if counts.dead > 0 { format!(", {} dead", counts.dead) } else { String::new() };
    format!("{id}{name} {state}: {finished} of {total} tasks finished, {succeeded} succeeded{dead}")
}

fn state(status: &Document<WorkflowStatus>) -> String {
    if status.stalled { "stalled".into() } else { status.word("state") }
}

fn list(workflows: &[Document<WorkflowStatus>]) -> String {
    let now = output::now();
    let mut headings = vec!["WORKFLOW", "STATE", "AGE", "TASKS", "FINISHED", "RUNNING", "DEAD"];
    let has_names = workflows.iter().any(|workflow| workflow.name.is_some());
    headings.extend(has_names.then_some("NAME"));
    let mut table = Table::new(&headings);
    for workflow in workflows {
        let WorkflowStatus { id, submitted_at, progress, .. } = &**workflow;
        let mut cells = vec![
            id.to_string(),
            state(workflow),
            output::age(now.saturating_since(*submitted_at)),
            progress.total.to_string(),
            progress.finished.to_string(),
            progress.counts.leased.to_string(),
            progress.counts.dead.to_string(),
        ];
        cells.extend(has_names.then(|| workflow.name.clone().unwrap_or_default()));
        table.row(cells);
    }
    table.into_text()
}

fn table(tasks: &[Document<GraphTask>]) -> String {
    let mut table = Table::new(&["REF", "TASK", "QUEUE", "STATE", "ATTEMPT", "DEPENDS ON"]);
    for task in tasks {
        table.row(vec![
            task.task_ref.to_string(),
            task.id.to_string(),
            task.queue.to_string(),
            task.word("state"),
            task.attempt.to_string(),
            task.depends_on.join(","),
        ]);
    }
    table.into_text()
}

fn results(outcomes: &[Document<WorkflowResult>]) -> String {
    let mut table = Table::new(&["REF", "TASK", "STATE", "RESULT OR ERROR"]);
    for outcome in outcomes {
        let result = outcome.result.as_deref().map(crate::payload::shown);
        let error = outcome.last_error.as_deref().map(ferry_api::error_summary);
        let text = result.or(error).unwrap_or_default();
        table.row(vec![
            outcome.task_ref.to_string(),
            outcome.id.to_string(),
            outcome.word("state"),
            output::shorten(&text, CELL_CHARACTERS_MAX),
        ]);
    }
    table.into_text()
}
