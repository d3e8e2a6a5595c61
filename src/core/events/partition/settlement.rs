//! Execution of a member's settlements, and the progress that the answer reports.

use alloc::vec::Vec;

use crate::events::agenda::Agenda;
use crate::events::api::answer::{EventsAnswer, Settled};
use crate::events::api::command::{GrantId, MemberId, Settlement};
use crate::events::api::error::EventsError;
use crate::events::group::Moment;
use crate::events::partition::Partition;
use crate::events::status::EventStatus;

impl Partition {
    /// Applies settlements and renews the member's lease. Each settlement has a flag that is true
    /// if the group's filter left the event out.
    ///
    /// # Errors
    /// [`EventsError::UnknownGroup`]; [`EventsError::NotAMember`], unless a former member settles
    /// one of its overdue attempts. That does not make it a member again.
    pub(in crate::events) fn settle(
        &mut self,
        (group, member): (&str, MemberId),
        settlements: Vec<(Settlement, bool)>,
        after: Option<GrantId>,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<EventsAnswer, EventsError> {
        let number = self.group_named(group)?;
        let place = self.place(number);
        if let Some(group) = self.groups.get_mut(&number)
            && let Err(not_a_member) = group.renew(place, member, moment, agenda)
            && !settlements.iter().any(|(settlement, _)| group.overdue_in(member, settlement).is_some())
        {
            return Err(not_a_member);
        }
        let mut results = Vec::with_capacity(settlements.len());
        for (settlement, is_filtered) in settlements {
            let Some(group) = self.groups.get_mut(&number) else { break };
            results.push(match group.settle(place, member, settlement, moment, agenda) {
                Ok(ended) => {
                    if let Some(ended) = ended {
                        if is_filtered {
                            self.note_outcome(number, ended.seq(), EventStatus::Filtered);
                        }
                        self.settled(&ended);
                    }
                    Settled::Done
                }
                Err(why) => Settled::Stale { why },
            });
        }
        self.grant(Some(number), moment, agenda);
        let granted = after.map(|after| self.deliveries(number, member, after)).unwrap_or_default();
        let group = self.groups.get_mut(&number);
        let (floor, in_hand) =
            group.map_or((0, 0), |group| (group.head.floor, group.advance_watermark(moment.now)));
        // A later command in this op may grant an event again, so the watermark names the previous
        // op.
        let in_hand = GrantId { op: moment.op.previous().unwrap_or_default(), seq: in_hand };
        Ok(EventsAnswer::Settled { results, granted, floor, in_hand })
    }
}
