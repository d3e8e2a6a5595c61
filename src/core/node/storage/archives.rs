//! Maintains each group's archive of committed entries: seals chunks, fetches missing chunks from
//! peers, and serves lookups.
//!
//! A chunk is fetched if it is corrupt, or if a snapshot has left a gap between the archive's end
//! and the log's start. A node fetches one chunk at a time, in pieces, and asks its peers in turn.
//! It verifies the chunk once it is complete, and asks for the next while that one is being written.

use alloc::vec::Vec;
use core::iter::successors;

use bytes::Bytes;

use crate::engine::{At, BLOCK_BYTES, ChunkPiece, DiskOut, Engine, LogLookup, LookupResult};
use crate::kernel::ChrApplication;
use crate::node::io::{NodeEffect, Route};
use crate::node::status::ArchiveRot;
use crate::node::transfer::chunk::{ChunkFetch, ChunkGone, RequestChunk};
use crate::node::transfer::peer_rotation::PeerRotation;
use crate::node::{Group, Lifecycle, Node, NodeEffects, PeerMessage};
use crate::types::{GroupId, Mark, Marks, Monotonic, Nanos, NodeId, Op, u64_of};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Seals the next chunk of each group that has applied enough entries.
    ///
    /// The groups take turns. On a slow disk a busy group would otherwise take every write, and the
    /// journal would fill with the entries of another.
    pub(in crate::node) fn archive(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        // Sealing yields to a fetched chunk that waits for its turn, and has its own once that chunk is stored.
        let yields = (running.is_storing_fetched && !self.engine.can_write_chunk())
            || complete_chunk(running.fetch.as_ref()).is_some_and(|chunk| !self.engine.can_take_chunk(chunk));
        let count = running.groups.len();
        let first = running.next_to_seal;
        for index in (first..first + count).map(|turn| turn % count) {
            let Some(group) = running.groups.get_mut(index) else { continue };
            let id = group.id();
            let Group { replica, chunk, .. } = group;
            let Some(sealing) = replica.init().archive.map(|_| self.engine.sealing(id)) else { continue };
            if !chunk.is_stale(replica.applied(), sealing) {
                continue;
            }
            let Some((from, to)) = chunk.due(replica, sealing) else { continue };
            // A payload that is not durable in the journal yet would have to be copied.
            let awaits_flush = to > replica.durable_to()
                && self.engine.lends_payloads()
                && self.engine.owed_since().is_some();
            if yields || awaits_flush || !self.engine.archive_ready(id, out) {
                continue;
            }
            group.report_references(&mut self.engine);
            group.slicer().into_iter().for_each(|slicer| self.engine.set_slicer(id, slicer));
            let ops = (from.get()..=to.get()).map(Op::new);
            let replica = &group.replica;
            let entries: Vec<_> = ops.filter_map(|op| replica.committed(op)).collect();
            self.engine.seal_chunk(id, &entries, out);
            running.next_to_seal = index + 1;
        }
        self.emit_disk_ops(effects);
    }

    /// Drives the chunk fetch: starts one if a chunk is needed, retries overdue requests, and backs
    /// off if no peer can help.
    pub(in crate::node) fn drive_chunk_fetch(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        running.fetch.take_if(|fetch| is_ahead(fetch, &self.engine));
        if let Some(fetch) = &mut running.fetch {
            let is_corrupt = self.engine.is_chunk_rotten(fetch.group, fetch.number);
            let is_here = !is_corrupt && fetch.number < self.engine.coming_chunk(fetch.group);
            if is_here || (fetch.is_exhausted() && !fetch.is_complete()) {
                let chunk = (fetch.group, fetch.begun_with);
                if fetch.repairs && !fetch.gone.is_empty() {
                    if let Some(group) = running.groups.iter().find(|group| group.id() == chunk.0) {
                        group.report_references(&mut self.engine);
                    }
                    self.engine.let_go_of_rotten_chunk(chunk, &mut self.marks);
                }
                if !is_here {
                    let backoff = Nanos::from_nanos(self.config.timeouts.resend.as_nanos() * BACKOFF_RESENDS);
                    running.chunk_backoffs.insert(chunk, self.now.monotonic.after(backoff));
                }
                running.fetch = None;
            } else if fetch.is_complete() {
                return self.store_fetched_chunk(effects);
            } else if fetch.peers.is_overdue(self.now.monotonic, self.config.timeouts.resend) {
                self.marks.hit(Mark::ChunkAskedAgain);
                fetch.try_next_peer();
                return self.ask_for_piece(effects);
            } else {
                return;
            }
        }
        self.begin_fetch(effects);
    }

    /// Requests, as log entries, the history that no peer may have sealed yet. Also notes archive
    /// corruption for the status.
    pub(in crate::node) fn fill_gaps(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let archiving = running.groups.iter().filter(|group| group.replica.init().archive.is_some());
        for id in archiving.map(Group::id).collect::<Vec<_>>() {
            let sealed = self.engine.sealed(id);
            let chunk = self.engine.rotten_chunk_behind((id, 0)).filter(|(group, _)| *group == id);
            self.with_group(id, effects, |group, ctx| {
                group.replica.request_backfill(ctx, sealed);
                let entry = || group.replica.rotted_above(sealed).map(ArchiveRot::Entry);
                group.archive_rot = chunk.map(|(_, number)| ArchiveRot::Chunk(number)).or_else(entry);
            });
        }
    }

    fn begin_fetch(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        // Until a repaired chunk is written, it would still count as corrupt.
        if running.is_storing_fetched {
            return;
        }
        running.chunk_backoffs.retain(|_, until| self.now.monotonic < *until);
        let is_due = |chunk: &(GroupId, u64)| !running.chunk_backoffs.contains_key(chunk);
        let behind = |chunk: &(GroupId, u64)| self.engine.rotten_chunk_behind(*chunk);
        let corrupt = successors(behind(&running.last_corrupt_chunk), behind)
            .take(running.chunk_backoffs.len() + 1)
            .find(is_due);
        let may_copy = |group: &&Group<A>| group.replica.votes() || running.copies_from <= self.now.monotonic;
        let lacking =
            running.groups.iter().filter(|group| group.chunk.is_lacking()).filter(may_copy).map(Group::id);
        let lacking: Vec<_> =
            lacking.map(|group| (group, self.engine.coming_chunk(group))).filter(is_due).collect();
        // Rotate through all missing and corrupt chunks, since some may be unavailable on every
        // peer.
        running.fetches = running.fetches.wrapping_add(1);
        let next = lacking.get(running.fetches / 2 % lacking.len().max(1)).copied();
        let wanted = if running.fetches.is_multiple_of(2) { next.or(corrupt) } else { corrupt.or(next) };
        let Some((group, number)) = wanted else { return };
        running.last_corrupt_chunk =
            corrupt.filter(|corrupt| *corrupt == (group, number)).unwrap_or(running.last_corrupt_chunk);
        let peers = running.peers(group, self.config.node);
        if peers.is_empty() {
            return;
        }
        self.marks.hit(Mark::ChunkFetchBegun);
        // No chunk can be sealed after a corrupt newest chunk, until that is repaired or a later
        // chunk replaces it.
        let repairs = corrupt == Some((group, number)) && number + 1 < self.engine.coming_chunk(group);
        let peers = PeerRotation::new(peers, running.chunk_senders.get(&group).copied());
        running.fetch = Some(ChunkFetch::new((group, number), repairs, peers));
        self.ask_for_piece(effects);
    }

    fn ask_for_piece(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        // Asking again right after all peers have refused would flood them. The next timeout
        // retries.
        let Some(fetch) = running.fetch.as_mut().filter(|fetch| !fetch.is_exhausted()) else { return };
        let asked = fetch.ask(self.now.monotonic, self.config.engine.snapshot_chunk_bytes);
        if let Some((to, ask)) = asked {
            self.send(to, PeerMessage::RequestChunk(ask), effects);
        }
    }

    /// Handles a peer's request for a piece of a chunk.
    pub(in crate::node) fn on_request_chunk(
        &mut self,
        from: NodeId,
        ask: RequestChunk,
        effects: &mut NodeEffects,
    ) {
        let RequestChunk { group: id, number, offset, bytes } = ask;
        let concerns_it = self.concerns(id, from);
        let block = u64_of(BLOCK_BYTES);
        let is_sound = offset.is_multiple_of(block)
            && (block..=u64::from(self.config.engine.snapshot_chunk_bytes)).contains(&u64::from(bytes))
            && u64::from(bytes).is_multiple_of(block)
            && offset.checked_add(u64::from(bytes)).is_some();
        let (true, true, Some(first)) = (concerns_it, is_sound, self.engine.first_chunk(id)) else { return };
        if number < first {
            let gone = ChunkGone { group: id, first };
            return self.send(from, PeerMessage::ChunkGone(gone), effects);
        }
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        self.engine.read_piece(from, id, (number, offset, bytes), out);
        self.emit_disk_ops(effects);
    }

    /// Handles a peer's notice that it has dropped the requested chunk.
    pub(in crate::node) fn on_chunk_gone(
        &mut self,
        from: NodeId,
        gone: ChunkGone,
        effects: &mut NodeEffects,
    ) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(fetch) = &mut running.fetch else { return };
        if fetch.group != gone.group || gone.first <= fetch.number || !fetch.peers.has(from) {
            return;
        }
        self.marks.hit(Mark::ChunkGoneAtPeer);
        fetch.gone_at(from, gone.first);
        self.ask_for_piece(effects);
    }

    /// Handles a piece of a chunk from a peer.
    pub(in crate::node) fn on_piece(&mut self, from: NodeId, piece: &ChunkPiece, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(fetch) = &mut running.fetch else { return };
        let is_next = (fetch.group, fetch.number, u64_of(fetch.file.len()))
            == (piece.group, piece.number, piece.offset);
        if !is_next || fetch.is_complete() || !fetch.peers.has(from) {
            return;
        }
        fetch.on_data(piece.bytes.as_slice());
        if fetch.length.is_none() {
            fetch.length = Engine::chunk_length(fetch.group, fetch.number, &fetch.file);
        }
        if fetch.length.is_none_or(|length| length < u64_of(fetch.file.len())) {
            self.marks.hit(Mark::PieceRefused);
            fetch.refuse();
        }
        if fetch.is_complete() {
            running.chunk_senders.insert(fetch.group, from);
            self.store_fetched_chunk(effects);
        } else {
            self.ask_for_piece(effects);
        }
    }

    /// Passes a complete chunk to the engine, which verifies and stores it. The chunk waits if
    /// other writes leave no room.
    fn store_fetched_chunk(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(mut fetch) = running.fetch.take().filter(|fetch| !is_ahead(fetch, &self.engine)) else {
            return;
        };
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let chunk = (fetch.group, fetch.number);
        let is_written_alone = self.engine.is_written_alone(chunk);
        if !self.engine.can_take_chunk(chunk) {
            out.marks.hit(Mark::ChunkWaits);
            running.fetch = Some(fetch);
            return;
        }
        let file = Bytes::from(core::mem::take(&mut fetch.file));
        if let Some(group) = running.groups.iter().find(|group| group.id() == fetch.group) {
            group.report_references(&mut self.engine);
        }
        if !self.engine.take_chunk_file(fetch.group, &file, fetch.skips, out) {
            fetch.refuse();
            running.fetch = Some(fetch);
            return self.ask_for_piece(effects);
        }
        running.is_storing_fetched = is_written_alone;
        let is_move = running.groups.iter().any(|group| group.id() == fetch.group && !group.replica.votes());
        if let Some(rate) =
            running.assignment.as_ref().map(|of| of.copy_rate).filter(|rate| is_move && *rate > 0)
        {
            // A fetch that had to wait starts only at a heartbeat, so that much time counts as credit.
            let earliest =
                self.now.monotonic.as_nanos().saturating_sub(self.config.timeouts.heartbeat.as_nanos());
            let span = Nanos::from_nanos(u64_of(file.len()).saturating_mul(1_000_000_000) / rate);
            running.copies_from = running.copies_from.max(Monotonic::from_nanos(earliest)).after(span);
        }
        // This also finds out whether the group lacks a further chunk.
        self.archive(effects);
        self.begin_fetch(effects);
    }

    /// Stores a fetched chunk that had to wait, and starts the next fetch as soon as it is on disk,
    /// since a joining node needs many. This runs before new chunks are sealed, which could
    /// otherwise starve it.
    pub(in crate::node) fn fetch_next(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let has_turn =
            complete_chunk(running.fetch.as_ref()).is_some_and(|chunk| self.engine.can_take_chunk(chunk));
        if has_turn || (running.is_storing_fetched && self.engine.can_write_chunk()) {
            running.is_storing_fetched = false;
            self.drive_chunk_fetch(effects);
        }
    }

    /// Looks up applied entries in memory or in the archive. A halted node does not answer.
    pub(in crate::node) fn look_up(
        &mut self,
        route: Route,
        id: GroupId,
        sought: LogLookup,
        effects: &mut NodeEffects,
    ) {
        if matches!(self.lifecycle, Lifecycle::Halted(_)) {
            return;
        }
        let sought = LogLookup { room: sought.room.min(LOOK_UP_ROOM_MAX), ..sought };
        let at = sought.at;
        let is_archived = self.engine.archive_reaches(id, at);
        let is_in_memory = |Group { replica, .. }: &Group<A>| matches!(at, At::Op(op) if op <= replica.applied() && replica.committed_entry(op).is_some());
        let found = match self.group(id) {
            None => LookupResult::Refused,
            Some(group) if is_archived && at != At::Op(Op::GENESIS) && !is_in_memory(group) => {
                let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
                let is_begun = self.engine.look_up(route.0, id, sought, out);
                self.emit_disk_ops(effects);
                if is_begun {
                    return;
                }
                LookupResult::Refused
            }
            Some(group) => {
                let archives = group.replica.init().archive.is_some();
                match group.replica.find(sought, self.engine.sealed(id)) {
                    // Peers will supply the entries between the archive and the log.
                    LookupResult::Gone if archives && at != At::Op(Op::GENESIS) => LookupResult::Unreadable,
                    // The entry is corrupt, and without an archive nothing will repair it.
                    LookupResult::Unreadable if !archives => LookupResult::Gone,
                    found => found,
                }
            }
        };
        effects.push(NodeEffect::Found { route, found });
    }
}

/// Returns true if an earlier chunk has found no space since the fetch began. The engine would refuse the peers' intact
/// copies, and the fetch would then skip chunks that they still have.
fn is_ahead(fetch: &ChunkFetch, engine: &Engine) -> bool {
    fetch.begun_with > engine.coming_chunk(fetch.group)
}

fn complete_chunk(fetch: Option<&ChunkFetch>) -> Option<(GroupId, u64)> {
    fetch.filter(|fetch| fetch.is_complete()).map(|fetch| (fetch.group, fetch.number))
}

/// Backoff for a chunk that no peer could supply, in resend intervals. It is several times the
/// length of the failed fetch.
const BACKOFF_RESENDS: u64 = 16;
/// Maximum bytes of further entries that a lookup returns with the requested one.
const LOOK_UP_ROOM_MAX: u32 = 1 << 20;
