//! Corrupts journals, manifests and snapshots, within the fault budget that the design must
//! survive.
//!
//! The budget for a journal is:
//!
//! * A flush may be corrupted only if a later flush records it as durable, the next flush exists,
//!   and both its neighbours are intact.
//! * A flush that holds a hard state is never destroyed entirely, because no other node has that
//!   state.
//! * Every quorum keeps an intact copy of each entry. The nodes that may lose an entry are drawn
//!   per entry, so corruption on one disk does not depend on corruption on another.
//! * During membership changes, a departing voter could take the only good copy with it. An entry
//!   may then be corrupted only if all other voters hold it intact and one of them is to stay.
//! * Chunks borrow from flushes, so no entry is corrupted while another node lacks a chunk of its group.
//! * Nothing is corrupted once a disk has been lost.
//!
//! A run with `beyond_budget` keeps only the last rule, and also ignores the budgets of manifests,
//! snapshots and archives.

use std::cell::OnceCell;
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::{DiskOp, FileId};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{GroupId, Hash, Membership, MembershipChange, NodeId, Op, Quorums};

use super::skipped::Injection;
use crate::config::PlacementSetup;
use crate::env::disk::{DiskImage, SimDisk, without_zeros};
use crate::faults::changes::{Change, Wanted};
use crate::faults::plan::Damage;
use crate::oracle::Observed;
use crate::oracle::decode::journal::{self, EntryRecord, LocatedFlush, Record, RecordKind, VerifiedEntries};
use crate::random::{Draw, Purpose, Randomness};
use crate::record::trace::Entity;
use crate::workload::Workload;
use crate::world::World;
use crate::world::machine::Machine;

/// A flush that a later flush records as durable, so that recovery can detect its loss.
#[derive(Clone, Debug)]
pub(in crate::world) struct Named {
    pub(in crate::world) number: u64,
    /// The flush, or the reason why the fault budget protects it.
    pub(in crate::world) eligible: Result<Target, &'static str>,
}

/// Returns the flushes on `disk` that a later flush records as durable, newest first, except those
/// in `rotted`.
///
/// `is_expendable` returns true if this copy of a record may be lost. If `beyond` is true, any
/// later flush suffices and neighbours may be corrupt.
pub(in crate::world) fn named_flushes(
    disk: &DiskImage,
    beyond: bool,
    rotted: &SortedSet<u64>,
    is_expendable: impl Fn(&Record) -> bool,
) -> Vec<Named> {
    let mut flushes: SortedMap<u64, LocatedFlush> = SortedMap::new();
    for flush in journal::on_disk(disk) {
        // A flush number is reused after recovery abandons a torn tail.
        let known = flushes.get(&flush.number);
        if known.is_none_or(|known| known.generation < flush.generation) {
            flushes.insert(flush.number, flush);
        }
    }
    // A torn head may still show a barrier, which recovery cannot trust.
    let witnesses = flushes.values().filter(|flush| flush.has_intact_head());
    let barrier = witnesses.map(|flush| flush.barrier).max().unwrap_or_default();
    // Without a later flush, recovery cannot know that this one existed.
    let behind = |number: u64| flushes.range(number + 1..).next().map(|(next, _)| *next);
    let is_named = |number: u64| number < barrier && behind(number).is_some() && !rotted.contains(&number);
    let eligible = |flush: &LocatedFlush| {
        let number = flush.number;
        if !beyond && behind(number) != Some(number + 1) {
            return Err("the next flush is missing, so the damage would look like a torn write");
        }
        if !beyond && (rotted.contains(&number.saturating_sub(1)) || rotted.contains(&(number + 1))) {
            return Err("a neighbouring journal flush is already corrupt");
        }
        let read = journal::read(&flush.data, flush.offset, &mut VerifiedEntries::default()).ok().flatten();
        let stray = flushes.values().find(|other| other.number != number).map(|other| other.data.clone());
        let (read, stray) = read.zip(stray).ok_or("the flush cannot be decoded")?;
        if let Some(record) = read.records.iter().find(|record| !is_expendable(record)) {
            return Err(match record.kind {
                RecordKind::HardState(_) => {
                    "it holds a hard state, which no other node has and could restore"
                }
                _ => "too few other voters are sure to keep its entries for a repair",
            });
        }
        let LocatedFlush { number, file, offset, data, .. } = flush.clone();
        Ok(Target { name: TargetName::Flush(number), file, offset, data, used_bytes: read.used_bytes, stray })
    };
    let named = flushes.values().rev().filter(|flush| is_named(flush.number));
    named.map(|flush| Named { number: flush.number, eligible: eligible(flush) }).collect()
}

