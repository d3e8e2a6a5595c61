//! The code that several test binaries share, above all the launcher of nodes.

#![allow(dead_code, reason = "each test binary uses a part")]

pub mod demos;
pub mod folder;
pub mod launch;
pub mod node;
pub mod space_load;
pub mod trials;
pub mod wait;
