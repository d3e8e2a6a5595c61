//! The event database on real nodes.

mod client;
mod commands;
mod compaction;
mod cron;
mod fates;
mod limits;
mod renewal;
mod webhooks;
mod workers;