/// Returns true if `node` may lose its copy of `op`, given the group's final membership.
/// Consecutive ops share the answer, so that entire flushes can be corrupted.
fn is_expendable(seed: u64, (group, membership): (GroupId, &Membership), node: NodeId, op: Op) -> bool {
    // Use branch 0 in every fork, so that a fork cannot destroy the copies that were spared before
    // it.
    let key = Randomness::new(seed, 0).key(Purpose::Rot, u64::from(group.get())).and(op.get() / OPS_ALIKE);
    let rank = |voter: NodeId| key.draw(&[voter.get()]).word();
    let voters = &membership.voters;
    let spare = voters.len() - Quorums::of(voters.len()).replication() as usize;
    let before = voters.iter().filter(|voter| rank(**voter) < rank(node)).count();
    // No quorum depends on a non-voter's copy.
    before < spare || !voters.contains(&node)
}

/// Number of consecutive ops that may be lost on the same nodes.
const OPS_ALIKE: u64 = 8;

/// The offset of a corruption, and the byte to write or the bit to flip there.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) struct Spot {
    pub(in crate::world) at: usize,
    pub(in crate::world) with: u8,
}

impl Spot {
    pub(in crate::world) fn drawn(how: Damage, used_bytes: usize, draw: &mut Draw) -> Self {
        let places = used_bytes.div_ceil(how.piece_bytes()) as u64;
        match how {
            Damage::Lost | Damage::Stray => Self { at: 0, with: 0 },
            Damage::Bit => Self { at: draw.below(places) as usize, with: 1 << draw.below(8) },
            Damage::Sector | Damage::Block | Damage::Unreadable => {
                let at = draw.below(places) as usize * how.piece_bytes();
                Self { at, with: if draw.coin() { 0 } else { draw.word() as u8 } }
            }
        }
    }

    /// Returns every spot within the first `used_bytes` bytes, in order.
    pub(in crate::world) fn all(how: Damage, used_bytes: usize) -> impl Iterator<Item = Self> {
        let pieces = if how.leaves_a_block() { used_bytes.div_ceil(how.piece_bytes()) } else { 1 };
        (0..pieces).map(move |piece| Self { at: piece * how.piece_bytes(), with: 0 })
    }
}

/// A unit of on-disk data that a fault can corrupt.
#[derive(Clone, Debug)]
pub(in crate::world) struct Target {
    pub(in crate::world) name: TargetName,
    pub(in crate::world) file: FileId,
    /// Offset in the file.
    pub(in crate::world) offset: u64,
    pub(in crate::world) data: Bytes,
    /// Length without the trailing padding.
    pub(in crate::world) used_bytes: usize,
    /// Another unit of the same kind, used as the data of a misdirected write.
    pub(in crate::world) stray: Bytes,
}

/// The identity of a corruption target.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) enum TargetName {
    Flush(u64),
    /// A copy of the manifest, counted from 0.
    Copy(u64),
    Snapshot(GroupId, Op),
    Chunk(GroupId, u64),
}

impl fmt::Display for TargetName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flush(number) => write!(f, "flush {number}"),
            Self::Copy(copy) => write!(f, "copy {} of the manifest", copy + 1),
            Self::Snapshot(group, op) => write!(f, "the snapshot of group {group} up to op {op}"),
            Self::Chunk(group, number) => write!(f, "chunk {number} of the archive of group {group}"),
        }
    }
}

impl Target {
    /// Returns the damaged byte range and its new contents, or `None` for the contents if it
    /// becomes unreadable. `before` is the disk before the data was written, if its location then
    /// held anything but zeros.
    fn damaged(
        &self,
        how: Damage,
        Spot { at, with }: Spot,
        before: Option<&DiskImage>,
    ) -> (Range<usize>, Option<Vec<u8>>) {
        let data = &self.data;
        let place = at..at + how.piece_bytes();
        match how {
            Damage::Bit => (place, Some(vec![data[at] ^ with])),
            Damage::Sector | Damage::Block => {
                // Make sure that the bytes really change.
                let is_same = data[at..place.end.min(self.used_bytes)].iter().all(|byte| *byte == with);
                let bytes = vec![if is_same { !with } else { with }; place.len()];
                (place, Some(bytes))
            }
            Damage::Lost => {
                let ghost = before.and_then(|disk| disk.read(self.file, self.offset, data.len()));
                (0..data.len(), Some(ghost.map_or_else(|| vec![0; data.len()], Vec::from)))
            }
            Damage::Stray => {
                let mut bytes = self.stray[..self.stray.len().min(data.len())].to_vec();
                bytes.resize(data.len(), 0);
                (0..data.len(), Some(bytes))
            }
            Damage::Unreadable => (place, None),
        }
    }

