//! `DeadLetterService`: lists, redrives and discards the dead letters of a consumer group.

use tonic::{Request, Response, Status};

use super::{Answers, Api, answers, respond};
use crate::shared::convert::{self, millis, signed};
use crate::shared::dead_letters::{check_all, has_selection};
use crate::shared::timestamps::{check_millis, now_ms};
use chronon_broker::api::{
    GetDead, Item, Letter, LetterId, LetterOrder, ListDead, RedriveMatching, Refused, Resolution, ResolveDead,
};
use chronon_wire::proto::ext::dead_letter_service_server::DeadLetterService;
use chronon_wire::proto::ext::{
    DeadLetter, GetDeadRequest, LetterName, ListDeadRequest, ListDeadResponse, RedriveProgress,
    RedriveRequest, ReviveRequest, ReviveResponse,
};

#[tonic::async_trait]
impl DeadLetterService for Api {
    type RedriveMatchingStream = Answers<RedriveProgress>;

    async fn list(&self, request: Request<ListDeadRequest>) -> Result<Response<ListDeadResponse>, Status> {
        let ListDeadRequest { topic, consumer_group: group, limit, page, newest_first } =
            request.into_inner();
        let order = if newest_first { LetterOrder::Newest } else { LetterOrder::Position };
        let page = self.ask(ListDead { topic, group, limit, page, order }).await?;
        Ok(Response::new(ListDeadResponse {
            letters: page.rows.into_iter().map(message).collect(),
            next_page: page.next,
        }))
    }

    async fn get(&self, request: Request<GetDeadRequest>) -> Result<Response<DeadLetter>, Status> {
        let GetDeadRequest { topic, consumer_group: group, letter } = request.into_inner();
        let letter = letter.ok_or_else(|| Status::invalid_argument("letter is required"))?;
        respond(async { self.call(GetDead { topic, group, letter: id(&letter)? }).await.map(message) }.await)
    }

    async fn redrive(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        respond(self.resolve_dead(request.into_inner(), Resolution::Redrive).await)
    }

    async fn redrive_matching(
        &self,
        request: Request<RedriveRequest>,
    ) -> Result<Response<Self::RedriveMatchingStream>, Status> {
        respond(redrive_call(request.into_inner()).map(|call| {
            answers(self.stream(call), |item| {
                let Item::Redriven(progress) = item else { return None };
                let name =
                    |LetterId { partition_id, seq }| LetterName { partition_id, ready_seq: signed(seq) };
                let letters = progress.letters.into_iter().map(name).collect();
                Some(RedriveProgress { matched: progress.matched, redriven: progress.redriven, letters })
            })
        }))
    }

    async fn discard(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        respond(self.resolve_dead(request.into_inner(), Resolution::Discard).await)
    }
}

impl Api {
    pub(super) async fn resolve_dead(
        &self,
        wanted: ReviveRequest,
        resolution: Resolution,
    ) -> Result<ReviveResponse, Refused> {
        let ReviveRequest { topic, consumer_group: group, letters, all } = wanted;
        check_all(all, !letters.is_empty())?;
        let letters = letters.iter().map(id).collect::<Result<_, _>>()?;
        Ok(ReviveResponse { count: self.call(ResolveDead { topic, group, letters, resolution }).await? })
    }
}

fn redrive_call(wanted: RedriveRequest) -> Result<RedriveMatching, Refused> {
    for (field, at) in [("died_from_ts", wanted.died_from_ts), ("died_before_ts", wanted.died_before_ts)] {
        check_millis(field, at.unwrap_or_default(), now_ms())?;
    }
    let call = RedriveMatching {
        letters: wanted.letters.iter().map(id).collect::<Result<_, _>>()?,
        topic: wanted.topic,
        group: wanted.consumer_group,
        why_contains: wanted.why_contains,
        died_from_ms: wanted.died_from_ts,
        died_before_ms: wanted.died_before_ts,
        filter: wanted.filter.into_iter().collect(),
        rate_per_s: wanted.rate_per_s,
        dry_run: wanted.dry_run,
    };
    check_all(wanted.all, has_selection(&call))?;
    Ok(call)
}

fn message(Letter { event, seq, letter }: Letter) -> DeadLetter {
    DeadLetter {
        event: Some(convert::event(event)),
        ready_seq: signed(seq),
        attempts: letter.attempts,
        died_ts: millis(letter.at),
        why: letter.why,
    }
}

fn id(&LetterName { partition_id, ready_seq }: &LetterName) -> Result<LetterId, Refused> {
    let negative = |_| Refused::invalid(format!("ready_seq is {ready_seq}: it must not be negative"));
    Ok(LetterId { partition_id, seq: u64::try_from(ready_seq).map_err(negative)? })
}
