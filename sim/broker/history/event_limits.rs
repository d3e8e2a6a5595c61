//! Checks events at and beyond the limits of `docs/reference/limits.md`. The limits are written out here,
//! so that a change of the product's constants does not change the oracle.

use chronon_broker::api::{Refused, Request, Response};
use chronon_broker::validate::InvalidEvent;
use chronon_db::events::{EventData, Published};

use super::findings::Findings;
use crate::config::BrokerSetup;
use crate::record::marks::{BrokerMark, MarkCounts};

pub(crate) const MESSAGE_ID_BYTES: usize = 128;
pub(crate) const KEY_BYTES: usize = 255;
pub(crate) const META_BYTES: usize = 64 * 1024;
pub(crate) const CONTENT_BYTES: usize = 4_192_256;
pub(crate) const RESERVED_PREFIX: &str = "\0chronon-";

#[derive(Clone)]
pub(crate) struct EventLimits {
    /// The number of events within the limits that a broker has accepted.
    accepted: u64,
    /// True until the stored events have been counted.
    owes_count: bool,
}

impl EventLimits {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { accepted: 0, owes_count: setup.edge_events > 0 }
    }

    pub(crate) fn owes_count(&self) -> bool {
        self.owes_count
    }

    /// Checks the verdict of the validation that the front ends share.
    pub(crate) fn validated(event: &EventData, verdict: &Result<(), InvalidEvent>, findings: &mut Findings) {
        check_verdict(event, verdict.as_ref().err().map(ToString::to_string), findings);
    }

    /// Checks the end of a call. The user repeats a publish until it is accepted or refused.
    pub(crate) fn answered(
        &mut self,
        request: &Request,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
        marks: &mut MarkCounts,
    ) {
        match (request, result) {
            (Request::Publish(call), Ok(Response::Publish(receipt))) => {
                if let Published::Refused(refusal) = &receipt.published {
                    marks.hit_broker(BrokerMark::BeyondLimitRefused);
                    check_verdict(&call.event, Some(format!("{refusal:?}")), findings);
                } else {
                    marks.hit_broker(BrokerMark::AtLimitStored);
                    self.accepted += 1;
                    check_verdict(&call.event, None, findings);
                }
            }
            (Request::Publish(call), Err(Refused::Invalid(fault))) => {
                marks.hit_broker(BrokerMark::BeyondLimitRefused);
                check_verdict(&call.event, Some(fault.why.clone()), findings);
            }
            (_, Ok(Response::DescribeTopics(topics))) => {
                let partitions = topics.iter().flat_map(|topic| &topic.partitions);
                let stored: Option<u64> =
                    partitions.map(|partition| Some(partition.view.as_ref()?.next_offset)).sum();
                // A replica may lag. The user then asks again.
                let Some(stored) = stored.filter(|stored| *stored >= self.accepted) else { return };
                self.owes_count = false;
                findings.check("EventLimits", stored == self.accepted, || {
                    format!("expected only the {} accepted events, but {stored} are stored", self.accepted)
                });
            }
            _ => {}
        }
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        if self.owes_count {
            findings.check("UsersServed", false, || {
                "expected to publish and find the events at the limits, but a call keeps failing".to_owned()
            });
        }
    }
}

fn check_verdict(event: &EventData, refusal: Option<String>, findings: &mut Findings) {
    match broken_limit(event) {
        Some(limit) => findings.check("EventLimits", refusal.is_some(), || {
            format!("expected an event that breaks the limit on {limit} to be refused, but it was accepted")
        }),
        None => findings.check("ValidAccepted", refusal.is_none(), || {
            format!("expected an event at a limit to be accepted, but got: {}", refusal.unwrap_or_default())
        }),
    }
}

/// An entry of the meta counts 6 to 12 bytes more in the content, so no user comes near that limit
/// with an event that has meta.
fn broken_limit(event: &EventData) -> Option<&'static str> {
    let meta_bytes: usize = event.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
    let limits = [
        ("the message id", (1..=MESSAGE_ID_BYTES).contains(&event.name.message_id.len())),
        ("the partition key", event.name.partition_key.len() <= KEY_BYTES),
        ("the ordering key", event.ordering_key.len() <= KEY_BYTES),
        ("the meta", meta_bytes <= META_BYTES),
        ("meta keys", event.meta.iter().all(|(key, _)| !key.starts_with(RESERVED_PREFIX))),
        ("payload and meta", event.payload.as_slice().len() + meta_bytes <= CONTENT_BYTES),
    ];
    limits.into_iter().find(|(_, is_kept)| !is_kept).map(|(limit, _)| limit)
}