    /// Removes from `bytes`, which replace the range `harmed`, every copy of a payload in that
    /// range. The oracles take those payloads for lost. Recovery tries several offsets in a flush
    /// without a head, and would find a short payload that the new bytes contain by chance.
    fn erase_payloads(&self, harmed: &Range<usize>, bytes: &mut [u8]) {
        let TargetName::Flush(_) = self.name else { return };
        let Ok(Some(flush)) = journal::read(&self.data, self.offset, &mut VerifiedEntries::default()) else {
            return;
        };
        for record in flush.records {
            let RecordKind::Entry(entry) = record.kind else { continue };
            let payload = &entry.payload.bytes[..];
            if payload.is_empty() || entry.at < harmed.start || entry.at + payload.len() > harmed.end {
                continue;
            }
            for end in payload.len()..=bytes.len() {
                if bytes[end - payload.len()..end] == *payload {
                    bytes[end - 1] ^= u8::MAX;
                }
            }
        }
    }
}

/// Makes unreadable journal blocks readable again, except in flushes of a segment's current
/// generation.
///
/// A device remaps bad blocks when a file is reused. Without this, such a block could lie at the
/// end of the journal, where recovery cannot know what it held.
pub(in crate::world) fn cure(disk: &mut SimDisk) {
    if disk.is_spoilt() {
        let flushes = journal::on_disk(disk.durable()).into_iter();
        let places = flushes.map(|flush| (flush.file, flush.offset..flush.offset + flush.data.len() as u64));
        let manifest = (FileId::Manifest, 0..2 * COPIES * COPY_BYTES);
        let is_other = |file: &FileId| matches!(file, FileId::Snapshot(_) | FileId::Archive { .. });
        let others = disk.durable().files().filter(|(file, _)| is_other(file));
        let others = others.map(|(file, bytes)| (file, 0..bytes));
        disk.cure(&places.chain(others).chain([manifest]).collect::<Vec<_>>());
    }
}

impl<A: ChrApplication> Machine<A> {
    /// Records what `op` overwrites: copies of the manifest, or a segment whose reuse starts with a
    /// block of zeros.
    pub(in crate::world) fn note_overwritten(&mut self, op: &DiskOp) {
        match op {
            DiskOp::Write { file: FileId::Manifest, offset, data, .. } => {
                let copies = offset / COPY_BYTES..(offset + data.bytes() as u64) / COPY_BYTES;
                self.corrupt_copies.retain(|copy| !copies.contains(copy));
            }
            DiskOp::Write { file: file @ FileId::Segment(_), offset: 0, data, .. }
                if without_zeros(&data.joined()).is_empty() =>
            {
                let mut before = self.disk.durable().clone();
                before.put(*file, 0, &data.joined());
                self.before_reuse.insert(*file, before);
            }
            DiskOp::Allocate { file, .. } => {
                self.before_reuse.remove(file);
            }
            _ => {}
        }
    }

