//! The replies about consumer groups, their deliveries and their dead letters.

use chronon_broker::api::{
    AlterGroup, Claimed, CreateGroup, DeleteGroup, DeletedGroup, Delivered, GetDead, Item, Letter, LetterId,
    Membership, PauseGroup, RedriveMatching, Request, Resolution, ResolveDead, SeekGroup, Settle,
    Settlements, Sought,
};
use chronon_core::types::Nanos;
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{
    DeadView, Delivery, Disposition, EventsAnswer, EventsCommand, EventsQuery, EventsView, GrantId,
    GroupOptions, GroupView, MemberId, Mode, Settled, Settlement, Start,
};

use super::super::effects::is_chosen;
use super::super::ledger::Act;
use super::super::logs::Place;
use super::super::refusals::has_options;
use super::super::rights::matches_pattern;
use super::super::window::Window;
use super::Judge;

impl Judge<'_> {
    pub(super) fn create_group(&mut self, call: &CreateGroup) {
        let wanted = &call.options;
        let is_new = self
            .window
            .places(&call.topic)
            .iter()
            .all(|place| self.window.groups(place, &call.group)[0].is_none());
        let by_manual = GroupOptions {
            mode: wanted.mode.unwrap_or(Mode::Shared),
            start: wanted.start.unwrap_or(Start::Earliest),
            ack_timeout: wanted.ack_timeout.unwrap_or(Nanos::from_secs(30)),
            attempts_max: wanted.attempts_max.unwrap_or(85),
            rest: wanted.backoff.unwrap_or(Nanos::from_secs(1)),
            rest_max: wanted.backoff_max.unwrap_or(Nanos::from_secs(3600)),
            filter: wanted.filter.clone(),
        };
        // Another call may have created it in the meantime, with the options that this one leaves out.
        let has_rival = self.call.shares_group
            || self
                .window
                .groups_in_topic(&call.topic, &call.group)
                .iter()
                .flatten()
                .any(|view| view.members > 0);
        self.in_every_partition(&call.topic, |act| {
            let EventsCommand::MakeGroup { group, options, .. } = &act.command else { return false };
            *group == call.group
                && has_options(options, wanted)
                && (!is_new || has_rival || *options == by_manual)
        });
    }

    pub(super) fn alter_group(&mut self, call: &AlterGroup) {
        self.has_no_endpoint(&call.topic, &call.group);
        self.in_every_partition(&call.topic, |act| {
            matches!(&act.command, EventsCommand::AlterGroup { group, change, .. } if *group == call.group && *change == call.change)
        });
    }

    pub(super) fn pause_group(&mut self, call: &PauseGroup) {
        self.in_every_partition(&call.topic, |act| {
            matches!(&act.command, EventsCommand::PauseGroup { group, pauses, .. } if *group == call.group && *pauses == call.pauses)
        });
        if self.is_steady && !self.call.has_other_manager {
            for place in self.window.lasting_places(&call.topic) {
                let group = self.outcome().groups(&place, &call.group).pop().flatten();
                let is_kept = group.is_none_or(|view| view.is_paused == call.pauses);
                self.expect(is_kept, || format!("partition {} to keep the change", place.id));
            }
        }
    }

    pub(super) fn seek_group(&mut self, call: &SeekGroup, sought: &[Sought]) {
        for row in sought {
            let place = self.window.logs.place(row.partition_id).expect("the partition has existed");
            let answer = EventsAnswer::Sought { seq: row.seq, closed: row.closed };
            let is_logged = self.acts(&place).any(|act| act.answer == answer);
            self.expect(is_logged, || format!("an answer from the log, not {row:?}"));
        }
        for place in self.window.lasting_places(&call.topic) {
            let is_asked = call.partition_id.is_none_or(|id| id == place.id);
            let is_moved = sought.iter().any(|row| row.partition_id == place.id);
            self.expect(is_moved == is_asked, || format!("a seek in the named partitions, not {sought:?}"));
        }
    }

    pub(super) fn delete_group(&mut self, call: &DeleteGroup, deleted: DeletedGroup) {
        self.has_no_endpoint(&call.topic, &call.group);
        let mut logged = DeletedGroup::default();
        for place in self.window.lasting_places(&call.topic) {
            let mut is_gone = self.window.groups(&place, &call.group).contains(&None);
            for act in self.acts(&place) {
                if let EventsAnswer::GroupDeleted { closed, dead } = act.answer {
                    logged.closed += closed;
                    logged.dead += dead;
                    is_gone = true;
                }
            }
            self.expect(is_gone, || format!("the group to leave partition {}", place.id));
        }
        let is_part =
            self.is_count(deleted.closed, logged.closed) && self.is_count(deleted.dead, logged.dead);
        let is_unsplit = self.window.lasting_places(&call.topic) == self.window.places(&call.topic);
        self.expect_if_steady(&call.topic, is_part || !is_unsplit, || {
            format!("at most {logged:?}, not {deleted:?}")
        });
    }

    pub(super) fn subscription_ended(&mut self, deliveries_max: u64) {
        let count = self.call.delivery_count;
        self.expect(count == deliveries_max || self.call.may_be_stopped, || {
            format!("no end after {count} deliveries")
        });
    }

    pub(super) fn streamed_deliveries(&mut self, deliveries: &[Delivered]) {
        let deliveries_max = match &self.call.request {
            Request::Subscribe(call) => call.deliveries_max,
            Request::SubscribeTopics(call) => call.deliveries_max,
            _ => unreachable!("only a subscription streams deliveries"),
        };
        let room = u64::from(self.call.credits_max).min(deliveries_max - self.call.delivery_count);
        self.expect_by("WindowHolds", deliveries.len() as u64 <= room, || {
            format!("at most {room} deliveries, not {}", deliveries.len())
        });
        deliveries.iter().for_each(|delivered| self.delivery(delivered));
    }

    pub(super) fn claimed(&mut self, count: u32, claimed: &Claimed) {
        let deliveries = &claimed.deliveries;
        self.expect_by("WindowHolds", deliveries.len() <= count.max(1) as usize, || {
            format!("no {} deliveries", deliveries.len())
        });
        deliveries.iter().for_each(|delivered| self.delivery(delivered));
    }

    pub(super) fn settle(&mut self, call: &Settle, settlements: &Settlements) {
        self.settled_jobs(call, settlements);
        let results = &settlements.results;
        self.expect(results.len() == call.settlements.len(), || {
            format!("a result for each, not {results:?}")
        });
        for (settlement, _) in
            call.settlements.iter().zip(results).filter(|(_, result)| **result == Settled::Done)
        {
            self.logged_settlement(call.membership.partition, call.membership.member, settlement);
            if settlement.disposition == Disposition::InProgress {
                self.renewed(&call.membership, settlements.ack_timeout);
            }
        }
    }

    /// Checks that a call has not changed the consumer group of an endpoint.
    fn has_no_endpoint(&mut self, topic: &str, group: &str) {
        let Some(name) = group.strip_prefix(ENDPOINT_GROUP_PREFIX) else { return };
        let was_absent = self.window.endpoints(topic, name).contains(&None);
        self.expect(was_absent, || format!("a refusal, since {group} belongs to an endpoint"));
    }

    /// An operator may have shortened the lease, so a renewal tells its length, unless that cannot be read.
    fn renewed(&mut self, membership: &Membership, ack_timeout: Option<Nanos>) {
        let Some(place) = self.window.steady_place(membership.partition) else { return };
        let groups = self.window.groups(&place, &membership.group);
        let is_told =
            groups.iter().any(|view| view.as_ref().map(|view| view.options.ack_timeout) == ack_timeout);
        let may_have_timed_out = ack_timeout.is_none() && self.wall_ms.end() - self.wall_ms.start() > 300;
        self.expect(is_told || may_have_timed_out, || {
            format!("the group's ack timeout, not {ack_timeout:?}")
        });
    }

    pub(super) fn logged_settlement(&mut self, partition_id: i32, member: MemberId, settlement: &Settlement) {
        let mut logged = self.ledger.settlements.get(&(partition_id, member)).into_iter().flatten().rev();
        let is_logged = logged.any(|known| known == settlement);
        self.expect(is_logged, || format!("the log to have {settlement:?}"));
    }

    pub(super) fn get_dead(&mut self, call: &GetDead, letter: &Letter) {
        let id = LetterId { partition_id: letter.event.partition.id, seq: letter.seq };
        self.expect(id == call.letter && letter.event.partition.topic.name == call.topic, || {
            format!("the named letter, not {letter:?}")
        });
        self.letter(&call.group, letter);
    }

    pub(super) fn resolve_dead(&mut self, call: &ResolveDead, count: u32) {
        for place in self.window.lasting_places(&call.topic) {
            let is_named = |seq| {
                call.letters.is_empty() || call.letters.contains(&LetterId { partition_id: place.id, seq })
            };
            for seq in self.lasting_letters(&place, &call.group).into_iter().filter(|seq| is_named(*seq)) {
                // A redriven letter may have died again within the same entry.
                let is_resolved =
                    self.acts(&place).any(|act| resolves(act, &call.group, call.resolution, seq));
                self.expect(is_resolved, || format!("letter {seq} of partition {} to be resolved", place.id));
            }
        }
        if self.window.steady(&call.topic).is_some() {
            let logged_count = self.revived_count(&call.topic);
            self.expect(self.is_count(count.into(), logged_count), || {
                format!("at most {logged_count} letters, not {count}")
            });
        }
    }

    pub(super) fn redrive_matching(&mut self, call: &RedriveMatching) {
        let mut reported = Vec::new();
        let mut totals = (0, 0);
        for item in &self.call.items {
            let Item::Redriven(progress) = item else { continue };
            reported.extend(&progress.letters);
            totals = (progress.matched, progress.redriven);
        }
        if self.window.steady(&call.topic).is_none() {
            return;
        }
        let redriven_max = if call.dry_run { 0 } else { self.revived_count(&call.topic) };
        self.expect(totals.0 == reported.len() as u64 && self.is_count(totals.1, redriven_max), || {
            format!("true totals for {reported:?}, not {totals:?}")
        });
        let lasting_places = self.window.lasting_places(&call.topic);
        for place in self.window.places(&call.topic) {
            let versions = self.window.dead(&place, &call.group);
            let has = |rows: &Vec<_>, seq| {
                rows.iter().any(|row: &DeadView| row.seq == seq && is_chosen(call, self.window, &place, row))
            };
            let seqs: Vec<u64> = reported
                .iter()
                .filter(|id: &&LetterId| id.partition_id == self.window.logs.shown_id(place.id))
                .map(|id| id.seq)
                .collect();
            let stray = seqs.iter().find(|seq| !versions.iter().any(|rows| has(rows, **seq)));
            let mut lasting = versions[0]
                .iter()
                .map(|row| row.seq)
                .filter(|seq| versions.iter().all(|rows| has(rows, *seq)));
            let missing = lasting.find(|seq| lasting_places.contains(&place) && !seqs.contains(seq));
            let is_redriven = |seq: &&u64| {
                self.acts(&place).any(|act| resolves(act, &call.group, Resolution::Redrive, **seq))
            };
            let skipped = seqs.iter().find(|seq| !call.dry_run && !is_redriven(seq));
            self.expect(stray.is_none() && missing.is_none() && skipped.is_none(), || {
                format!("the matching letters of partition {}: stray {stray:?}, missing {missing:?}, skipped {skipped:?}", place.id)
            });
        }
    }

    pub(super) fn letter(&mut self, group: &str, letter: &Letter) {
        let Some(place) = self.place_of(&letter.event.partition) else { return };
        let mut rows = self.window.dead(&place, group).into_iter().flatten();
        match rows.find(|row| {
            (row.seq, row.offset, &row.letter) == (letter.seq, letter.event.offset, &letter.letter)
        }) {
            Some(row) => self.same_content(&letter.event.event, place.group, row.stored),
            None => self.expect(false, || format!("a dead letter, not {letter:?}")),
        }
    }

    fn delivery(&mut self, delivered: &Delivered) {
        let Delivered { partition, membership, delivery, event, .. } = delivered;
        let (patterns, group, partition_id) = match &self.call.request {
            Request::Subscribe(call) => (std::slice::from_ref(&call.topic), &call.group, call.partition_id),
            Request::Claim(call) => (std::slice::from_ref(&call.topic), &call.group, -1),
            Request::SubscribeTopics(call) => (&call.topics[..], &call.group, -1),
            Request::ClaimTopics(call) => (&call.topics[..], &call.group, -1),
            Request::ClaimRecords(call) => (&call.topics[..], &call.group, -1),
            _ => unreachable!("only these calls get deliveries"),
        };
        let is_asked = patterns.iter().any(|pattern| matches_pattern(pattern, &partition.topic.name))
            && [-1, partition.id].contains(&partition_id)
            && (membership.partition, &membership.group) == (partition.id, group);
        self.expect_by("PatternExact", is_asked, || {
            format!("no delivery for {membership:?} of topic {}", partition.topic.name)
        });
        self.same_content_by("PayloadIntact", event, partition.group, delivery.stored);

        let Some(place) = self.place_of(partition) else { return };
        let is_granted = self.is_granted(&place, delivered);
        self.expect_by("AckEndsDelivery", is_granted, || {
            format!("a delivery that {membership:?} was granted, not {delivery:?}")
        });
        let passes_in = |window: Window<'_>| {
            let passes = |view: &GroupView| view.options.filter.iter().all(|pair| event.meta.contains(pair));
            window.groups(&place, group).iter().any(|view| view.as_ref().is_none_or(passes))
        };
        // A subscription has a long window, and the present state nearly always settles it.
        let passes = passes_in(Window::present(self.window.logs)) || passes_in(self.window);
        self.expect_by("FilterExact", passes, || {
            format!("only events that pass the group's filter, not {event:?}")
        });
    }

    fn is_granted(&self, place: &Place, Delivered { membership, delivery, .. }: &Delivered) -> bool {
        let is_it = |known: &Delivery| {
            (known.grant, known.attempt, known.offset, known.due_ms)
                == (delivery.grant, delivery.attempt, delivery.offset, delivery.due_ms)
        };
        if self
            .ledger
            .grants
            .get(&(place.id, membership.member))
            .is_some_and(|grants| grants.iter().rev().any(is_it))
        {
            return true;
        }
        let query = EventsQuery::Deliveries {
            topic: place.name.clone(),
            group: membership.group.clone(),
            member: membership.member,
            after: GrantId::default(),
        };
        let mut views = self.window.newest_views(place, &query);
        views.any(|view| matches!(view, EventsView::Deliveries(open) if open.deliveries.iter().any(is_it)))
    }

    #[track_caller]
    fn in_every_partition(&mut self, topic: &str, is_it: impl Fn(&Act) -> bool) {
        for place in self.window.lasting_places(topic) {
            let is_logged = self.acts(&place).any(&is_it);
            self.expect(is_logged, || format!("the change in partition {}", place.id));
        }
    }

    fn lasting_letters(&self, place: &Place, group: &str) -> Vec<u64> {
        let versions = self.window.dead(place, group);
        let is_lasting = |seq: &u64| versions.iter().all(|rows| rows.iter().any(|row| row.seq == *seq));
        versions[0].iter().map(|row| row.seq).filter(is_lasting).collect()
    }

    fn revived_count(&self, topic: &str) -> u64 {
        let places = self.window.places(topic);
        let answers = places.iter().flat_map(|place| self.acts(place)).map(|act| &act.answer);
        answers
            .map(|answer| if let EventsAnswer::Revived(count) = answer { u64::from(*count) } else { 0 })
            .sum()
    }
}

fn resolves(act: &Act, name: &str, resolution: Resolution, seq: u64) -> bool {
    match (&act.command, resolution) {
        (EventsCommand::Redrive { group, letters, .. }, Resolution::Redrive)
        | (EventsCommand::Discard { group, letters, .. }, Resolution::Discard) => {
            group == name && letters.contains(&seq)
        }
        _ => false,
    }
}
