//! Chooses the text before an entry's id in its message id.
//!
//! An entry must get the same id whenever it is read. Version 0.2.0 left the database out of it, so
//! the entries which that version may have read keep the short form. A key beside the stream records
//! the last of them, before any entry gets the long form.

use anyhow::{Context as _, ensure};
use chronon_core::events::MESSAGE_ID_BYTES_MAX;
use redis::Value;

use super::connection::{Connection, checked};
use super::entry::{EntryId, Info, items};
use crate::output::warn;

pub(super) struct Prefixes {
    /// `--id-prefix`, or the default without a database.
    short: String,
    /// The default with the database, unless that is 0 or `--id-prefix` is given.
    long: Option<String>,
    /// The last entry with the short prefix. All have it while this is `None`.
    boundary: Option<EntryId>,
}

impl Prefixes {
    pub(super) fn new(given: Option<&str>, stream: &str, database: i64) -> anyhow::Result<Self> {
        let short = given.map_or_else(|| format!("redis:{stream}:"), str::to_owned);
        ensure!(
            short.len() <= PREFIX_BYTES_MAX,
            "the prefix of message ids has {} bytes; give an --id-prefix of at most {PREFIX_BYTES_MAX}",
            short.len()
        );
        // With a colon for the slash, it would equal the prefix of a key such as `2:orders`.
        let mut long = (given.is_none() && database != 0).then(|| format!("redis/{database}:{stream}:"));
        if long.take_if(|long| long.len() > PREFIX_BYTES_MAX).is_some() {
            warn(format_args!("the stream's key is too long, so {NO_DATABASE}"));
        }
        Ok(Self { short, long, boundary: None })
    }

    pub(super) fn of(&self, entry: EntryId) -> &str {
        match (&self.long, self.boundary) {
            (Some(long), Some(boundary)) if entry > boundary => long,
            _ => &self.short,
        }
    }

    /// Reads the boundary from Redis, and records it there if it is missing.
    pub(super) fn load(&mut self, connection: &mut Connection, stream: &str) -> anyhow::Result<()> {
        let Some(long) = &self.long else { return Ok(()) };
        let key = format!("chronon:short-ids:{{{stream}}}");
        let mut call = |command: &redis::Cmd| -> anyhow::Result<Option<Value>> {
            match connection.exchange(command)? {
                // The stream can still be read, and a later boundary will cover these entries.
                Value::ServerError(error) if matches!(error.code(), "OOM" | "NOPERM" | "ERR") => {
                    warn(format_args!(
                        "Redis answered {} about the key {key}, so {NO_DATABASE}",
                        error.code()
                    ));
                    Ok(None)
                }
                reply => checked(reply).map(Some),
            }
        };
        let Some(mut recorded) = call(redis::cmd("GET").arg(&key))? else { return Ok(()) };
        if recorded == Value::Nil {
            let Some(groups) = call(redis::cmd("XINFO").arg(&["GROUPS", stream]))? else { return Ok(()) };
            // A failover may have lost the key, but not this process's copy.
            let boundary = self.boundary.unwrap_or(last_delivered(groups)?);
            if call(redis::cmd("SET").arg(&key).arg(boundary.to_string()).arg("NX"))?.is_none() {
                return Ok(());
            }
            if boundary != EntryId::default() {
                warn(format_args!(
                    "the ids of entries after {boundary} start with {long}, and earlier ones with {}",
                    self.short
                ));
            }
            // Another source may have been first.
            recorded = connection.call(redis::cmd("GET").arg(&key))?;
        }
        self.boundary = Some(EntryId::read(recorded).with_context(|| format!("the key {key} is invalid"))?);
        Ok(())
    }
}

/// Returns the last entry that any group has read.
fn last_delivered(groups: Value) -> anyhow::Result<EntryId> {
    let mut last = EntryId::default();
    for group in items(groups)? {
        last = last.max(EntryId::read(Info::read(group)?.take("last-delivered-id"))?);
    }
    Ok(last)
}

/// An entry's id is two 64-bit numbers and a dash.
const PREFIX_BYTES_MAX: usize = MESSAGE_ID_BYTES_MAX as usize - 41;
const NO_DATABASE: &str = "message ids may lack the database's number; if a stream of this key in another \
    database feeds the topic, give each its own --id-prefix";
