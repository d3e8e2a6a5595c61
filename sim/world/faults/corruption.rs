//! Rot, and the budget that keeps it within what the design promises to survive.
//!
//! A flush may rot once the next one, which names it, is durable as well, and neither of its neighbours has rotted; one
//! with a promise never as a whole, for nobody else has that. Of
//! the copies of an entry only so many may rot that any quorum holds another one: which, is drawn for the entry, so that
//! what rots on one disk does not hang on what rotted on others. While members come and go, whoever leaves might take the only good
//! copy along: an entry may rot then if all other voters have it whole, and one of them is to stay. Nothing rots any more once a
//! disk was lost. A run that goes beyond its budget minds none of this but the last, nor the
//! budgets of manifests, snapshots and archives.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use chronon_core::engine::{DiskOp, FileId};
use chronon_core::kernel::ChrApplication;
use chronon_core::types::{GroupId, Hash, Membership, MembershipChange, NodeId, Op, Quorums};

use super::skipped::Carried;
use crate::env::disk::{DiskImage, SimDisk, without_zeros};
use crate::faults::changes::{Change, Wanted};
use crate::faults::plan::Damage;
use crate::oracle::Observed;
use crate::oracle::decode::journal::{self, EntryRecord, Placed, Proven, Record, RecordKind};
use crate::random::{Draw, Purpose, Randomness};
use crate::record::trace::Entity;
use crate::workload::Workload;
use crate::world::World;
use crate::world::machine::Machine;

/// A flush of a journal that a later one names, so that its loss can be told.
#[derive(Clone, Debug)]
pub(in crate::world) struct Named {
    pub(in crate::world) number: u64,
    /// The flush, or why the fault budget spares it.
    pub(in crate::world) may_rot: Result<Thing, &'static str>,
}

/// The flushes on `disk` that later ones name, from the newest, without those that have `rotted`. `spends` tells whether this copy of a
/// record may go; `beyond` the budget any flush behind is enough, and neighbours may rot.
pub(in crate::world) fn named_flushes(
    disk: &DiskImage,
    beyond: bool,
    rotted: &BTreeSet<u64>,
    spends: impl Fn(&Record) -> bool,
) -> Vec<Named> {
    let mut flushes: BTreeMap<u64, Placed> = BTreeMap::new();
    for flush in journal::on_disk(disk) {
        // A number comes again where what was torn behind it was left.
        let known = flushes.get(&flush.number);
        if known.is_none_or(|known| known.generation < flush.generation) {
            flushes.insert(flush.number, flush);
        }
    }
    let barrier = flushes.values().map(|flush| flush.barrier).max().unwrap_or_default();
    // Without any flush behind it nobody can tell here that it was there.
    let behind = |number: u64| flushes.range(number + 1..).next().map(|(next, _)| *next);
    let is_named = |number: u64| number < barrier && behind(number).is_some() && !rotted.contains(&number);
    let may_rot = |flush: &Placed| {
        let number = flush.number;
        if !beyond && behind(number) != Some(number + 1) {
            return Err("the one right behind it is gone");
        }
        if !beyond && (rotted.contains(&number.saturating_sub(1)) || rotted.contains(&(number + 1))) {
            return Err("one beside it has rotted");
        }
        let read = journal::read(&flush.data, flush.offset, &mut Proven::default()).ok().flatten();
        let stray = flushes.values().find(|other| other.number != number).map(|other| other.data.clone());
        let (read, stray) = read.zip(stray).ok_or("nothing in it can be read")?;
        if let Some(record) = read.records.iter().find(|record| !spends(record)) {
            return Err(match record.kind {
                RecordKind::Promise { .. } => "nobody else has the promise in it",
                _ => "too few other voters are sure to keep its entries",
            });
        }
        let Placed { number, file, offset, data, .. } = flush.clone();
        Ok(Thing { name: ThingName::Flush(number), file, offset, data, meant: read.meant, stray })
    };
    let named = flushes.values().rev().filter(|flush| is_named(flush.number));
    named.map(|flush| Named { number: flush.number, may_rot: may_rot(flush) }).collect()
}

