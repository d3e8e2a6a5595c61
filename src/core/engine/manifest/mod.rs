//! The manifest: the data directory's root metadata. It holds the node's identity and boot history,
//! and lists the live segments, snapshots and archives.
//!
//! The file has two areas of four copies each. Version n is first written to area n mod 2, with one
//! write and one barrier, and read back. The other area still holds version n - 1 at that point.
//! Version n is then written there too, and only then becomes current. If n - 1 remained,
//! corruption of n would look like a torn write, and recovery would miss the segments that only n
//! lists.
//!
//! Recovery uses the highest version that has two equal copies, so neither a torn write nor a
//! single stray copy decides.
//!
//! ```text
//! 0    magic "CHRNMANI"        8
//! 8    format version          u32
//! 12   body length             u32
//! 16   sequence                u64
//! 24   hash                    32   blake3 of bytes 8..24 and the body
//! 56   body                    the encoding of ManifestBody
//! ..   zeros up to COPY_BYTES
//! ```

pub(super) mod store;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, ByteReader, ByteWriter};
use crate::engine::archive::{ArchiveMeta, ChunkName};
use crate::engine::boots::{Amnesia, Boots, Witnessed};
use crate::engine::holdings::Holdings;
use crate::engine::identity::Identity;
use crate::engine::snapshot::file::{SnapshotMeta, SnapshotName};
use crate::types::{
    AssignedGroup, Epoch, GroupId, GroupInit, Hash, Mark, Marks, NODE_REPLICAS_MAX, NodeId, Op, Protocol,
    Protocols, Timestamp, u64_of, usize_of,
};

/// Size of one copy.
pub(in crate::engine) const COPY_BYTES: usize = 16 << 10;
/// Size of one area of four copies.
pub(in crate::engine) const AREA_BYTES: usize = COPIES * COPY_BYTES;
/// Size of the file.
pub(in crate::engine) const FILE_BYTES: usize = 2 * AREA_BYTES;
/// The version of the entire on-disk format, once chunk files may be mapped.
const FORMAT_VERSION: u32 = 17;
/// The version before that, if placement has assigned groups. Its manifest lacks the last field.
const FORMAT_VERSION_PLACED: u32 = 16;
/// The version before that, if a group runs Raft. Its manifest lacks `holdings` too.
const FORMAT_VERSION_RAFT: u32 = 15;
/// The version if all groups run VSR. Its manifest lacks `protocols` too.
const FORMAT_VERSION_VSR: u32 = 14;

const MAGIC: [u8; 8] = *b"CHRNMANI";
const HEAD_BYTES: usize = 56;
/// Number of copies in an area.
const COPIES: usize = 4;
/// Number of copies in the file.
pub(in crate::engine) const PLACES: usize = 2 * COPIES;
/// Formatting checks that the manifest can hold this many segments, and a rollback message of
/// `AMNESIA_BYTES`.
const SEGMENTS: usize = 64;
const AMNESIA_BYTES: usize = 512;
/// The room that a long journal leaves for the rest of the manifest to grow. A boot also gives each segment an end.
const SPARE_BYTES: usize = 2048;
/// Formatting also reserves space for this many peers that join after bootstrap.
const PEERS_MORE: u64 = 16;

/// A journal segment: an entire file, or the remainder of a file after another segment's end.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct SegmentMeta {
    /// The slot of its file.
    pub slot: u32,
    /// The file's length in bytes.
    pub bytes: u64,
    /// The generation of this use of the file. Flushes of other generations are stale and ignored.
    pub generation: u64,
    /// The segment's start offset in the file.
    pub from: u64,
    /// The end offset that recovery or a frontier recorded, or `None` if none is recorded. Nothing
    /// after it is read as part of this segment.
    pub end: Option<u64>,
}

/// A place in the journal. Later places are greater.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(in crate::engine) struct JournalPlace {
    pub generation: u64,
    /// The offset in the segment's file.
    pub offset: u64,
}

impl JournalPlace {
    pub(in crate::engine) fn after(self, bytes: u64) -> Self {
        Self { offset: self.offset + bytes, ..self }
    }
}

