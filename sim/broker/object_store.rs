//! The object storage of a run. Under faults it refuses requests, loses replies, executes requests late, damages bytes,
//! and is down for a while.
//!
//! It also checks that each object which a broker records holds the committed entries (`HistoryStored`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronon_broker::format::history::object_key;
use chronon_broker::io::{HistorySettings, ObjectRequest};
use chronon_core::collections::PersistentMap;
use chronon_core::kernel::commands;
use chronon_core::types::{Blob, Entry, EntryKind, GroupId, GroupInit, Op};
use chronon_db::events::{EventsCommand, HistoryCommand, HistoryObject};

use super::history::Findings;
use super::tuning;
use crate::config::BrokerSetup;
use crate::random::Draw;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone, Default)]
pub(crate) struct ObjectStore {
    /// `None` for an object that has been deleted.
    objects: PersistentMap<Arc<str>, Option<Bytes>>,
    /// The committed entries with commands.
    entries: PersistentMap<(GroupId, Op), Entry>,
    down_until: WorldTime,
}

/// The way of one request.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Course {
    Served,
    Refused,
    /// It has its effect.
    Unanswered,
    /// It succeeds, with one bit of its bytes flipped.
    Damaged(u64),
}

/// Returns the brokers' rules. Most of a run's log is beyond the local part.
pub(crate) fn settings(setup: &BrokerSetup) -> HistorySettings {
    let mut draw = tuning::draw(setup, TUNING_PART);
    HistorySettings {
        local_bytes: *draw.pick(&[0, 0, 32 << 10]),
        grace: Duration::from_secs(draw.between(3, 6)),
        timeout: Duration::from_secs(2),
    }
}

impl ObjectStore {
    /// Returns the time until a request is executed, and its course.
    pub(crate) fn draw_course(&mut self, now: WorldTime, has_faults: bool, draw: &mut Draw) -> (u64, Course) {
        let delay_ns = draw.between(MILLISECOND, 30 * MILLISECOND);
        if !has_faults {
            return (delay_ns, Course::Served);
        }
        match draw.below(30) {
            _ if now < self.down_until => (delay_ns, Course::Refused),
            0 => {
                self.down_until = now.after(draw.between(SECOND, 5 * SECOND));
                (delay_ns, Course::Refused)
            }
            1 | 2 => (delay_ns, Course::Refused),
            3 => (delay_ns, Course::Unanswered),
            4 => (draw.between(SECOND, 6 * SECOND), Course::Served),
            // These overtake each other within their timeout.
            7..=12 => (draw.below(SECOND), Course::Served),
            5 | 6 => (delay_ns, Course::Damaged(draw.below(1 << 32))),
            _ => (delay_ns, Course::Served),
        }
    }

    /// Executes a request. Returns its answer, if it gets one.
    pub(crate) fn execute(&mut self, request: ObjectRequest, course: Course) -> Option<Result<Blob, String>> {
        let mut answer = Ok(Bytes::new());
        match request {
            _ if course == Course::Refused => answer = Err("it answered 503".to_owned()),
            ObjectRequest::Put { key, content } => {
                let key = Arc::from(key);
                // Nothing could protect an object from a store that damages it after it was read back.
                let is_new = !self.objects.contains_key(&key);
                self.objects.insert(key, Some(if is_new { course.applied_to(content.0) } else { content.0 }));
            }
            ObjectRequest::Get { key, start, end } => {
                let content = self.objects.get(&Arc::from(key)).cloned().flatten();
                let range = content.filter(|content| end <= content.len() as u64);
                let range =
                    range.map(|content| course.applied_to(content.slice(start as usize..end as usize)));
                answer = range.ok_or_else(|| "it answered 404".to_owned());
            }
            ObjectRequest::Delete { key } => _ = self.objects.insert(Arc::from(key), None),
        }
        (course != Course::Unanswered).then(|| answer.map(Blob))
    }

    pub(crate) fn logged(&mut self, init: &GroupInit, entry: &Entry, findings: &mut Findings) {
        if init.kind != "events" || entry.header().kind() != EntryKind::Commands {
            return;
        }
        self.entries.insert((init.group, entry.op()), entry.clone());
        for command in commands(entry.payload()).map_while(Result::ok) {
            if let Ok(EventsCommand::History(HistoryCommand::Record(object))) =
                EventsCommand::decode(command.body.as_slice())
            {
                self.check_stored(init, &object, findings);
            }
        }
    }

    fn check_stored(&self, init: &GroupInit, object: &HistoryObject, findings: &mut Findings) {
        let key = object_key(init.cluster, init.group, object);
        // A retry of the command may come after the object's deletion.
        let Some(content) = self.objects.get(&Arc::from(key.as_str())).cloned().unwrap_or(Some(Bytes::new()))
        else {
            return;
        };
        findings.check("HistoryStored", content == self.expected_content(init.group, object), || {
            format!(
                "expected the recorded object {key} to hold the commands of ops {} to before {}, but it is missing or differs",
                object.first, object.end
            )
        });
    }

    /// Follows the layout in `src/broker/format/history.rs`, without the broker's code.
    fn expected_content(&self, group: GroupId, object: &HistoryObject) -> Vec<u8> {
        let entries =
            (object.first.get()..object.end.get()).filter_map(|op| self.entries.get(&(group, Op::new(op))));
        let entries: Vec<&Entry> = entries.collect();
        let mut index = (entries.len() as u64).to_le_bytes().to_vec();
        let mut body = Vec::new();
        for entry in entries {
            let stored = [&entry.header().to_layout()[..], entry.payload()].concat();
            index.extend(entry.op().get().to_le_bytes());
            index.extend((stored.len() as u32).to_le_bytes());
            index.extend(&entry.hash().as_bytes()[..8]);
            body.extend(stored);
        }
        [index, body].concat()
    }
}

impl Course {
    fn applied_to(self, bytes: Bytes) -> Bytes {
        let Self::Damaged(place) = self else { return bytes };
        let Some(index) = (place as usize).checked_rem(bytes.len()) else { return bytes };
        let mut damaged = bytes.to_vec();
        damaged[index] ^= 1;
        damaged.into()
    }
}

const TUNING_PART: u64 = 84;
