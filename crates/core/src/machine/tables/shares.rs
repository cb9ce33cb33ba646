//! Divides a table among the queues or API keys that own its rows. A full table evicts the oldest
//! row of the owner that has the most, so that one owner cannot push out all rows of another (I8).

use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::footprint::counted;
use crate::machine::collections::PackedSet;

/// The rows of a table by owner. Lower rows are older.
#[derive(Debug, PartialEq)]
pub(crate) struct Shares<Owner, Row> {
    /// No share is empty.
    by_owner: BTreeMap<Owner, Share<Row>>,
    rows: u64,
    bytes: u64,
}

#[derive(Debug, PartialEq)]
struct Share<Row> {
    rows: PackedSet<Row>,
    /// Sizes of the large rows.
    large: BTreeMap<Row, u64>,
    bytes: u64,
}

impl<Owner, Row> Default for Shares<Owner, Row> {
    fn default() -> Self {
        Self { by_owner: BTreeMap::new(), rows: 0, bytes: 0 }
    }
}

impl<Owner: Ord, Row: Copy + Ord> Shares<Owner, Row> {
    pub(crate) const fn rows(&self) -> u64 {
        self.rows
    }

    pub(crate) fn owners(&self) -> usize {
        self.by_owner.len()
    }

    pub(crate) fn insert<Name>(&mut self, owner: &Name, row: Row, bytes: u64)
    where
        Name: Ord + ToOwned<Owned = Owner> + ?Sized,
        Owner: Borrow<Name>,
    {
        let share = match self.by_owner.get_mut(owner) {
            Some(share) => share,
            None => {
                let share = Share { rows: PackedSet::default(), large: BTreeMap::new(), bytes: 0 };
                self.by_owner.entry(owner.to_owned()).or_insert(share)
            }
        };
        share.rows.insert(row);
        self.rows += 1;
        if counted(bytes) > 0 {
            share.large.insert(row, bytes);
            share.bytes += bytes;
            self.bytes += bytes;
        }
    }

    /// Removes an existing row.
    pub(crate) fn remove<Name: Ord + ?Sized>(&mut self, owner: &Name, row: Row)
    where
        Owner: Borrow<Name>,
    {
        let Some(share) = self.by_owner.get_mut(owner) else { return };
        share.rows.remove(&row);
        self.rows -= 1;
        if let Some(bytes) = share.large.remove(&row) {
            share.bytes -= bytes;
            self.bytes -= bytes;
        }
        if share.rows.is_empty() {
            self.by_owner.remove(owner);
        }
    }

    /// Returns the oldest row of any owner.
    pub(crate) fn oldest(&self) -> Option<Row> {
        self.by_owner.values().filter_map(|share| share.rows.first()).min().copied()
    }

    /// Returns up to `count` rows to evict, in order. If the large rows exceed `bytes_max`, these
    /// are large rows, and otherwise those beyond `rows_max`. Each share counts `factor` times.
    pub(crate) fn excess(
        &self,
        rows_max: u64,
        bytes_max: u64,
        count: usize,
        factor: impl Fn(&Owner) -> u64,
    ) -> Vec<Row> {
        let shares = self.by_owner.iter();
        if self.bytes > bytes_max {
            let large = shares.map(|(owner, share)| (factor(owner), share.large()));
            return oldest_of_largest(large, self.bytes - bytes_max, count);
        }
        if self.rows > rows_max {
            let all = shares.map(|(owner, share)| (factor(owner), share.all()));
            return oldest_of_largest(all, self.rows - rows_max, count);
        }
        Vec::new()
    }
}

impl<Row: Copy> Share<Row> {
    /// Returns the number of rows, and each row with a weight of 1.
    fn all(&self) -> (u64, impl Iterator<Item = (Row, u64)>) {
        (self.rows.len() as u64, self.rows.iter().map(|row| (*row, 1)))
    }

    /// Returns the size of the large rows, and each of them with its size.
    fn large(&self) -> (u64, impl Iterator<Item = (Row, u64)>) {
        (self.bytes, self.large.iter().map(|(row, bytes)| (*row, *bytes)))
    }
}

/// Takes the oldest row of the heaviest share, until the rows weigh `excess`. Of equal shares, the
/// one with the oldest row loses it.
fn oldest_of_largest<Row: Copy + Ord>(
    shares: impl Iterator<Item = (u64, (u64, impl Iterator<Item = (Row, u64)>))>,
    mut excess: u64,
    count: usize,
) -> Vec<Row> {
    let (mut rests, mut firsts) = (Vec::new(), Vec::new());
    for (factor, (total, mut rows)) in shares {
        firsts.extend(rows.next().map(|first| (factor * total, Reverse(first), rests.len())));
        rests.push((factor, rows));
    }
    let (mut heaviest, mut taken) = (BinaryHeap::from(firsts), Vec::new());
    while excess > 0
        && taken.len() < count
        && let Some((total, Reverse((row, weight)), share)) = heaviest.pop()
    {
        taken.push(row);
        excess = excess.saturating_sub(weight);
        let (factor, rest) = &mut rests[share];
        heaviest.extend(rest.next().map(|next| (total - *factor * weight, Reverse(next), share)));
    }
    taken
}