impl SegmentMeta {
    /// Returns the segment's start, which identifies it. The two sides of a cut have the same generation.
    pub(in crate::engine) fn start(&self) -> JournalPlace {
        JournalPlace { generation: self.generation, offset: self.from }
    }
}

/// The contents of the manifest.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct ManifestBody {
    pub identity: Identity,
    /// The boot history.
    pub boots: Boots,
    /// The last known state of each peer's disk.
    pub witnessed: Vec<(NodeId, Witnessed)>,
    pub next_generation: u64,
    /// Set if a peer detected a disk rollback. The node then stays silent, even across restarts.
    pub amnesia: Option<Amnesia>,
    /// The number of the oldest retained flush.
    pub first_flush: u64,
    /// The last flush that the latest recovery found. All flushes up to it may have been
    /// acknowledged.
    pub last_flush: u64,
    /// The journal's segments, oldest first.
    pub segments: Vec<SegmentMeta>,
    /// The current snapshots, at most one per group.
    pub snapshots: Vec<SnapshotMeta>,
    /// The snapshot being received from a peer.
    pub incoming: Option<SnapshotMeta>,
    /// The archives that have at least one chunk.
    pub archives: Vec<ArchiveMeta>,
    /// Size of the reserve file, which is released when the disk is full.
    pub reserve: u64,
    /// The consensus protocol of each group of `identity`.
    pub protocols: Protocols,
    /// The groups that placement has assigned.
    pub holdings: Holdings,
    /// Set once chunk files may be mapped. No segment since then has had this slot or a higher one. The last
    /// three fields must keep their order.
    pub segment_slots: Option<u32>,
}

impl ManifestBody {
    /// Returns the oldest format version that can hold the body, and the body's encoding in it.
    fn to_bytes(&self) -> (u32, Vec<u8>) {
        let mut bytes = codec::encode(self);
        if self.segment_slots.is_some() {
            return (FORMAT_VERSION, bytes);
        }
        bytes.truncate(bytes.len() - codec::encode(&self.segment_slots).len());
        if self.holdings.is_assigned() {
            return (FORMAT_VERSION_PLACED, bytes);
        }
        bytes.truncate(bytes.len() - codec::encode(&self.holdings).len());
        if !self.protocols.are_all_vsr() {
            return (FORMAT_VERSION_RAFT, bytes);
        }
        bytes.truncate(bytes.len() - codec::encode(&self.protocols).len());
        (FORMAT_VERSION_VSR, bytes)
    }

    fn from_bytes(version: u32, bytes: &[u8]) -> Result<Self, String> {
        let missing_fields = match version {
            FORMAT_VERSION => Vec::new(),
            FORMAT_VERSION_PLACED => codec::encode(&None::<u32>),
            FORMAT_VERSION_RAFT => codec::encode(&(Holdings::default(), None::<u32>)),
            FORMAT_VERSION_VSR => codec::encode(&(Protocols::default(), Holdings::default(), None::<u32>)),
            _ => {
                return Err(format!(
                    "the directory has format version {version}, and this build reads {FORMAT_VERSION_VSR} to \
                     {FORMAT_VERSION}: start the build that wrote it, have it make a backup of the cluster, and restore \
                     that into a new one"
                ));
            }
        };
        codec::decode(&[bytes, &missing_fields].concat())
            .map_err(|error| format!("the manifest's copies are whole but say nothing readable: {error}"))
    }

    /// Returns the replicas that the directory holds, ascending by group.
    pub(in crate::engine) fn held(&self) -> Vec<AssignedGroup> {
        let assigned = self.holdings.groups.iter().map(|(held, _)| held.clone());
        if self.holdings.is_assigned() { assigned.collect() } else { self.formatted() }
    }

    /// Returns the replicas that formatting created.
    pub(in crate::engine) fn formatted(&self) -> Vec<AssignedGroup> {
        let replica = |init: &GroupInit| AssignedGroup {
            init: init.clone(),
            protocol: self.protocols.of(init.group),
            from_epoch: Epoch::default(),
        };
        self.identity.groups.iter().map(replica).collect()
    }

