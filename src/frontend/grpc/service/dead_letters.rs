//! `DeadLetterService`: lists, redrives and discards the dead letters of a consumer group.

use std::collections::BTreeMap;

use chronon_core::events::{DeadView, EventsAnswer, EventsCommand, EventsQuery, EventsView};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::convert::{self, millis, signed};
use super::page::PageBudget;
use super::{Api, status};
use chronon_gateway::topics::{Partition, Refused};
use chronon_wire::proto::ext::dead_letter_service_server::DeadLetterService;
use chronon_wire::proto::ext::{
    DeadLetter, GetDeadRequest, LetterName, ListDeadRequest, ListDeadResponse, RedriveProgress,
    RedriveRequest, ReviveRequest, ReviveResponse,
};

#[tonic::async_trait]
impl DeadLetterService for Api {
    type RedriveMatchingStream = ReceiverStream<Result<RedriveProgress, Status>>;

    async fn list(&self, request: Request<ListDeadRequest>) -> Result<Response<ListDeadResponse>, Status> {
        let listed = self.list_dead(request.into_inner()).await;
        listed.map(Response::new).map_err(|error| status(&error))
    }

    async fn get(&self, request: Request<GetDeadRequest>) -> Result<Response<DeadLetter>, Status> {
        self.get_dead(request.into_inner()).await.map(Response::new).map_err(|error| status(&error))
    }

    async fn redrive(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        let redrive = |topic, group, letters| EventsCommand::Redrive { topic, group, letters };
        self.revive(request.into_inner(), redrive).await
    }

    async fn redrive_matching(
        &self,
        request: Request<RedriveRequest>,
    ) -> Result<Response<Self::RedriveMatchingStream>, Status> {
        let (sender, receiver) = mpsc::channel(REPORTS_AHEAD);
        tokio::spawn(self.clone().redrive_chosen(request.into_inner(), sender));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn discard(&self, request: Request<ReviveRequest>) -> Result<Response<ReviveResponse>, Status> {
        let discard = |topic, group, letters| EventsCommand::Discard { topic, group, letters };
        self.revive(request.into_inner(), discard).await
    }
}

impl Api {
    async fn list_dead(&self, wanted: ListDeadRequest) -> Result<ListDeadResponse, Refused> {
        let ListDeadRequest { topic, consumer_group: group, limit, page } = wanted;
        let limit = if limit == 0 { ROWS } else { limit as usize }.min(ROWS);
        let begins = read_page(&page)?;
        let known = self.0.topics.existing(&topic).await?;
        let is_before = |partition: &Partition| begins.is_some_and(|(of, _)| of != partition.id);
        let (mut letters, mut budget, mut is_there) = (Vec::new(), PageBudget::default(), false);
        for partition in self.0.topics.partitions(&known).into_iter().skip_while(is_before) {
            let mut from = begins.filter(|(of, _)| *of == partition.id).map_or(0, |(_, seq)| seq);
            while let Some(dead) = self.dead(&partition, &group, from).await? {
                is_there = true;
                let Some(last) = dead.last() else { break };
                from = last.seq + 1;
                for row in dead {
                    let seq = row.seq;
                    let letter =
                        if letters.len() < limit { Some(self.letter(&partition, row).await?) } else { None };
                    let Some(letter) = letter.filter(|letter| budget.admits(letter)) else {
                        return Ok(ListDeadResponse {
                            letters,
                            next_page: format!("{}:{seq}", partition.id),
                        });
                    };
                    letters.push(letter);
                }
            }
        }
        if !is_there {
            return Err(unknown(&group));
        }
        Ok(ListDeadResponse { letters, next_page: String::new() })
    }

    async fn get_dead(&self, wanted: GetDeadRequest) -> Result<DeadLetter, Refused> {
        let GetDeadRequest { topic, consumer_group: group, letter } = wanted;
        let name = letter.ok_or_else(|| Refused::Invalid("letter is required".to_owned()))?;
        let (partition, seq) = (self.partition_in(&topic, name.partition_id).await?, place(&name)?);
        let dead = self.dead(&partition, &group, seq).await?.ok_or_else(|| unknown(&group))?;
        let none = || {
            Refused::NotFound(format!(
                "consumer group {group} has no dead letter {}:{seq}",
                partition.shown_id
            ))
        };
        let row = dead.into_iter().next().filter(|row| row.seq == seq).ok_or_else(none)?;
        self.letter(&partition, row).await
    }

    /// Returns a partition of `topic`. Topics share consensus groups, so accepting another topic's
    /// partition id would select the wrong letters.
    async fn partition_in(&self, topic: &str, id: i32) -> Result<Partition, Refused> {
        let known = self.0.topics.existing(topic).await?;
        let found = self.0.topics.partitions(&known).into_iter().find(|partition| partition.has_id(id));
        found.ok_or_else(|| Refused::NotFound(format!("topic {topic} has no partition {id}")))
    }

