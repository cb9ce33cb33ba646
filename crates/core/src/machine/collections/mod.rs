//! Compact collections for tasks. They are efficient because ids are assigned in increasing order.

mod append_map;
mod bitmap64;
mod fixed_hash;
mod id_set;
mod packed_set;
mod page_map;
mod small_set;
mod task_pages;

pub(crate) use bitmap64::Bitmap64;
pub(crate) use fixed_hash::FixedHash;
pub(crate) use id_set::IdSet;
pub(crate) use packed_set::PackedSet;
pub(crate) use small_set::SmallSet;
pub(crate) use task_pages::TaskPages;
