//! Judges access control, prepared transactions and dedicated groups in backups and restores.

use chronon_broker::api::internal::{
    Backup, BackupRecord, Item, Restore, RestoreProgress, TransactionRecord,
};
use chronon_core::catalog::access::{Identity, SavedAccess, Token};
use chronon_core::coordinator::{CoordinatorAnswer, CoordinatorQuery, Phase, TransactionKey};

use super::super::window::Window;
use super::Judge;
use crate::time::WorldTime;

impl Judge<'_> {
    /// Checks that a backup of all topics has the access state, and names each prepared transaction.
    pub(super) fn backup(&mut self, call: &Backup) {
        let mut parts = Vec::new();
        let mut ids = Vec::new();
        for item in &self.call.items {
            let Item::Record(record) = item else { continue };
            match &**record {
                BackupRecord::Access(part) => parts.push(part.clone()),
                BackupRecord::Transaction(
                    TransactionRecord::Prepared { id, .. } | TransactionRecord::LeftOut { id, .. },
                ) => ids.push(id),
                _ => {}
            }
        }
        if !call.topics.is_empty() {
            return self.expect(parts.is_empty(), || "no access state beside selected topics".to_owned());
        }
        let is_true = self.window.catalogs().any(|catalog| catalog.access.saved() == parts);
        self.expect(is_true, || format!("an access state of the cluster, not {parts:?}"));
        let page =
            |answer| if let Some(CoordinatorAnswer::Prepared(page)) = answer { page } else { Vec::new() };
        let pages: Vec<_> =
            self.window.coordinator(&CoordinatorQuery::PreparedAfter(0)).into_iter().map(page).collect();
        for row in pages[0].iter().filter(|row| pages.iter().all(|page| page.contains(row))) {
            self.expect(ids.contains(&&row.id), || format!("{row:?} in the backup"));
        }
    }

    /// Checks that each part is in the cluster, unless the warning names it.
    pub(super) fn restored_or_named(&mut self, call: &Restore, progress: &RestoreProgress) {
        let warning = progress.warning().unwrap_or_default();
        let window = self.window;
        for record in &call.records {
            let (is_restored, subject) = match record {
                BackupRecord::Topic { topic, dedicated, .. } if !self.call.has_rival => {
                    let entry = window.logs.catalog().topic(topic);
                    self.expect(entry.is_some_and(|entry| entry.restore.is_none()), || {
                        format!("a finished topic, not {entry:?}")
                    });
                    (
                        entry.is_some_and(|entry| entry.layout.dedicated == *dedicated),
                        format!("topic {topic} shares"),
                    )
                }
                BackupRecord::Transaction(TransactionRecord::Event { id, event, .. }) => {
                    let is_staged = self.ledger.verdicts.get(event.payload.as_slice()).is_some();
                    (is_staged, format!("transaction {id} "))
                }
                BackupRecord::Transaction(TransactionRecord::Prepared { id, owner }) => {
                    let first =
                        window.transactions(TransactionKey::Named(id.clone())).into_iter().flatten().next();
                    let is_prepared =
                        first.is_some_and(|view| view.phase == Phase::Prepared && view.owner == *owner);
                    (is_prepared, format!("transaction {id} "))
                }
                BackupRecord::Transaction(TransactionRecord::LeftOut { id, .. }) => {
                    (false, format!("transaction {id} "))
                }
                BackupRecord::Access(SavedAccess::Enabled) => (
                    window.catalogs().any(|catalog| catalog.access.is_enabled()),
                    "access control is off".to_owned(),
                ),
                BackupRecord::Access(SavedAccess::Issuer(..)) => (
                    window.catalogs().any(|catalog| catalog.access.jwt_issuer().is_some()),
                    "issuer".to_owned(),
                ),
                BackupRecord::Access(SavedAccess::Identity { name, identity, allotment, tokens }) => {
                    tokens.iter().for_each(|token| self.restored_token(token, identity));
                    let is_whole = window.catalogs().any(|catalog| {
                        catalog.access.identities().get(name) == Some(identity)
                            && catalog.access.allotment(name) == *allotment
                            && tokens.iter().all(|token| catalog.access.token(&token.hash).is_some())
                    });
                    // Only a namesake or a revocation may stand in the way.
                    let mut history = Window { since: WorldTime::ZERO, ..window }.catalogs();
                    let has_existed = history.any(|catalog| catalog.access.identities().contains_key(name));
                    self.expect_in_catalog(has_existed || progress.has_old_schema, || {
                        format!("identity {name}")
                    });
                    (is_whole || warning.contains("identities, tokens"), format!("identity {name} "))
                }
                _ => continue,
            };
            self.expect_in_catalog(is_restored || warning.contains(&subject), || {
                format!("{record:?} in the cluster, or in the warning {warning:?}")
            });
        }
    }

    /// Checks that a token has not returned after its revocation, or arrived under other rights.
    fn restored_token(&mut self, token: &Token, identity: &Identity) {
        let history = Window { since: WorldTime::ZERO, ..self.window }.catalogs();
        let mut presence: Vec<bool> =
            history.map(|catalog| catalog.access.token(&token.hash).is_some()).collect();
        presence.dedup();
        let arrivals = presence.iter().filter(|is_present| **is_present).count();
        self.expect(arrivals <= 1, || format!("{token:?} to stay revoked"));

        let mut catalogs = self.window.catalogs().enumerate();
        if let Some((1.., catalog)) =
            catalogs.find(|(_, catalog)| catalog.access.token(&token.hash).is_some())
        {
            let holder = catalog.access.identities().get(&token.identity);
            let is_same = holder
                .is_some_and(|known| known.is_admin == identity.is_admin && known.rights == identity.rights);
            self.expect_in_catalog(is_same, || {
                format!("{token:?} to keep its rights, not to get {holder:?}")
            });
        }
    }
}
