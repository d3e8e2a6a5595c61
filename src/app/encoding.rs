//! The encoding of events, queries, answers and states: CBOR (RFC 8949).
//!
//! CBOR describes itself, so `flatten`, `untagged` and fields with defaults work. Unlike JSON, it
//! also takes any type as a map key.

use std::any::type_name;

use ciborium::de::{Error, from_reader_with_recursion_limit};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum nesting of a decoded value.
const DEPTH_MAX: usize = 128;

/// Encodes a value.
///
/// # Panics
/// If the value's `Serialize` implementation fails.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Err(error) = ciborium::into_writer(value, &mut bytes) {
        panic!("a {} cannot be serialized: {error}", type_name::<T>());
    }
    bytes
}

/// Decodes a value that occupies all of `bytes`, and is nested at most 128 levels deep.
///
/// # Errors
/// A sentence that names the cause.
pub fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<T, String> {
    let cause = match from_reader_with_recursion_limit(&mut bytes, DEPTH_MAX) {
        Ok(value) if bytes.is_empty() => return Ok(value),
        Ok(_) => "more bytes follow it".to_owned(),
        Err(Error::Io(_)) => "it ends too early".to_owned(),
        Err(Error::Syntax(offset)) => format!("byte {offset} is invalid"),
        Err(Error::Semantic(_, cause)) => cause,
        Err(Error::RecursionLimitExceeded) => format!("it is nested more than {DEPTH_MAX} levels deep"),
    };
    // Replies are replicated, so they cannot hold `type_name`, which may differ between builds.
    Err(format!("not a valid CBOR value of the expected type: {cause}"))
}
