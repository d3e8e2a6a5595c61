//! Tests of the selection and the batches of a restore.

use chronon_db::events::{Due, EventName};

use super::*;

fn event(id: &str, partition_id: i32, offset: u64) -> BackupRecord {
    BackupRecord::Event(BackedUpEvent {
        topic: "t".to_owned(),
        partition_id,
        offset,
        due_ms: 1,
        expires_ms: None,
        ttl_ms: None,
        kafka_offset: None,
        event: EventData {
            name: EventName { partition_key: String::new(), message_id: id.to_owned() },
            ordering_key: String::new(),
            due: Due::At(1),
            expires: None,
            payload: Vec::new().into(),
            meta: Vec::new(),
            allow_duplicate: false,
            fields: None,
        },
        planned_by: String::new(),
        endings: Vec::new(),
        results: Vec::new(),
    })
}

#[test]
fn tokens_start_above_the_clock_and_above_all_that_the_old_topic_can_have_issued() {
    let now_ms = 1_800_000_000_000;
    assert_eq!(token_base(None, now_ms).unwrap(), 1_800_000_000_001_000);
    let behind = TokenMark { highest: 5, at_ms: now_ms - 10 };
    assert_eq!(token_base(Some(behind), now_ms).unwrap(), 1_800_000_000_001_000);
    for at_ms in [now_ms - 10, now_ms + 10] {
        let ahead = TokenMark { highest: 1_900_000_000_000_000, at_ms };
        assert_eq!(token_base(Some(ahead), now_ms).unwrap(), 1_900_000_000_011_000);
    }
    let damaged = TokenMark { highest: u64::MAX, at_ms: i64::MIN };
    assert!(token_base(Some(damaged), now_ms).unwrap_err().to_string().contains("the limit is"));
}

#[test]
fn the_end_counts_the_pauses_and_not_the_superseded_records() {
    let event = RecordOutline::Event { partition_id: 1, offset: 7 };
    let file = [RecordOutline::Topic("t"), event, event, event, RecordOutline::End { records: 4 }];
    let mut latest = LatestRecords::default();
    for record in file {
        latest.note(record);
    }
    let mut selection = latest.select(true);
    let expected = [
        RecordChoice::KeepAndPause("t".to_owned()),
        RecordChoice::SupersededBy(3),
        RecordChoice::SupersededBy(3),
        RecordChoice::Keep,
        RecordChoice::End { records: 3 },
    ];
    assert_eq!(file.map(|record| selection.choose(record)), expected);
}

#[test]
fn a_backup_is_whole_only_with_the_count_of_all_its_batches() {
    let mut batch = RestoreBatch::default();
    batch.push(event("a", 1, 7), 1 << 20);
    assert!(batch.is_full());
    assert_eq!(batch.take(RestoreProgress::default(), false).records, [event("a", 1, 7)]);
    batch.push(event("b", 1, 8), 10);
    assert!(!batch.is_full());
    assert_eq!(batch.check_end(Some(2)), Ok(()));
    assert_eq!(batch.check_end(Some(1)), Err(DamagedBackup::WrongCount { claimed: 1, found: 2 }));
    assert_eq!(batch.check_end(None), Err(DamagedBackup::Truncated(2)));
}
