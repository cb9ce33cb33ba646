//! Tests of the client and the worker against an HTTP server with scripted responses and faults.

mod combined;
mod durable;
mod fake_server;
mod newer_node;
mod outcomes;
mod registered;
mod rejections;
mod retries;
mod security;
mod steps;
mod tasks;
mod values;
mod worker;
