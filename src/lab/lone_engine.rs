//! Drives a storage engine and its disk from one thread, without a node, for benchmarks and tests.

use std::collections::VecDeque;
use std::io;
use std::time::Instant;

use bytes::Bytes;
use chronon_core::engine::{
    DiskOp, DiskOut, Engine, EngineConfig, EngineError, EngineEvent, Identity, Opened, Record, Sealed,
    SnapshotBody, VirtualDisk, archived_bytes,
};
use chronon_core::types::{
    Archiving, ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, Monotonic, NoMarks, NodeId, Op,
    Ordinal, View,
};

/// Returns the identity of a node with one single-voter group, optionally with an archive.
pub fn identity(archive: Option<Archiving>) -> Identity {
    let cluster = ClusterId::new(0xb);
    let node = NodeId::new(1);
    let kind = "register".to_owned();
    let voters = vec![node];
    let groups = vec![GroupInit { cluster, group: GROUP, kind, voters, sessions_max: 1, archive }];
    Identity { cluster, node, groups }
}

/// A failure of a [`LoneEngine`].
#[derive(Debug, thiserror::Error)]
pub enum LoneEngineError {
    /// The engine reported an error.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The engine halted earlier.
    #[error("the storage engine halted after an earlier error and accepts no more operations")]
    Halted,
    /// Waiting for the disk failed.
    #[error("cannot wait for the disk: {0}")]
    Wait(#[from] io::Error),
}

/// An open engine. It frees its oldest entries as early as possible, as if snapshots were small.
pub struct LoneEngine {
    engine: Engine,
    disk: Box<dyn VirtualDisk>,
    began: Instant,
    ops: Vec<DiskOp>,
    /// The ordinal just before that of the first appended entry.
    base: Ordinal,
    parent: EntryHeader,
    appended: u64,
    archive: Option<Archiving>,
    /// The entries that are not archived yet.
    unarchived: VecDeque<Sealed>,
    unarchived_bytes: u64,
}

impl LoneEngine {
    /// Opens the engine on `disk`. Append entries only if the disk holds none yet. `wait` must
    /// block until the disk may have completed an operation.
    ///
    /// # Errors
    /// [`LoneEngineError`], including disk failures.
    pub fn open(
        config: EngineConfig,
        disk: Box<dyn VirtualDisk>,
        wait: &mut impl FnMut() -> io::Result<()>,
    ) -> Result<(Self, Opened), LoneEngineError> {
        let identity = identity(None);
        let mut lone = Self {
            engine: Engine::new(config),
            disk,
            began: Instant::now(),
            ops: Vec::new(),
            base: Ordinal::default(),
            parent: identity.groups[0].genesis(),
            appended: 0,
            archive: None,
            unarchived: VecDeque::new(),
            unarchived_bytes: 0,
        };
        let out = &mut DiskOut { ops: &mut lone.ops, marks: &mut NoMarks };
        // The boot nonce is irrelevant without peers.
        let nonce = 0;
        lone.engine.start(identity.cluster, identity.node, nonce, out);
        lone.submit();
        loop {
            if let Some(opened) = lone.poll()? {
                lone.archive = opened.identity.groups[0].archive;
                lone.base = lone.engine.writer().ok_or(LoneEngineError::Halted)?.last();
                return Ok((lone, opened));
            }
            wait()?;
        }
    }

    /// Appends an entry for the next flush, and returns its header.
    ///
    /// # Errors
    /// [`LoneEngineError::Halted`].
    pub fn append(&mut self, payload: Bytes) -> Result<EntryHeader, LoneEngineError> {
        let view = View::new(1);
        let timestamp = self.parent.timestamp().next();
        let entry = Entry::next(&self.parent, EntryKind::Commands, view, timestamp, payload);
        self.parent = *entry.header();
        self.appended += 1;
        if self.archive.is_some() {
            self.unarchived.push_back((self.parent, Some(entry.payload().clone())));
            self.unarchived_bytes += archived_bytes(&self.parent);
        }
        self.engine.writer().ok_or(LoneEngineError::Halted)?.append(Record::Entry(entry));
        Ok(self.parent)
    }

    /// Submits the appended entries to the disk, up to the limit of flushes in flight.
    pub fn flush(&mut self) {
        loop {
            let now = self.now();
            self.engine.flush(now, &mut DiskOut { ops: &mut self.ops, marks: &mut NoMarks });
            self.submit();
            if !self.engine.wants_flush() {
                return;
            }
        }
    }

    /// Returns true if a flush could be submitted immediately.
    pub fn is_slot_free(&self) -> bool {
        self.engine.flush_threshold() == Some(0)
    }

