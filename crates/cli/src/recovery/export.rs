use std::collections::{BTreeSet, VecDeque};
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use clap::Args;
use ferry_api::{
    Code, PageQuery, QueueDocument, RecordList, TaskDocument, TaskFilter, TaskList, TasksQuery,
    WorkflowOptions, raw_json,
};
use ferry_client::{Client, Error};
use ferry_server::offline::StoredCluster;
use ferry_types::limits::PAGE_MAX;
use ferry_types::{QueueName, TaskId, Timestamp, WorkflowId};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::destination::Destination;
use super::source::{self, NodeFlags};
use super::transfer::lines::{self, Dependency, End, Head, Line, Workflow};
use super::{counted, on_thread, progress_bar, until_interrupted};
use crate::arguments::Global;
use crate::command::Filter;
use crate::document::{Document, fetch, to_json};
use crate::failure::Failure;
use crate::output;

/// Number of tasks whose records are requested at once. Each response can have megabytes.
const AHEAD_MAX: usize = 32;

/// A running request for the records of a task.
type RecordsRequest = JoinHandle<Result<FetchedRecords, Error>>;
type FetchedRecords = (Document<RecordList>, Option<Document<TaskDocument>>);

/// Write tasks as JSON Lines, from a cluster, a backup or a stopped node
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry export mail billing --output queues.jsonl
  ferry export mail --from monday.ferry --output mail.jsonl
  ferry export --state dead --error timeout | jq .task.payload

The tasks stay where they are. `ferry import` reads the file.")]
pub(crate) struct Export {
    /// Queues to export [default: all]
    #[arg(value_name = "QUEUE")]
    queues: Vec<QueueName>,
    /// Backup, - for a backup on stdin, s3:// URL, or data directory of a stopped node [default: the cluster]
    #[arg(long, value_name = "PATH")]
    from: Option<PathBuf>,
    /// New file to write [default: stdout]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    node: NodeFlags,
}

/// The place from which tasks are read.
enum Origin {
    Cluster(Client),
    Stored { cluster: Box<StoredCluster>, _scratch: TempDir },
}

/// The remaining tasks that match a filter, in the order of their ids.
struct Pages {
    filter: TaskFilter,
    tasks: VecDeque<Document<TaskDocument>>,
    /// A page token, or the id of a task.
    next: Option<String>,
    /// The request for the next page, which runs while this one is written.
    request: Option<JoinHandle<Result<Document<TaskList>, Error>>>,
    has_ended: bool,
}

impl Export {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        until_interrupted(Box::pin(self.export(global))).await
    }

    async fn export(self, global: &Global) -> Result<(), Failure> {
        let filter = self.filter.into_filter();
        filter.check().map_err(|invalid| Failure::new(invalid.to_string()))?;
        let names: BTreeSet<QueueName> =
            self.queues.into_iter().chain(filter.queue.clone()).collect();
        let path = self.output.unwrap_or("-".into());
        let destination = Destination::open(&path)?;
        // An older export may be the only copy of purged tasks.
        if destination.occupant()?.is_some() {
            let name = destination.name();
            return Err(Failure::new(format!("{name} exists; delete it, or choose another name")));
        }
        let skips_damage = self.node.skip_damaged;
        let (origin, head) = match self.from {
            Some(path) => Origin::stored(path, self.node, names.clone(), filter.state).await?,
            None => Origin::cluster(global).await?,
        };
        let mut queues = origin.queues().await?;
        if let Some(name) = names.iter().find(|name| !queues.iter().any(|it| it.queue == **name)) {
            let advice = "`ferry queues` and `ferry inspect` list the queues";
            return Err(Failure::new(format!("there is no queue {name} to export; {advice}")));
        }
        queues.retain(|queue| names.is_empty() || names.contains(&queue.queue));

        let mut out = BufWriter::new(destination.file()?);
        let mut write =
            |line: Line| line.write(&mut out).map_err(|error| destination.failure(&error));
        write(Line::FerryExport(head))?;
        queues.iter().try_for_each(|queue| write(Line::queue(queue)))?;
        let of_queue = |queue| Pages::new(TaskFilter { queue, ..filter.clone() });
        let mut pages: Vec<Pages> = names.into_iter().map(Some).map(of_queue).collect();
        pages.extend(pages.is_empty().then(|| of_queue(None)));
        let tasks = write_tasks(&origin, pages, skips_damage, &mut write).await?;
        write(Line::End(End { tasks }))?;
        out.flush().map_err(|error| destination.failure(&error))?;
        let name = destination.name().to_owned();
        destination.finish()?;
        let queues = counted(queues.len() as u64, "queue");
        eprintln!("exported {} of {queues} to {name}", output::tasks(tasks));
        Ok(())
    }
}

