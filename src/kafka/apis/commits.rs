//! OffsetCommit.
//!
//! A client may commit after each record without waiting. With one flush for each, its heartbeats would
//! starve behind them, so consecutive commits of one member share a call.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use chronon_broker::api::CommitOffsets;
use chronon_db::coordinator::CommittedOffset;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::membership::member;
use crate::errors::{Close, Code, Failure, Family, each};
use crate::ids;
use crate::session::Session;
use crate::wire::Head;

/// The run of commits at the end of a connection's queue, if there is one.
#[derive(Default)]
pub(crate) struct Commits(Weak<RefCell<Run>>);

struct Run {
    /// `None` once it has been sent.
    call: Option<CommitOffsets>,
    /// The results for the requests that are not answered yet. With `None`, each makes its own call.
    results: Option<VecDeque<Outcome>>,
}

type Outcome = Result<(), Failure>;

impl Commits {
    /// Returns the future answer of a request. These futures must run one after the other, in order.
    pub(crate) fn push(
        &mut self,
        session: Rc<Session>,
        head: Head,
        request: OffsetCommitRequest,
    ) -> impl Future<Output = Result<Vec<u8>, Close>> + use<> {
        let own = call_of(&request);
        let joined = self.0.upgrade().filter(|run| run.borrow_mut().join(&own));
        let run =
            joined.unwrap_or_else(|| Rc::new(RefCell::new(Run { call: Some(own.clone()), results: None })));
        self.0 = Rc::downgrade(&run);
        async move {
            let count = own.offsets.len();
            let shared = run.borrow_mut().call.take().filter(|call| call.offsets.len() > count);
            if let Some(call) = shared {
                let results = commit(&session, call).await;
                // One request may have caused these failures of the whole call.
                let is_unfair = results[0].as_ref().is_err_and(|failure| {
                    matches!(failure.code, Code::GroupAuthorizationFailed | Code::GroupMaxSizeReached)
                });
                run.borrow_mut().results = (!is_unfair).then(|| results.into());
            }
            let known = run.borrow_mut().results.as_mut().map(|results| results.drain(..count).collect());
            let results = match known {
                Some(results) => results,
                None => commit(&session, own).await,
            };
            head.answer(&response(request, results).with_throttle_time_ms(session.take_throttle_ms()))
        }
    }
}

impl Run {
    /// Adds the offsets of the next request, if they can share the call.
    fn join(&mut self, next: &CommitOffsets) -> bool {
        let Some(call) = &mut self.call else { return false };
        let fits = (&call.group, &call.member) == (&next.group, &next.member)
            && call.offsets.len() + next.offsets.len() <= SHARED_OFFSETS_MAX
            && next.offsets.iter().all(|(_, offset)| offset.metadata.len() <= SHARED_METADATA_BYTES_MAX);
        if fits {
            call.offsets.extend_from_slice(&next.offsets);
        }
        fits
    }
}

pub(super) fn committed(offset: i64, leader_epoch: i32, metadata: Option<&str>) -> CommittedOffset {
    CommittedOffset { offset, leader_epoch, metadata: metadata.unwrap_or_default().to_owned() }
}

async fn commit(session: &Session, call: CommitOffsets) -> Vec<Outcome> {
    each(Family::Group, call.offsets.len(), Family::Group.flatten(session.call(call).await))
}

fn call_of(request: &OffsetCommitRequest) -> CommitOffsets {
    let offsets = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|of| {
            let offset =
                committed(of.committed_offset, of.committed_leader_epoch, of.committed_metadata.as_deref());
            (ids::partition(&topic.name, of.partition_index), offset)
        })
    });
    CommitOffsets {
        group: request.group_id.to_string(),
        member: member(
            &request.member_id,
            request.group_instance_id.as_deref(),
            request.generation_id_or_member_epoch,
        ),
        offsets: offsets.collect(),
    }
}

fn response(request: OffsetCommitRequest, results: Vec<Outcome>) -> OffsetCommitResponse {
    let mut results = results.into_iter();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results).map(|(of, result)| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(of.partition_index)
                .with_error_code(result.err().map_or(0, |failure| failure.commit_code().code()))
        });
        OffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// These keep a shared call within the size of a command.
const SHARED_OFFSETS_MAX: usize = 512;
const SHARED_METADATA_BYTES_MAX: usize = 1024;
