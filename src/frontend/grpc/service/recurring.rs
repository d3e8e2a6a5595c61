//! `RecurringService`, and the conversion of recurring schedules to and from protobuf messages.

use chronon_db::events::Rule;
use tonic::{Request, Response, Status};

use super::{Api, respond, status};
use crate::grpc::pages::Pager;
use crate::shared::job_options;
use crate::shared::settings::read_schedule;
use crate::shared::timestamps::{check_event, check_millis, now_ms};
use chronon_broker::api::{
    CatchUp, GetSchedule, ListedSchedule, Refused, Schedule, ScheduleOptions, SetSchedule,
};
use chronon_broker::validate::Origin;
use chronon_wire::proto::ext::recurring_service_server::RecurringService;
use chronon_wire::proto::ext::{
    self, ListRecurringRequest, Recurring, ScheduleDefinition, ScheduleDetail, ScheduleDetails,
    SetRecurringRequest,
};

impl Api {
    pub(super) async fn set_schedule(
        &self,
        wanted: SetRecurringRequest,
        options: ScheduleOptions,
    ) -> Result<Schedule, Refused> {
        wanted.event.as_ref().map_or(Ok(()), |event| check_event(event, now_ms()))?;
        self.call(SetSchedule { options, ..read_schedule(wanted, Origin::User)? }).await
    }

    /// Reads the schedules from which the pager cuts a request's page.
    pub(super) async fn list_schedules(
        &self,
        ListRecurringRequest { topic, name, limit, page }: ListRecurringRequest,
    ) -> Result<(Pager<String>, Vec<ListedSchedule>), Status> {
        let mut pager = Pager::<String>::new(limit, &page)?;
        let schedules = if name.is_empty() {
            let call = pager.schedules_of(topic);
            self.ask(call).await?
        } else {
            let (schedule, template) = self.ask(GetSchedule { topic, name }).await?;
            vec![ListedSchedule { schedule, job: template.job().cloned(), meta: None }]
        };
        Ok((pager, schedules))
    }
}

#[tonic::async_trait]
impl RecurringService for Api {
    async fn set(&self, request: Request<ScheduleDefinition>) -> Result<Response<ScheduleDetail>, Status> {
        let ScheduleDefinition { schedule, options } = request.into_inner();
        let options = read_options(options).map_err(|error| status(&error))?;
        respond(self.set_schedule(schedule.unwrap_or_default(), options).await.map(to_detail))
    }

    async fn list(
        &self,
        request: Request<ListRecurringRequest>,
    ) -> Result<Response<ScheduleDetails>, Status> {
        let (pager, schedules) = self.list_schedules(request.into_inner()).await?;
        let page = pager.cut(schedules.into_iter().map(|ListedSchedule { schedule, job, .. }| {
            let job = job.as_ref().map(job_options::message);
            (schedule.name.clone(), ScheduleDetail { job, ..to_detail(schedule) })
        }));
        Ok(Response::new(ScheduleDetails { schedules: page.rows, next_page: page.next }))
    }
}

pub(super) fn to_message(Schedule { topic, name, rule, is_paused, next_ms, .. }: Schedule) -> Recurring {
    let (cron, zone, every_ms) = match rule {
        Rule::Cron { expression, zone } => (expression, zone, 0),
        Rule::Every { ms } => (String::new(), String::new(), ms),
    };
    Recurring { topic, name, cron, zone, every_ms, paused: is_paused, next_ts: next_ms }
}

pub(super) fn read_options(options: Option<ext::ScheduleOptions>) -> Result<ScheduleOptions, Refused> {
    let ext::ScheduleOptions { start_ts, end_ts, count, jitter_ms, catch_up, grace_ms } =
        options.unwrap_or_default();
    for (field, at) in [("start_ts", start_ts), ("end_ts", end_ts)] {
        at.map_or(Ok(()), |at| check_millis(field, at, now_ms()))?;
    }
    let policy = if catch_up.is_empty() { Some(CatchUp::All) } else { CatchUp::of_word(&catch_up) };
    let unknown = || Refused::invalid(format!("catch_up is {catch_up:?}: it must be all, latest or skip"));
    Ok(ScheduleOptions {
        start_ms: start_ts,
        end_ms: end_ts,
        count,
        jitter_ms,
        catch_up: policy.ok_or_else(unknown)?,
        grace_ms,
    })
}

pub(super) fn to_detail(schedule: Schedule) -> ScheduleDetail {
    let ScheduleOptions { start_ms, end_ms, count, jitter_ms, catch_up, grace_ms } = schedule.options;
    let catch_up = catch_up.word().to_owned();
    let options =
        ext::ScheduleOptions { start_ts: start_ms, end_ts: end_ms, count, jitter_ms, catch_up, grace_ms };
    ScheduleDetail { schedule: Some(to_message(schedule)), options: Some(options), job: None }
}