/// Writes the tasks in the order of their ids, and then the dependencies that are not among them.
/// Returns the number of tasks.
async fn write_tasks(
    origin: &Origin,
    mut pages: Vec<Pages>,
    skips_damage: bool,
    write: &mut impl FnMut(Line) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    let bar = progress_bar(None, "{spinner} {human_pos} tasks, {per_sec}");
    let (mut exported, mut dependencies) = (Vec::new(), BTreeSet::new());
    let mut last_workflow = None;
    let mut ahead = VecDeque::new();
    loop {
        while ahead.len() < AHEAD_MAX {
            for pages in &mut pages {
                pages.fill(origin).await?;
            }
            let waiting = pages.iter_mut().filter(|pages| !pages.tasks.is_empty());
            let first = waiting.min_by_key(|pages| pages.tasks.front().map(|task| task.id));
            let Some(task) = first.and_then(|pages| pages.tasks.pop_front()) else { break };
            ahead.push_back((origin.request_records(&task), task));
        }
        let Some((request, mut task)) = ahead.pop_front() else { break };
        let records = origin.records(&mut task, request).await?;
        // The task was removed after its page was read.
        if has_records(&task) && records.is_none() {
            continue;
        }
        exported.push(task.id);
        if lines::is_imported(task.state) {
            dependencies.extend(task.depends_on.iter().copied());
            // The tasks of a workflow have consecutive ids.
            if let Some(id) = task.workflow.filter(|id| last_workflow.replace(*id) != Some(*id)) {
                match origin.workflow_options(id).await? {
                    Some(options) if options == WorkflowOptions::default() => {}
                    Some(options) => write(Line::Workflow(Workflow { id, options }))?,
                    None => bar.suspend(|| {
                        eprintln!(
                            "cannot read workflow {id}; exporting its tasks without its options"
                        );
                    }),
                }
            }
        }
        write(Line::task(&task, records.as_deref()))?;
        bar.inc(1);
    }
    for id in dependencies.into_iter().filter(|id| exported.binary_search(id).is_err()) {
        let found = origin.task(id).await?;
        // A line would say that a damaged task has finished.
        if found.is_some() || !skips_damage {
            write(Line::Dependency(Dependency::new(id, found.as_ref())))?;
        }
    }
    Ok(bar.position())
}

/// Returns true if the line of a task needs its records.
fn has_records(task: &TaskDocument) -> bool {
    task.records > 0 && lines::is_imported(task.state)
}

/// Returns the records of a task, and the task if it has started over since `enqueued_at`. The payload
/// of one life must not get the records of another.
async fn fetch_records(
    client: Client,
    id: TaskId,
    mut enqueued_at: Timestamp,
) -> Result<FetchedRecords, Error> {
    let mut has_started_over = false;
    loop {
        let list = fetch(client.task_records(id)).await?;
        let task = fetch(client.task(id)).await?;
        if task.enqueued_at == enqueued_at {
            return Ok((list, has_started_over.then_some(task)));
        }
        (enqueued_at, has_started_over) = (task.enqueued_at, true);
    }
}

impl Origin {
    async fn cluster(global: &Global) -> Result<(Self, Head), Failure> {
        let client = global.bulk_client().await?;
        let head = Head::new(client.cluster().await?.cluster_id.to_string(), output::now());
        Ok((Self::Cluster(client), head))
    }

    async fn stored(
        path: PathBuf,
        node: NodeFlags,
        names: BTreeSet<QueueName>,
        state: Option<ferry_api::TaskState>,
    ) -> Result<(Self, Head), Failure> {
        let (_scratch, dir) = source::scratch()?;
        let open = move || {
            let source = node.open(&path, &dir.join("node"), false)?;
            let head = Head::new(source.about().cluster.clone(), source.about().time);
            let is_wanted = |name: &str| names.is_empty() || names.contains(name);
            Ok::<_, Failure>((
                StoredCluster::open(source, &dir.join("state"), state, is_wanted)?,
                head,
            ))
        };
        let (cluster, head) = on_thread(open).await?;
        Ok((Self::Stored { cluster: Box::new(cluster), _scratch }, head))
    }

