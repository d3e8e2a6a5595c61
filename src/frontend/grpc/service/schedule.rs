//! `ScheduleService`: lists, cancels and moves events that are not due yet, and manages recurring
//! schedules.

use chronon_db::events::{Due, EventName};
use tonic::{Request, Response, Status};

use super::ids::named;
use super::recurring::to_message;
use super::{Api, respond, status};
use crate::shared::convert::{self, signed};
use crate::shared::timestamps::{check_millis, now_ms};
use chronon_broker::api::{
    Backfill, CancelEvents, DeleteSchedule, Fault, GetScheduled, ListScheduled, PauseSchedule, Refused,
    RescheduleEvents, Rescheduled, ScheduleOptions, TriggerSchedule,
};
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
        let page = self.ask(ListScheduled { topic, limit, page }).await?;
        Ok(Response::new(ListScheduledResponse {
            events: page.rows.into_iter().map(convert::event).collect(),
            next_page: page.next,
        }))
    }

    async fn get(&self, request: Request<GetEventRequest>) -> Result<Response<Event>, Status> {
        let (topic, event) = named(request);
        respond(self.call(GetScheduled { topic, event }).await.map(convert::event))
    }

    async fn set_recurring(
        &self,
        request: Request<SetRecurringRequest>,
    ) -> Result<Response<Recurring>, Status> {
        respond(self.set_schedule(request.into_inner(), ScheduleOptions::default()).await.map(to_message))
    }

    async fn list_recurring(
        &self,
        request: Request<ListRecurringRequest>,
    ) -> Result<Response<ListRecurringResponse>, Status> {
        let (pager, schedules) = self.list_schedules(request.into_inner()).await?;
        let page =
            pager.cut(schedules.into_iter().map(|row| (row.schedule.name.clone(), to_message(row.schedule))));
        Ok(Response::new(ListRecurringResponse { schedules: page.rows, next_page: page.next }))
    }

    async fn pause_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<Recurring>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        respond(self.call(PauseSchedule { topic, name, pauses: true }).await.map(to_message))
    }

    async fn resume_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<Recurring>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        respond(self.call(PauseSchedule { topic, name, pauses: false }).await.map(to_message))
    }

    async fn trigger_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<PublishResponse>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        respond(self.call(TriggerSchedule { topic, name }).await.map(convert::response))
    }

    async fn backfill_recurring(
        &self,
        request: Request<BackfillRequest>,
    ) -> Result<Response<BackfillResponse>, Status> {
        let BackfillRequest { topic, name, from_ts: from_ms, to_ts: to_ms, allow_repeats } =
            request.into_inner();
        check_millis("from_ts", from_ms, now_ms()).map_err(|error| status(&error))?;
        check_millis("to_ts", to_ms, now_ms()).map_err(|error| status(&error))?;
        let done = self
            .ask(Backfill { topic, name, from_ms, to_ms, is_job: false, allows_repeats: allow_repeats })
            .await?;
        Ok(Response::new(BackfillResponse {
            published_count: done.published.cast_signed(),
            duplicate_count: done.duplicates.cast_signed(),
        }))
    }

    async fn delete_recurring(
        &self,
        request: Request<RecurringRequest>,
    ) -> Result<Response<DeleteRecurringResponse>, Status> {
        let RecurringRequest { topic, name } = request.into_inner();
        respond(self.call(DeleteSchedule { topic, name }).await.map(|()| DeleteRecurringResponse {}))
    }

    async fn cancel(&self, request: Request<CancelRequest>) -> Result<Response<ChangeResponse>, Status> {
        let CancelRequest { topic, message_id, partition_key } = request.into_inner();
        let event = EventName { partition_key, message_id };
        change(self.call(CancelEvents { topic, event }).await.map(|offset| Rescheduled { offset, due_ms: 0 }))
    }

    async fn reschedule(
        &self,
        request: Request<RescheduleRequest>,
    ) -> Result<Response<ChangeResponse>, Status> {
        let wanted = request.into_inner();
        let due = match u64::try_from(wanted.delay_ms) {
            Ok(delay) if delay > 0 => Due::In(delay),
            Ok(_) => Due::At(wanted.schedule_ts),
            Err(_) => return change(Err(Refused::invalid("delay_ms must not be negative".to_owned()))),
        };
        if let Due::At(at) = due {
            check_millis("schedule_ts", at, now_ms()).map_err(|error| status(&error))?;
        }
        let event = EventName { partition_key: wanted.partition_key, message_id: wanted.message_id };
        change(self.call(RescheduleEvents { topic: wanted.topic, event, due }).await)
    }

    async fn run_now(&self, request: Request<GetEventRequest>) -> Result<Response<ChangeResponse>, Status> {
        let (topic, event) = named(request);
        change(self.call(RescheduleEvents { topic, event, due: Due::In(0) }).await)
    }
}

/// The answer to a change, from the event's offset and new due time.
fn change(changed: Result<Rescheduled, Refused>) -> Result<Response<ChangeResponse>, Status> {
    match changed {
        Ok(Rescheduled { offset, due_ms: schedule_ts }) => Ok(Response::new(ChangeResponse {
            success: true,
            error: String::new(),
            offset: signed(offset),
            schedule_ts,
        })),
        Err(Refused::Invalid(Fault { why: error, .. }) | Refused::NotFound(error)) => {
            Ok(Response::new(ChangeResponse { error, ..ChangeResponse::default() }))
        }
        Err(other) => Err(status(&other)),
    }
}
