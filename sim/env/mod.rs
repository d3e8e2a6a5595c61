//! The simulated environment: disks, network, clocks and side-effect receivers.

pub mod clock;
pub mod disk;
pub mod net;
pub mod sink;
