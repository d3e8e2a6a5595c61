//! Tests of the rules for events.

use chronon_db::events::{Due, EventName};

use super::*;
use crate::api::{
    Publish, PublishBatch, ReplaceEvent, Request, ScheduleOptions, SetSchedule, Stage, Transact,
    UpdateSchedule, WhenFull,
};

const PLAIN: Draft<'static> = Draft { message_id: "a", ordering_key: "", payload: &[], meta: &[] };

fn pair(key: &str, value_bytes: usize) -> Vec<(String, String)> {
    vec![(key.to_owned(), "v".repeat(value_bytes))]
}

fn fault(draft: Draft<'_>, origin: Origin) -> Option<(Code, Field)> {
    draft.check(origin).err().map(|error| (error.code, error.field))
}

#[test]
fn an_event_passes_at_each_limit_and_fails_one_byte_beyond() {
    for excess in [0, 1] {
        let check = |draft: Draft<'_>, origin, field| {
            assert_eq!(fault(draft, origin), (excess > 0).then_some((Code::TooLong, field)));
        };
        for origin in [Origin::User, Origin::Backup] {
            check(Draft { message_id: &"i".repeat(128 + excess), ..PLAIN }, origin, Field::MessageId);
            check(Draft { ordering_key: &"k".repeat(255 + excess), ..PLAIN }, origin, Field::OrderingKey);
            check(Draft { meta: &pair("partition_key", 255 + excess), ..PLAIN }, origin, Field::PartitionKey);
        }
        check(Draft { payload: &vec![0; 4_192_256 + excess], ..PLAIN }, Origin::User, Field::Content);
        check(Draft { payload: &vec![0; 4_194_304 + excess], ..PLAIN }, Origin::Backup, Field::Payload);
    }
    assert_eq!(
        fault(Draft { message_id: "", ..PLAIN }, Origin::User),
        Some((Code::Missing, Field::MessageId))
    );
}

#[test]
fn a_dry_run_foretells_the_limit_of_the_meta() {
    assert_eq!(Draft { meta: &pair("k", 65_535), ..PLAIN }.check_offline(), Ok(()));
    let error = Draft { meta: &pair("k", 65_536), ..PLAIN }.check_offline().unwrap_err();
    assert_eq!(error.to_string(), "meta has 65537 bytes, and the limit is 65536");
}

#[test]
fn only_a_backup_may_have_private_meta() {
    for suffix in ["", "headers", "record", "schedule", "offset", &"ü".repeat(1000)] {
        let draft = Draft { meta: &pair(&format!("\0chronon-{suffix}"), 1), ..PLAIN };
        assert_eq!(fault(draft, Origin::User), Some((Code::Reserved, Field::Meta)));
        assert_eq!(fault(draft, Origin::Backup), None);
        let text = draft.check(Origin::User).unwrap_err().to_string();
        assert!(text.starts_with(r#"meta has the key "\0chronon-"#) && text.len() < 200, "{text}");
    }
    for key in ["", "\0", "\0mine", "\0chronon", "\0Chronon-record", "chronon-record", " \0chronon-record"] {
        assert_eq!(fault(Draft { meta: &pair(key, 1), ..PLAIN }, Origin::User), None, "{key:?}");
    }
}

#[test]
fn every_call_that_writes_meta_is_checked() {
    for (key, is_accepted) in [("chronon-record", true), ("\0chronon-record", false)] {
        let event = || EventData {
            name: EventName { partition_key: String::new(), message_id: "a".to_owned() },
            ordering_key: String::new(),
            due: Due::In(0),
            expires: None,
            payload: Vec::new().into(),
            meta: pair(key, 1),
            allow_duplicate: false,
            fields: None,
        };
        let name = || "t".to_owned();
        let work = || Transact { acks: Vec::new(), events: vec![(name(), event())] };
        let schedule = SetSchedule {
            topic: name(),
            name: name(),
            cron: String::new(),
            zone: String::new(),
            every_ms: 1000,
            event: event(),
            options: ScheduleOptions::default(),
        };
        let requests: [Request; 7] = [
            Publish { topic: name(), event: event(), when_full: WhenFull::Refuse }.into(),
            PublishBatch { events: work().events.into() }.into(),
            ReplaceEvent {
                topic: name(),
                event: event(),
                rearms: false,
                coverage: crate::api::Coverage::Safe,
            }
            .into(),
            work().into(),
            Stage { id: name(), work: work() }.into(),
            schedule.into(),
            UpdateSchedule { meta: Some(pair(key, 1)), ..UpdateSchedule::default() }.into(),
        ];
        for request in requests {
            assert_eq!(request.check_meta().is_ok(), is_accepted, "{}", request.name());
        }
    }
}
