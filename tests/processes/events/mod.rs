//! The event database on real nodes.

mod backups;
mod batches;
mod client;
mod commands;
mod compaction;
mod cron;
mod dev;
mod endings;
mod fates;
mod flow_control;
mod jobs;
mod limits;
mod renewal;
mod split;
mod transactions;
mod webhooks;
mod workers;
