//! Procedures of a consumer-group member: resolving options, joining, leaving and reading a grant.

use std::sync::Arc;

use chronon_core::events::{
    Delivery, EventsAnswer, EventsCommand, EventsQuery, EventsView, GrantId, GroupOptions, MemberId, Stored,
};
use chronon_core::types::{Hash, Nanos, Op};

use crate::api::internal::{GroupRequest, KnownTopic, Membership, Partition, Refused};
use crate::scheduler::id_of;
use crate::task::{Catch, Context, Step};
use crate::topics;

/// A member of a consumer group in one partition, and the options with which it joins.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    pub partition: Partition,
    pub membership: Arc<Membership>,
    /// The options with which the group is created if it does not exist.
    pub options: GroupOptions,
}

impl Join {
    pub(crate) fn new(partition: Partition, group: String, member: MemberId, options: GroupOptions) -> Self {
        let membership = Arc::new(Membership { partition: partition.id, group, member });
        Self { partition, membership, options }
    }

    /// Returns the partition, the group and the member, as commands and queries need them.
    pub(super) fn names(&self) -> (String, String, MemberId) {
        (self.partition.state_name(), self.membership.group.clone(), self.membership.member)
    }

    /// Joins the group, or changes the member's credits. Returns the op and the group's options.
    pub(super) fn attach(
        &self,
        cx: &mut Context<'_>,
        (credits, lease): (u32, Nanos),
        requires_same_options: bool,
    ) -> Step<(Op, GroupOptions)> {
        let ((topic, group, member), options) = (self.names(), self.options.clone());
        let attach = EventsCommand::Attach {
            topic,
            group,
            options,
            insists: requires_same_options,
            member,
            credits,
            lease,
        };
        // The answer's deliveries are not used: a later command of the same entry may add grants
        // with lower ids, which a poll after these would miss.
        match topics::command(cx, &self.partition, &attach)? {
            (op, EventsAnswer::Attached { options, .. }) => Ok((op, options)),
            (_, other) => Err(Refused::unexpected(&other).into()),
        }
    }

    /// Leaves the group. Grants after `shown` never reached the consumer, and use no attempt.
    pub(super) fn detach(&self, cx: &mut Context<'_>, shown: GrantId) -> Step<()> {
        let (topic, group, member) = self.names();
        topics::command(cx, &self.partition, &EventsCommand::Detach { topic, group, member, begun: shown })?;
        Ok(())
    }

    /// Renews the member's lease.
    pub(super) fn renew(&self, cx: &mut Context<'_>) -> Step<()> {
        let (topic, group, member) = self.names();
        let renew = EventsCommand::Settle { topic, group, member, settlements: Vec::new(), after: None };
        topics::command(cx, &self.partition, &renew)?;
        Ok(())
    }

    /// Returns the query for the member's open deliveries after a grant.
    pub(crate) fn deliveries_after(&self, after: GrantId) -> EventsQuery {
        let (topic, group, member) = self.names();
        EventsQuery::Deliveries { topic, group, member, after }
    }

    /// Reads the event of a delivery into the cache, and returns its location. Compaction may have
    /// moved it while the delivery waited. Returns `None` if the delivery is no longer open.
    pub(crate) fn load(&self, cx: &mut Context<'_>, delivery: &Delivery) -> Step<Option<Stored>> {
        let Err(error) = cx.next_event(self.partition.group, delivery.stored).catch()? else {
            return Ok(Some(delivery.stored));
        };
        let GrantId { op, seq } = delivery.grant;
        let before = match seq.checked_sub(1) {
            Some(seq) => GrantId { op, seq },
            None => GrantId { op: op.previous().unwrap_or_default(), seq: u64::MAX },
        };
        let view = topics::view(cx, &self.partition, self.deliveries_after(before))?;
        let EventsView::Deliveries(open) = &*view else { return Ok(None) };
        match open.deliveries.iter().find(|open| open.grant == delivery.grant) {
            None => Ok(None),
            Some(open) if open.stored == delivery.stored => Err(error.into()),
            Some(moved) => cx.next_event(self.partition.group, moved.stored).map(|_| Some(moved.stored)),
        }
    }
}

/// Resolves the options for creating or joining a group.
pub(crate) fn resolve_options(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    group: &str,
    wanted: &GroupRequest,
) -> Step<GroupOptions> {
    // The child of a split lacks a group that a consumer created at the same time.
    if wanted.constrains() || !topic.layout.splits.is_empty() {
        // Most groups are in every partition, so the first usually answers.
        let partitions = cx.placement().partitions(topic);
        let resolve = |view: &EventsView| {
            let EventsView::Partition(state) = view else { return None };
            let existing = state.groups.iter().find(|existing| existing.name == group)?;
            Some(wanted.resolve(Some(&existing.options)))
        };
        let mut silent = Vec::new();
        for some in [&partitions[..1], &partitions[1..]] {
            let views = topics::prompt_views(cx, some, |topic| EventsQuery::Partition { topic })?;
            if let Some(options) = views.iter().flatten().find_map(resolve) {
                return Ok(options);
            }
            let failed = some.iter().zip(views.iter()).filter(|(_, view)| view.is_err());
            silent.extend(failed.map(|(partition, _)| partition.clone()));
        }
        // A group of the whole topic is in every partition, except in the child of a split. So a consumer
        // waits for the silent partitions only if no other one can tell.
        if silent.len() == partitions.len() || !topic.layout.splits.is_empty() {
            let views = topics::views(cx, &silent, |_, topic| EventsQuery::Partition { topic })?;
            if let Some(options) = views.iter().find_map(resolve) {
                return Ok(options);
            }
        }
    }
    Ok(wanted.resolve(None))
}

/// Returns the member id for a name that a client has chosen, or a new one if that is empty.
pub(super) fn member_id(cx: &mut Context<'_>, name: &str) -> Step<MemberId> {
    if name.is_empty() {
        return cx.once(|shared| MemberId(shared.scheduler.random_id()));
    }
    Ok(MemberId(id_of(&Hash::of(name.as_bytes()))))
}
