use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use ferry_api::{ClusterStatus, Code, NodeRole, NodeStatus, StoredBackup};
use ferry_client::{Client, Error};
use ferry_server::offline::{Source, is_backup, lower_priority};
use indicatif::HumanBytes;
use tokio::sync::mpsc;

use super::destination::Destination;
use super::inspect::Report;
use super::{counted, on_thread, progress_bar, until_interrupted};
use crate::arguments::Global;
use crate::failure::Failure;
use crate::output;

/// Maximum number of received chunks that wait to be verified and written.
const CHUNKS_QUEUED_MAX: usize = 8;

/// Take a backup of a running cluster
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry backup monday.ferry
  ferry backup - | age -r \"$RECIPIENT\" > monday.ferry.age
  ferry backup --stale last.ferry        from a node that has no leader

The backup comes from a follower if one can be reached. It needs the permission admin.")]
pub(crate) struct Backup {
    /// File to write, or - for stdout; an older backup is replaced when the new one is complete
    file: PathBuf,
}

impl Backup {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let is_stdout = self.file == Path::new("-");
        if is_stdout && io::stdout().is_terminal() {
            return Err(Failure::new("a backup is binary; name a file, or redirect stdout"));
        }
        let destination = Destination::open(&self.file, "a backup", is_backup)?;
        let (name, client) = (destination.name().to_owned(), global.client()?);
        let take = async {
            let backup = begin(global, &client).await?;
            receive(backup, destination).await
        };
        let (report, bytes) = until_interrupted(Box::pin(take)).await?;
        let (tasks, queues) = (output::tasks(report.tasks), report.queues.len() as u64);
        eprintln!(
            "wrote {} to {name}: {tasks} in {}, at index {} of node {}",
            HumanBytes(bytes),
            counted(queues, "queue"),
            report.index,
            report.node
        );
        if global.output().json && !is_stdout {
            global.output().document(&report)?;
        }
        // A stale backup may be old, and there may be no leader to record it.
        if !global.stale
            && let Err(error) = client.record_backup(&StoredBackup::new(report.time.0)).await
        {
            let reason = Failure::from(error).line().unwrap_or_default();
            eprintln!("ferry: the backup is complete, but the metric does not show it: {reason}");
        }
        Ok(())
    }
}

/// Begins the backup on the most recent follower that can take it, or else on a node of `--server`.
async fn begin(global: &Global, client: &Client) -> Result<ferry_client::Backup, Failure> {
    let status = client.cluster().await?;
    let is_candidate = |node: &&NodeStatus| {
        node.reachable && node.role == NodeRole::Follower && status.leader.is_some()
    };
    let mut followers: Vec<&NodeStatus> = status.nodes.iter().filter(is_candidate).collect();
    followers.sort_by_key(|node| Reverse(node.applied_index));
    // With --stale, the user has chosen the node.
    for node in followers.into_iter().filter(|_| !global.stale) {
        if let Some(backup) = from_follower(&global.client_of(&node.http)?, node, &status).await {
            return Ok(backup);
        }
    }
    client.backup().await.map_err(|error| match error {
        Error::Refused(problem) if problem.code == Code::NotFound => Failure::new(
            "the node is too old to take a backup; upgrade it, or stop it and copy its data directory",
        ),
        Error::Refused(_)
        | Error::Unanswered { .. }
        | Error::NotWritten { .. }
        | Error::Unknown { .. }
        | Error::Invalid(_) => error.into(),
    })
}

async fn from_follower(
    client: &Client,
    node: &NodeStatus,
    status: &ClusterStatus,
) -> Option<ferry_client::Backup> {
    // Through a tunnel or a proxy, the address of the node may lead to another cluster.
    let seen = client.cluster().await.ok()?;
    let is_same = |other: &NodeStatus| (other.id, other.pid) == (node.id, node.pid);
    if seen.cluster_id != status.cluster_id || !seen.nodes.iter().any(is_same) {
        return None;
    }
    client.backup().await.ok()
}

/// Writes a backup and verifies it meanwhile. Returns what it contains, and its size.
async fn receive(
    mut backup: ferry_client::Backup,
    destination: Destination,
) -> Result<(Report, u64), Failure> {
    let (sender, chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
    let mut copy =
        Copy { chunks, chunk: io::Cursor::default(), to: destination.file()?, error: None };
    let verify = on_thread(move || {
        // The command may run on the machine of a node.
        lower_priority();
        let report = Source::backup(&mut copy, "the backup from the node").and_then(|source| {
            let about = source.about().clone();
            // The cluster may be upgraded before the machine that takes its backups.
            Ok(Report::new(&about, &source.verify_any_level()?))
        });
        (report, copy.error)
    });
    let bar = progress_bar(None, "{spinner} {bytes}, {bytes_per_sec}");
    let download = async {
        let sender = sender;
        while let Some(chunk) = backup.next().await? {
            bar.inc(chunk.len() as u64);
            if sender.send(chunk.into()).await.is_err() {
                break;
            }
        }
        Ok::<(), Error>(())
    };
    let (downloaded, (report, write_error)) = tokio::join!(download, verify);
    if let Some(error) = write_error {
        return Err(destination.failure(&error));
    }
    downloaded.map_err(|error| {
        let cause = error.last_failure().map_or_else(|| error.to_string(), ToString::to_string);
        Failure::new(format!("{cause}; repeat the command"))
    })?;
    let report = report?;
    destination.finish()?;
    Ok((report, bar.position()))
}

/// Writes each chunk to a file before it is read.
struct Copy {
    chunks: mpsc::Receiver<Vec<u8>>,
    chunk: io::Cursor<Vec<u8>>,
    to: File,
    /// The reason why the file could not be written.
    error: Option<io::Error>,
}

impl Read for Copy {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let Some(chunk) = self.chunks.blocking_recv() else { return Ok(0) };
            if let Err(error) = self.to.write_all(&chunk) {
                return Err(self.error.insert(error).kind().into());
            }
            self.chunk = io::Cursor::new(chunk);
        }
        self.chunk.read(out)
    }
}
