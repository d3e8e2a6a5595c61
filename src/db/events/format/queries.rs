//! The bytes of queries and of their answers. Nothing stores them, but the nodes of an upgrade exchange them.
//!
//! ```text
//! first    index u32 | field ...
//! later    index u32 | field ...
//! job      JOB u32 | index u32 | field ...      a part of the later family
//! rows     ROWS u32 | first                     likewise; the answer ends with the statuses of the rows
//! ```
//!
//! An answer has the family of its query. `builtin/format` tells the two families apart.

use alloc::vec::Vec;

use super::layouts::{layouts, unknown_variant};
use crate::events::api::log_view::{LogPage, StablePage};
use crate::events::api::query::EventsQuery;
use crate::events::api::query_answer::EventsView;
use chronon_core::codec::wire::error::{DecodeError, EncodeError};
use chronon_core::codec::wire::{Decode, Decoder, Encode, Encoder, impl_borrow_decode};

/// A query or its answer in the bytes of version 0.1.0.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct First<T>(pub T);

/// A query or its answer in the bytes that later versions have added.
pub(crate) struct Later<T>(pub T);

layouts!(put_first_query, take_first_query for EventsQuery {
    0 => Deliveries { topic, group, member, after },
    1 => Buffered { topic, group },
    2 => Event { topic, event },
    3 => Watch { topic, event, known },
    4 => Partition { topic },
    5 => PartitionsAfter(_),
    6 => Topics {},
    7 => Scheduled { topic, after },
    8 => Kept { topic, group, from },
    9 => Endings { topic, from },
    10 => Past { topic, after },
    11 => Recurring { topic },
    12 => AllUnplanned {},
    13 => Dead { topic, group, from },
    14 => Held { below, after },
});

layouts!(put_later_query, take_later_query for EventsQuery {
    0 => IsTracking {},
    1 => Named { topic, event },
    2 => Fate { topic, event, offset, known },
    3 => Cancelled { topic, offsets },
    5 => Activity { ignored },
    6 => MayKnow { topic, source, events },
    7 => Logs { reads, bytes_max },
    8 => Unplanned { after, count, now_ms },
    9 => Schedule { topic, name },
    10 => Schema {},
    11 => StaleSettlement { topic, group },
    12 => Arrived { topic, source, seqs },
    13 => ForgottenIds {},
    14 => Staged { transaction, after },
    15 => InventoryAfter(_),
    17 => Holds(_),
    18 => Producers(_),
    19 => ColdPayloads(_),
    20 => History {},
    21 => HistoryObject(_),
    22 => Savings { log, from_page },
    23 => UnusedObjects(_),
    24 => SupportedSchema {},
    25 => Schedules { topic, after, count },
});
const ROWS_QUERY: u32 = 4;
const JOB_QUERY: u32 = 16;

layouts!(put_job_query, take_job_query for EventsQuery {
    0 => Limits(_),
    1 => GroupJobs { topic, group },
    2 => Outcome { topic, offset },
    3 => Revoked { topic, seqs },
    4 => Notices { after },
    5 => StagedAcks { transaction, after },
    6 => NoticesFrom { topic, number },
    7 => Untried { topic, group },
    8 => Holdings { topic, group, scopes, loans_from },
    9 => Divided { after },
    10 => InWindow { topic, event, at },
    11 => Results { topic, offsets },
    12 => Trail { topic, offset, seq },
    13 => Runs { topic, schedule },
    14 => Workloads(_),
});

layouts!(put_first_view, take_first_view for EventsView {
    0 => Unknown {},
    1 => NotAMember {},
    2 => Deliveries(_),
    3 => Buffered(_),
    4 => Event(_),
    5 => Partition(_),
    6 => Partitions { next_alarm, partitions },
    7 => Topics(_),
    8 => Scheduled(_),
    9 => Kept { rows, is_end; statuses },
    10 => Endings { rows, is_end; statuses },
    11 => Past { rows; statuses },
    12 => Recurring(_),
    13 => Dead(_),
    14 => Held { held, next },
});

