//! The digest of a state machine's effects.

use chronon_core::codec::{self, wire};
use chronon_core::node;
use twox_hash::XxHash3_64;

use crate::io::Effect;

/// A running hash of every byte of every effect so far.
///
/// It runs on the state machine's thread, so it uses XXH3 and does not copy payloads. CRC32C would
/// not do: data that ends with its own CRC32C always has the same one.
#[derive(Clone, Debug, Default)]
pub struct EffectDigest {
    value: u64,
    scratch: Vec<u8>,
}

impl EffectDigest {
    /// Adds the effects of one step of a node, and returns the new digest.
    pub fn add_node_step(&mut self, effects: &[node::NodeEffect]) -> u64 {
        self.add(effects)
    }

    /// Adds the effects of one step of a broker, and returns the new digest.
    pub fn add_broker_step(&mut self, effects: &[Effect]) -> u64 {
        self.add(effects)
    }

    fn add<E: wire::Encode>(&mut self, effects: &[E]) -> u64 {
        if !effects.is_empty() {
            self.scratch.clear();
            codec::encode_with(&(self.value, effects), Condenser(&mut self.scratch));
            self.value = XxHash3_64::oneshot(&self.scratch);
        }
        self.value
    }
}

/// Collects an encoding, with each long piece replaced by its hash.
struct Condenser<'a>(&'a mut Vec<u8>);

impl wire::Writer for Condenser<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), wire::error::EncodeError> {
        if bytes.len() < LONG_BYTES {
            self.0.extend_from_slice(bytes);
        } else {
            self.0.extend_from_slice(&hash_of_long(bytes));
        }
        Ok(())
    }
}

/// Not inlined, or each field of each effect would get a copy of the hash function.
#[inline(never)]
fn hash_of_long(bytes: &[u8]) -> [u8; 8] {
    XxHash3_64::oneshot(bytes).to_le_bytes()
}

const LONG_BYTES: usize = 256;
