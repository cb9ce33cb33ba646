//! Settings of RocksDB.

use std::ffi::CStr;

use rocksdb::compaction_filter::{CompactionFilter, Decision};
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};
use rocksdb::{
    BlockBasedOptions, Cache, ChecksumType, DBCompressionType, InfoLogger, LogLevel, Options,
};

use super::pacer::Pacer;
use crate::activity::Running;
use crate::{ActivityKind, StateOptions};

/// Number of new files that trigger a compaction.
pub(super) const FILES_PER_COMPACTION: u8 = 8;
/// RocksDB has seven levels by default.
pub(super) const LAST_LEVEL: i32 = 6;
/// Size of the level into which new files are merged. Compactions write files of half this size.
/// Each such merge rewrites most of that level.
pub(super) const FIRST_LEVEL_BYTES: u64 = 16 << 20;
/// Rows are mostly read in order, and larger blocks are cheaper to write.
pub(super) const BLOCK_BYTES: usize = 16 << 10;
/// The format of the tables that all releases read. Snapshots carry tables to older nodes, so a new
/// default of RocksDB must not change it.
const TABLE_FORMAT: i32 = 7;
/// Makes LZ4 skip data without repetitions sooner, at the price of slightly larger files.
pub(super) const LZ4_ACCELERATION: i32 = 4;
/// Makes compactions write each type of row to its own files, so that no file reaches over the
/// place of the next new rows.
const FILES_BY_TYPE: &str =
    "sst_partitioner_factory={id=SstPartitionerFixedPrefixFactory;length=1}";
/// Size of the files that a compaction should read at most. It needs as much free space.
pub(super) const COMPACTION_BYTES: u64 = 2 * FIRST_LEVEL_BYTES;
/// By default, RocksDB takes the space of a whole file before it writes the first row.
const NO_PREALLOCATION: &str = "allow_fallocate=false";
/// A compaction passes its output to the disk in parts of this size, so that the fsyncs of the log
/// never wait for a large write.
const SYNC_BYTES: u64 = 256 << 10;
/// Size above which RocksDB begins a new manifest. Each snapshot copies it, and the default is 1 GiB.
const MANIFEST_BYTES: usize = 4 << 20;
/// RocksDB logs these warnings for all files that it has not written itself.
const EXPECTED_WARNINGS: [&str; 2] = ["Tail prefetch size", "without unique ID"];

/// Returns the settings for a file that Ferry writes. Most rows stay in their first file, so it is
/// compressed.
pub(in crate::state) fn new_file() -> Options {
    let mut settings = Options::default();
    settings.set_block_based_table_factory(&blocks());
    settings.set_compression_type(DBCompressionType::Lz4);
    // The other arguments are RocksDB's defaults.
    settings.set_compression_options(-14, -LZ4_ACCELERATION, 0, 0);
    settings
}

fn blocks() -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    // Most tasks have no result. The filter avoids most of the disk reads for missing keys.
    blocks.set_bloom_filter(10.0, false);
    blocks.set_block_size(BLOCK_BYTES);
    blocks.set_format_version(TABLE_FORMAT);
    blocks.set_checksum_type(ChecksumType::XXH3);
    blocks
}

pub(super) fn database(options: StateOptions, compactions: Pacer) -> Options {
    let mut blocks = blocks();
    blocks.set_block_cache(&Cache::new_lru_cache(options.block_cache_bytes));
    // Keeps indexes and filters in memory outside the block cache (about 2 bytes per row). They are
    // larger than a shard of the cache, so otherwise every read would load them from disk.
    blocks.set_cache_index_and_filter_blocks(false);
    let settings =
        Options::default().get_options_from_string([FILES_BY_TYPE, NO_PREALLOCATION].join(";"));
    let mut settings = settings.expect("RocksDB has these options");
    settings.set_block_based_table_factory(&blocks);
    settings.set_compression_type(DBCompressionType::Lz4);
    // Payloads are mostly read in the order of their keys, so the kernel should read ahead.
    settings.set_advise_random_on_open(false);
    settings.set_compaction_filter_factory(PacedCompactions(compactions));
    settings.set_bytes_per_sync(SYNC_BYTES);
    settings.set_max_bytes_for_level_base(FIRST_LEVEL_BYTES);
    settings.set_target_file_size_base(FIRST_LEVEL_BYTES / 2);
    settings.set_max_compaction_bytes(COMPACTION_BYTES);
    settings.set_level_zero_file_num_compaction_trigger(FILES_PER_COMPACTION.into());
    // `Tables` slows down flushes instead.
    settings.set_level_zero_slowdown_writes_trigger(i32::MAX);
    settings.set_level_zero_stop_writes_trigger(i32::MAX);
    settings.set_level_compaction_dynamic_level_bytes(true);
    // By default, RocksDB rewrites every file after 30 days, although no row expires by itself.
    settings.set_periodic_compaction_seconds(0);
    settings.set_ttl(0);
    settings.set_max_manifest_file_size(MANIFEST_BYTES);
    settings.set_max_background_jobs(2);
    settings.set_max_open_files(256);
    // The filters of the last level would take a byte of memory for each row of the archive's index.
    settings.set_optimize_filters_for_hits(true);
    settings.set_paranoid_checks(true);
    settings.set_avoid_unnecessary_blocking_io(true);
    // Without periodic statistics, an idle node writes nothing (G11).
    settings.set_stats_dump_period_sec(0);
    settings.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, |level, message| {
        let message = message.trim_end();
        match level {
            LogLevel::Error | LogLevel::Fatal => tracing::error!(message, "database"),
            LogLevel::Warn if !EXPECTED_WARNINGS.iter().any(|text| message.contains(text)) => {
                tracing::warn!(message, "database")
            }
            LogLevel::Warn | LogLevel::Debug | LogLevel::Info | LogLevel::Header => {
                tracing::debug!(message, "database");
            }
        }
    }));
    settings
}

/// Paces compactions and records them as activities. Its filters keep all rows.
struct PacedCompactions(Pacer);

struct PacedCompaction {
    pacer: Pacer,
    _activity: Running,
}

impl CompactionFilterFactory for PacedCompactions {
    type Filter = PacedCompaction;

    fn create(&mut self, _: CompactionFilterContext) -> PacedCompaction {
        PacedCompaction { pacer: self.0.start(), _activity: ActivityKind::Compaction.start() }
    }

    fn name(&self) -> &CStr {
        c"pacer"
    }
}

impl CompactionFilter for PacedCompaction {
    fn filter(&mut self, _level: u32, _key: &[u8], value: &[u8]) -> Decision {
        self.pacer.row(value.len());
        Decision::Keep
    }

    fn name(&self) -> &CStr {
        c"pacer"
    }
}
