//! A replica's durable hard state, and the reconstruction of its log from the journal after a
//! restart.

use alloc::vec::Vec;

use bytes::Bytes;

use super::log::{Base, Log};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, CodecError};
use crate::consensus::raft;
use crate::engine::{RecoveredEntry, RecoveredLog};
use crate::types::{EntryHeader, Mark, Marks, Membership, NodeId, Op, Ordinal, Protocol, View};

/// The view, the log view, and the headers for that view's `DoViewChange`, written as one record.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct HardState {
    pub view: View,
    pub log_view: View,
    /// The commit index at the time of writing.
    pub commit: Op,
    /// The header at `commit` and all later headers, ascending.
    pub suffix: Vec<EntryHeader>,
    /// The membership of the view's epoch.
    pub membership: Membership,
}

/// The state that a replica recovers after a restart.
#[derive(Clone, Debug)]
pub(super) struct Recovered {
    /// `None` if the replica never wrote a hard state, and therefore never sent a message.
    pub hard_state: Option<HardState>,
    /// Raft's vote in the hard state's view.
    pub vote: Option<NodeId>,
    pub log: Log,
    pub commit: Op,
}

impl HardState {
    /// Decodes the record of either protocol. Raft's has a vote, and no headers.
    pub(super) fn from_bytes(protocol: Protocol, bytes: &[u8]) -> Result<(Self, Option<NodeId>), CodecError> {
        match protocol {
            Protocol::Vsr => Ok((codec::decode(bytes)?, None)),
            Protocol::Raft => {
                let raft::HardState { term, vote, commit, membership } = raft::HardState::from_bytes(bytes)?;
                Ok((Self { view: term, log_view: term, commit, suffix: Vec::new(), membership }, vote))
            }
        }
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        Bytes::from(codec::encode(self))
    }
}

/// Rebuilds the log from the hard state and the journal's records, on top of `snapshot`. That is
/// the header of the snapshot's last entry, or the genesis. The log extends below the snapshot as
/// far as the journal does, because peers may request those entries.
///
/// # Errors
/// Fails if the hard state passed its checksum but cannot be decoded, which means that another
/// build wrote it.
pub(super) fn recover(
    protocol: Protocol,
    snapshot: EntryHeader,
    recovered: &RecoveredLog,
    marks: &mut dyn Marks,
) -> Result<Recovered, CodecError> {
    let (hard_state, vote) = match &recovered.hard_state {
        Some((ordinal, bytes)) => {
            let (state, vote) = HardState::from_bytes(protocol, bytes)?;
            (Some((*ordinal, state)), vote)
        }
        None => (None, None),
    };
    let mut log = rebuild(lowest_base(&snapshot, recovered), hard_state.as_ref(), recovered);
    if !log.contains(snapshot.op(), snapshot.hash()) {
        log = rebuild(Base::entry(snapshot), hard_state.as_ref(), recovered);
    }
    log.cover(snapshot.op());
    if log.first_missing_above(snapshot.op()).is_some() {
        marks.hit(Mark::RestartWithoutPayload);
    }
    let faulty = |(_, entry): &(Ordinal, RecoveredEntry)| matches!(entry, RecoveredEntry::Faulty(_));
    if recovered.entries.values().any(faulty) {
        marks.hit(Mark::RestartWithFaultyEntry);
    }
    let hard_state = hard_state.map(|(_, state)| state);
    let hard_state_commit = hard_state.as_ref().map_or(Op::GENESIS, |state| state.commit);
    let commit =
        hard_state_commit.max(recovered.commit.op_or_genesis()).min(log.head_op()).max(snapshot.op());
    Ok(Recovered { hard_state, vote, log, commit })
}

/// Returns the lowest base from which the journal's entries chain up to the snapshot.
fn lowest_base(snapshot: &EntryHeader, recovered: &RecoveredLog) -> Base {
    let mut base = Base::entry(*snapshot);
    let mut op = snapshot.op();
    let mut hash = snapshot.hash();
    while let Some((_, entry)) = recovered.entries.get(&op).filter(|(_, entry)| entry.header().hash() == hash)
    {
        let (Some(below), Some(parent)) = (op.previous(), Base::parent_of(entry.header())) else { break };
        (op, hash, base) = (below, entry.header().parent(), parent);
    }
    base
}

/// Follows the hash chain upward from `base`. On a conflict the later write wins: the header suffix
/// overrides older records, and newer records override the suffix.
fn rebuild(base: Base, hard_state: Option<&(Ordinal, HardState)>, recovered: &RecoveredLog) -> Log {
    let stored_at = hard_state.map_or(Ordinal::new(0), |(ordinal, _)| *ordinal);
    let suffix: &[EntryHeader] = hard_state.map_or(&[], |(_, state)| &state.suffix);
    let first_stored = suffix.first().map(|header| header.op());
    let mut log = Log::new(base);
    loop {
        let op = log.head_op().next();
        let record = recovered.entries.get(&op);
        let newer = record.filter(|(ordinal, _)| *ordinal > stored_at);
        let stored = suffix.iter().find(|header| header.op() == op);
        let below_suffix = first_stored.is_none_or(|first| op < first);
        match (newer, stored, record) {
            (Some((ordinal, entry)), _, _) if log.can_follow(entry.header()) => {
                log.append_recovered(*ordinal, entry)
            }
            (_, Some(header), Some((ordinal, entry)))
                if log.can_follow(header) && entry.header().hash() == header.hash() =>
            {
                log.append_recovered(*ordinal, entry);
            }
            (_, Some(header), _) if log.can_follow(header) => log.append_header(*header),
            (_, None, Some((ordinal, entry))) if below_suffix && log.can_follow(entry.header()) => {
                log.append_recovered(*ordinal, entry);
            }
            _ => return log,
        }
    }
}
