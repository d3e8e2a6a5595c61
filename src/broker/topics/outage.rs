//! Finds the partitions of a call whose consensus groups are down, so that it can serve the others.
//!
//! Only under placement do groups fail apart. A group is probed only if there is a sign of its failure, so a healthy
//! cluster pays nothing. If no partition is up, the call fails as a whole.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::GroupId;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::EventsQuery;
use chronon_db::model::PartitionName;

use crate::api::{CallId, Coverage, KnownTopic, Partition, Refused};
use crate::task::{Context, Patience, Step};

/// The part of a call's partitions that is down. The default has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outage {
    groups: SortedSet<GroupId>,
    partition_ids: Vec<i32>,
}

impl Outage {
    pub(crate) fn among(cx: &mut Context<'_>, partitions: &[Partition]) -> Step<Self> {
        let suspects = cx.once(|shared| {
            let groups: SortedSet<GroupId> = partitions.iter().map(|partition| partition.group).collect();
            Vec::from_iter(groups.into_iter().filter(|group| shared.router.seems_down(shared.now(), *group)))
        })?;
        if suspects.is_empty() {
            return Ok(Self::default());
        }
        // No topic has the empty name, so the answer costs nothing.
        let probe = |group: &GroupId| {
            (*group, BuiltinQuery::events(EventsQuery::Partition { topic: PartitionName::default() }))
        };
        let answers = cx.try_query_each(&suspects, Patience::Short, probe, |_| Ok(()))?;
        let silent = suspects.iter().zip(answers.iter()).filter(|(_, answer)| answer.is_err());
        let groups: SortedSet<GroupId> = silent.map(|(group, _)| *group).collect();
        let down = partitions.iter().filter(|partition| groups.contains(&partition.group));
        let outage = Self { partition_ids: down.map(|partition| partition.shown_id).collect(), groups };
        if outage.partition_ids.len() == partitions.len() {
            outage.refuse()?;
        }
        Ok(outage)
    }

    /// Like [`Self::among`], for a call that succeeds without those partitions. Its reply names them.
    pub(crate) fn left_out(cx: &mut Context<'_>, call: CallId, partitions: &[Partition]) -> Step<Self> {
        let outage = Self::among(cx, partitions)?;
        outage.name_in_reply(cx, call)?;
        Ok(outage)
    }

    /// Like [`Self::left_out`], for all partitions of some topics.
    pub(crate) fn of_topics(
        cx: &mut Context<'_>,
        call: CallId,
        topics: &[Arc<KnownTopic>],
    ) -> Step<Arc<Self>> {
        cx.scope(|cx| {
            let partitions = Vec::from_iter(topics.iter().flat_map(|topic| cx.placement().partitions(topic)));
            Self::left_out(cx, call, &partitions).map(Arc::new)
        })
    }

    pub(crate) fn name_in_reply(&self, cx: &mut Context<'_>, call: CallId) -> Step<()> {
        if self.is_empty() {
            return Ok(());
        }
        cx.once(|shared| shared.responses.leave_out(call, &self.partition_ids))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.partition_ids.is_empty()
    }

    pub(crate) fn partition_ids(&self) -> &[i32] {
        &self.partition_ids
    }

    pub(crate) fn has_group(&self, group: GroupId) -> bool {
        self.groups.contains(&group)
    }

    /// Returns true if a consensus group has gone down since `earlier`.
    pub(crate) fn exceeds(&self, earlier: &Self) -> bool {
        self.groups.iter().any(|group| !earlier.has_group(*group))
    }

    /// Fails if any partition is down, unless the caller has asked for a partial call. `offer` says how to ask.
    pub(crate) fn require_consent(&self, coverage: Coverage, offer: &str) -> Result<(), Refused> {
        match coverage {
            Coverage::Whole => self.refuse(),
            Coverage::Safe => {
                self.refuse().map_err(|refusal| Refused::Unavailable(format!("{refusal}; {offer}")))
            }
            Coverage::Partial => Ok(()),
        }
    }

    pub(crate) fn spares(&self, partition: &Partition) -> bool {
        !self.groups.contains(&partition.group)
    }

    pub(crate) fn spared(&self, partitions: &[Partition]) -> Vec<Partition> {
        partitions.iter().filter(|partition| self.spares(partition)).cloned().collect()
    }

    /// Fails if any partition is down, for a call that has to be repeated then.
    pub(crate) fn refuse(&self) -> Result<(), Refused> {
        if self.partition_ids.is_empty() {
            Ok(())
        } else {
            Err(Refused::partitions_down(&self.partition_ids))
        }
    }
}
