//! `ScheduleService`: lists, cancels and moves events that are not due yet, and manages recurring
//! schedules.

use std::cmp::Ordering;

use chronon_core::events::{Due, EventName, EventsQuery, EventsView};
use tonic::{Request, Response, Status};

use super::convert::{self, signed};
use super::ids::is_scheduled;
use super::page::PageBudget;
use super::{Api, status};
use crate::grpc::timestamps::{check_event, check_millis};
use chronon_gateway::clock::now_ms;
use chronon_gateway::topics::Refused;
use chronon_wire::proto::cronos_db::{Event, PublishResponse};
use chronon_wire::proto::ext::schedule_service_server::ScheduleService;
use chronon_wire::proto::ext::{
    BackfillRequest, BackfillResponse, CancelRequest, ChangeResponse, DeleteRecurringResponse,
    GetEventRequest, ListRecurringRequest, ListRecurringResponse, ListScheduledRequest,
    ListScheduledResponse, Recurring, RecurringRequest, RescheduleRequest, SetRecurringRequest,
};

#[tonic::async_trait]
impl ScheduleService for Api {
    async fn list_scheduled(
        &self,
        request: Request<ListScheduledRequest>,
    ) -> Result<Response<ListScheduledResponse>, Status> {
        let ListScheduledRequest { topic, limit, page } = request.into_inner();
        let limit = if limit == 0 { ROWS } else { limit as usize }.min(ROWS);
        let listed = async {
            let last = read_page(&page)?;
            let known = self.0.topics.find(&topic).await?;
            let known = known.ok_or_else(|| Refused::NotFound(format!("no such topic: {topic}")))?;
            let mut rows = Vec::new();
            for partition in self.0.topics.partitions(&known) {
                let after = last.map(|last| behind(last, partition.id));
                let question = EventsQuery::Scheduled { topic: topic.clone(), after };
                if let EventsView::Scheduled(scheduled) = self.0.topics.view(&partition, question).await? {
                    rows.extend(scheduled.into_iter().map(|row| (row.due_ms, partition.clone(), row)));
                }
            }
            rows.sort_by_key(|(due_ms, partition, row)| (*due_ms, partition.id, row.offset));
            // A partition lists at most `ROWS` at once, so more may follow a full page.
            let mut has_more = rows.len() >= limit;
            let (mut events, mut budget, mut last) = (Vec::new(), PageBudget::default(), String::new());
            for (due_ms, partition, row) in rows.into_iter().take(limit) {
                let event = self.0.payloads.get(partition.group, row.stored).await?;
                let event = convert::event(&partition, row.offset, due_ms, event);
                if !budget.admits(&event) {
                    has_more = true;
                    break;
                }
                events.push(event);
                last = format!("{due_ms}:{}:{}", partition.id, row.offset);
            }
            Ok(ListScheduledResponse { events, next_page: if has_more { last } else { String::new() } })
        };
        listed.await.map(Response::new).map_err(|error: Refused| status(&error))
    }

    async fn get(&self, request: Request<GetEventRequest>) -> Result<Response<Event>, Status> {
        let GetEventRequest { topic, message_id, partition_key } = request.into_inner();
        let name = EventName { partition_key, message_id };
        let found = async {
            let (partition, report) = self.known_events(&topic, &name).await?.events.swap_remove(0);
            let Some((due_ms, stored)) = report.view.open.filter(|_| is_scheduled(&report)) else {
                return Err(Refused::NotFound(format!(
                    "event {} is not scheduled any more; `chronon event show` shows its status",
                    name.message_id
                )));
            };
            let event = self.0.payloads.get(partition.group, stored).await?;
            Ok(convert::event(&partition, report.view.offset, due_ms, event))
        };
        found.await.map(Response::new).map_err(|error| status(&error))
    }

    async fn set_recurring(
        &self,
        request: Request<SetRecurringRequest>,
    ) -> Result<Response<Recurring>, Status> {
        let check = |event| check_event(event, now_ms()).map_err(Status::invalid_argument);
        request.get_ref().event.as_ref().map_or(Ok(()), check)?;
        let set = self.set_schedule(request.into_inner()).await;
        set.map(Response::new).map_err(|error| status(&error))
    }

    async fn list_recurring(
        &self,
        request: Request<ListRecurringRequest>,
    ) -> Result<Response<ListRecurringResponse>, Status> {
        let schedules = self.list_schedules(&request.into_inner().topic).await;
        schedules
            .map(|schedules| Response::new(ListRecurringResponse { schedules }))
            .map_err(|error| status(&error))
    }

