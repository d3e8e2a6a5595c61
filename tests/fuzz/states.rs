//! Fuzz targets for data that the storage engine treats as opaque: application snapshots and
//! replicas' hard state.

use bytes::Bytes;
use chronon_db::builtin::Builtin;
use chronon_core::codec::ByteWriter;
use chronon_core::consensus::Replica;
use chronon_core::engine::RecoveredLog;
use chronon_core::kernel::Executor;
use chronon_core::types::{GroupInit, Membership, NoMarks, Ordinal};

use crate::disk::group;

const KINDS: [&str; 5] = ["bank", "catalog", "events", "post", "register"];

/// Restores `data` as a whole snapshot, and as a chunk of each application after a valid header.
/// Neither may panic.
pub fn snapshots(data: &[u8]) {
    restores(group(), data);
    for kind in KINDS {
        restores_slice(kind, data);
    }
}

fn restores_slice(kind: &str, slice: &[u8]) -> bool {
    let init = GroupInit { kind: kind.to_owned(), ..group() };
    let mut writer = Executor::new(Builtin, init.clone()).snapshot(init.genesis());
    let mut snapshot = ByteWriter::with_capacity(slice.len());
    while writer.go_on(usize::MAX, &mut snapshot) {}
    snapshot.u32(slice.len() as u32).put(slice);
    restores(init, snapshot.as_slice())
}

fn restores(init: GroupInit, snapshot: &[u8]) -> bool {
    let restored = Executor::restore(Builtin, init, snapshot);
    restored.inspect(|(executor, last)| assert_eq!(executor.applied(), last.op())).is_ok()
}

/// Recovers a replica from `data` as its hard state. Recovery must succeed or refuse, without
/// panicking.
pub fn promises(data: &[u8]) {
    recovers(data);
}

fn recovers(promise: &[u8]) -> bool {
    let hard_state = Some((Ordinal::new(1), Bytes::copy_from_slice(promise)));
    let (init, log) = (group(), RecoveredLog { hard_state, ..RecoveredLog::default() });
    let (me, base) = (init.voters[0], (init.genesis(), Membership::founding(&init)));
    Replica::recover(init, me, base, &log, &mut NoMarks).is_ok()
}

#[cfg(test)]
mod tests {
    use chronon_core::codec::encode;
    use chronon_core::types::{Membership, Op, View};

    use super::{KINDS, group, recovers, restores_slice, snapshots};
    use crate::disk::tests::words;

    /// Returns mostly zeros and small numbers, which resemble lengths and tags.
    fn row(words: &mut impl Iterator<Item = u8>) -> Vec<u8> {
        words.take(200).map(|word| word.saturating_sub(248)).collect()
    }

    #[test]
    fn snapshots_of_nonsense_are_restored_or_refused() {
        let mut words = words();
        for _ in 0..1_000 {
            let bytes = usize::from(words.next().unwrap_or_default());
            snapshots(&words.by_ref().take(bytes).collect::<Vec<u8>>());
        }
        for kind in KINDS {
            // Only the decoder knows a row's length, so every prefix is tried. A post row starts
            // with a number, and a register row has no header.
            let slice = |row: Vec<u8>| match kind {
                "post" => encode(&(1_u64, row)),
                "register" => row,
                _ => encode(&row),
            };
            let begins_one =
                |row: Vec<u8>| (1..row.len()).any(|end| restores_slice(kind, &slice(row[..end].to_vec())));
            let restored = (0..100).filter(|_| begins_one(row(&mut words))).count();
            assert!(restored > 0, "no row of {kind} was restored: they reach too little");
        }
    }

    #[test]
    fn a_promise_of_which_any_byte_is_another_is_taken_or_refused() {
        let (init, view) = (group(), View::new(1));
        let promise = encode(&(view, view, Op::GENESIS, vec![init.genesis()], Membership::founding(&init)));
        assert!(recovers(&promise));
        for at in 0..promise.len() {
            for byte in [0, 1, 2, 0x80, 0xff] {
                let mut other = promise.clone();
                other[at] = byte;
                recovers(&other);
            }
        }
    }
}
