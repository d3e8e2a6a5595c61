//! Checks that a consumer group uses every free credit, and that its members learn of their grants.

use chronon_db::events::{EventsQuery, GrantId, MemberId, Mode};

use super::super::picture::Change;
use super::{Group, Member, Stage};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;

impl Group {
    pub(super) fn check_credits_used(
        &mut self,
        name: &str,
        change: &Change<'_>,
        key: impl Fn(u64) -> Option<u64>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let has_room =
            |(id, member): (&MemberId, &Member)| self.held_by(*id).count() < member.credits as usize;
        let is_paused = self.is_paused || change.config.is_paused;
        let has_credits = |(id, member): (&MemberId, &Member)| member.credits > 0 && !has_room((id, member));
        // A repeated retry waits for a busy member, if all that have room may be hung.
        let holds_repeats = !self.claim_has_room
            && self.members.iter().any(has_credits)
            && self
                .members
                .iter()
                .filter(|member| has_room(*member))
                .all(|(id, _)| self.ever_late.contains(id));
        let has_room = !is_paused
            && !self.jobs.may_hold_all()
            && (self.claim_has_room || self.members.iter().any(has_room));
        let key = |seq: &u64| change.after.row(*seq).and_then(|row| key(row.offset));
        let is_held_repeat =
            |stage: &Stage| holds_repeats && matches!(stage, Stage::Waiting { attempts: None | Some(2..) });
        let is_free = |seq: &u64| {
            let busy = |(other, stage): (&u64, &Stage)| {
                (matches!(stage, Stage::Open { .. } | Stage::Held { .. } | Stage::Resting { .. })
                    || is_held_repeat(stage)
                    || matches!(stage, Stage::Waiting { .. }) && self.jobs.may_hold(*other, change))
                    && key(other) == key(seq)
            };
            self.options.mode != Mode::Ordered || !self.stages.iter().any(busy)
        };
        let mut waiting = self.stages.iter().filter(|(seq, stage)| {
            matches!(stage, Stage::Waiting { .. })
                && **seq < change.after.stable_end
                && !is_held_repeat(stage)
                && !self.jobs.may_hold(**seq, change)
        });
        compared.credits_used += u64::from(has_room);
        match has_room.then(|| waiting.find(|(seq, _)| is_free(seq))).flatten() {
            None => self.may_idle = false,
            // Granting stops at an event whose expiry timer is due.
            Some(_) if self.may_idle || change.step.is_timer_due => {}
            // Retention runs after granting, so what it frees is left to a wake-up or to the next claim.
            Some(_) if self.has_expired && (change.step.wakes_at_once || self.claim_has_room) => {}
            // A wake-up continues the grants that one entry could not reach.
            Some(_) if change.step.wakes_at_once && change.after.stable_end > GRANT_STEPS_MAX => {}
            Some((seq, _)) => {
                let what = format!(
                    "expected event {seq} to be delivered, because a member of consumer group {name} has a free credit, but it still waits after op {}",
                    change.step.op
                );
                return Err(Broken::new("CreditUsed", what));
            }
        }
        Ok(())
    }

    /// Checks that the long poll of one member ends exactly if it has a delivery that it has not seen.
    pub(super) fn check_polls(
        &self,
        name: &str,
        change: &Change<'_>,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        let turn = change.step.op.get() as usize % self.members.len().max(1);
        let Some(member) = self.members.keys().nth(turn).copied() else { return Ok(()) };
        let Some(grants) = self.held_by(member).collect::<Option<Vec<_>>>() else { return Ok(()) };
        let last = grants.iter().copied().max().unwrap_or_default();
        for (after, expected) in [(GrantId::default(), !grants.is_empty()), (last, false)] {
            compared.polls += 1;
            let topic = change.topic.clone();
            let group = name.to_owned();
            if (change.step.is_ready)(EventsQuery::Deliveries { topic, group, member, after }) != expected {
                let what = format!(
                    "expected the long poll of {member:?} in consumer group {name} to end exactly if it has a grant after {after:?}, but it does not; its grants are {grants:?}"
                );
                return Err(Broken::new("QueryTimely", what));
            }
        }
        Ok(())
    }

    /// Returns the grants that a member holds, if they are known.
    fn held_by(&self, holder: MemberId) -> impl Iterator<Item = Option<GrantId>> {
        self.stages.iter().filter_map(move |(seq, stage)| match *stage {
            Stage::Open { member, granted, .. } if member == holder => {
                Some(granted.map(|op| GrantId { op, seq: *seq }))
            }
            _ => None,
        })
    }
}

/// The most events that one entry grants, passes over or queues behind their keys.
const GRANT_STEPS_MAX: u64 = 4096;