    /// Returns true if the halt reason `what` refers to data that was corrupted on this disk.
    pub(in crate::world) fn has_lost(&self, what: &str) -> bool {
        let number_after = |word: &str| what.split_once(word)?.1.split(' ').next()?.parse::<u64>().ok();
        if what.contains("manifest") {
            self.corrupt_copies.len() > COPIES_SPARE
        } else if what.contains("snapshot") {
            !self.corrupt_snapshots.is_empty()
        } else if let Some(flush) = number_after("flush ").or_else(|| number_after("flushes ")) {
            self.rotted.contains(&flush)
        } else {
            !self.rotted.is_empty()
        }
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Corrupts part of `target` on the disk of `node`.
    pub(in crate::world) fn corrupt(&mut self, node: NodeId, target: &Target, how: Damage, spot: Spot) {
        let before = self.machine(node).before_reuse.get(&target.file);
        let (harmed, mut instead) = target.damaged(how, spot, before);
        if let Some(bytes) = &mut instead {
            target.erase_payloads(&harmed, bytes);
        }
        let Target { name, file, offset, data, .. } = target;
        let machine = self.machine_mut(node);
        machine.was_corrupted = true;
        let number = match *name {
            TargetName::Flush(number) => {
                machine.rotted.insert(number);
                number
            }
            TargetName::Copy(copy) => {
                machine.corrupt_copies.insert(copy);
                copy
            }
            TargetName::Snapshot(group, op) => {
                machine.corrupt_snapshots.insert((group, op));
                op.get()
            }
            TargetName::Chunk(group, number) => {
                machine.corrupt_chunks.insert((group, number));
                number
            }
        };
        let at = offset + harmed.start as u64;
        match &instead {
            Some(bytes) => machine.disk.harm(*file, at, bytes),
            None => machine.disk.spoil(*file, at),
        }
        self.tally.rotted += 1;
        let line = format_args!("node {node} {file} {name:?} bytes {harmed:?}");
        self.trace.note(self.now, Entity::Node(node), "rot", [number, harmed.start as u64], line);
        if matches!(name, TargetName::Flush(_) | TargetName::Snapshot(..)) {
            let what = &name.to_string();
            let rot = Observed::Rot { node, what, file: *file, offset: *offset, flush: data, harmed };
            self.oracles.see(self.now, &rot);
        }
    }

    /// Corrupts a flush in the journal of `node`, if the fault budget allows any.
    pub(in crate::world) fn rot(&mut self, node: NodeId, how: Damage, nth: u64) -> Injection {
        if !self.losses.lost.is_empty() {
            return Injection::Skipped(NO_CORRUPTION_AFTER_DISK_LOSS.to_owned());
        }
        let machine = self.machine(node);
        let beyond = self.config.beyond_budget;
        let whole: OnceCell<SortedMap<NodeId, SortedSet<Hash>>> = OnceCell::new();
        let is_entry_expendable = |group: GroupId, entry: &EntryRecord| {
            if self.has_corrupt_chunk_elsewhere(node, group) {
                return false;
            }
            let op = Op::new(entry.op);
            match self.lasting_membership(group).filter(|of| of.at <= op) {
                Some(of) => is_expendable(self.config.seed, (group, of), node, op),
                None => {
                    self.others_have(whole.get_or_init(|| self.intact_entries()), (group, entry.hash), node)
                }
            }
        };
        let is_expendable = |record: &Record| match &record.kind {
            RecordKind::Entry(entry) => beyond || is_entry_expendable(record.group, entry),
            RecordKind::FaultyEntry { .. } | RecordKind::Truncation(_) => true,
            // A hard state has two copies, in different blocks of the flush.
            RecordKind::HardState(_) => beyond || how.leaves_a_block(),
        };
        let named = named_flushes(machine.disk.durable(), beyond, &machine.rotted, is_expendable);
        // If the budget protects the requested flush, another one is corrupted instead.
        let nth_or_last = usize::try_from(nth).unwrap_or(usize::MAX);
        let spared =
            named.get(nth_or_last - 1).and_then(|asked| Some((asked.number, asked.eligible.as_ref().err()?)));
        let instead = spared
            .map(|(number, why)| format!("the fault budget protects journal flush {number} because {why}"));
        let flushes: Vec<Target> = named.into_iter().filter_map(|flush| flush.eligible.ok()).collect();
        // Take the oldest if there are fewer than `nth`.
        let count = flushes.len();
        let Some(flush) = flushes.into_iter().take(nth_or_last).last() else {
            return Injection::Skipped(
                "nothing was corrupted, because the fault budget allows corrupting none of this node's \
                 journal flushes"
                    .to_owned(),
            );
        };
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), nth]);
        self.corrupt(node, &flush, how, Spot::drawn(how, flush.used_bytes, &mut draw));
        match instead {
            _ if count < nth_or_last => Injection::Redirected(format!(
                "the fault budget allows corrupting only {count} of the journal flushes; the oldest of \
                 those, {}, was corrupted instead",
                flush.name
            )),
            Some(instead) => {
                Injection::Redirected(format!("{instead}; {} was corrupted instead", flush.name))
            }
            None => Injection::Done,
        }
    }

    /// Returns the hashes of the intact entries on each disk.
    fn intact_entries(&self) -> SortedMap<NodeId, SortedSet<Hash>> {
        let on = |machine: &Machine<A>| {
            let flushes = journal::on_disk(machine.disk.durable()).into_iter();
            let flushes = flushes.filter(|flush| !machine.rotted.contains(&flush.number));
            let read = |flush: LocatedFlush| {
                journal::read(&flush.data, flush.offset, &mut VerifiedEntries::default())
            };
            let records = flushes.filter_map(|flush| read(flush).ok()?).flat_map(|flush| flush.records);
            let hash = |record: Record| match record.kind {
                RecordKind::Entry(entry) => Some(entry.hash),
                RecordKind::FaultyEntry { .. } | RecordKind::Truncation(_) | RecordKind::HardState(_) => None,
            };
            records.filter_map(hash).collect()
        };
        self.machines.iter().map(|machine| (machine.node, on(machine))).collect()
    }

    /// Returns true if all other voters hold the entry, one of them is to stay, and no forced
    /// reconfiguration is planned.
    fn others_have(
        &self,
        whole: &SortedMap<NodeId, SortedSet<Hash>>,
        (group, entry): (GroupId, Hash),
        node: NodeId,
    ) -> bool {
        let Some(init) = self.groups.iter().find(|init| init.group == group) else { return false };
        let gives_up =
            |change: &Change| matches!(change.what, Wanted::Members(MembershipChange::Outlive { .. }));
        let leaves = |voter: NodeId| {
            self.config.changes_of(group).any(|change| match change.what {
                Wanted::Members(
                    MembershipChange::Remove { node } | MembershipChange::Replace { node, .. },
                ) => node == voter,
                _ => false,
            })
        };
        let mut others = self.membership(init).voters.iter().filter(|voter| **voter != node);
        let has = |voter: &NodeId| whole.get(voter).is_some_and(|entries| entries.contains(&entry));
        let stays = others.clone().any(|voter| !leaves(*voter))
            && !self.config.has_node_changes_in(group)
            && self.config.placement().is_none_or(PlacementSetup::keeps_copies);
        stays && others.all(has) && !self.config.changes_of(group).any(gives_up)
    }
}