    async fn pause_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<Recurring>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        let paused = self.pause_schedule(&topic, &name, true).await;
        paused.map(Response::new).map_err(|error| status(&error))
    }

    async fn resume_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<Recurring>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        let resumed = self.pause_schedule(&topic, &name, false).await;
        resumed.map(Response::new).map_err(|error| status(&error))
    }

    async fn trigger_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<PublishResponse>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        self.trigger(&topic, &name).await.map(Response::new).map_err(|error| status(&error))
    }

    async fn backfill_recurring(
        &self,
        request: Request<BackfillRequest>,
    ) -> Result<Response<BackfillResponse>, Status> {
        check_millis("from_ts", request.get_ref().from_ts, now_ms()).map_err(Status::invalid_argument)?;
        check_millis("to_ts", request.get_ref().to_ts, now_ms()).map_err(Status::invalid_argument)?;
        self.backfill(request.into_inner()).await.map(Response::new).map_err(|error| status(&error))
    }

    async fn delete_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<DeleteRecurringResponse>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        let deleted = self.delete_schedule(&topic, &name).await;
        deleted.map(|()| Response::new(DeleteRecurringResponse {})).map_err(|error| status(&error))
    }

    async fn cancel(&self, request: Request<CancelRequest>) -> Result<Response<ChangeResponse>, Status> {
        let CancelRequest { topic, message_id, partition_key } = request.into_inner();
        let event = EventName { partition_key, message_id };
        change(self.cancel_events(&topic, &event).await.map(|offset| (offset, 0)))
    }

    async fn reschedule(
        &self,
        request: Request<RescheduleRequest>,
    ) -> Result<Response<ChangeResponse>, Status> {
        let wanted = request.into_inner();
        let due = match u64::try_from(wanted.delay_ms) {
            Ok(delay) if delay > 0 => Due::In(delay),
            Ok(_) => Due::At(wanted.schedule_ts),
            Err(_) => return change(Err(Refused::Invalid("delay_ms must not be negative".to_owned()))),
        };
        if let Due::At(at) = due {
            check_millis("schedule_ts", at, now_ms()).map_err(Status::invalid_argument)?;
        }
        let event = EventName { partition_key: wanted.partition_key, message_id: wanted.message_id };
        change(self.reschedule_events(&wanted.topic, &event, due).await)
    }

    async fn run_now(&self, request: Request<GetEventRequest>) -> Result<Response<ChangeResponse>, Status> {
        let GetEventRequest { topic, message_id, partition_key } = request.into_inner();
        let event = EventName { partition_key, message_id };
        change(self.reschedule_events(&topic, &event, Due::In(0)).await)
    }
}

/// The answer to a change, from the event's offset and new due time.
fn change(changed: Result<(u64, i64), Refused>) -> Result<Response<ChangeResponse>, Status> {
    match changed {
        Ok((offset, schedule_ts)) => Ok(Response::new(ChangeResponse {
            success: true,
            error: String::new(),
            offset: signed(offset),
            schedule_ts,
        })),
        Err(Refused::Invalid(error) | Refused::NotFound(error)) => {
            Ok(Response::new(ChangeResponse { error, ..ChangeResponse::default() }))
        }
        Err(other) => Err(status(&other)),
    }
}

/// The last event of the previous page: its due time, partition and offset.
type Last = (i64, i32, u64);

fn read_page(page: &str) -> Result<Option<Last>, Refused> {
    if page.is_empty() {
        return Ok(None);
    }
    let mut parts = page.split(':');
    let mut read =
        || Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?));
    let last = read().filter(|_| parts.next().is_none());
    last.map(Some).ok_or_else(|| {
        Refused::Invalid(format!(
            "page {page:?} is not a valid token; pass next_page of the previous response"
        ))
    })
}

/// Returns the position after which `partition` continues. Events with equal due times are ordered
/// by partition id.
fn behind((due_ms, of, offset): Last, partition: i32) -> (i64, u64) {
    match partition.cmp(&of) {
        Ordering::Less => (due_ms, u64::MAX),
        Ordering::Equal => (due_ms, offset),
        Ordering::Greater => (due_ms.saturating_sub(1), u64::MAX),
    }
}

/// Maximum number of events in a page.
const ROWS: usize = 1000;

#[cfg(test)]
mod tests {
    use super::{behind, read_page};

    #[test]
    fn a_page_resumes_after_the_last_event_of_the_previous_one() {
        let last = read_page("5000:7:12").expect("a page").expect("not the first");
        assert_eq!(
            [6, 7, 8].map(|partition| behind(last, partition)),
            [(5000, u64::MAX), (5000, 12), (4999, u64::MAX)]
        );
        assert_eq!(read_page("").ok(), Some(None));
        for nonsense in ["5000", "5000:7", "5000:7:12:1", "a:b:c"] {
            assert!(read_page(nonsense).expect_err("no page").to_string().contains(nonsense));
        }
    }
}
