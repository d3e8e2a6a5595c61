//! Checks what receivers rely on across a restore: delivery keys and fencing tokens (`RestoreContinues`).

use chronon_broker::api::{BackupRecord, Delivered, Item};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::events::EventData;

use super::super::history::Findings;
use super::call::Call;
use super::ledger::{Identity, Ledger};
use super::logs::{Logs, Timeline};
use super::window::Window;
use crate::time::WorldTime;

#[derive(Clone, Default)]
pub(super) struct Continuity {
    /// The delivery keys of each event.
    keys: SortedMap<Identity, SortedSet<String>>,
    /// The payload of each topic and delivery key.
    owners: SortedMap<(String, String), Vec<u8>>,
    /// The highest fencing token that users have seen of each topic, by its number.
    tokens: SortedMap<u32, Timeline<u64>>,
}

impl Continuity {
    pub(super) fn streamed(
        &mut self,
        now: WorldTime,
        call: &Call,
        item: &Item,
        (logs, ledger): (&Logs, &Ledger),
        findings: &mut Findings,
    ) {
        let record = match item {
            Item::Deliveries(deliveries) => return self.delivered(now, deliveries, ledger, findings),
            Item::Record(record) => &**record,
            _ => return,
        };
        match record {
            BackupRecord::Event(saved) => {
                let origin = saved.event.fields.as_ref().and_then(|fields| fields.origin);
                let key = origin.map(|origin| origin.to_string()).unwrap_or_default();
                self.check_key(&saved.topic, &saved.event, key, ledger, findings);
            }
            BackupRecord::Topic { topic, tokens, .. } => {
                let Some(entry) = (Window { logs, since: call.asked_at }).steady(topic) else { return };
                // The tokens of any other topic are ops, which every restore exceeds.
                if entry.token_base == 0 {
                    return;
                }
                let seen =
                    self.tokens.get(&entry.topic.number).and_then(|seen| seen.since(call.asked_at).next());
                let highest = tokens.as_ref().map_or(0, |mark| mark.highest);
                findings.check("RestoreContinues", seen <= Some(&highest), || {
                    format!("expected a backup of {topic} to cover the fencing token {seen:?}, but it ends at {highest}")
                });
            }
            _ => {}
        }
    }

    pub(super) fn delivered(
        &mut self,
        now: WorldTime,
        deliveries: &[Delivered],
        ledger: &Ledger,
        findings: &mut Findings,
    ) {
        for delivered in deliveries {
            let topic = &delivered.partition.topic;
            self.check_key(&topic.name, &delivered.event, delivered.delivery_key(), ledger, findings);
            let token = delivered.fencing_token();
            let seen = self.tokens.entry(topic.topic.number).or_insert_with(|| Timeline::new(0));
            if token > *seen.last() {
                seen.push(now, token);
            }
        }
    }

    /// Checks that a key belongs to one event, and that only a publish makes a new key.
    fn check_key(
        &mut self,
        topic: &str,
        event: &EventData,
        key: String,
        ledger: &Ledger,
        findings: &mut Findings,
    ) {
        let id = &event.name.message_id;
        let payload = event.payload.as_slice().to_vec();
        let content = (topic.to_owned(), id.clone(), payload.clone());
        // The ledger counts no Kafka record, and the key of an occurrence comes from its schedule.
        let Some(original_count) = ledger.originals.get(&content) else { return };
        if id.contains('@') {
            return;
        }
        let owner = self.owners.entry((topic.to_owned(), key.clone())).or_insert_with(|| payload.clone());
        findings.check("RestoreContinues", *owner == payload, || {
            format!("expected event {id} to have a delivery key of its own, but another has {key} too")
        });
        let keys = self.keys.entry(content).or_default();
        keys.insert(key);
        findings.check("RestoreContinues", keys.len() <= *original_count, || {
            format!("expected event {id} to keep its delivery key, but it has had {keys:?}")
        });
    }
}
