//! The command line.

mod bench;
mod single_node;
mod smoke;
mod typed_input;
mod usage;
