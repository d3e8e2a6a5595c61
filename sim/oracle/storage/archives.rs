//! Checks the contents of archives and the lookups served from them.
//!
//! * `ArchiveAgree`: a chunk is identical on every disk, holds only committed entries, continues
//!   the previous chunk, and ends at the configured size.
//! * `RetainedReadable` (invariant 68): a lookup returns the committed entry. An entry may be gone
//!   only if the archive has reached its chunk limit, or if the application keeps no history and
//!   needs only later entries.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{At, DiskOp, FileId, LogLookup, LookupResult, archived_bytes};
use chronon_core::node::{NodeEffect, NodeInput, Route};
use chronon_core::types::{Archiving, Blob, CommitIndex, Entry, GroupId, Hash, NodeId, Op};

use crate::oracle::decode::archive::{self, Archived, Chunk};
use crate::oracle::{Counts, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that checks archive chunks and log lookups against the committed log.
#[derive(Clone, Debug, Default)]
pub struct Archives {
    archiving: SortedMap<GroupId, Option<Archiving>>,
    /// Each chunk as it was first written.
    chunks: SortedMap<(GroupId, u64), Seen>,
    logs: SortedMap<GroupId, Log>,
    /// Pending lookups, each with the node's progress when it began.
    looks: SortedMap<(NodeId, Route), Look>,
    progress: SortedMap<(NodeId, GroupId), Progress>,
    written: u64,
    found: u64,
}

#[derive(Clone, Debug)]
struct Seen {
    file: Blob,
    hash: Hash,
    /// The chunk's last op.
    last: u64,
}

/// The oracle's model of a group's log.
#[derive(Clone, Debug, Default)]
struct Log {
    /// The highest commit that any replica knows.
    commit: u64,
    /// The committed log needs no entry below this op. Zero if the application keeps its history.
    needed: u64,
    entries: SortedMap<u64, (Hash, u64)>,
    /// The ops of the entries that have set the time back.
    resets: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Look {
    group: GroupId,
    sought: LogLookup,
    progress: Progress,
}

/// The last ops that a replica has applied and archived. Either may be ahead.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    applied: u64,
    archived: u64,
}

impl Archives {
    /// Checks a chunk that is written to a disk.
    fn put(&mut self, (group, number): (GroupId, u64), file: &Blob) -> Result<(), String> {
        self.written += 1;
        if self.chunks.get(&(group, number)).is_some_and(|seen| seen.file == *file) {
            return Ok(());
        }
        // A copy with zeros in place of a lost payload still has the same hash.
        let chunk = archive::read(file.as_slice())?;
        match self.chunks.get(&(group, number)) {
            Some(seen) if seen.hash != chunk.hash => Err(format!(
                "expected archive chunk {number} to be identical on every disk, but this copy differs"
            )),
            Some(_) => Ok(()),
            None => {
                self.judge((group, number), &chunk)?;
                let last = chunk.entries.last().map_or(0, |entry| entry.op);
                self.chunks.insert((group, number), Seen { file: file.clone(), hash: chunk.hash, last });
                Ok(())
            }
        }
    }

    fn judge(&mut self, (group, number): (GroupId, u64), chunk: &Chunk) -> Result<(), String> {
        if (chunk.group, chunk.number) != (group, number) {
            return Err(format!(
                "expected the file of archive chunk {number} to hold that chunk, but it holds chunk {} \
                 of group {}",
                chunk.number, chunk.group
            ));
        }
        let limit =
            self.archiving.get(&group).copied().flatten().map_or(0, |init| u64::from(init.chunk_bytes));
        let bytes: u64 = chunk.entries.iter().map(|entry| entry.bytes).sum();
        let (Some(first), Some(last)) = (chunk.entries.first(), chunk.entries.last()) else {
            return Err(format!("expected archive chunk {number} to hold entries, but it is empty"));
        };
        if limit == 0 || bytes < limit || bytes - last.bytes >= limit {
            return Err(format!(
                "expected archive chunk {number} to end with the entry that reaches its size limit of \
                 {limit} bytes, but it has {bytes} bytes, of which the last entry has {}",
                last.bytes
            ));
        }
        for (earlier, hash) in &chunk.earlier {
            if self.chunks.get(&(group, *earlier)).is_some_and(|known| known.hash != *hash) {
                return Err(format!(
                    "expected archive chunk {number} to hold the hash of chunk {earlier}, but it holds \
                     another hash"
                ));
            }
        }
        let numbers: Vec<u64> = chunk.earlier.iter().map(|(number, _)| *number).collect();
        let mut expected = Vec::new();
        let mut left = number - 1;
        while left > 0 {
            expected.push(left);
            left &= left - 1;
        }
        if numbers != expected {
            return Err(format!(
                "expected archive chunk {number} to link to chunks {expected:?}, but it links to \
                 {numbers:?}"
            ));
        }
        let below = number.checked_sub(1).and_then(|below| self.chunks.get(&(group, below)));
        let log = self.logs.entry(group).or_default();
        if let Some(below) = below {
            let known = log.entries.get(&below.last).map(|(hash, _)| *hash);
            if first.op != below.last + 1 || known.is_some_and(|known| known != chunk.parent) {
                return Err(format!(
                    "expected archive chunk {number} to continue the previous chunk, which ends at op \
                     {}, but it does not",
                    below.last
                ));
            }
        }
        if last.op > log.commit {
            return Err(format!(
                "expected only committed entries in archive chunk {number}, but it ends at op {} and \
                 the commit is at op {}",
                last.op, log.commit
            ));
        }
        chunk.entries.iter().try_for_each(|entry| log.note(*entry))
    }

    fn found(&mut self, node: NodeId, route: Route, found: &LookupResult) -> Result<(), (GroupId, String)> {
        let Some(Look { group, sought, progress }) = self.looks.remove(&(node, route)) else { return Ok(()) };
        let Progress { applied, archived } = progress;
        let at = sought.at;
        let log = self.logs.entry(group).or_default();
        self.found += 1;
        let judged = match found {
            LookupResult::Entries(entries) => log.check_lookup(group, sought, entries),
            LookupResult::Later => match log.op_at(at, log.last_reset(applied.max(archived))) {
                Some(op) if op <= applied => Err(format!(
                    "expected a log lookup of {at} to find op {op}, because op {applied} was applied, \
                     but the node reports it as not yet written"
                )),
                _ => Ok(()),
            },
            LookupResult::Gone => {
                let archiving = self.archiving.get(&group).copied().flatten();
                let op = log.op_at(at, 0);
                match (archiving, op) {
                    (Some(Archiving { chunks_max, .. }), Some(op)) if op > 0 => {
                        let of_group = self.chunks.range((group, 0)..=(group, u64::MAX));
                        let newest = of_group.clone().next_back().map_or(0, |((_, number), _)| *number);
                        let holder = of_group.clone().find(|(_, seen)| seen.last >= op);
                        let kept = holder.is_none_or(|((_, number), seen)| {
                            let is_released = seen.last < log.needed && *number < newest;
                            number + u64::from(chunks_max) > newest && !is_released
                        });
                        if kept {
                            Err(format!(
                                "expected a log lookup of {at} to find op {op}, but the node reports \
                                 it as deleted; the newest chunk is {newest} and the archive's chunk \
                                 limit is {chunks_max}"
                            ))
                        } else {
                            Ok(())
                        }
                    }
                    _ => Ok(()),
                }
            }
            LookupResult::Unreadable | LookupResult::Refused => Ok(()),
        };
        judged.map_err(|what| (group, what))
    }
}

impl Log {
    fn note(&mut self, entry: Archived) -> Result<(), String> {
        let Archived { op, hash, time, .. } = entry;
        let known = *self.entries.entry(op).or_insert((hash, time));
        if known == (hash, time) {
            Ok(())
        } else {
            Err(format!(
                "expected one log entry for op {op}, but two different ones were archived or returned"
            ))
        }
    }

    /// Checks that a lookup's result starts with the requested entry, follows the log, and fits the
    /// byte limit.
    fn check_lookup(&mut self, group: GroupId, sought: LogLookup, entries: &[Entry]) -> Result<(), String> {
        let LogLookup { at, room } = sought;
        let Some(first) = entries.first() else {
            return Err(format!(
                "expected a successful log lookup of {at} to return entries, but it returned none"
            ));
        };
        let op = first.op().get();
        let time = first.header().timestamp().as_nanos();
        let is_the_one = match at {
            At::Op(op) => op == first.op(),
            At::Time(at) => {
                let below = self.entries.get(&(op - 1));
                time >= at.as_nanos() && below.is_none_or(|(_, time)| *time < at.as_nanos())
            }
        };
        if !is_the_one {
            return Err(format!(
                "expected a log lookup of {at} to start at that entry, but it returned op {op} with \
                 timestamp {time}"
            ));
        }
        let behind: u64 = entries.iter().skip(1).map(|entry| archived_bytes(entry.header())).sum();
        if behind > u64::from(room) {
            return Err(format!(
                "expected a log lookup of {at} to return at most {room} bytes after its first entry, \
                 but it returned {behind}"
            ));
        }
        for (entry, op) in entries.iter().zip(op..) {
            let header = entry.header();
            if Hash::of(entry.payload()) != header.payload_hash() {
                return Err(format!(
                    "expected a log lookup of {at} to return committed data, but the payload of op \
                     {op} does not match its hash"
                ));
            }
            if header.group() != group || header.op().get() != op || op > self.commit {
                return Err(format!(
                    "expected a log lookup of {at} to continue with this group's committed op {op}, \
                     but its op {} is out of sequence, uncommitted or from another group",
                    header.op()
                ));
            }
            let hash = entry.hash();
            let time = header.timestamp().as_nanos();
            self.note(Archived { op, hash, time, bytes: 0 })?;
        }
        Ok(())
    }

    /// Returns the last op up to `end` that has set the time back, or 0. A time that the log has
    /// reached only before that op is still to come.
    fn last_reset(&self, end: u64) -> u64 {
        self.resets.iter().copied().filter(|op| *op <= end).max().unwrap_or(0)
    }

    /// Returns the op that `at` refers to, if known. A time refers to no op below `from`.
    fn op_at(&self, at: At, from: u64) -> Option<u64> {
        match at {
            At::Op(op) => Some(op.get()),
            At::Time(at) => {
                // The first known match is certain only if the entry before it is known to be
                // earlier.
                let (op, _) = self.entries.range(from..).find(|(_, (_, time))| *time >= at.as_nanos())?;
                (*op == 1 || self.entries.contains_key(&(op - 1))).then_some(*op)
            }
        }
    }
}

impl Oracle for Archives {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, broken: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, .. } => {
                self.archiving.extend(groups.iter().map(|init| (init.group, init.archive)));
            }
            Observed::Start { node, .. } => {
                self.looks.retain(|(other, _), _| other != node);
                self.progress.retain(|(other, _), _| other != node);
            }
            Observed::Applied { group, entry } if entry.header().resets_time() => {
                self.logs.entry(*group).or_default().resets.push(entry.op().get());
            }
            Observed::Input { node, input: NodeInput::LookUp { route, group, sought }, .. } => {
                let progress = self.progress.get(&(*node, *group)).copied().unwrap_or_default();
                self.looks.insert((*node, *route), Look { group: *group, sought: *sought, progress });
            }
            Observed::Step { node, effects, changed, .. } => {
                for status in *changed {
                    let progress =
                        Progress { applied: status.applied.get(), archived: status.archived.get() };
                    self.progress.insert((*node, status.group), progress);
                    let log = self.logs.entry(status.group).or_default();
                    if let CommitIndex::At(commit) = status.commit {
                        log.commit = log.commit.max(Op::get(commit));
                    }
                }
                for effect in *effects {
                    let NodeEffect::Found { route, found } = effect else { continue };
                    if let Err((group, what)) = self.found(*node, *route, found) {
                        broken.push(Violation::new("RetainedReadable", what).at(*node).of(group));
                    }
                }
            }
            Observed::DiskSubmitted {
                node,
                op: DiskOp::Put { file: FileId::Archive { group, number }, data, .. },
            } => {
                if let Err(what) = self.put((*group, *number), data) {
                    broken.push(Violation::new("ArchiveAgree", what).at(*node).of(*group));
                }
            }
            _ => {}
        }
    }

    fn observe_references(&mut self, group: GroupId, _op: Op, needed: Op) {
        let log = self.logs.entry(group).or_default();
        log.needed = log.needed.max(needed.get());
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, _is_held: bool) {
        self.progress.remove(&(node, group));
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["ArchiveAgree", "RetainedReadable"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("ArchiveAgree", self.written);
        counts.add("RetainedReadable", self.found);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
