//! Counts the entries that Redis has trimmed before the consumer group read them.
//!
//! Redis 7 counts the entries that a stream has removed, and those that a group has read. If no read
//! entry is left, the difference is lost. A read may reset the group's counter, so the count comes first.

use anyhow::Context as _;
use redis::Value;

use super::connection::{Connection, checked};
use super::entry::{EntryId, Info, items};
use crate::output::warn;

pub(super) struct Losses<'a> {
    key: &'a str,
    group: &'a str,
    /// The stream's newest entry at the last count.
    newest: EntryId,
    /// The losses that were reported, but that Redis's counter still shows.
    reported: u64,
}

impl<'a> Losses<'a> {
    pub(super) fn new(key: &'a str, group: &'a str) -> Self {
        Self { key, group, newest: EntryId::default(), reported: 0 }
    }

    /// Returns the number of entries that were lost since the last count.
    pub(super) fn count(&mut self, connection: &mut Connection) -> anyhow::Result<u64> {
        // Only the full form has the stream and its groups at one instant.
        let reply =
            connection.exchange(redis::cmd("XINFO").arg(&["STREAM", self.key, "FULL", "COUNT", "1"]))?;
        // The next read reports a missing stream or group.
        if matches!(&reply, Value::ServerError(error) if error.details() == Some("no such key")) {
            return Ok(0);
        }
        let mut stream = Info::read(checked(reply)?)?;
        let Some(mut group) = self.find_group(stream.take("groups"))? else { return Ok(0) };
        let (added, length) = stream
            .count("entries-added")
            .zip(stream.count("length"))
            .context("that needs Redis 7 or later")?;
        self.newest = EntryId::read(stream.take("last-generated-id"))?;
        let oldest = EntryId::read(stream.take("recorded-first-entry-id"))?;
        let delivered = EntryId::read(group.take("last-delivered-id"))?;
        let may_have_gap = delivered < if length == 0 { self.newest } else { oldest };
        let read = group.count("entries-read").or((delivered == EntryId::default()).then_some(0));
        let removed = added.saturating_sub(length);
        let Some(read) = read.filter(|read| may_have_gap && *read < removed) else { return Ok(0) };
        let missing = removed - read;
        // A smaller number than before shows that Redis has corrected its counter in between.
        let lost = missing.checked_sub(self.reported).unwrap_or(missing);
        if lost > 0 {
            self.reported = if self.correct_counter(connection, delivered, removed)? { 0 } else { missing };
        }
        Ok(lost)
    }

    /// Waits for an entry that is newer than the last count, without moving the group.
    pub(super) fn wait(&self, connection: &mut Connection, block_ms: u32) -> anyhow::Result<()> {
        let mut command = redis::cmd("XREAD");
        command.arg(&["COUNT", "1", "BLOCK"]).arg(block_ms).arg(&[
            "STREAMS",
            self.key,
            &self.newest.to_string(),
        ]);
        connection.call(&command).map(drop)
    }

    /// Counts the lost entries as read, so that no later run reports them. Returns false if Redis refuses.
    ///
    /// Another consumer may have moved the group since `delivered`. Its entries are then read again,
    /// and are duplicates.
    fn correct_counter(
        &self,
        connection: &mut Connection,
        delivered: EntryId,
        read: u64,
    ) -> anyhow::Result<bool> {
        let mut command = redis::cmd("XGROUP");
        command.arg(&["SETID", self.key, self.group, &delivered.to_string(), "ENTRIESREAD"]).arg(read);
        let result = checked(connection.exchange(&command)?);
        if let Err(error) = &result {
            warn(format_args!("a later run may count the same lost entries again: {error:#}"));
        }
        Ok(result.is_ok())
    }

    fn find_group(&self, groups: Value) -> anyhow::Result<Option<Info>> {
        for group in items(groups)? {
            let mut group = Info::read(group)?;
            if matches!(group.take("name"), Value::BulkString(name) if name == self.group.as_bytes()) {
                return Ok(Some(group));
            }
        }
        Ok(None)
    }
}
