//! Tests of the journal decoder against the writes of a real node.

use bytes::Bytes;

use super::fixtures::real_writes;
use crate::oracle::decode::journal;
use crate::oracle::decode::journal::{RecordKind, VerifiedEntries};

#[test]
fn a_nodes_writes_match_the_documented_layout() {
    let mut entries = 0;
    let mut promises = 0;
    for (offset, data) in real_writes() {
        let flush = journal::read(&data, offset, &mut VerifiedEntries::default());
        let flush = flush.expect("a node writes flushes").expect("no segment is full");
        for record in &flush.records {
            match &record.kind {
                RecordKind::Entry(entry) => {
                    entries += 1;
                    assert_eq!(journal::commands(&entry.payload.bytes).map(|all| all.len()), Some(1));
                }
                RecordKind::HardState(_) => promises += 1,
                RecordKind::FaultyEntry { .. } | RecordKind::Truncation(_) => {}
            }
        }
    }
    assert_eq!(entries, 6);
    assert!(promises >= 1);
}

#[test]
fn a_damaged_flush_is_reported() {
    let writes = real_writes();
    let (offset, data) = writes.iter().find(|(_, data)| data.len() <= 8192).expect("a small flush");
    let used = data.iter().rposition(|byte| *byte != 0).expect("a flush is not empty");
    // Read the intact flush first, to show that the cache does not hide damage.
    let mut verified = VerifiedEntries::default();
    assert!(journal::read(data, *offset, &mut verified).is_ok());
    assert!(journal::read(data, offset + 4096, &mut verified).is_err(), "the offset is wrong");
    for place in (0..used).step_by(7) {
        let mut damaged = data.to_vec();
        damaged[place] ^= 0x10;
        assert!(journal::read(&Bytes::from(damaged), *offset, &mut verified).is_err(), "byte {place}");
    }
}

#[test]
fn a_flush_survives_damage_between_its_copies() {
    let read = |(offset, data): (u64, Bytes)| {
        let flush =
            journal::read(&data, offset, &mut VerifiedEntries::default()).expect("a node wrote it")?;
        (!flush.between.is_empty()).then_some((flush, data))
    };
    let (flush, data) = real_writes().into_iter().find_map(read).expect("a hard state was written");
    for place in (0..data.len()).step_by(7) {
        let mut found = data.to_vec();
        found[place] ^= 0x10;
        let says_nothing =
            flush.between.iter().any(|zeros| zeros.contains(&place)) || place >= flush.used_bytes;
        assert_eq!(flush.is_in(&found, &data), says_nothing, "byte {place}");
    }
}
