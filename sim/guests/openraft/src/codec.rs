//! Commands, and the frames of the log and of the network: a length, a checksum and a body.

use std::fmt;

use bincode::config::standard;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let body = bincode::serde::encode_to_vec(value, standard()).expect("every value has an encoding");
    [&(body.len() as u32).to_le_bytes(), &crc32c::crc32c(&body).to_le_bytes(), body.as_slice()].concat()
}

/// Returns the value and the length of the first frame, unless it is incomplete or torn.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, usize)> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let body = rest.get(..u32::from_le_bytes(*length) as usize)?;
    // A lost sector holds zeros, which look like an empty body with its checksum.
    if body.is_empty() || crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let (value, _) = bincode::serde::decode_from_slice(body, standard()).expect("the checksum is right");
    Some((value, length.len() + checksum.len() + body.len()))
}

/// The payload of a log entry: a write, or a read that goes through the log.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Command {
    pub write: Option<u64>,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.write {
            Some(value) => write!(f, "write {value}"),
            None => f.write_str("read"),
        }
    }
}