    /// Returns true if the archive must catch up before more is appended. A node refuses commands
    /// in this state.
    pub fn lags(&self) -> bool {
        self.unarchived_bytes > self.engine.journal_bytes_max() / 2
    }

    /// Processes disk completions.
    ///
    /// # Errors
    /// [`LoneEngineError::Engine`] if the disk failed.
    pub fn poll(&mut self) -> Result<Option<Opened>, LoneEngineError> {
        let mut done = Vec::new();
        let mut opened = None;
        self.disk.poll(&mut done);
        for done in done {
            let now = self.now();
            let out = &mut DiskOut { ops: &mut self.ops, marks: &mut NoMarks };
            match self.engine.on_done(now, done, out)? {
                Some(EngineEvent::Opened(found)) => opened = Some(found),
                // These need no handling: the engine does not scrub here, and has no peers.
                Some(
                    EngineEvent::Written
                    | EngineEvent::Durable(_)
                    | EngineEvent::Rotten { .. }
                    | EngineEvent::ChunkRead { .. }
                    | EngineEvent::PieceRead { .. }
                    | EngineEvent::Found { .. }
                    | EngineEvent::Received { .. },
                )
                | None => {}
            }
            self.queue_ops();
        }
        while self.seal() {
            self.submit();
        }
        self.free_old_entries()?;
        self.submit();
        if self.engine.wants_flush() {
            // A flush was waiting for a segment.
            self.flush();
        }
        Ok(opened)
    }

    /// Returns the highest durable op.
    pub fn durable(&mut self) -> Op {
        let through = self.engine.writer().map_or(self.base, |writer| writer.durable());
        Op::new(through.get().saturating_sub(self.base.get()))
    }

    /// Returns true if every appended entry is durable.
    pub fn is_durable(&mut self) -> bool {
        self.durable().get() == self.appended
    }

    /// Returns true if every full chunk is archived.
    pub fn is_archived(&self) -> bool {
        self.archive.is_none_or(|archive| {
            let is_written = self.engine.sealed(GROUP) == self.engine.sealing(GROUP);
            self.unarchived_bytes < u64::from(archive.chunk_bytes) && is_written
        })
    }

    /// Lets the journal free its oldest segment, as a snapshot of a small state would.
    fn free_old_entries(&mut self) -> Result<(), LoneEngineError> {
        if self.engine.pins().is_some() && self.engine.can_save_snapshot() {
            let durable = self.durable();
            let out = &mut DiskOut { ops: &mut self.ops, marks: &mut NoMarks };
            let mut body = SnapshotBody::new(EngineConfig::default().snapshot_chunk_bytes);
            body.put(&[7; 4096]);
            self.engine.save_snapshot(GROUP, durable, body, out);
        }
        let released = self.engine.released(GROUP);
        let out = &mut DiskOut { ops: &mut self.ops, marks: &mut NoMarks };
        Ok(self.engine.set_floors([(GROUP, released)].into_iter(), out)?)
    }

    /// Seals one archive chunk of durable entries. Returns false if no chunk is full and durable,
    /// or the archive is busy.
    fn seal(&mut self) -> bool {
        let Some(Archiving { chunk_bytes, .. }) = self.archive else { return false };
        let out = &mut DiskOut { ops: &mut self.ops, marks: &mut NoMarks };
        if self.unarchived_bytes < u64::from(chunk_bytes) || !self.engine.archive_ready(GROUP, out) {
            return false;
        }
        let mut bytes = 0;
        let is_short = |entry: &&Sealed| {
            let goes_on = bytes < u64::from(chunk_bytes);
            bytes += archived_bytes(&entry.0);
            goes_on
        };
        let entries = self.unarchived.iter().take_while(is_short).count();
        let durable = self.durable();
        if self.unarchived.get(entries - 1).is_none_or(|(header, _)| header.op() > durable) {
            return false;
        }
        let chunk: Vec<Sealed> = self.unarchived.drain(..entries).collect();
        self.unarchived_bytes -= chunk.iter().map(|(header, _)| archived_bytes(header)).sum::<u64>();
        let out = &mut DiskOut { ops: &mut self.ops, marks: &mut NoMarks };
        self.engine.seal_chunk(GROUP, &chunk, out);
        true
    }

    fn submit(&mut self) {
        self.queue_ops();
        self.disk.kick();
    }

    fn queue_ops(&mut self) {
        self.ops.drain(..).for_each(|op| self.disk.submit(op));
    }

    fn now(&self) -> Monotonic {
        Monotonic::from_nanos(u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }
}

/// The group whose log is written.
pub const GROUP: GroupId = GroupId::new(0);