    pub(in crate::engine) fn init(&self, group: GroupId) -> Option<&GroupInit> {
        let assigned = self.holdings.get(group).map(|(held, _)| &held.init);
        assigned.or_else(|| self.identity.groups.iter().find(|init| init.group == group))
    }

    pub(in crate::engine) fn protocol(&self, group: GroupId) -> Protocol {
        self.holdings.get(group).map_or_else(|| self.protocols.of(group), |(held, _)| held.protocol)
    }

    /// Returns a bound on the groups in one flush or footer. A footer of up to 71 groups takes one block,
    /// so the first assignment does not move the footers.
    pub(in crate::engine) fn groups_max(&self) -> usize {
        self.identity.groups.len() + if self.holdings.is_assigned() { NODE_REPLICAS_MAX } else { 0 }
    }

    /// Returns the last known state of every peer's disk.
    pub(in crate::engine) fn all_witnessed(&self) -> BTreeMap<NodeId, Witnessed> {
        self.witnessed.iter().copied().collect()
    }

    /// Returns the last known state of the disk of `peer`.
    pub(in crate::engine) fn witnessed(&self, peer: NodeId) -> Witnessed {
        let known = self.witnessed.iter().find(|(node, _)| *node == peer);
        known.map_or(Witnessed::default(), |(_, witnessed)| *witnessed)
    }

    /// Returns true if a copy has room for another segment, and for all that the next boots add.
    pub(in crate::engine) fn has_room_for_segment(&self) -> bool {
        let boot_bytes = self.segments.len() * size_of::<u64>() + SPARE_BYTES;
        self.segments.len() < SEGMENTS || HEAD_BYTES + self.to_bytes().1.len() + boot_bytes <= COPY_BYTES
    }

    /// Drops the part of the journal before `start`, where flush `first_flush` begins.
    pub(in crate::engine) fn start_journal_at(&mut self, start: JournalPlace, first_flush: u64) {
        self.segments.retain(|meta| meta.generation >= start.generation);
        let oldest = self.segments.first_mut().filter(|meta| meta.generation == start.generation);
        oldest.expect("the manifest lists every segment of the journal").from = start.offset;
        self.first_flush = first_flush;
    }

    /// Replaces the frontier `old` by `new`. The segments after a frontier are empty.
    pub(in crate::engine) fn move_frontier(&mut self, old: Option<JournalPlace>, new: Option<JournalPlace>) {
        for meta in &mut self.segments {
            if let Some(new) = new.filter(|new| new.generation <= meta.generation) {
                meta.end = Some(if new.generation == meta.generation { new.offset } else { meta.from });
            } else if old.is_some_and(|old| old.generation <= meta.generation) {
                meta.end = None;
            }
        }
    }

    /// Returns the lowest slot that has no live segment and is not kept, so that freed slots are reused.
    pub(in crate::engine) fn free_segment_slot(&self, is_kept: impl Fn(u32) -> bool) -> u32 {
        lowest_free(|slot| !is_kept(slot) && !self.has_segment(slot))
    }

    pub(in crate::engine) fn has_segment(&self, slot: u32) -> bool {
        self.segments.iter().any(|meta| meta.slot == slot)
    }

    /// Returns a slot above those of all segments that are live or may be lent.
    pub(in crate::engine) fn segment_slots_end(&self) -> u32 {
        self.segments
            .iter()
            .map(|meta| meta.slot.saturating_add(1))
            .chain(self.segment_slots)
            .max()
            .unwrap_or_default()
    }

    /// Returns the entries of `files` whose file holds no live segment, once per file.
    pub(in crate::engine) fn unused(&self, files: &[SegmentMeta]) -> Vec<SegmentMeta> {
        let mut unused: Vec<SegmentMeta> = Vec::new();
        for meta in files {
            let is_used = |other: &SegmentMeta| other.slot == meta.slot;
            if !self.segments.iter().any(is_used) && !unused.iter().any(is_used) {
                unused.push(*meta);
            }
        }
        unused
    }

