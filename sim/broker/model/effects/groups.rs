//! The causes of changes to consumer groups and their deliveries.

use chronon_broker::api::{LetterId, RedriveMatching, Request, Resolution};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{
    DeadView, Deliveries, Disposition, EventsCommand, MemberId, Settled, Settlement, Start,
};

use super::super::super::names::is_generated;
use super::super::logs::Place;
use super::super::window::Window;
use super::Effects;
use crate::time::MILLISECOND;

impl Effects<'_> {
    /// Checks that a consumer group does not begin anew in a partition that is younger than the group.
    pub(super) fn check_start(&mut self, place: &Place, command: &EventsCommand) {
        match command {
            EventsCommand::DeleteGroup { group, .. } => {
                self.ledger.elder_groups.retain(|(_, name)| name != group)
            }
            EventsCommand::MakeGroup { group, options, .. }
            | EventsCommand::Attach { group, options, .. }
            | EventsCommand::Claim { group, options, .. }
                if self.ledger.elder_groups.remove(&(place.id, group.clone())) =>
            {
                // An endpoint begins with the end of its call, and a consumer of one partition with its arrival.
                let begins_now = group.starts_with(ENDPOINT_GROUP_PREFIX)
                    || self.intents.any(|request| matches!(request, Request::Subscribe(call) if call.partition_id == place.id));
                self.require(options.start != Start::Latest || begins_now, || {
                    format!(
                        "group {group} has skipped the first events of the younger partition {}",
                        place.id
                    )
                });
            }
            _ => {}
        }
    }

    pub(super) fn granted(&mut self, place: &Place, member: MemberId, granted: &Deliveries) {
        if !granted.deliveries.is_empty() {
            self.ledger
                .grants
                .entry((place.id, member))
                .or_default()
                .extend(granted.deliveries.iter().cloned());
        }
    }

    pub(super) fn settled(
        &mut self,
        place: &Place,
        (group, member): (&str, MemberId),
        settlements: &[Settlement],
        results: &[Settled],
    ) {
        for (settlement, _) in settlements.iter().zip(results).filter(|(_, result)| **result == Settled::Done)
        {
            let is_asked = self.intents.any(|request| {
                let Request::Settle(call) = request else { return false };
                let membership = &call.membership;
                (membership.partition, membership.group.as_str(), membership.member)
                    == (place.id, group, member)
                    && call.settlements.contains(settlement)
            });
            let is_caused = is_asked || self.is_settled_by_broker(place, group, settlement);
            let is_death = matches!(settlement.disposition, Disposition::Term { .. });
            self.require_by(if is_death { "DeadOnRequest" } else { "EffectCaused" }, is_caused, || {
                format!("group {group} of partition {} has taken {settlement:?}", place.id)
            });
            self.ledger.settlements.entry((place.id, member)).or_default().push(settlement.clone());
        }
    }

    /// Returns true if a broker has a reason of its own for a settlement.
    fn is_settled_by_broker(&self, place: &Place, group: &str, settlement: &Settlement) -> bool {
        let endpoint = group.strip_prefix(ENDPOINT_GROUP_PREFIX);
        match settlement.disposition {
            Disposition::InProgress | Disposition::Release => true,
            Disposition::Postpone { .. } => false,
            Disposition::Nack { .. } => endpoint.is_some(),
            Disposition::Term { .. } => endpoint.is_some_and(|name| self.may_give_up(place, name)),
            Disposition::Ack => {
                let row = self.window.kept_at(place, settlement.seq).expect("an open delivery has its event");
                let content =
                    self.window.logs.content(place.group, row.stored).expect("the log has the event");
                let is_sent = endpoint.is_some_and(|endpoint| {
                    let post = (place.topic.clone(), endpoint.to_owned(), content.payload().to_vec());
                    self.ledger.posted.contains(&post)
                        || self.ledger.forwarded.contains_key(&(place.id, group.to_owned(), settlement.seq))
                });
                let mut views = self.window.groups(place, group).into_iter().flatten();
                is_sent || views.any(|view| !content.passes(&view.options.filter))
            }
        }
    }

    /// Returns false for an endpoint with a fixed URL. Only its limit of attempts makes dead letters, whatever the status.
    fn may_give_up(&self, place: &Place, name: &str) -> bool {
        let versions = self.window.logs.all_versions(&place.topic);
        let endpoints = versions.iter().flat_map(|entry| &entry.topic.endpoints);
        endpoints.filter(|endpoint| endpoint.name == name).any(|endpoint| match endpoint.topic() {
            // Only the generator's topics refuse a forward for good.
            Some(target) => endpoint.attempts_max > 0 || is_generated(target),
            None => endpoint.origin().is_some(),
        })
    }

    pub(super) fn is_asked_of_group(&self, place: &Place, command: &EventsCommand) -> bool {
        use EventsCommand as C;
        let topic = &place.topic;
        let is_asked = self.intents.any(|request| match (command, request) {
            (C::PauseGroup { group, pauses, .. }, Request::PauseGroup(call)) => {
                (&call.topic, &call.group, call.pauses) == (topic, group, *pauses)
            }
            (C::AlterGroup { group, change, .. }, Request::AlterGroup(call)) => {
                (&call.topic, &call.group, &call.change) == (topic, group, change)
            }
            (C::Seek { group, to, .. }, Request::SeekGroup(call)) => {
                let is_here = |id| [-1, 0, place.id, place.position() as i32].contains(&id);
                (&call.topic, &call.group, &call.to) == (topic, group, to)
                    && call.partition_id.is_none_or(is_here)
            }
            (C::DeleteGroup { group, force, .. }, Request::DeleteGroup(call)) => {
                (&call.topic, &call.group, call.force) == (topic, group, *force)
            }
            (
                C::Redrive { group, letters, .. } | C::Discard { group, letters, .. },
                Request::ResolveDead(call),
            ) => {
                let is_redrive = matches!(command, C::Redrive { .. });
                (&call.topic, &call.group) == (topic, group)
                    && is_redrive == (call.resolution == Resolution::Redrive)
                    && letters.iter().all(|seq| is_named(&call.letters, place, *seq))
            }
            (C::Redrive { group, letters, .. }, Request::RedriveMatching(call)) => {
                (&call.topic, &call.group) == (topic, group)
                    && !call.dry_run
                    && letters.iter().all(|seq| is_named(&call.letters, place, *seq))
            }
            _ => false,
        });
        // A broker pauses an endpoint's group after a 410, and gives it the endpoint's options.
        is_asked
            || match command {
                C::PauseGroup { group, pauses: true, .. } => group
                    .strip_prefix(ENDPOINT_GROUP_PREFIX)
                    .is_some_and(|name| self.ledger.gone.contains(&(topic.clone(), name.to_owned()))),
                C::AlterGroup { group, .. } => group.starts_with(ENDPOINT_GROUP_PREFIX),
                _ => false,
            }
    }
}

/// Returns true if a dead letter meets every criterion of a redrive.
pub(in super::super) fn is_chosen(
    call: &RedriveMatching,
    window: Window<'_>,
    place: &Place,
    row: &DeadView,
) -> bool {
    let died_ms = (row.letter.at.as_nanos() / MILLISECOND) as i64;
    is_named(&call.letters, place, row.seq)
        && row.letter.why.contains(&call.why_contains)
        && call.died_from_ms.is_none_or(|from_ms| died_ms >= from_ms)
        && call.died_before_ms.is_none_or(|before_ms| died_ms < before_ms)
        && window.logs.content(place.group, row.stored).is_some_and(|content| content.passes(&call.filter))
}

/// An empty list names every letter.
fn is_named(letters: &[LetterId], place: &Place, seq: u64) -> bool {
    letters.is_empty() || letters.contains(&LetterId { partition_id: place.id, seq })
}
