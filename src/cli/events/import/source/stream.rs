//! Reads a stream as a member of a consumer group.
//!
//! A consumer first reads its own pending entries, which an earlier run has left. It then alternates
//! between new entries and those that any consumer has held for too long.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use redis::Value;

use super::connection::{Connection, Server, Transient, checked};
use super::entry::{Entry, EntryId, items, text};
use super::ids::Prefix;
use super::losses::Losses;
use crate::output::warn;

#[derive(Clone, Copy)]
pub(super) struct Consumer<'a> {
    pub key: &'a str,
    pub group: &'a str,
    pub name: &'a str,
    /// The most entries of one read.
    pub count: u16,
    pub claim_after: Duration,
}

pub(super) struct Stream<'a> {
    server: &'a Server,
    connection: Connection,
    consumer: Consumer<'a>,
    phase: Phase,
    /// `None` if this server or user cannot count them.
    losses: Option<Losses<'a>>,
}

enum Phase {
    /// Reads this consumer's pending entries after an id.
    Own(String),
    /// Claims idle entries from an id on.
    Claim(String),
    /// Reads new entries, and claims again after a time.
    New(Instant),
}

impl<'a> Stream<'a> {
    /// Creates the stream and the group, unless they exist.
    pub(super) fn join(
        server: &'a Server,
        mut connection: Connection,
        consumer: Consumer<'a>,
        prefix: &mut Prefix,
    ) -> anyhow::Result<Self> {
        let is_new = create_group(&mut connection, consumer)?;
        prefix.load(&mut connection, consumer.key)?;
        let losses = Some(Losses::new(consumer.key, consumer.group));
        let mut stream = Self { server, connection, consumer, phase: Phase::Own(START.to_owned()), losses };
        if is_new {
            // Entries that were trimmed before the group existed are no loss.
            stream.count_lost()?;
        }
        Ok(stream)
    }

    /// Returns the number of entries that were trimmed unread since the last call.
    pub(super) fn count_lost(&mut self) -> anyhow::Result<u64> {
        let Some(losses) = &mut self.losses else { return Ok(0) };
        match losses.count(&mut self.connection) {
            Ok(lost) => Ok(lost),
            Err(error) => self.stop_counting(error).map(|()| 0),
        }
    }

    /// Returns the next entries, or `None` if no new one has come. Only a consumer that `stays` waits
    /// for one, and claims more than once.
    pub(super) fn next(&mut self, stays: bool) -> anyhow::Result<Option<Vec<Entry>>> {
        match &self.phase {
            Phase::Own(after) => {
                let entries = self.read(&after.clone(), None)?;
                self.phase = entries
                    .last()
                    .map_or(Phase::Claim(START.to_owned()), |last| Phase::Own(last.id.to_string()));
                Ok(Some(entries))
            }
            Phase::Claim(from) => self.claim(&from.clone()).map(Some),
            Phase::New(until) => {
                let is_claim_due = stays && Instant::now() >= *until;
                // A blocking read would pass over entries that are added and trimmed in one transaction.
                let entries = self.read(">", (stays && self.losses.is_none()).then_some(BLOCK_MS))?;
                if stays
                    && entries.is_empty()
                    && let Some(losses) = &self.losses
                    && let Err(error) = losses.wait(&mut self.connection, BLOCK_MS)
                {
                    self.stop_counting(error)?;
                }
                if is_claim_due {
                    self.phase = Phase::Claim(START.to_owned());
                }
                Ok(Some(entries).filter(|entries| !entries.is_empty()))
            }
        }
    }

    pub(super) fn acknowledge(&mut self, ids: &[EntryId]) -> anyhow::Result<()> {
        if !ids.is_empty() {
            let ids: Vec<String> = ids.iter().map(EntryId::to_string).collect();
            self.connection
                .call(redis::cmd("XACK").arg(self.consumer.key).arg(self.consumer.group).arg(ids))?;
        }
        Ok(())
    }

    /// Goes on without counting losses, unless `error` is transient.
    fn stop_counting(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        if error.is::<Transient>() {
            return Err(error);
        }
        warn(format_args!("cannot count entries that are trimmed before they are read: {error:#}"));
        self.losses = None;
        if self.connection.has_unread_reply() {
            self.connection = self.server.connect()?;
        }
        Ok(())
    }

    fn read(&mut self, after: &str, block_ms: Option<u32>) -> anyhow::Result<Vec<Entry>> {
        let Consumer { key, group, name, count, .. } = self.consumer;
        let mut command = redis::cmd("XREADGROUP");
        command.arg(&["GROUP", group, name, "COUNT"]).arg(count).arg(block_ms.map(|ms| ("BLOCK", ms)));
        let streams = items(self.connection.call(command.arg(&["STREAMS", key, after]))?)?;
        let Some(stream) = streams.into_iter().next() else { return Ok(Vec::new()) };
        Entry::list(items(stream)?.pop().context("Redis sent a stream without entries")?)
    }

    fn claim(&mut self, from: &str) -> anyhow::Result<Vec<Entry>> {
        let Consumer { key, group, name, count, claim_after } = self.consumer;
        let idle_ms = claim_after.as_millis().to_string();
        let reply = self
            .connection
            .call(redis::cmd("XAUTOCLAIM").arg(&[key, group, name, &idle_ms, from, "COUNT"]).arg(count))?;
        let mut parts = items(reply)?.into_iter();
        let mut part = || parts.next().unwrap_or(Value::Nil);
        let cursor = text(part())?;
        let mut entries = Entry::list(part())?;
        // Redis 7 also names the entries that were deleted.
        for id in items(part())? {
            entries.push(Entry::deleted(EntryId::read(id)?));
        }
        self.phase =
            if cursor == START { Phase::New(Instant::now() + claim_after / 2) } else { Phase::Claim(cursor) };
        Ok(entries)
    }
}

/// Creates the group unless it exists, and returns true if it is new.
///
/// A read tests for the group, because a full Redis or a user's rights may allow nothing else.
fn create_group(connection: &mut Connection, consumer: Consumer<'_>) -> anyhow::Result<bool> {
    let Consumer { key, group, name, .. } = consumer;
    match connection
        .exchange(redis::cmd("XREADGROUP").arg(&["GROUP", group, name, "COUNT", "1", "STREAMS", key, END]))?
    {
        Value::ServerError(error) if error.code() == "NOGROUP" => {}
        reply => return checked(reply).map(|_| false),
    }
    match connection.exchange(redis::cmd("XGROUP").arg(&["CREATE", key, group, "0", "MKSTREAM"]))? {
        Value::ServerError(error) if error.code() == "BUSYGROUP" => Ok(false),
        reply => checked(reply).map(|_| true).with_context(|| {
            format!("the group is missing, and `XGROUP CREATE {key} {group} 0 MKSTREAM` failed")
        }),
    }
}

/// An id beyond the entries. The very last id would mean `>` to Redis.
const END: &str = "18446744073709551615-0";
const START: &str = "0-0";
/// The wait for a new entry, and so for the reaction to a signal.
const BLOCK_MS: u32 = 500;
