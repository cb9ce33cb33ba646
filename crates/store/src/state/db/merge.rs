use std::iter::Peekable;

use bytes::Bytes;
use rocksdb::Direction;

use crate::StoreError;

/// A row of the database.
pub(in crate::state) type Row = Result<(Vec<u8>, Bytes), StoreError>;

/// A row of one of its tables. Deleted rows have no value.
pub(super) type TableRow = Result<(Vec<u8>, Option<Bytes>), StoreError>;

/// Merges sorted tables. If several tables contain a key, the newest one counts.
pub(super) struct Merge<'a> {
    /// Newest first.
    tables: Vec<Peekable<Box<dyn Iterator<Item = TableRow> + 'a>>>,
    direction: Direction,
}

impl<'a> Merge<'a> {
    pub(super) fn new(direction: Direction) -> Self {
        Self { tables: Vec::new(), direction }
    }

    /// Adds a table that is older than the previous ones. Its rows must be sorted in the direction
    /// of the merge.
    pub(super) fn add(&mut self, table: impl Iterator<Item = TableRow> + 'a) {
        let table: Box<dyn Iterator<Item = TableRow> + 'a> = Box::new(table);
        self.tables.push(table.peekable());
    }

    /// Returns the newest table that contains the next key, or a table that has failed.
    fn next_table(&mut self) -> Option<usize> {
        let mut next: Option<(usize, &Vec<u8>)> = None;
        for (number, table) in self.tables.iter_mut().enumerate() {
            let key = match table.peek() {
                None => continue,
                Some(Err(_)) => return Some(number),
                Some(Ok((key, _))) => key,
            };
            let is_next = next.is_none_or(|(_, first)| match self.direction {
                Direction::Forward => key < first,
                Direction::Reverse => key > first,
            });
            if is_next {
                next = Some((number, key));
            }
        }
        next.map(|(number, _)| number)
    }
}

impl Iterator for Merge<'_> {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        loop {
            let number = self.next_table()?;
            let (key, value) = match self.tables[number].next()? {
                Ok(row) => row,
                Err(error) => return Some(Err(error)),
            };
            for table in &mut self.tables {
                table.next_if(|row| matches!(row, Ok((other, _)) if *other == key));
            }
            if let Some(value) = value {
                return Some(Ok((key, value)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merge(direction: Direction, tables: &[&[(u8, &'static str)]]) -> String {
        let mut merge = Merge::new(direction);
        for table in tables {
            let row = |(key, value): &(u8, &'static str)| {
                let value = (*value != "deleted").then(|| Bytes::from_static(value.as_bytes()));
                Ok((vec![*key], value))
            };
            merge.add(table.iter().map(row));
        }
        let row = |row: Row| {
            let (key, value) = row.expect("no table fails");
            format!("{}{}", key[0], String::from_utf8_lossy(&value))
        };
        merge.map(row).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_newest_table_counts() {
        let (new, old) =
            ([(2, "new"), (3, "deleted"), (5, "new")], [(1, "old"), (2, "old"), (3, "old")]);
        assert_eq!(merge(Direction::Forward, &[&new, &old]), "1old 2new 5new");
        let (new, old) =
            ([(5, "new"), (3, "deleted")], [(9, "old"), (5, "old"), (3, "old"), (1, "old")]);
        assert_eq!(merge(Direction::Reverse, &[&new, &old]), "9old 5new 1old");
    }

    #[test]
    fn a_failed_table_ends_with_its_error() {
        let mut merge = Merge::new(Direction::Forward);
        merge.add([Ok((vec![1], Some(Bytes::new())))].into_iter());
        merge.add([Err(StoreError::corrupt("x".as_ref(), "damaged"))].into_iter());
        assert!(merge.next().is_some_and(|row| row.is_err()));
    }
}
