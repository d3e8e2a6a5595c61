//! Activates and accesses schema 2 of the events application, which records each event's outcome
//! (its fate).
//!
//! A group starts with schema 1. Its primary accepts the activation once every member runs a build
//! that knows schema 2, so gateways simply retry until it does. Until then they fall back to the
//! commands of schema 1.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use chronon_core::builtin::{BuiltinQuery, BuiltinView};
use chronon_core::codec;
use chronon_core::events::{
    EventsAnswer, EventsCommand, ExtendedAnswer, ExtendedCommand, FATES_SCHEMA, FateQuery, FateView,
};
use chronon_core::node::{AdminOp, AdminRequest, Answer, Freshness};
use chronon_core::types::{Blob, GroupId, Op};
use tokio::time::sleep;

use super::cluster::{Failure, encoded};
use super::topics::{Partition, Refused, Topics, refused};
use crate::admin_client::send_admin_request;
use chronon_server::status_cell::StatusCell;

/// Activates schema 2 in a group whenever this node leads it. Ends once the schema is active.
pub async fn run(topics: Arc<Topics>, group: GroupId, status: StatusCell) {
    loop {
        sleep(RETRY_EVERY).await;
        if status.leads(group) {
            match topics.ensure_fate_tracking(group).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(%error, %group, "cannot tell which schema (version of the commands) the consensus group uses; \
                     retrying")
                }
            }
        }
    }
}

impl Topics {
    /// Executes a command of schema 2. Returns `None` if the partition's group is still at schema
    /// 1.
    pub async fn extended(
        &self,
        partition: &Partition,
        command: &ExtendedCommand,
    ) -> Result<Option<ExtendedAnswer>, Refused> {
        // Settlements are too frequent to attempt the activation for each.
        let is_active = match command {
            ExtendedCommand::Settle { .. } => self.tracks_fates(partition.group, Freshness::Stale).await?,
            _ => self.ensure_fate_tracking(partition.group).await?,
        };
        if !is_active {
            return Ok(None);
        }
        self.execute(partition, || Blob::from(command.body())).await.map(|(_, answer)| Some(answer))
    }

    /// Executes a command of schema 2, or its counterpart if the group is still at schema 1.
    pub async fn extended_or(
        &self,
        partition: &Partition,
        command: &ExtendedCommand,
        fallback: impl FnOnce() -> EventsCommand,
    ) -> Result<EventsAnswer, Refused> {
        match self.extended(partition, command).await? {
            Some(ExtendedAnswer::Base(answer)) => Ok(answer),
            Some(other) => Err(unexpected(&other)),
            None => self.command(partition, &fallback()).await.map(|(_, answer)| answer),
        }
    }

    /// Asks a partition about fates. The answer reflects every acknowledged command.
    pub async fn fates(&self, partition: &Partition, query: &FateQuery) -> Result<FateView, Refused> {
        let asked = encoded(&BuiltinQuery::fates(query));
        fate_view(self.cluster.query(partition.group, asked, Freshness::Linearizable).await)
    }

    /// Asks a partition about fates with a long poll.
    pub async fn long_poll_fates(
        &self,
        partition: &Partition,
        query: &FateQuery,
    ) -> Result<FateView, Refused> {
        fate_view(self.cluster.long_poll(partition.group, encoded(&BuiltinQuery::fates(query))).await)
    }

    /// Tries once to activate schema 2, unless it is active. Returns true if it is active now.
    pub async fn ensure_fate_tracking(&self, group: GroupId) -> Result<bool, Refused> {
        if self.tracks_fates(group, Freshness::Stale).await? {
            return Ok(true);
        }
        match self.activate(group).await {
            Ok(op) => {
                tracing::info!(%group, %op, "activated schema {FATES_SCHEMA}, which tracks the fates of events");
            }
            Err(reason) => {
                tracing::debug!(%group, reason, "schema {FATES_SCHEMA}, which tracks the fates of events, was not activated; the group \
                 keeps its current schema for now")
            }
        }
        // Another gateway may have activated it first.
        self.tracks_fates(group, Freshness::Linearizable).await
    }

    async fn tracks_fates(&self, group: GroupId, freshness: Freshness) -> Result<bool, Refused> {
        let known = || self.tracking_fates.lock().unwrap_or_else(PoisonError::into_inner);
        if known().contains(&group) {
            return Ok(true);
        }
        let asked = encoded(&BuiltinQuery::fates(&FateQuery::IsTracking));
        let view = fate_view(self.cluster.query(group, asked, freshness).await)?;
        let FateView::IsTracking(is_tracking) = view else { return Err(unexpected(&view)) };
        if is_tracking {
            known().insert(group);
        }
        Ok(is_tracking)
    }

    async fn activate(&self, group: GroupId) -> Result<Op, String> {
        let ask = async |node| {
            let address =
                self.cluster.address(node).ok_or_else(|| format!("node {node} has no known address"))?;
            let activation = AdminRequest { group, deed: AdminOp::Activate(FATES_SCHEMA) };
            send_admin_request(address, activation).await.map_err(|error| format!("node {node}: {error}"))
        };
        let answer = match ask(self.cluster.local()).await? {
            Answer::NotPrimary { primary, .. } => ask(primary).await?,
            answer => answer,
        };
        match answer {
            Answer::Committed { op, .. } => Ok(op),
            Answer::Declined { why } => Err(why),
            other => Err(format!("the primary answered {other:?}")),
        }
    }
}

/// The error for an answer of the wrong kind.
pub fn unexpected(answer: &impl std::fmt::Debug) -> Refused {
    Refused::Unavailable(format!("a partition gave an unexpected answer: {answer:?}"))
}

fn fate_view(answer: Result<(Op, Blob), Failure>) -> Result<FateView, Refused> {
    let (_, body) = answer.map_err(|failure| refused(&failure))?;
    let view = codec::decode::<BuiltinView>(body.as_slice());
    view.as_ref().ok().and_then(BuiltinView::fates).ok_or_else(|| unexpected(&view))
}

const RETRY_EVERY: Duration = Duration::from_millis(500);
