//! Chooses the text before an entry's id in its message id.
//!
//! An entry must get the same id whenever it is read, and no entry of another stream may get that id. A stream's
//! key is not enough, because other servers and databases may have it too. So a key beside the stream holds a
//! random identity.

use anyhow::{Context as _, ensure};
use chronon_client::events::draw_name;
use chronon_db::events::MESSAGE_ID_BYTES_MAX;
use redis::Value;

use super::connection::Connection;
use super::entry::text;

pub(super) enum Prefix {
    /// The value of `--id-prefix`.
    Given(String),
    /// The stream's identity, as this process has last seen it or would propose it.
    Identity(String),
}

impl Prefix {
    pub(super) fn new(given: Option<&str>) -> anyhow::Result<Self> {
        let Some(given) = given else { return Ok(Self::Identity(draw_name()?[..IDENTITY_BYTES].to_owned())) };
        ensure!(
            given.len() <= PREFIX_BYTES_MAX,
            "the prefix of message ids has {} bytes; give an --id-prefix of at most {PREFIX_BYTES_MAX}",
            given.len()
        );
        Ok(Self::Given(given.to_owned()))
    }

    pub(super) fn text(&self, stream: &str) -> String {
        match self {
            Self::Given(prefix) => prefix.clone(),
            Self::Identity(identity) => {
                // The key is there only for people, so a long one may be cut.
                let room = PREFIX_BYTES_MAX - "redis:::".len() - IDENTITY_BYTES;
                format!("redis:{}:{identity}:", &stream[..stream.floor_char_boundary(room)])
            }
        }
    }

    /// Reads the identity from Redis, and records it there if it is missing, as a failover may have made it.
    pub(super) fn load(&mut self, connection: &mut Connection, stream: &str) -> anyhow::Result<()> {
        let Self::Identity(identity) = self else { return Ok(()) };
        let key = format!("chronon:identity:{{{stream}}}");
        let mut read_or_record = || {
            // A full Redis allows only the read.
            let recorded = connection.call(redis::cmd("GET").arg(&key))?;
            if recorded != Value::Nil {
                return text(recorded);
            }
            connection.call(redis::cmd("SET").arg(&key).arg(&*identity).arg("NX"))?;
            // Another source may have been first.
            text(connection.call(redis::cmd("GET").arg(&key))?)
        };
        let recorded = read_or_record().with_context(|| {
            format!(
                "the key {key} tells this stream from others; allow GET and SET on it, or give an --id-prefix"
            )
        })?;
        ensure!(recorded.len() == IDENTITY_BYTES, "the key {key} holds no identity of a stream; delete it");
        *identity = recorded;
        Ok(())
    }
}

/// An entry's id is two 64-bit numbers and a dash.
const PREFIX_BYTES_MAX: usize = MESSAGE_ID_BYTES_MAX as usize - 41;
/// In hexadecimal digits.
const IDENTITY_BYTES: usize = 16;