/// The reason reported for a corruption fault that is skipped after a disk loss.
pub(in crate::world) const NO_CORRUPTION_AFTER_DISK_LOSS: &str =
    "nothing was corrupted, because the fault budget allows no corruption after a disk loss";

/// Number of copies of one version of the manifest. Opening it takes two intact copies, so
/// `COPIES_SPARE` may be lost.
pub(in crate::world) const COPIES: u64 = 4;
const COPIES_SPARE: usize = 2;
/// Size of one copy in bytes.
const COPY_BYTES: u64 = 16 << 10;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Corrupts a copy of the manifest of `node`, unless too few copies of that version would
    /// remain.
    pub(in crate::world) fn rot_manifest(&mut self, node: NodeId, copy: u64, how: Damage) -> Injection {
        let copy = copy - 1;
        let machine = self.machine(node);
        let area = copy / COPIES * COPIES;
        let gone = machine.corrupt_copies.range(area..area + COPIES).filter(|other| **other != copy).count();
        if gone >= COPIES_SPARE && !self.config.beyond_budget {
            return Injection::Skipped(format!(
                "nothing was corrupted, because {gone} other copies of this manifest version are \
                 already corrupt, which is the fault budget's limit"
            ));
        }
        let Some(copy_there) = copy_of_manifest(machine.disk.durable(), copy) else {
            return Injection::Skipped(
                "nothing was corrupted, because this copy of the manifest has not been written yet"
                    .to_owned(),
            );
        };
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), copy, 1]);
        self.corrupt(node, &copy_there, how, Spot::drawn(how, copy_there.used_bytes, &mut draw));
        Injection::Done
    }
}

