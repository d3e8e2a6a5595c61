//! Real processes on a real disk: they are killed, paused, misused and fed with garbage, and must keep every promise.

mod cli;
mod cluster;
mod events;
mod folder;
mod space_load;
mod storage;
mod support;
