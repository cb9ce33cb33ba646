//! `ferry work`: runs a shell command for each task.

mod capture;
mod command;
mod processes;
mod program;
mod report;

pub(crate) use command::Work;