/// Whether `node` may lose its copy of the entry of this group at this op, where these are the members from then on: the copies of a
/// few ops in a row may be lost on the same nodes, so that whole flushes can rot.
fn spends(seed: u64, (group, membership): (GroupId, &Membership), node: NodeId, op: Op) -> bool {
    // The seed's, in every branch: what one took before the world was forked, another one must not add to.
    let key = Randomness::new(seed, 0).key(Purpose::Rot, u64::from(group.get())).and(op.get() / OPS_ALIKE);
    let rank = |voter: NodeId| key.draw(&[voter.get()]).word();
    let voters = &membership.voters;
    let spare = voters.len() - Quorums::of(voters.len()).replication() as usize;
    let before = voters.iter().filter(|voter| rank(**voter) < rank(node)).count();
    // What a node has that does not vote nobody counts on.
    before < spare || !voters.contains(&node)
}

/// So many ops in a row may be lost on the same nodes.
const OPS_ALIKE: u64 = 8;

/// Where a thing rots of which `meant` bytes say something, and with what.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) struct Spot {
    pub(in crate::world) at: usize,
    pub(in crate::world) with: u8,
}

impl Spot {
    pub(in crate::world) fn drawn(how: Damage, meant: usize, draw: &mut Draw) -> Self {
        let places = meant.div_ceil(how.piece_bytes()) as u64;
        match how {
            Damage::Lost | Damage::Stray => Self { at: 0, with: 0 },
            Damage::Bit => Self { at: draw.below(places) as usize, with: 1 << draw.below(8) },
            Damage::Sector | Damage::Block | Damage::Unreadable => {
                let at = draw.below(places) as usize * how.piece_bytes();
                Self { at, with: if draw.coin() { 0 } else { draw.word() as u8 } }
            }
        }
    }

    /// All of them, in order.
    pub(in crate::world) fn all(how: Damage, meant: usize) -> impl Iterator<Item = Self> {
        let pieces = if how.leaves_a_block() { meant.div_ceil(how.piece_bytes()) } else { 1 };
        (0..pieces).map(move |piece| Self { at: piece * how.piece_bytes(), with: 0 })
    }
}

/// Something on a disk that can rot.
#[derive(Clone, Debug)]
pub(in crate::world) struct Thing {
    pub(in crate::world) name: ThingName,
    pub(in crate::world) file: FileId,
    /// Where in the file it lies.
    pub(in crate::world) offset: u64,
    pub(in crate::world) data: Bytes,
    /// So many of its bytes say something.
    pub(in crate::world) meant: usize,
    /// Another one of its kind.
    pub(in crate::world) stray: Bytes,
}

/// What it is.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) enum ThingName {
    Flush(u64),
    /// Of the manifest, from 0.
    Copy(u64),
    Snapshot(GroupId, Op),
    Chunk(GroupId, u64),
}

impl fmt::Display for ThingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flush(number) => write!(f, "flush {number}"),
            Self::Copy(copy) => write!(f, "copy {} of the manifest", copy + 1),
            Self::Snapshot(group, op) => write!(f, "the snapshot of group {group} up to op {op}"),
            Self::Chunk(group, number) => write!(f, "chunk {number} of the archive of group {group}"),
        }
    }
}

