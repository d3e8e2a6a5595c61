//! The behaviour of a simulated disk: its latencies, and the writes that survive a power loss.
//!
//! The owner of a disk keeps the contents, and gives each operation a serial number.

use crate::random::{Draw, Purpose, Randomness};
use crate::time::MICROSECOND;

/// The latencies and the atomicity of a disk.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DiskModel {
    /// The number of bytes that a crash keeps or loses as a unit: 512 or 4096.
    pub atomic_unit: usize,
    /// Typical write latency in nanoseconds. The tail reaches 64 times this.
    pub write_ns: u64,
    /// Typical read latency in nanoseconds.
    pub read_ns: u64,
    /// Typical barrier latency after its writes have completed, in nanoseconds.
    pub barrier_ns: u64,
    /// Typical allocation latency in nanoseconds, excluding the transfer of its zeros.
    pub allocate_ns: u64,
}

impl Default for DiskModel {
    fn default() -> Self {
        Self {
            atomic_unit: 4096,
            write_ns: 80 * MICROSECOND,
            read_ns: 80 * MICROSECOND,
            barrier_ns: 120 * MICROSECOND,
            allocate_ns: 120 * MICROSECOND,
        }
    }
}

/// Unstable: the random decisions of one disk.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Device {
    /// Keys the disk's draws.
    pub entity: u64,
    pub model: DiskModel,
    pub randomness: Randomness,
}

/// Unstable: a write that no sync covers yet.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct CachedWrite<F, D> {
    pub serial: u64,
    pub file: F,
    pub offset: u64,
    pub data: D,
}

impl Device {
    /// Returns a draw about this disk.
    pub fn draw(&self, purpose: Purpose, about: &[u64]) -> Draw {
        self.randomness.draw(purpose, self.entity, about)
    }

    /// Returns true if a write in flight still reaches the cache when its process dies.
    pub fn outlives_process(&self, serial: u64) -> bool {
        self.draw(Purpose::DiskCrash, &[serial, ORDER]).below(8) > 0
    }

    /// Simulates a power loss after the operation `serial`. Any subset of the atomic units of
    /// `writes` survives, in any order. `keep` gets the file, offset and data of each survivor.
    pub fn lose_power<F, D: AsRef<[u8]>>(
        &self,
        serial: u64,
        mut writes: Vec<CachedWrite<F, D>>,
        mut keep: impl FnMut(&F, u64, &[u8]),
    ) {
        let survival_ppm = self.survival_ppm(serial);
        let unit = self.model.atomic_unit;
        writes.sort_by_key(|write| self.draw(Purpose::DiskCrash, &[write.serial, ORDER]).word());
        for write in &writes {
            for (index, data) in write.data.as_ref().chunks(unit).enumerate() {
                if self.draw(Purpose::DiskCrash, &[write.serial, UNIT, index as u64]).chance(survival_ppm) {
                    keep(&write.file, write.offset + (index * unit) as u64, data);
                }
            }
        }
    }

    /// Draws the share of atomic units that survive a power loss: none, all, or any mix.
    fn survival_ppm(&self, serial: u64) -> u32 {
        let mut draw = self.draw(Purpose::DiskCrash, &[serial, MIX]);
        match draw.below(4) {
            0 => 0,
            1 => 1_000_000,
            _ => draw.below(1_000_000) as u32,
        }
    }
}

// These key the draws of a crash. The disk's owner may use other numbers for draws of its own.
const ORDER: u64 = 1;
const MIX: u64 = 3;
const UNIT: u64 = 4;