    async fn queues(&self) -> Result<Vec<Document<QueueDocument>>, Failure> {
        match self {
            Self::Cluster(client) => {
                output::fetch_pages(|page: &PageQuery| client.queues(page), "queues").await
            }
            Self::Stored { cluster, .. } => cluster.queues().iter().map(document).collect(),
        }
    }

    fn request_records(&self, task: &TaskDocument) -> Option<RecordsRequest> {
        let Self::Cluster(client) = self else { return None };
        has_records(task)
            .then(|| tokio::spawn(fetch_records(client.clone(), task.id, task.enqueued_at)))
    }

    /// Returns the list of records, unless the task needs none or is gone. Updates a task that has
    /// started over.
    async fn records(
        &self,
        task: &mut Document<TaskDocument>,
        request: Option<RecordsRequest>,
    ) -> Result<Option<Box<RawValue>>, Failure> {
        if let Self::Stored { cluster, .. } = self
            && has_records(task)
        {
            let missing = || Failure::new(format!("the records of {} are missing", task.id));
            return Ok(Some(to_json(&cluster.records(task.id)?.ok_or_else(missing)?)));
        }
        let Some(request) = request else { return Ok(None) };
        match request.await.expect("a request does not panic") {
            Err(Error::Refused(problem)) if problem.code == Code::TaskNotFound => Ok(None),
            fetched => {
                let (list, newer) = fetched?;
                if let Some(newer) = newer {
                    *task = newer;
                }
                Ok(list.fields().get("records").map(RawValue::to_owned))
            }
        }
    }

    /// Returns `None` if there is no such workflow, or if the API key may not read all its queues.
    async fn workflow_options(&self, id: WorkflowId) -> Result<Option<WorkflowOptions>, Failure> {
        let page = PageQuery { limit: Some(1), page_token: None };
        let unreadable = [Code::WorkflowNotFound, Code::Forbidden];
        match self {
            Self::Cluster(client) => match client.workflow(id, &page).await {
                Err(Error::Refused(problem)) if unreadable.contains(&problem.code) => Ok(None),
                document => Ok(Some(document?.status.options())),
            },
            Self::Stored { cluster, .. } => Ok(cluster.workflow(id).map(|status| status.options())),
        }
    }

    /// Returns `None` if there is no such task, or if the API key may not read it.
    async fn task(&self, id: TaskId) -> Result<Option<TaskDocument>, Failure> {
        match self {
            Self::Cluster(client) => match client.task(id).await {
                Err(Error::Refused(problem)) if problem.code == Code::TaskNotFound => Ok(None),
                task => Ok(Some(task?)),
            },
            Self::Stored { cluster, .. } => Ok(cluster.task(id)),
        }
    }
}

impl Pages {
    const fn new(filter: TaskFilter) -> Self {
        Self { filter, tasks: VecDeque::new(), next: None, request: None, has_ended: false }
    }

    /// Reads pages until there is a task, or none is left.
    async fn fill(&mut self, origin: &Origin) -> Result<(), Failure> {
        while self.tasks.is_empty() && !self.has_ended {
            match origin {
                Origin::Cluster(client) => {
                    let first = TasksQuery { limit: Some(PAGE_MAX), ..self.filter.clone().into() };
                    let request = |page_token| {
                        tokio::spawn(fetch(
                            client.tasks(&TasksQuery { page_token, ..first.clone() }),
                        ))
                    };
                    let page = self.request.take().unwrap_or_else(|| request(None));
                    let page = page.await.expect("a request does not panic")?;
                    self.next.clone_from(&page.next_page_token);
                    self.request = self.next.is_some().then(|| request(self.next.clone()));
                    self.tasks = page.items("tasks")?.into();
                }
                Origin::Stored { cluster, .. } => {
                    let after = self.next.take().and_then(|id| id.parse().ok());
                    let (tasks, next) = cluster.tasks(&self.filter, after)?;
                    self.tasks = tasks.iter().map(document).collect::<Result<_, _>>()?;
                    self.next = next.map(String::from);
                    // Lets the command notice a signal.
                    tokio::task::yield_now().await;
                }
            }
            self.has_ended = self.next.is_none();
        }
        Ok(())
    }
}

fn document<T: Serialize + DeserializeOwned + JsonSchema>(
    value: &T,
) -> Result<Document<T>, Failure> {
    Document::parse(raw_json(value).expect("API types can be written as JSON"))
}
