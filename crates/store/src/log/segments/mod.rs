//! Format of the log on disk. Records (`record`) are packed into sectors with a checksum each
//! (`sector`), sectors into segments (`segment`), and the files of old segments are reused
//! (`segment_files`). `page_file` reads and writes them. `docs/internals/storage.md` describes the
//! bytes.

pub(crate) mod page_file;
pub(crate) mod record;
pub(crate) mod sector;
pub(crate) mod segment;
pub(crate) mod segment_files;
