//! `WebhookService`: schedules single webhooks, and manages endpoints with custom headers.

use chronon_core::types::Blob;
use chronon_db::catalog::Endpoint;
use chronon_db::events::{Due, Expires, Published};
use tonic::{Request, Response, Status};

use super::{Api, given, recurring, status};
use crate::grpc::pages::Pager;
use crate::shared::job_options::{self, Role};
use crate::shared::timestamps::{check_millis, now_ms};
use crate::shared::{convert, settings};
use chronon_broker::api::{
    Coverage, Header, IfKnown, ListEndpoints, Refused, Replaced, ScheduleWebhook, ScheduledWebhook,
    SendWebhook, SentWebhook, SetEndpoint, SetFilteredEndpoint, WebhookOutcome, WebhookTerms, WebhookTiming,
    error_text,
};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::schedule_webhook_request::Timing;
use chronon_wire::proto::ext::scheduled_webhook::Outcome;
use chronon_wire::proto::ext::webhook_service_server::WebhookService;

#[tonic::async_trait]
impl WebhookService for Api {
    async fn schedule(
        &self,
        request: Request<ext::ScheduleWebhookRequest>,
    ) -> Result<Response<ext::ScheduledWebhook>, Status> {
        let call = read(request.into_inner(), Self::coverage()).map_err(|error| status(&error))?;
        let explain = self.0.webhook_refusal(&call.webhook.url);
        let SentWebhook { scheduled, partition_key } =
            self.call(call).await.map_err(|error| status(&explain(error)))?;
        let ScheduledWebhook { topic, id, outcome } = scheduled;
        let (outcome, replaced) = match outcome {
            WebhookOutcome::Once(Replaced { receipt, count }) => {
                if let Published::Refused(why) = &receipt.published {
                    return Err(status(&Refused::invalid(error_text::of_refusal(why))));
                }
                (Outcome::Published(convert::response(receipt)), u32::try_from(count).unwrap_or(u32::MAX))
            }
            WebhookOutcome::Recurring(schedule) => (Outcome::Schedule(recurring::to_detail(schedule)), 0),
        };
        Ok(Response::new(ext::ScheduledWebhook {
            topic,
            id,
            outcome: Some(outcome),
            replaced,
            partition_key,
        }))
    }

    async fn set_endpoint(
        &self,
        request: Request<ext::EndpointDefinition>,
    ) -> Result<Response<ext::EndpointDetail>, Status> {
        let ext::EndpointDefinition { endpoint, headers, filter, latest, no_attempt_limit } =
            request.into_inner();
        let call = settings::read_endpoint(endpoint.unwrap_or_default()).map_err(|error| status(&error))?;
        let attempts_max = if no_attempt_limit { Some(0) } else { call.attempts_max };
        let call =
            SetEndpoint { headers: headers.map(|all| read_headers(all.headers)), attempts_max, ..call };
        let topic = call.topic.clone();
        let endpoint = self
            .ask(SetFilteredEndpoint {
                endpoint: call,
                filter: filter.into_iter().collect(),
                starts_at_latest: latest,
            })
            .await?;
        Ok(Response::new(detail(self.endpoint_message(topic, &endpoint), &endpoint)))
    }

    async fn list_endpoints(
        &self,
        request: Request<ext::ListEndpointsRequest>,
    ) -> Result<Response<ext::EndpointDetails>, Status> {
        let wanted = request.into_inner();
        let pager = Pager::new(wanted.limit, &wanted.page)?;
        let states = self.ask(ListEndpoints { topic: given(wanted.topic) }).await?;
        let page = pager.cut(states.iter().map(|state| {
            let key = (state.topic.clone(), state.endpoint.name.clone());
            (key, detail(self.state_message(state), &state.endpoint))
        }));
        Ok(Response::new(ext::EndpointDetails { endpoints: page.rows, next_page: page.next }))
    }
}

fn read(request: ext::ScheduleWebhookRequest, coverage: Coverage) -> Result<SendWebhook, Refused> {
    let ext::ScheduleWebhookRequest {
        url,
        body,
        headers,
        id,
        timing,
        ttl_ms,
        replace,
        rearm,
        tenant,
        method,
        secret,
        job,
    } = request;
    if rearm && !replace {
        return Err(Refused::invalid("rearm needs replace".to_owned()));
    }
    let if_known = if replace { IfKnown::Replace { rearms: rearm } } else { IfKnown::Duplicate };
    let timing = match timing {
        None => WebhookTiming::default(),
        Some(Timing::DelayMs(delay)) => WebhookTiming::Once(Due::In(delay)),
        Some(Timing::ScheduleTs(at)) => {
            check_millis("schedule_ts", at, now_ms())?;
            WebhookTiming::Once(Due::At(at.max(1)))
        }
        Some(Timing::Recurrence(ext::WebhookRecurrence { cron, zone, every_ms, options })) => {
            WebhookTiming::Recurring { cron, zone, every_ms, options: recurring::read_options(options)? }
        }
    };
    let role = match &timing {
        WebhookTiming::Recurring { .. } => Role::Template(&id),
        WebhookTiming::Once(_) if replace => Role::Replacement,
        WebhookTiming::Once(_) => Role::Publish,
    };
    if id.is_empty() && job.as_ref().is_some_and(|job| !job.overlap.is_empty()) {
        return Err(Refused::invalid("overlap needs an id and a recurrence".to_owned()));
    }
    let job = job.map(|job| job_options::read(job, role)).transpose()?.unwrap_or_default();
    let headers = read_headers(headers);
    let expires = (ttl_ms > 0).then_some(Expires::After(ttl_ms));
    let webhook =
        ScheduleWebhook { url, body: Blob(body), headers, id, timing, expires, if_known, is_allowed: false };
    let terms = WebhookTerms { method: method.to_ascii_uppercase(), secret };
    Ok(SendWebhook { webhook, tenant, terms, job, coverage })
}

fn read_headers(headers: Vec<ext::HttpHeader>) -> Vec<Header> {
    headers.into_iter().map(|ext::HttpHeader { name, value }| Header { name, value }).collect()
}

fn detail(message: ext::Endpoint, endpoint: &Endpoint) -> ext::EndpointDetail {
    let header_names = endpoint.secrets.headers.iter().map(|(name, _)| name.clone()).collect();
    ext::EndpointDetail { endpoint: Some(message), header_names }
}
