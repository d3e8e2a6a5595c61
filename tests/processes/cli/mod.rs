//! Tests of the `chronon` command line, run as real processes.

mod bench;
mod health;
mod recording;
mod single_node;
mod smoke;
mod typed_input;
mod usage;
mod version;