impl Thing {
    /// Which of its bytes are others, and what they are; nothing when they cannot be read. `before` is the disk before it was written,
    /// where that left anything but zeros in its place.
    fn damaged(
        &self,
        how: Damage,
        Spot { at, with }: Spot,
        before: Option<&DiskImage>,
    ) -> (Range<usize>, Option<Vec<u8>>) {
        let (data, place) = (&self.data, at..at + how.piece_bytes());
        match how {
            Damage::Bit => (place, Some(vec![data[at] ^ with])),
            Damage::Sector | Damage::Block => {
                // What stays as it was did not rot.
                let is_same = data[at..place.end.min(self.meant)].iter().all(|byte| *byte == with);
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
}

/// Blocks that cannot be read count only in flushes of the last use of their segment: where a file is used again the
/// device has found others for them. Else they might lie where the journal ends, and nobody can tell what was there.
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
    /// Notes what `op` writes over: copies of the manifest, or a segment, whose next use begins with a block of zeros.
    pub(in crate::world) fn note_overwritten(&mut self, op: &DiskOp) {
        match op {
            DiskOp::Write { file: FileId::Manifest, offset, data, .. } => {
                let copies = offset / COPY_BYTES..(offset + data.bytes() as u64) / COPY_BYTES;
                self.rotted_copies.retain(|copy| !copies.contains(copy));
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

    /// Whether what a node says that stops over this disk is about something that has rotted on it.
    pub(in crate::world) fn has_lost(&self, what: &str) -> bool {
        let number_after = |word: &str| what.split_once(word)?.1.split(' ').next()?.parse::<u64>().ok();
        if what.contains("manifest") {
            self.rotted_copies.len() > COPIES_SPARE
        } else if what.contains("snapshot") {
            !self.rotted_snapshots.is_empty()
        } else if let Some(flush) = number_after("flush ").or_else(|| number_after("flushes ")) {
            self.rotted.contains(&flush)
        } else {
            !self.rotted.is_empty()
        }
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// A part of `thing` rots, which is on the disk of `node`.
    pub(in crate::world) fn strike(&mut self, node: NodeId, thing: &Thing, how: Damage, spot: Spot) {
        let (harmed, instead) = thing.damaged(how, spot, self.machine(node).before_reuse.get(&thing.file));
        let Thing { name, file, offset, data, .. } = thing;
        let machine = self.machine_mut(node);
        let number = match *name {
            ThingName::Flush(number) => {
                machine.rotted.insert(number);
                number
            }
            ThingName::Copy(copy) => {
                machine.rotted_copies.insert(copy);
                copy
            }
            ThingName::Snapshot(group, op) => {
                machine.rotted_snapshots.insert((group, op));
                op.get()
            }
            ThingName::Chunk(group, number) => {
                machine.rotted_chunks.insert((group, number));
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
        if matches!(name, ThingName::Flush(_) | ThingName::Snapshot(..)) {
            let what = &name.to_string();
            let rot = Observed::Rot { node, what, file: *file, offset: *offset, flush: data, harmed };
            self.judges.see(self.now, &rot);
        }
    }

    /// A part of the journal of `node` rots, if there is any that the design survives.
    pub(in crate::world) fn rot(&mut self, node: NodeId, how: Damage, nth: u64) -> Carried {
        if !self.losses.lost.is_empty() {
            return Carried::Spared(ROTS_NO_MORE.to_owned());
        }
        let (machine, beyond) = (self.machine(node), self.config.beyond_budget);
        let whole: OnceCell<BTreeMap<NodeId, BTreeSet<Hash>>> = OnceCell::new();
        let spends_entry = |group: GroupId, entry: &EntryRecord| {
            let op = Op::new(entry.op);
            match self.lasting_membership(group).filter(|of| of.at <= op) {
                Some(of) => spends(self.config.seed, (group, of), node, op),
                None => {
                    self.others_have(whole.get_or_init(|| self.whole_entries()), (group, entry.hash), node)
                }
            }
        };
        let spends = |record: &Record| match &record.kind {
            RecordKind::Entry(entry) => beyond || spends_entry(record.group, entry),
            RecordKind::FaultyEntry { .. } | RecordKind::Truncation(_) => true,
            // Its two copies lie in different blocks of the flush.
            RecordKind::Promise { .. } => beyond || how.leaves_a_block(),
        };
        let named = named_flushes(machine.disk.durable(), beyond, &machine.rotted, spends);
        // Another one than was asked for, where the budget spares that.
        let nth_or_last = usize::try_from(nth).unwrap_or(usize::MAX);
        let spared =
            named.get(nth_or_last - 1).and_then(|asked| Some((asked.number, asked.may_rot.as_ref().err()?)));
        let instead =
            spared.map(|(number, why)| format!("the fault budget spares flush {number}, for {why}"));
        let flushes: Vec<Thing> = named.into_iter().filter_map(|flush| flush.may_rot.ok()).collect();
        // The oldest when there are fewer.
        let count = flushes.len();
        let Some(flush) = flushes.into_iter().take(nth_or_last).last() else {
            return Carried::Spared("there is no flush of which the design survives the loss".to_owned());
        };
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), nth]);
        self.strike(node, &flush, how, Spot::drawn(how, flush.meant, &mut draw));
        match instead {
            _ if count < nth_or_last => Carried::Otherwise(format!(
                "only {count} may rot, and {}, the oldest of them, did",
                flush.name
            )),
            Some(instead) => Carried::Otherwise(format!("{instead}; {} rotted in its place", flush.name)),
            None => Carried::Out,
        }
    }

    /// The entries that are whole on each disk.
    fn whole_entries(&self) -> BTreeMap<NodeId, BTreeSet<Hash>> {
        let on = |machine: &Machine<A>| {
            let flushes = journal::on_disk(machine.disk.durable()).into_iter();
            let flushes = flushes.filter(|flush| !machine.rotted.contains(&flush.number));
            let read = |flush: Placed| journal::read(&flush.data, flush.offset, &mut Proven::default());
            let records = flushes.filter_map(|flush| read(flush).ok()?).flat_map(|flush| flush.records);
            let hash = |record: Record| match record.kind {
                RecordKind::Entry(entry) => Some(entry.hash),
                RecordKind::FaultyEntry { .. } | RecordKind::Truncation(_) | RecordKind::Promise { .. } => {
                    None
                }
            };
            records.filter_map(hash).collect()
        };
        self.machines.iter().map(|machine| (machine.node, on(machine))).collect()
    }

    /// Whether all voters of a group but `node` have this entry, one of them for good, and none will be given up with what it has.
    fn others_have(
        &self,
        whole: &BTreeMap<NodeId, BTreeSet<Hash>>,
        (group, entry): (GroupId, Hash),
        node: NodeId,
    ) -> bool {
        let Some(init) = self.config.groups.iter().find(|init| init.group == group) else { return false };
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
        let stays = others.clone().any(|voter| !leaves(*voter));
        stays && others.all(has) && !self.config.changes_of(group).any(gives_up)
    }
}

/// Why a part of a disk that is to rot does not.
pub(in crate::world) const ROTS_NO_MORE: &str = "nothing rots once a disk was lost";

/// Copies of one version of the manifest, and how many of them may be gone: two that are left open it.
pub(in crate::world) const COPIES: u64 = 4;
const COPIES_SPARE: usize = 2;
/// Bytes of one copy.
const COPY_BYTES: u64 = 16 << 10;

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// A copy of the manifest of `node` rots, unless too few of its version would be left.
    pub(in crate::world) fn rot_manifest(&mut self, node: NodeId, copy: u64, how: Damage) -> Carried {
        let (copy, machine) = (copy - 1, self.machine(node));
        let area = copy / COPIES * COPIES;
        let gone = machine.rotted_copies.range(area..area + COPIES).filter(|other| **other != copy).count();
        if gone >= COPIES_SPARE && !self.config.beyond_budget {
            return Carried::Spared(format!(
                "{gone} other copies of its version have rotted, and no more may"
            ));
        }
        let Some(copy_there) = copy_of_manifest(machine.disk.durable(), copy) else {
            return Carried::Spared("nothing was written there yet".to_owned());
        };
        let mut draw = self.randomness.draw(Purpose::Rot, node.get(), &[self.now.as_nanos(), copy, 1]);
        self.strike(node, &copy_there, how, Spot::drawn(how, copy_there.meant, &mut draw));
        Carried::Out
    }
}

/// Copy `copy` of the manifest, from 0, if it says anything.
pub(in crate::world) fn copy_of_manifest(disk: &DiskImage, copy: u64) -> Option<Thing> {
    let read = |copy: u64| disk.read(FileId::Manifest, copy * COPY_BYTES, COPY_BYTES as usize);
    let (data, stray) = (read(copy)?, read((copy + COPIES) % (2 * COPIES)).unwrap_or_default());
    let (name, offset, meant) = (ThingName::Copy(copy), copy * COPY_BYTES, without_zeros(&data).len());
    let thing = Thing { name, file: FileId::Manifest, offset, data, meant, stray };
    (meant > 0).then_some(thing)
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// A snapshot in force of `node` rots, if another voter of its group has one that goes as far and has not rotted.
    pub(in crate::world) fn rot_snapshot(&mut self, node: NodeId, how: Damage, nth: u64) -> Carried {
        if !self.losses.lost.is_empty() {
            return Carried::Spared(ROTS_NO_MORE.to_owned());
        }
        let mut may_rot = Vec::new();
        for (group, op) in self.saved(node) {
            let Some(membership) = self.lasting_membership(group) else { continue };
            let others = membership.voters.iter().filter(|other| **other != node);
            let other_has = |other: NodeId| {
                let is_whole = |op: &Op| !self.machine(other).rotted_snapshots.contains(&(group, *op));
                let saved = self.saved(other).find(|(of, _)| *of == group).map(|(_, op)| op);
                saved.filter(is_whole).is_some_and(|saved| saved >= op)
            };
            if self.config.beyond_budget || others.copied().any(other_has) {
                may_rot.push((group, op));
            }
        }
        let chosen = usize::try_from(nth - 1).unwrap_or(usize::MAX).checked_rem(may_rot.len());
        let Some((group, op)) = chosen.map(|place| may_rot[place]) else {
            return Carried::Spared("there is no snapshot that another voter has as well".to_owned());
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
            let (name, meant) = (ThingName::Snapshot(group, op), without_zeros(&data).len());
            let snapshot = Thing { name, file, offset: 0, data, meant, stray: stray.clone() };
            self.strike(node, &snapshot, how, Spot::drawn(how, snapshot.meant, &mut draw));
        }
        let count = may_rot.len();
        if nth <= count as u64 {
            return Carried::Out;
        }
        Carried::Otherwise(format!("only {count} may rot, and that of group {group} did"))
    }

    /// What snapshots in force of the process of `node` cover.
    fn saved(&self, node: NodeId) -> impl Iterator<Item = (GroupId, Op)> + '_ {
        let groups = self.machine(node).process.iter().flat_map(|process| &process.status.groups);
        groups.filter(|status| status.saved > Op::GENESIS).map(|status| (status.group, status.saved))
    }
}

#[cfg(test)]
mod tests {
    use chronon_core::types::{ClusterId, GroupId, GroupInit, Membership, NodeId, Op, Quorums};

    use super::{OPS_ALIKE, spends};

    #[test]
    fn any_quorum_holds_a_copy_that_does_not_rot() {
        for size in 1..=7_u64 {
            let voters: Vec<NodeId> = (1..=size).map(NodeId::new).collect();
            let (cluster, group) = (ClusterId::new(1), GroupId::new(4));
            let kind = "register".to_owned();
            let init =
                GroupInit { cluster, group, kind, voters: voters.clone(), sessions_max: 1, archive: None };
            let membership = Membership::founding(&init);
            let spenders = |op| -> Vec<NodeId> {
                let spends = |node: &NodeId| spends(9, (group, &membership), *node, Op::new(op));
                voters.iter().copied().filter(spends).collect()
            };
            let spare = voters.len() - Quorums::of(voters.len()).replication() as usize;
            let mut all: Vec<Vec<NodeId>> = (0..400).map(spenders).collect();
            assert!(
                all.iter().all(|spenders| spenders.len() == spare),
                "of {size} voters {spare} may lose one"
            );
            let alike = |ops: &[Vec<NodeId>]| ops.iter().all(|spenders| *spenders == ops[0]);
            assert!(all.chunks(OPS_ALIKE as usize).all(alike), "whole flushes can rot");
            all.dedup();
            assert!(spare == 0 || all.len() > 1, "they are not always the same ones");
        }
    }
}
