//! Tests of what a node does for the event database, on fault-free clusters.

mod freezes;
mod long_poll;