    /// Returns the lowest slot that holds no listed snapshot and for which `is_used` is false.
    pub(in crate::engine) fn free_snapshot_slot(&self, is_used: impl Fn(u32) -> bool) -> u32 {
        let named = self.snapshots.iter().chain(&self.incoming);
        lowest_free(|slot| named.clone().all(|meta| meta.slot != slot) && !is_used(slot))
    }
}

fn lowest_free(is_free: impl Fn(u32) -> bool) -> u32 {
    (0..).find(|slot| is_free(*slot)).unwrap_or(u32::MAX)
}

/// One version of the manifest.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Manifest {
    pub(in crate::engine) sequence: u64,
    pub(in crate::engine) body: ManifestBody,
}

impl Manifest {
    /// Returns the manifest of a newly formatted directory.
    pub(in crate::engine) fn first(identity: Identity) -> Self {
        let body = ManifestBody {
            identity,
            boots: Boots::default(),
            witnessed: Vec::new(),
            amnesia: None,
            next_generation: 1,
            first_flush: 1,
            last_flush: 0,
            segments: Vec::new(),
            snapshots: Vec::new(),
            incoming: None,
            archives: Vec::new(),
            reserve: 0,
            protocols: Protocols::default(),
            holdings: Holdings::default(),
            segment_slots: None,
        };
        Self { sequence: 1, body }
    }

    /// Returns a worst-case manifest for `identity`, with [`SEGMENTS`] segments.
    pub(in crate::engine) fn fullest(identity: Identity) -> Self {
        let snapshot = |group| {
            let name = SnapshotName { op: Op::GENESIS, bytes: 0, chunk_bytes: 0, hash: Hash::ZERO };
            SnapshotMeta { group, slot: 0, name }
        };
        let archive = |init: &GroupInit| {
            let number = 1;
            let last_op = Op::GENESIS;
            let last_time = Timestamp::default();
            let bytes = 0;
            let newest = ChunkName { number, last_op, last_time, bytes, hash: Hash::ZERO };
            init.archive.map(|_| ArchiveMeta { group: init.group, first: 1, newest })
        };
        let mut peers: BTreeSet<NodeId> =
            identity.groups.iter().flat_map(|init| init.voters.clone()).collect();
        // Peers that may join later.
        peers.extend((0..PEERS_MORE).map(|later| NodeId::new(u64::MAX - later)));
        let by = identity.node;
        let mut full = Self::first(identity);
        let body = &mut full.body;
        body.boots = Boots::fullest();
        body.witnessed = peers.into_iter().map(|peer| (peer, Witnessed::default())).collect();
        body.amnesia = Some(Amnesia { by, what: " ".repeat(AMNESIA_BYTES) });
        let segment = SegmentMeta { slot: 0, bytes: 0, generation: 0, from: 0, end: Some(0) };
        body.segments = vec![segment; SEGMENTS];
        body.snapshots = body.identity.groups.iter().map(|init| snapshot(init.group)).collect();
        body.incoming = body.snapshots.first().copied();
        body.archives = body.identity.groups.iter().filter_map(archive).collect();
        full
    }

    /// Returns the two file offsets of this version, in write order.
    pub(in crate::engine) fn offsets(&self) -> [u64; 2] {
        [self.sequence, self.sequence ^ 1].map(|turn| turn % 2 * u64_of(AREA_BYTES))
    }

    /// Encodes an area of four copies.
    ///
    /// # Errors
    /// A message with the required size if the body does not fit a copy.
    pub(in crate::engine) fn to_area(&self) -> Result<Vec<u8>, String> {
        let (version, body) = self.body.to_bytes();
        let body_bytes = u32::try_from(body.len()).ok().filter(|_| HEAD_BYTES + body.len() <= COPY_BYTES);
        let Some(body_bytes) = body_bytes else {
            return Err(format!(
                "the manifest needs {} bytes; a copy holds {COPY_BYTES}",
                HEAD_BYTES + body.len()
            ));
        };
        let mut hashed = ByteWriter::with_capacity(16 + body.len());
        hashed.u32(version).u32(body_bytes).u64(self.sequence).put(&body);
        let hash = Hash::of(hashed.as_slice());
        let mut area = ByteWriter::with_capacity(AREA_BYTES);
        for _ in 0..COPIES {
            area.put(&MAGIC).put(&hashed.as_slice()[..16]).put(hash.as_bytes()).put(&body);
            area.pad_to(COPY_BYTES);
        }
        Ok(area.finish())
    }

