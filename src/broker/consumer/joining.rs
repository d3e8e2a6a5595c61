//! Procedures of a consumer-group member: joining, leaving and reading a grant.

use std::sync::Arc;

use chronon_core::types::{Hash, Nanos, Op};
use chronon_db::events::{
    Delivery, EventsView, GrantId, GroupOptions, MemberId, SettleNotes, Start, Stored, command, query,
};
use chronon_db::model::PartitionName;

use super::founding;
use crate::api::{GroupRequest, KnownTopic, Membership, Partition};
use crate::scheduler::id_of;
use crate::task::{Catch, Context, Step};
use crate::topics;
use crate::units::usize_of;

/// A member of a consumer group in one partition, and the options with which it joins.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    pub partition: Partition,
    pub membership: Arc<Membership>,
    /// The options with which the group is created if it does not exist.
    pub options: GroupOptions,
    /// The name under which a subscription attaches, or empty.
    pub worker: String,
}

impl Join {
    pub(crate) fn new(partition: Partition, group: String, member: MemberId, options: GroupOptions) -> Self {
        let membership = Arc::new(Membership { partition: partition.id, group, member });
        Self { partition, membership, options, worker: String::new() }
    }

    pub(super) fn named(self, worker: &str) -> Self {
        Self { worker: worker.to_owned(), ..self }
    }

    /// Returns the partition, the group and the member, as commands and queries need them.
    pub(super) fn names(&self) -> (PartitionName, String, MemberId) {
        (self.partition.name(), self.membership.group.clone(), self.membership.member)
    }

    /// Joins the group, or changes the member's credits. Returns the op and the group's options.
    pub(super) fn attach(
        &self,
        cx: &mut Context<'_>,
        (credits, lease): (u32, Nanos),
        requires_same_options: bool,
    ) -> Step<(Op, GroupOptions)> {
        let (topic, group, member) = self.names();
        let options = self.options.clone();
        let attach = command::Attach {
            worker: Some(self.worker.clone()),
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
        let (op, attached) = topics::execute::<command::Attach>(cx, &self.partition, &|encoding| {
            encoding.encode(attach.clone())
        })?;
        Ok((op, attached.options))
    }

    /// Leaves the group. Grants after `shown` never reached the consumer, and use no attempt.
    pub(super) fn detach(&self, cx: &mut Context<'_>, shown: GrantId) -> Step<()> {
        let (topic, group, member) = self.names();
        topics::command(cx, &self.partition, &command::Detach { topic, group, member, begun: shown })
    }

    /// Renews the member's lease.
    pub(super) fn renew(&self, cx: &mut Context<'_>) -> Step<()> {
        let (topic, group, member) = self.names();
        let renew = command::Settle {
            topic,
            group,
            member,
            settlements: Vec::new(),
            after: None,
            notes: SettleNotes::default(),
        };
        topics::command(cx, &self.partition, &renew)?;
        Ok(())
    }

    /// Returns the query for the member's open deliveries after a grant.
    pub(crate) fn deliveries_after(&self, after: GrantId) -> query::Deliveries {
        let (topic, group, member) = self.names();
        query::Deliveries { topic, group, member, after }
    }

    /// Reads the event of a delivery and some upcoming ones into the cache, and returns its location. Compaction may
    /// have moved it while the delivery waited. Returns `None` if the delivery is no longer open.
    pub(crate) fn load(
        &self,
        cx: &mut Context<'_>,
        delivery: &Delivery,
        upcoming: &[Stored],
    ) -> Step<Option<Stored>> {
        let Err(error) =
            cx.next_event(self.partition.group, delivery.stored, upcoming.iter().copied()).catch()?
        else {
            return Ok(Some(delivery.stored));
        };
        let GrantId { op, seq } = delivery.grant;
        let before = match seq.checked_sub(1) {
            Some(seq) => GrantId { op, seq },
            None => GrantId { op: op.previous().unwrap_or_default(), seq: u64::MAX },
        };
        let view = topics::ask(cx, &self.partition, self.deliveries_after(before))?;
        let Some(EventsView::Deliveries(open)) = view.as_deref() else { return Ok(None) };
        match open.deliveries.iter().find(|open| open.grant == delivery.grant) {
            None => Ok(None),
            Some(open) if open.stored == delivery.stored => Err(error.into()),
            Some(moved) => cx.event(self.partition.group, moved.stored).map(|_| Some(moved.stored)),
        }
    }
}

/// The moment at which a consumer without options learns those of its group.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Lookup {
    /// Before it joins. A subscription does not see that a partition lacks the group.
    First,
    /// Once a partition turns out to lack the group, which spares most claims a query.
    WhenMissing,
}

/// Returns a member of a consumer group in every partition of a topic.
///
/// A group at `latest` must not begin anew in the child of a split that its creator did not know of. So the
/// creator makes it in the known children first. Once an original partition has the group, a child
/// without it is younger than the group, and begins at its first event.
pub(super) fn whole_topic_joins(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    (group, wanted): (&str, &GroupRequest),
    member: MemberId,
    lookup: Lookup,
) -> Step<Vec<Join>> {
    let partitions = cx.placement().partitions(topic);
    let has_children = !topic.layout.splits.is_empty();
    let needs_options = wanted.constrains() || has_children;
    let existing = if partitions.len() > 1 && (lookup == Lookup::First || needs_options) {
        founding::agree(cx, topic, group, wanted, None)?
    } else if needs_options {
        founding::find(cx, topic, group)?
    } else {
        None
    };
    let options = founding::resolve(wanted, existing.as_ref());
    let original_count = topic.layout.original_count(topic.topic.partitions);
    let (originals, children) = partitions.split_at(usize_of(original_count));
    let mut child_options = options.clone();
    if options.start == Start::Latest && !children.is_empty() {
        let is_in_original = match existing {
            None => false,
            Some(holder) if holder.partition.position() < original_count => true,
            // An original partition may only have been slow to answer.
            Some(_) => {
                let query = |original: &Partition| query::Buffered {
                    topic: original.name(),
                    group: group.to_owned(),
                };
                topics::ask_all(cx, originals, query)?.iter().any(Option::is_some)
            }
        };
        if is_in_original {
            child_options.start = Start::Earliest;
        } else {
            let make =
                |topic| command::MakeGroup { topic, group: group.to_owned(), options: options.clone() };
            // If a child refuses the options, joining it gives the reason.
            topics::try_commands(cx, children, make)?;
        }
    }
    let join = |partition: &Partition, options: &GroupOptions| {
        Join::new(partition.clone(), group.to_owned(), member, options.clone())
    };
    let originals = originals.iter().map(|partition| join(partition, &options));
    Ok(originals.chain(children.iter().map(|partition| join(partition, &child_options))).collect())
}

/// Returns the member id for a name that a client has chosen, or a new one if that is empty.
pub(super) fn member_id(cx: &mut Context<'_>, name: &str) -> Step<MemberId> {
    if name.is_empty() {
        return cx.once(|shared| MemberId(shared.scheduler.random_id()));
    }
    Ok(MemberId(id_of(&Hash::of(name.as_bytes()))))
}
