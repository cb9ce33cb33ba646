//! Names of earlier releases. They stay, so that programs that use them still compile.

/// Names that `limits` exports.
pub(crate) mod limits {
    use crate::limits::SEARCH_STEPS_MAX;

    /// Assignments in one command.
    #[deprecated(note = "use your own constant; this limit does not affect clients")]
    pub const ASSIGNMENTS_MAX: usize = 1_000;

    /// Tasks that one log entry of a purge or a redrive examines.
    #[deprecated(note = "use `SEARCH_STEPS_MAX`")]
    pub const SWEPT_PER_ENTRY_MAX: usize = SEARCH_STEPS_MAX;

    /// Tasks that a search examines for one page.
    #[deprecated(note = "use `SEARCH_STEPS_MAX`")]
    pub const BROWSE_SCAN_MAX: usize = SEARCH_STEPS_MAX;
}