    /// Decodes the highest version that has equal copies at two positions.
    ///
    /// `reads` holds the results of reading each position. A position may have none, or several
    /// that differ because a read returned bad data.
    ///
    /// # Errors
    /// A message for the operator if there is no such version, if it has another format version, or
    /// if its content is invalid.
    pub(in crate::engine) fn open(reads: &[Vec<Bytes>], marks: &mut dyn Marks) -> Result<Self, String> {
        let places: Vec<Vec<Copy>> =
            reads.iter().map(|reads| reads.iter().filter_map(|bytes| read_copy(bytes)).collect()).collect();
        let copies = || places.iter().flatten();
        let held = |copy: &Copy| places.iter().filter(|place| place.contains(copy)).count();
        let Some(newest) = copies().filter(|copy| held(copy) >= 2).max_by_key(|copy| copy.sequence) else {
            let found = places.iter().filter(|place| !place.is_empty()).count();
            return Err(format!(
                "no two equal copies of the manifest ({found} of {PLACES} copies are readable); replace the node by a new one"
            ));
        };
        if copies().any(|copy| held(copy) < PLACES) {
            marks.hit(Mark::ManifestTorn);
        }
        if copies().any(|copy| copy.sequence > newest.sequence) {
            marks.hit(Mark::ManifestOlderWins);
        }
        let body = ManifestBody::from_bytes(newest.version, newest.body)?;
        if let Some(meta) = body.archives.iter().find(|meta| !meta.is_valid()) {
            let ArchiveMeta { group, first, newest } = meta;
            return Err(format!(
                "the manifest names an archive of group {group} that no node writes: chunks {first} to {}, of which the \
                 newest has {} bytes",
                newest.number, newest.bytes
            ));
        }
        match body.snapshots.iter().chain(&body.incoming).find(|meta| !meta.name.is_valid()) {
            Some(SnapshotMeta { group, name, .. }) => Err(format!(
                "the manifest names a snapshot of group {group} that no node writes: {} bytes in chunks of {}",
                name.bytes, name.chunk_bytes
            )),
            None => Ok(Self { sequence: newest.sequence, body }),
        }
    }
}

/// Splits a manifest file into its copies, in the form that [`Manifest::open`] takes.
pub(in crate::engine) fn places(file: &Bytes) -> Vec<Vec<Bytes>> {
    file.chunks(COPY_BYTES).map(|copy| vec![file.slice_ref(copy)]).collect()
}

/// Returns the offsets in a manifest file whose copy is corrupt or torn. A copy of any version
/// counts as intact.
pub(in crate::engine) fn damaged_copies(file: &[u8]) -> Vec<u64> {
    let is_damaged = |at: &usize| file.get(*at..*at + COPY_BYTES).and_then(read_copy).is_none();
    (0..FILE_BYTES).step_by(COPY_BYTES).filter(is_damaged).map(u64_of).collect()
}

#[derive(Debug, Eq, PartialEq)]
struct Copy<'a> {
    version: u32,
    sequence: u64,
    body: &'a [u8],
}

fn read_copy(bytes: &[u8]) -> Option<Copy<'_>> {
    let mut reader = ByteReader::new(bytes);
    if reader.array().ok()? != MAGIC {
        return None;
    }
    let fixed = reader.rest();
    let version = reader.u32().ok()?;
    let body_bytes = reader.u32().ok()?;
    let sequence = reader.u64().ok()?;
    let hash = Hash::from_bytes(reader.array().ok()?);
    let body = reader.take(usize_of(u64::from(body_bytes))).ok()?;
    (Hash::of_pieces(&[&fixed[..16], body]) == hash).then_some(Copy { version, sequence, body })
}
