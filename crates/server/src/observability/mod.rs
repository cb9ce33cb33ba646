//! Logs, metrics, time series, and the monitoring of disk space and memory.

mod archive_keeper;
pub(crate) mod ballast;
mod budget_keeper;
pub(crate) mod history;
pub(crate) mod logging;
pub(crate) mod metrics;
pub(crate) mod resources;
mod scrape;
mod type_metrics;

pub(crate) use history::History;
