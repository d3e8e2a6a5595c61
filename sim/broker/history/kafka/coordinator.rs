//! Checks generations, assignments, committed offsets, and the fencing of zombies and late requests.

use chronon_broker::api::{CommitOffsets, EndKafkaTransaction, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::coordinator::{KafkaGroup, MemberRef, ProducerEpoch, TopicPartition};

use super::super::findings::Findings;
use super::records::Records;
use super::timeline::{Moment, Rising, Span};

#[derive(Clone, Default)]
pub(crate) struct Coordinator {
    groups: SortedMap<String, Group>,
    /// By producer id.
    producers: SortedMap<i64, Producer>,
}

#[derive(Clone, Default)]
struct Group {
    generation: Rising<i32>,
    /// The instance id or member id that has each partition, by generation and position.
    owners: SortedMap<(i32, u8), String>,
    /// By member id.
    statics: SortedMap<String, Static>,
    commits: Vec<Commit>,
    /// The highest offset that is known to have been committed.
    reached: SortedMap<TopicPartition, u64>,
}

#[derive(Clone)]
struct Static {
    instance: String,
    joined: Moment,
    replaced: Option<Moment>,
}

/// One attempt to commit an offset. Its metadata is the number of its write.
#[derive(Clone)]
struct Commit {
    at: TopicPartition,
    offset: i64,
    write: usize,
    began: Moment,
    /// The moment by which it had taken effect.
    confirmed: Option<Moment>,
}

#[derive(Clone, Default)]
struct Producer {
    epoch: Rising<i16>,
    /// The number of its last transaction.
    begun: Rising<u64>,
    /// The last transaction that a request was entitled to end.
    ending: u64,
}

impl Coordinator {
    pub(crate) fn generation(&self, group: &str) -> i32 {
        self.groups.get(group).map_or(0, |group| group.generation.last())
    }

    pub(super) fn reached(&self, group: &str, at: &TopicPartition) -> u64 {
        self.groups.get(group).and_then(|group| group.reached.get(at)).copied().unwrap_or_default()
    }

    /// Records that the offsets of a transaction have taken effect.
    pub(super) fn committed(&mut self, write: usize, now: Moment) {
        self.groups.values_mut().for_each(|group| group.confirm(|commit| commit.write == write, now));
    }

    pub(super) fn asked(&mut self, now: Moment, request: &Request) {
        match request {
            Request::CommitOffsets(call) => self.group(&call.group).attempt(call, now),
            // Staged offsets take effect with their transaction, so only the first attempt counts.
            Request::StageOffsets(call) => {
                let group = self.group(&call.commit.group);
                let write = &call.commit.offsets[0].1.metadata;
                if !group.commits.iter().any(|commit| write.parse() == Ok(commit.write)) {
                    group.attempt(&call.commit, now);
                }
            }
            Request::EndKafkaTransaction(call) => {
                let known = self.producers.entry(call.producer.0).or_default();
                known.ending = known.ending.max(last_known(call));
            }
            _ => {}
        }
    }

    pub(super) fn answered(
        &mut self,
        span: Span,
        call: (&Request, &Response),
        records: &mut Records,
        findings: &mut Findings,
    ) {
        match call {
            (Request::JoinKafkaGroup(call), Response::JoinKafkaGroup(Ok(joined))) => {
                self.group(&call.group).joined(&joined.member, span, findings);
            }
            (Request::SyncKafkaGroup(call), Response::SyncKafkaGroup(verdict)) => {
                let group = self.group(&call.group);
                group.check_member(&call.member, verdict.is_ok(), span, findings);
                verdict
                    .iter()
                    .for_each(|of| group.assigned(&call.member, of.assignment.as_slice(), findings));
            }
            (Request::KafkaHeartbeat(call), Response::KafkaHeartbeat(verdict)) => {
                self.group(&call.group).check_member(&call.member, verdict.is_ok(), span, findings);
            }
            (Request::CommitOffsets(call), Response::CommitOffsets(verdict)) => {
                let group = self.group(&call.group);
                group.check_member(&call.member, verdict.is_ok(), span, findings);
                group.commits.retain(|commit| verdict.is_ok() || commit.began != span.began);
                group.confirm(|commit| commit.began == span.began, span.ended);
            }
            (_, Response::DescribeKafkaGroup(Some(state))) => {
                self.group(&state.group.name).described(&state.group, span, records, findings);
            }
            (_, Response::InitProducer(Ok((id, epoch)))) => {
                self.producers.entry(*id).or_default().epoch.raise(span.ended, *epoch);
            }
            (Request::AddToTransaction(call), Response::AddToTransaction(verdict)) => {
                let known = self.check_producer(call.producer, verdict.is_ok(), span, findings);
                verdict.iter().for_each(|number| known.begun.raise(span.ended, *number));
            }
            (Request::Produce(call), Response::Produce(results)) => {
                for (sender, result) in call.batches.iter().filter_map(|of| of.batch.producer).zip(results) {
                    self.check_producer((sender.id, sender.epoch), result.is_ok(), span, findings);
                }
            }
            (Request::StageOffsets(call), Response::StageOffsets(verdict)) => {
                self.check_producer(call.producer, verdict.is_ok(), span, findings);
                self.group(&call.commit.group).check_member(
                    &call.commit.member,
                    verdict.is_ok(),
                    span,
                    findings,
                );
            }
            (Request::EndKafkaTransaction(call), Response::EndKafkaTransaction(verdict)) => {
                let known = self.check_producer(call.producer, verdict.is_ok(), span, findings);
                let open = known.begun.before(span.began);
                if known.ending < open {
                    findings.check("LateEndRefused", verdict.is_err(), || {
                        format!("expected the late {call:?} not to end transaction {open}, but it succeeded")
                    });
                }
            }
            _ => {}
        }
    }

    fn group(&mut self, name: &str) -> &mut Group {
        self.groups.entry(name.to_owned()).or_default()
    }

    fn check_producer(
        &mut self,
        (id, epoch): ProducerEpoch,
        succeeds: bool,
        span: Span,
        findings: &mut Findings,
    ) -> &mut Producer {
        let known = self.producers.entry(id).or_default();
        let current = known.epoch.before(span.began);
        if epoch < current {
            findings.check("ZombieFenced", !succeeds, || {
                format!(
                    "expected epoch {current} of producer {id} to fence epoch {epoch}, but its call succeeded"
                )
            });
        }
        known
    }
}

impl Group {
    fn joined(&mut self, member: &MemberRef, span: Span, findings: &mut Findings) {
        self.check_member(member, true, span, findings);
        self.generation.raise(span.ended, member.generation);
        let Some(instance) = member.instance.clone().filter(|_| !self.statics.contains_key(&member.id))
        else {
            return;
        };
        for former in self.statics.values_mut().filter(|of| of.instance == instance && of.joined < span.began)
        {
            former.replaced.get_or_insert(span.ended);
        }
        self.statics.insert(member.id.clone(), Static { instance, joined: span.ended, replaced: None });
    }

    fn check_member(&self, member: &MemberRef, succeeds: bool, span: Span, findings: &mut Findings) {
        let current = self.generation.before(span.began);
        let replaced = self.statics.get(&member.id).and_then(|known| known.replaced);
        if member.generation < current || replaced.is_some_and(|at| at < span.began) {
            findings.check("ZombieFenced", !succeeds, || {
                format!("expected {member:?} to be fenced in generation {current}, but its call succeeded")
            });
        }
    }

    /// An assignment has the low byte of its generation, and then the positions of its partitions.
    fn assigned(&mut self, member: &MemberRef, assignment: &[u8], findings: &mut Findings) {
        let name = member.instance.as_ref().unwrap_or(&member.id);
        let is_own = |position: &u8| {
            self.owners.entry((member.generation, *position)).or_insert_with(|| name.clone()) == name
        };
        let holds =
            assignment.first() == Some(&(member.generation as u8)) && assignment[1..].iter().all(is_own);
        findings.check("OneOwner", holds, || {
            format!(
                "expected {member:?} to get partitions of its own from its leader, but it got {assignment:?}"
            )
        });
    }

    fn attempt(&mut self, call: &CommitOffsets, began: Moment) {
        for (at, of) in &call.offsets {
            let write = of.metadata.parse().expect("users store the number of the write");
            self.commits.push(Commit { at: at.clone(), offset: of.offset, write, began, confirmed: None });
        }
    }

    fn confirm(&mut self, matches: impl Fn(&Commit) -> bool, now: Moment) {
        for commit in self.commits.iter_mut().filter(|commit| matches(commit)) {
            commit.confirmed = Some(now);
            let reached = self.reached.entry(commit.at.clone()).or_default();
            *reached = (commit.offset as u64).max(*reached);
        }
    }

    /// Checks that each offset is that of a commit which no later one had certainly replaced.
    fn described(&mut self, group: &KafkaGroup, span: Span, records: &mut Records, findings: &mut Findings) {
        group.offsets.keys().for_each(|at| _ = self.reached.entry(at.clone()).or_default());
        for (at, reached) in &mut self.reached {
            let commits = || self.commits.iter().filter(|commit| commit.at == *at);
            let last = commits().rfind(|commit| commit.confirmed.is_some_and(|moment| moment < span.began));
            let shown = group.offsets.get(at).map(|of| (of.offset, of.metadata.parse().ok()));
            let is_current = |commit: &&Commit| {
                commit.confirmed.zip(last).is_none_or(|(moment, last)| moment > last.began)
            };
            let source = commits().filter(is_current).find(|of| Some((of.offset, Some(of.write))) == shown);
            findings.check("OffsetsKept", source.is_some() || shown.is_none() && last.is_none(), || {
                let last = last.map(|commit| commit.offset);
                format!(
                    "expected {} to have offset {last:?} or a newer one in {at:?}, but got {shown:?}",
                    group.name
                )
            });
            if let Some(commit) = source {
                records.appeared(commit.write, findings);
                *reached = (commit.offset as u64).max(*reached);
            }
        }
    }
}

/// Returns the last transaction that had begun before the client sent this request.
fn last_known(call: &EndKafkaTransaction) -> u64 {
    call.link.added.max(call.link.handshake.unwrap_or_default())
}