    /// Builds a dead letter's message, reading its event from the log.
    async fn letter(&self, partition: &Partition, row: DeadView) -> Result<DeadLetter, Refused> {
        let event = self.0.payloads.get(partition.group, row.stored).await?;
        Ok(DeadLetter {
            event: Some(convert::event(partition, row.offset, 0, event)),
            ready_seq: signed(row.seq),
            attempts: row.letter.attempts,
            died_ts: millis(row.letter.at),
            why: row.letter.why,
        })
    }

    /// Returns one page of a partition's dead letters from position `from`, or `None` if the
    /// consumer group does not exist.
    pub(super) async fn dead(
        &self,
        partition: &Partition,
        group: &str,
        from: u64,
    ) -> Result<Option<Vec<DeadView>>, Refused> {
        let (topic, group) = (partition.topic.name.clone(), group.to_owned());
        match self.0.topics.view(partition, EventsQuery::Dead { topic, group, from }).await? {
            EventsView::Dead(dead) => Ok(Some(dead)),
            _ => Ok(None),
        }
    }

    pub(super) async fn revive(
        &self,
        wanted: ReviveRequest,
        command: impl Fn(String, String, Vec<u64>) -> EventsCommand + Sync,
    ) -> Result<Response<ReviveResponse>, Status> {
        let ReviveRequest { topic, consumer_group: group, letters } = wanted;
        let revived = if letters.is_empty() {
            self.revive_all(&topic, &group, &command).await
        } else {
            self.revive_some(&topic, &group, &letters, &command).await
        };
        let answer = revived.map(|count| Response::new(ReviveResponse { count }));
        answer.map_err(|error| status(&error))
    }

    /// Applies `command` to every dead letter in one pass. A letter that dies again meanwhile stays
    /// dead.
    async fn revive_all(
        &self,
        topic: &str,
        group: &str,
        command: &(impl Fn(String, String, Vec<u64>) -> EventsCommand + Sync),
    ) -> Result<u32, Refused> {
        let known = self.0.topics.existing(topic).await?;
        let (mut count, mut is_there) = (0, false);
        for partition in self.0.topics.partitions(&known) {
            let mut from = 0;
            while let Some(dead) = self.dead(&partition, group, from).await? {
                is_there = true;
                let Some(last) = dead.last() else { break };
                from = last.seq + 1;
                let letters = dead.iter().map(|row| row.seq).collect();
                let command = command(topic.to_owned(), group.to_owned(), letters);
                count += self.revive_in(&partition, &command).await?;
            }
        }
        if is_there { Ok(count) } else { Err(unknown(group)) }
    }

    async fn revive_some(
        &self,
        topic: &str,
        group: &str,
        letters: &[LetterName],
        command: &(impl Fn(String, String, Vec<u64>) -> EventsCommand + Sync),
    ) -> Result<u32, Refused> {
        let mut by_partition: BTreeMap<i32, Vec<u64>> = BTreeMap::new();
        for letter in letters {
            by_partition.entry(letter.partition_id).or_default().push(place(letter)?);
        }
        let mut count = 0;
        for (id, letters) in by_partition {
            let partition = self.partition_in(topic, id).await?;
            let command = command(topic.to_owned(), group.to_owned(), letters);
            count += self.revive_in(&partition, &command).await?;
        }
        Ok(count)
    }

    pub(super) async fn revive_in(
        &self,
        partition: &Partition,
        command: &EventsCommand,
    ) -> Result<u32, Refused> {
        match self.0.topics.command(partition, command).await? {
            (_, EventsAnswer::Revived(revived)) => Ok(revived),
            (_, other) => {
                Err(Refused::Unavailable(format!("unexpected answer about dead letters: {other:?}")))
            }
        }
    }
}

/// Returns a letter's position in the ready sequence.
fn place(letter: &LetterName) -> Result<u64, Refused> {
    u64::try_from(letter.ready_seq)
        .map_err(|_| Refused::Invalid(format!("ready_seq is {}: it must not be negative", letter.ready_seq)))
}

pub(super) fn unknown(group: &str) -> Refused {
    Refused::NotFound(format!("no such consumer group: {group}"))
}

/// Parses a page token into the partition and position of its first letter.
fn read_page(page: &str) -> Result<Option<(i32, u64)>, Refused> {
    if page.is_empty() {
        return Ok(None);
    }
    let parts = page.split_once(':');
    let first = parts.and_then(|(partition, seq)| Some((partition.parse().ok()?, seq.parse().ok()?)));
    first.map(Some).ok_or_else(|| {
        Refused::Invalid(format!(
            "page {page:?} is not a valid token; pass next_page of the previous response"
        ))
    })
}

/// Maximum number of letters in a page.
const ROWS: usize = 1000;
/// Capacity of the queue of progress reports.
const REPORTS_AHEAD: usize = 16;
