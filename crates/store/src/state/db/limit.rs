/// Limits the number and the total size of rows.
pub(super) struct Limit {
    rows_max: usize,
    bytes_max: usize,
    rows: usize,
    bytes: usize,
}

impl Limit {
    pub(super) fn new(rows_max: usize, bytes_max: usize) -> Self {
        Self { rows_max, bytes_max, rows: 0, bytes: 0 }
    }

    /// Counts a row. Returns true if it is within the limit. The first row may have any size.
    pub(super) fn admits(&mut self, value: &[u8]) -> bool {
        self.rows += 1;
        self.bytes += value.len();
        self.rows <= self.rows_max && (self.bytes <= self.bytes_max || self.rows == 1)
    }
}
