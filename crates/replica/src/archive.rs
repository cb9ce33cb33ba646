//! Reads archived tasks, for requests and for the commands that name them.

use ferry_core::command::Lookup;
use ferry_core::row::ArchivedRow;
use ferry_core::{ArchiveSearch, Command, Proposal};
use ferry_store::StoreError;
use ferry_types::{LogIndex, TaskId};
use tokio::time::{Instant, timeout_at};

use crate::background::run_blocking;
use crate::{ProposeError, Replica};

/// Number of the latest copies of an original that an import sees. Each queue can have one.
const COPIES_MAX: usize = 16;

impl Replica {
    /// Returns those of the tasks that are archived, without their histories. `shorten` can leave out more.
    /// Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn archived(
        &self,
        ids: &[u64],
        shorten: impl Fn(&mut ArchivedRow),
    ) -> Result<Vec<ArchivedRow>, StoreError> {
        let mut rows = Vec::new();
        let read = self.inner.state.read_archived(ids, |mut row, _| {
            row.task.history = Vec::new();
            shorten(&mut row);
            rows.push(row);
            true
        });
        self.inner.fail_stop.check_read(read).map(|()| rows)
    }

    /// Returns up to `max` tasks, and the last visited one if there may be more. Reads from disk and may
    /// block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn search_archive(
        &self,
        search: &ArchiveSearch,
        max: usize,
    ) -> Result<(Vec<ArchivedRow>, Option<TaskId>), StoreError> {
        self.inner.fail_stop.check_read(self.inner.state.search_archive(search, max))
    }

    /// Returns false if a task was removed. Reads from disk and may block.
    ///
    /// # Errors
    /// The disk cannot be read.
    pub fn has_task(&self, id: TaskId) -> Result<bool, StoreError> {
        let (is_loaded, may_be_archived) = self.view(|_, machine| {
            (
                machine.is_unloaded() || machine.queue_of_task(id).is_some(),
                machine.may_be_archived(id),
            )
        });
        let is_stored = || self.inner.fail_stop.check_read(self.inner.state.has_task(id));
        Ok(is_loaded || may_be_archived && is_stored()?)
    }

    /// Adds the archived tasks that its command names to a proposal.
    pub(crate) async fn look_up(
        &self,
        proposal: &mut Proposal,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        if let Some(Command::Import(import)) = &mut proposal.command {
            let (index, (mut copies, searches)) =
                self.view(|index, machine| (index, machine.copies_of(import)));
            if !searches.is_empty() {
                let search = move |disk: &Self| {
                    let found =
                        searches.iter().map(|it| disk.inner.state.search_index(it, COPIES_MAX));
                    disk.inner.fail_stop.check_read(found.collect::<Result<Vec<_>, _>>())
                };
                copies.extend(self.read_stored(index, deadline, search).await?.concat());
            }
            copies.sort_unstable();
            copies.dedup();
            import.copies = copies;
        }
        let Some(command) = &proposal.command else { return Ok(()) };
        let (index, tasks) = self.view(|index, machine| (index, machine.tasks_to_look_up(command)));
        if tasks.is_empty() {
            return Ok(());
        }
        // Only a deletion needs the labels, for its filter and for the index.
        let deletes = matches!(command, Command::ChangeTasks(_));
        let read = move |disk: &Self| {
            let shorten = |row: &mut ArchivedRow| {
                if !deletes {
                    row.task.clear_lists();
                }
            };
            Ok(Lookup { index: index.get(), rows: disk.archived(&tasks, shorten)?, tasks })
        };
        proposal.lookup = Some(Box::new(self.read_stored(index, deadline, read).await?));
        Ok(())
    }

    /// Reads from the disk once that has the state at `index`.
    async fn read_stored<T: Send + 'static>(
        &self,
        index: LogIndex,
        deadline: Instant,
        read: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ProposeError> {
        let stored = self.applied(index, deadline.saturating_duration_since(Instant::now())).await;
        stored.map_err(|_| ProposeError::Overloaded)?;
        let replica = self.clone();
        let found = timeout_at(deadline, run_blocking(move || read(&replica))).await;
        found.map_err(|_| ProposeError::Overloaded)?.map_err(|_| ProposeError::Stopped)
    }
}