/// Returns copy `copy` of the manifest, counted from 0, unless it is blank.
pub(in crate::world) fn copy_of_manifest(disk: &DiskImage, copy: u64) -> Option<Target> {
    let read = |copy: u64| disk.read(FileId::Manifest, copy * COPY_BYTES, COPY_BYTES as usize);
    let data = read(copy)?;
    let stray = read((copy + COPIES) % (2 * COPIES)).unwrap_or_default();
    let name = TargetName::Copy(copy);
    let offset = copy * COPY_BYTES;
    let used_bytes = without_zeros(&data).len();
    let target = Target { name, file: FileId::Manifest, offset, data, used_bytes, stray };
    (used_bytes > 0).then_some(target)
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Corrupts a current snapshot of `node`, if another voter of its group has an intact one that
    /// is at least as new.
    pub(in crate::world) fn rot_snapshot(&mut self, node: NodeId, how: Damage, nth: u64) -> Injection {
        if !self.losses.lost.is_empty() {
            return Injection::Skipped(NO_CORRUPTION_AFTER_DISK_LOSS.to_owned());
        }
        let mut eligible = Vec::new();
        for (group, op) in self.saved(node) {
            let Some(membership) = self.lasting_membership(group) else { continue };
            let others = membership.voters.iter().filter(|other| **other != node);
            let other_has = |other: NodeId| {
                let is_intact = |op: &Op| !self.machine(other).corrupt_snapshots.contains(&(group, *op));
                let saved = self.saved(other).find(|(of, _)| *of == group).map(|(_, op)| op);
                saved.filter(is_intact).is_some_and(|saved| saved >= op)
            };
            if self.config.beyond_budget || others.copied().any(other_has) {
                eligible.push((group, op));
            }
        }
        let chosen = usize::try_from(nth - 1).unwrap_or(usize::MAX).checked_rem(eligible.len());
        let Some((group, op)) = chosen.map(|place| eligible[place]) else {
            return Injection::Skipped(
                "nothing was corrupted, because no snapshot has an intact replacement on another voter \
                 to repair it from"
                    .to_owned(),
            );
        };
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), nth, 2]);
        let files = |disk: &DiskImage| -> Vec<(FileId, Bytes)> {
            let all = disk.files().filter(|(file, _)| matches!(file, FileId::Snapshot(_)));
            all.filter_map(|(file, bytes)| Some((file, disk.read(file, 0, bytes as usize)?))).collect()
        };
        let all = files(self.machine(node).disk.durable());
        let is_it = |data: &Bytes| journal::snapshot_named(data) == Some((group, op));
        let stray =
            all.iter().find(|(_, data)| !is_it(data)).map(|(_, data)| data.clone()).unwrap_or_default();
        for (file, data) in all.into_iter().filter(|(_, data)| is_it(data)) {
            let name = TargetName::Snapshot(group, op);
            let used_bytes = without_zeros(&data).len();
            let snapshot = Target { name, file, offset: 0, data, used_bytes, stray: stray.clone() };
            self.corrupt(node, &snapshot, how, Spot::drawn(how, snapshot.used_bytes, &mut draw));
        }
        let count = eligible.len();
        if nth <= count as u64 {
            return Injection::Done;
        }
        Injection::Redirected(format!(
            "the fault budget allows corrupting only {count} of the snapshots; that of group {group} was \
             corrupted instead"
        ))
    }

    /// Returns the group and last op of each current snapshot of the process on `node`.
    fn saved(&self, node: NodeId) -> impl Iterator<Item = (GroupId, Op)> + '_ {
        let groups = self.machine(node).process.iter().flat_map(|process| &process.status.groups);
        groups.filter(|status| status.saved > Op::GENESIS).map(|status| (status.group, status.saved))
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::{ClusterId, GroupId, GroupInit, Membership, NodeId, Op, Quorums};

    use super::{OPS_ALIKE, is_expendable};

    #[test]
    fn every_quorum_keeps_an_intact_copy() {
        for size in 1..=7_u64 {
            let voters: Vec<NodeId> = (1..=size).map(NodeId::new).collect();
            let cluster = ClusterId::new(1);
            let group = GroupId::new(4);
            let kind = "register".to_owned();
            let init =
                GroupInit { cluster, group, kind, voters: voters.clone(), sessions_max: 1, archive: None };
            let membership = Membership::founding(&init);
            let spenders = |op| -> Vec<NodeId> {
                let is_expendable =
                    |node: &NodeId| is_expendable(9, (group, &membership), *node, Op::new(op));
                voters.iter().copied().filter(is_expendable).collect()
            };
            let spare = voters.len() - Quorums::of(voters.len()).replication() as usize;
            let mut all: Vec<Vec<NodeId>> = (0..400).map(spenders).collect();
            assert!(
                all.iter().all(|spenders| spenders.len() == spare),
                "of {size} voters {spare} may lose one"
            );
            let alike = |ops: &[Vec<NodeId>]| ops.iter().all(|spenders| *spenders == ops[0]);
            assert!(all.chunks(OPS_ALIKE as usize).all(alike), "entire flushes can be corrupted");
            all.dedup();
            assert!(spare == 0 || all.len() > 1, "the corruptible replicas vary");
        }
    }
}
