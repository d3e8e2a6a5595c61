//! The interface and workload shared by all benchmarked systems. Each is a three-node cluster in
//! one thread.

/// A workload.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Its heading in the report.
    pub name: &'static str,
    /// The number of commands in flight. A round starts only after the previous one is fully
    /// answered.
    pub window: usize,
    /// Commands in a proposal.
    pub batch: usize,
    /// Commands in a measurement, a multiple of the window.
    pub commands: usize,
}

/// A cluster.
pub trait System {
    /// Commits one window of new commands and delivers all resulting messages. Returns the number
    /// answered.
    fn round(&mut self) -> usize;

    /// Returns the number of messages between nodes so far.
    fn messages(&self) -> u64;
}

/// The simulated time for each command. Timers fire as they would at 200,000 commands per second,
/// the same in every run.
pub const NS_A_COMMAND: u64 = 5_000;

/// An in-memory log is truncated after this many commands.
pub const COMMANDS_KEPT: usize = 16_384;

/// The size of a command, in bytes.
pub const PAYLOAD_BYTES: usize = 256;

/// Returns a newly allocated body for the command with this number, as a client would send it.
pub fn payload(number: u64) -> Vec<u8> {
    let mut payload = vec![0x5a; PAYLOAD_BYTES];
    payload[..8].copy_from_slice(&number.to_le_bytes());
    payload
}
