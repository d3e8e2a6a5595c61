//! Checks what the receivers of [`VAULT`] rely on across a restore: delivery keys, fencing tokens, and schedules
//! that continue.
//!
//! [`VAULT`]: super::super::names::VAULT

use chronon_broker::api::{BackupRecord, Delivered, Item, Refused, Request, Response};
use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::findings::Findings;
use super::log_times::LogTimes;

#[derive(Clone, Default)]
pub(super) struct Restores {
    /// The delivery key of each message id, from deliveries and backups.
    keys: SortedMap<String, String>,
    /// The message id of each delivery key.
    owners: SortedMap<String, String>,
    /// The ids that name two events, each with its own key.
    replaced: SortedSet<String>,
    /// The highest token that any group can have issued before the restore.
    token_bound: Option<u64>,
}

impl Restores {
    pub(super) fn asked(&mut self, request: &Request, logs: &LogTimes) {
        match request {
            Request::ReplaceEvent(call) => {
                self.replaced.insert(call.event.name.message_id.clone());
            }
            Request::Restore(_) => {
                self.token_bound = logs.ops().into_values().max().map(|op| op.get());
            }
            _ => {}
        }
    }

    pub(super) fn answered(
        &mut self,
        items: &[Item],
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        match result {
            Ok(Response::Claim(claimed)) => {
                claimed.deliveries.iter().for_each(|delivered| self.delivered(delivered, findings));
            }
            Ok(Response::Restore(progress)) if self.token_bound.is_some() => {
                let warning = progress.warning();
                findings.check("RestoreContinues", warning.is_none(), || {
                    format!("expected a restore to leave nothing undone, but {}", warning.unwrap_or_default())
                });
            }
            _ => {}
        }
        for item in items {
            if let Item::Record(record) = item
                && let BackupRecord::Event(record) = &**record
            {
                let origin = record.event.fields.as_ref().and_then(|fields| fields.origin);
                let key = origin.map(|origin| origin.to_string()).unwrap_or_default();
                self.check_key(&record.event.name.message_id, key, findings);
            }
        }
    }

    fn delivered(&mut self, delivered: &Delivered, findings: &mut Findings) {
        self.check_key(&delivered.event.name.message_id, delivered.delivery_key(), findings);
        let Some(bound) = self.token_bound else { return };
        let token = delivered.fencing_token();
        findings.check("RestoreContinues", token > bound, || {
            format!("expected a fencing token above {bound} after a restore, but got {token}")
        });
    }

    fn check_key(&mut self, id: &String, key: String, findings: &mut Findings) {
        let owner = self.owners.entry(key.clone()).or_insert_with(|| id.clone());
        findings.check("RestoreContinues", owner == id, || {
            format!("expected events {owner} and {id} to have different delivery keys, but both have {key}")
        });
        if self.replaced.contains(id) {
            return;
        }
        let first = self.keys.entry(id.clone()).or_insert_with(|| key.clone());
        findings.check("RestoreContinues", *first == key, || {
            format!("expected event {id} to keep the delivery key {first}, but it has {key}")
        });
    }
}
