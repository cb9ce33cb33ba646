//! Checks the stored output (I15). The chunks of the tests begin with their position in their lease.

use std::collections::BTreeMap;

use ferry_core::row::{LeftoverRow, Output, OutputRow};
use ferry_types::TaskId;

use super::stored::Stored;

#[derive(Default)]
pub(super) struct StoredOutput {
    pub(super) rows: BTreeMap<(TaskId, u32), OutputRow>,
    /// The number of the last chunk of each task.
    last: BTreeMap<TaskId, u64>,
    /// The number before the first chunk of each lease.
    starts: BTreeMap<u64, u64>,
}

impl StoredOutput {
    pub(super) fn put(&mut self, id: TaskId, slot: u32, row: OutputRow) {
        assert_eq!(slot == Output::STEPS_SLOT, row.chunks.is_empty());
        for (number, json) in row.numbered_chunks() {
            assert!(number > self.last.get(&id).copied().unwrap_or(0), "chunk {number} changes");
            let digits = json.iter().take_while(|it| it.is_ascii_digit());
            let position = digits.fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
            let start = *self.starts.entry(row.token).or_insert(number - position);
            assert_eq!(number, start + position, "a chunk of {id} has the wrong number");
        }
        self.rows.insert((id, slot), row);
    }
}

impl Stored {
    /// Checks that the rows of a task fill its kept blocks in order, and are deleted after it.
    pub(super) fn check_output(&mut self) {
        let output_of = |id| self.tasks.get(&id)?.past_leases.as_ref()?.output;
        let mut kept = BTreeMap::<_, BTreeMap<_, _>>::new();
        for ((id, slot), row) in &self.output.rows {
            let left = self.leftovers.get(&(LeftoverRow::OUTPUT, id.get())).map(|it| it.records);
            let slots = output_of(*id).map(Output::slots).or(left).unwrap_or(0);
            assert!(*slot < slots, "the output of {id} stays");
            if *slot != Output::STEPS_SLOT {
                assert_eq!(*slot, Output::slot(row.block));
                kept.entry(*id).or_default().insert(row.block, row);
            }
        }
        for id in self.tasks.keys() {
            let Some(output) = output_of(*id) else { continue };
            let (blocks, rows) = (output.kept_blocks(), kept.remove(id).unwrap_or_default());
            let (mut block, mut last) = (rows.keys().next().copied().unwrap_or(0), 0);
            // A row whose beginning was overwritten is lost whole.
            assert!((blocks.start..=blocks.start + 256).contains(&block), "{id} has lost output");
            for row in rows.values() {
                assert!(row.block == block && row.first > last, "the rows of {id} are in disorder");
                (block, last) = (row.end(), row.numbered_chunks().last().map_or(0, |it| it.0));
            }
            assert!(block == blocks.end && last <= output.chunks);
            let before = self.output.last.insert(*id, output.chunks);
            assert!(before <= Some(output.chunks), "the count of {id} has gone back");
        }
    }
}
