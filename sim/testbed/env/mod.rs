//! The models of the simulated environment: clocks, disks and the network.

#[doc(hidden)]
pub mod clock;
pub mod disk;
pub mod net;