layouts!(put_later_view, take_later_view for EventsView {
    0 => Unknown {},
    1 => IsTracking(_),
    2 => Named(_),
    3 => Fate(_),
    4 => Cancelled(_),
    6 => Activity(_),
    7 => MayKnow { events, holds_moved_ids },
    9 => Unplanned(_),
    10 => Schedule(_),
    11 => Schema(_),
    12 => StaleSettlement(_),
    13 => Arrived(_),
    14 => ForgottenIds(_),
    15 => Staged(_),
    16 => Inventory(_),
    18 => Holds(_),
    19 => Producers(_),
    20 => ColdPayloads(_),
    21 => History(_),
    22 => HistoryObject(_),
    23 => Logs(_),
    24 => Savings(_),
    25 => UnusedObjects(_),
    26 => Schedules(_),
});
const ROWS_VIEW: u32 = 5;
/// Version 0.3.0 answers so while no log has an open transaction.
const LOGS_WITHOUT_STABLE_ENDS: u32 = 8;
const JOB_VIEW: u32 = 17;

layouts!(put_job_view, take_job_view for EventsView {
    0 => Limits(_),
    1 => GroupJobs(_),
    2 => Outcome(_),
    3 => Revoked(_),
    4 => Notices(_),
    5 => StagedAcks(_),
    6 => Untried(_),
    7 => Holdings(_),
    8 => Divided { groups, may_borrow, next },
    9 => InWindow(_),
    10 => Results(_),
    11 => Trail(_),
    12 => Runs(_),
    13 => Workloads(_),
});

impl EventsQuery {
    /// Returns true if the query travels as [`First`].
    pub(crate) fn is_of_first_family(&self) -> bool {
        matches!(
            self,
            Self::Deliveries { .. }
                | Self::Buffered { .. }
                | Self::Event { .. }
                | Self::Watch { .. }
                | Self::Partition { .. }
                | Self::PartitionsAfter(_)
                | Self::Topics
                | Self::Scheduled { .. }
                | Self::Recurring { .. }
                | Self::AllUnplanned
                | Self::Dead { .. }
                | Self::Held { .. }
        )
    }
}

impl Encode for First<EventsQuery> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        put_first_query(&self.0, (), encoder).expect("the query is of the first family")
    }
}

impl<C> Decode<C> for First<EventsQuery> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        take_first_query(u32::decode(decoder)?, decoder).map(Self)
    }
}

impl_borrow_decode!(First<EventsQuery>);

impl Encode for First<EventsView> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        put_first_view(&self.0, (), encoder).expect("the answer has the family of its query")
    }
}

impl<C> Decode<C> for First<EventsView> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        take_first_view(u32::decode(decoder)?, decoder).map(Self)
    }
}

impl_borrow_decode!(First<EventsView>);

impl Encode for Later<&EventsQuery> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        put_later_query(self.0, (), encoder)
            .or_else(|| put_job_query(self.0, JOB_QUERY, encoder))
            .or_else(|| put_first_query(self.0, ROWS_QUERY, encoder))
            .expect("every query has a layout")
    }
}

impl<C> Decode<C> for Later<EventsQuery> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Ok(Self(match u32::decode(decoder)? {
            ROWS_QUERY => match take_first_query(u32::decode(decoder)?, decoder)? {
                query if query.is_of_first_family() => {
                    return Err(DecodeError::Other("the query has no rows"));
                }
                query => query,
            },
            JOB_QUERY => take_job_query(u32::decode(decoder)?, decoder)?,
            index => take_later_query(index, decoder)?,
        }))
    }
}

impl Encode for Later<&EventsView> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let written = match self.0 {
            EventsView::Kept { statuses, .. }
            | EventsView::Endings { statuses, .. }
            | EventsView::Past { statuses, .. } => put_first_view(self.0, ROWS_VIEW, encoder)
                .map(|rows| rows.and_then(|()| statuses.encode(encoder))),
            view => put_later_view(view, (), encoder).or_else(|| put_job_view(view, JOB_VIEW, encoder)),
        };
        written.expect("the answer has the family of its query")
    }
}

impl<C> Decode<C> for Later<EventsView> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Ok(Self(match u32::decode(decoder)? {
            ROWS_VIEW => {
                let mut view = take_first_view(u32::decode(decoder)?, decoder)?;
                let (EventsView::Kept { statuses, .. }
                | EventsView::Endings { statuses, .. }
                | EventsView::Past { statuses, .. }) = &mut view
                else {
                    return Err(DecodeError::Other("the answer has no rows"));
                };
                *statuses = Decode::decode(decoder)?;
                view
            }
            LOGS_WITHOUT_STABLE_ENDS => {
                EventsView::Logs(Vec::<LogPage>::decode(decoder)?.into_iter().map(StablePage::from).collect())
            }
            JOB_VIEW => take_job_view(u32::decode(decoder)?, decoder)?,
            index => take_later_view(index, decoder)?,
        }))
    }
}
