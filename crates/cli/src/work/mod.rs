//! `ferry work`: runs a shell command for each task.

mod capture;
mod command;
mod processes;
mod program;
mod progress;
mod report;
mod signals;

pub(crate) use command::Work;
