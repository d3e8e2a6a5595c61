//! Recovers the protocol's state from a storage, and writes its records there.

use std::io;

use chronon_core::codec;
use chronon_core::consensus::Replica;
use chronon_core::engine::{Record, RecoveredEntry, RecoveredLog};
use chronon_core::types::{GroupInit, Membership, NoMarks, NodeId, Op, Ordinal, Protocol};

use super::PartitionReplica;
use crate::error::RaftError;
use crate::storage::{RaftEntry, RaftLogStorage, RaftSnapshot};

/// Returns the recovered replica, and the membership at its snapshot.
pub(super) fn recover(
    init: GroupInit,
    node: u64,
    snapshot: Option<&RaftSnapshot>,
    storage: &mut impl RaftLogStorage,
) -> Result<(Replica, Membership), RaftError> {
    let foreign = || {
        RaftError::Config(
            "the storage has a gap, or was written for another topic, partition or first voters".to_owned(),
        )
    };
    let genesis = init.genesis_under(Protocol::Raft);
    let first = Membership::founding(&init);
    let hard_state = storage.hard_state()?;
    if snapshot.is_some_and(|snapshot| snapshot.genesis != genesis.hash())
        || hard_state
            .as_ref()
            .is_some_and(|state| state.membership.epoch == first.epoch && state.membership != first)
    {
        return Err(foreign());
    }
    let entries = storage.range(storage.first_index(), storage.last_index() + 1)?.into_iter();
    let log = RecoveredLog {
        hard_state: hard_state.map(|state| (Ordinal::default(), codec::encode(&state).into())),
        entries: entries.map(|entry| (Op::new(entry.index()), (Ordinal::default(), entry.0))).collect(),
        ..RecoveredLog::default()
    };
    let (last, membership) =
        snapshot.map_or((genesis, first), |snapshot| (snapshot.last, snapshot.membership.clone()));
    let core = Replica::recover_under(
        Protocol::Raft,
        init,
        NodeId::new(node),
        (last, membership.clone()),
        &log,
        &mut NoMarks,
    );
    let core = core.map_err(io::Error::other)?;
    if core.head().get() < storage.last_index() {
        // A crash may have come between saving a peer's snapshot and dropping the log that it replaces.
        if snapshot.is_none() || core.head() != last.op() || !log.entries.contains_key(&last.op().next()) {
            return Err(foreign());
        }
        storage.truncate_after(last.op().get())?;
    }
    Ok((core, membership))
}

impl<S: RaftLogStorage> PartitionReplica<S> {
    /// Writes and syncs the staged records, and any that their durability causes.
    pub(super) fn persist(&mut self) -> Result<(), RaftError> {
        loop {
            let count = self.staged.staged();
            let records = self.staged.take(count).map(|(_, record)| record).collect();
            self.write(|storage| write_records(storage, records))?;
            self.staged.mark_durable(self.staged.last());
            self.with_core(Replica::advance_durable);
            if self.staged.staged() == 0 {
                return Ok(());
            }
        }
    }

    /// Changes the storage and syncs it. A failure stops the replica.
    pub(super) fn write(&mut self, change: impl FnOnce(&mut S) -> io::Result<()>) -> Result<(), RaftError> {
        self.check_running()?;
        let result = change(&mut self.storage).and_then(|()| self.storage.sync());
        self.is_stopped = result.is_err();
        Ok(result?)
    }
}

fn write_records(storage: &mut impl RaftLogStorage, records: Vec<Record>) -> io::Result<()> {
    let mut records = records.into_iter().peekable();
    let decode = |state: &[u8]| codec::decode(state).map_err(io::Error::other);
    while let Some(record) = records.next() {
        match record {
            Record::Entry(entry) => storage.append(vec![RaftEntry(RecoveredEntry::Whole(entry))])?,
            Record::FaultyEntry(header) => storage.append(vec![RaftEntry(RecoveredEntry::Faulty(header))])?,
            Record::HardState { state, .. } => storage.set_hard_state(decode(&state)?)?,
            Record::Truncation { above, .. } => {
                // An epoch's last no-ops may go only once the next epoch is stored. A storage need
                // not write the two atomically, and recovery repeats a lost truncation.
                if let Some(Record::HardState { state, .. }) =
                    records.next_if(|next| matches!(next, Record::HardState { .. }))
                {
                    storage.set_hard_state(decode(&state)?)?;
                }
                storage.truncate_after(above.get())?;
            }
        }
    }
    Ok(())
}
