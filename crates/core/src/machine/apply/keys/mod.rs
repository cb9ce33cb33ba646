//! The keys of tasks.

mod rates;
mod rules;
mod unique;
