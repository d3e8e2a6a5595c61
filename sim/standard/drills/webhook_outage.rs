//! A tenant sends webhooks while the child partition of its split topic is down (`OutageNamed`).

use chronon_broker::api::{
    Coverage, DescribeTopics, IfKnown, Refused, Response, ScheduleWebhook, SendWebhook, SentWebhook,
    SplitTopic, WebhookOutcome, WebhookTiming,
};
use chronon_db::events::{Due, Published};

use super::site::Site;
use crate::time::SECOND;

/// The outcome of a call that the drill tells apart.
#[derive(Debug, PartialEq)]
enum Outcome {
    Accepted {
        replaced: usize,
        left_out: Vec<i32>,
    },
    Duplicate,
    /// The refusal has named the partition that is down.
    Refused,
}

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = &mut Site::start(seed, &[5])?;
    site.turn_placement_on()?;
    let topic = site.call(&webhook("first", 0))?.scheduled.topic;
    site.call(&SplitTopic {
        topic: topic.clone(),
        partition_ids: Vec::new(),
        moves_keys: true,
        from: Some(1),
    })?;
    let topics = site.call(&DescribeTopics { topic: Some(topic) })?;
    // Every key needs the parent, because a key that has moved may have a duplicate there.
    let victim = &topics[0].partitions[1].partition;
    let down = vec![victim.shown_id];
    let mut spared_host = None;
    for host in 0..HOSTS {
        let (partition_id, ..) = receipt_of(&site.call(&webhook(&format!("known-{host}"), host))?);
        spared_host = spared_host.or((partition_id != victim.shown_id).then_some(host));
    }
    let host = spared_host.ok_or("the hosts to use both partitions")?;
    let known_id = format!("known-{host}");

    let lost = site.majority_of_only(victim.group)?;
    site.gateways.retain(|node| !lost.contains(node));
    lost.iter().for_each(|node| site.cluster.set_cut_off(*node, true));
    site.run_for(6 * SECOND);
    let accepted = |replaced, left_out: &[i32]| Outcome::Accepted { replaced, left_out: left_out.to_vec() };
    let cases = [
        (webhook("", host), Coverage::Safe, accepted(0, &[])),
        (webhook(&known_id, host), Coverage::Safe, Outcome::Duplicate),
        (webhook("new", host), Coverage::Safe, Outcome::Refused),
        (webhook("new", host), Coverage::Partial, accepted(0, &down)),
        (replacement(&known_id, host), Coverage::Whole, Outcome::Refused),
        (replacement(&known_id, host), Coverage::Safe, accepted(1, &down)),
        (replacement("newer", host), Coverage::Safe, Outcome::Refused),
        (replacement("newer", host), Coverage::Partial, accepted(0, &down)),
    ];
    for (call, coverage, expected) in cases {
        let call = SendWebhook { coverage, ..call };
        let outcome = send(site, &call, &down)?;
        if outcome != expected {
            return Err(format!("{expected:?} for {call:?}, but got {outcome:?}"));
        }
    }
    Ok(())
}

fn send(site: &mut Site, call: &SendWebhook, down: &[i32]) -> Result<Outcome, String> {
    let names = Refused::partitions_down(down).to_string();
    match site.try_call(call.clone(), 20 * SECOND) {
        (Ok(Response::SendWebhook(sent)), left_out) => match receipt_of(&sent) {
            (_, Published::Accepted { .. }, replaced) => Ok(Outcome::Accepted { replaced, left_out }),
            (_, Published::Duplicate { .. }, _) => Ok(Outcome::Duplicate),
            (_, refused, _) => Err(format!("{call:?} to be valid, but got {refused:?}")),
        },
        (Err(Refused::Unavailable(reason)), _) if reason.starts_with(&names) => Ok(Outcome::Refused),
        other => Err(format!("{call:?} to succeed or to name partitions {down:?}, but got {other:?}")),
    }
}

/// Returns the partition, the verdict and the number of replaced events.
fn receipt_of(sent: &SentWebhook) -> (i32, &Published, usize) {
    let WebhookOutcome::Once(replaced) = &sent.scheduled.outcome else { unreachable!("no webhook recurs") };
    (replaced.receipt.partition_id, &replaced.receipt.published, replaced.count)
}

fn webhook(id: &str, host: u32) -> SendWebhook {
    let webhook = ScheduleWebhook {
        url: format!("https://host-{host}.invalid/hook"),
        id: id.to_owned(),
        timing: WebhookTiming::Once(Due::In(3_600_000)),
        is_allowed: true,
        ..ScheduleWebhook::default()
    };
    SendWebhook { webhook, tenant: "shop".to_owned(), ..SendWebhook::default() }
}

fn replacement(id: &str, host: u32) -> SendWebhook {
    let mut call = webhook(id, host);
    call.webhook.if_known = IfKnown::Replace { rearms: false };
    call.webhook.body = b"changed".to_vec().into();
    call
}

const HOSTS: u32 = 8;
