//! Draws the calls about consumer groups, deliveries, dead letters and native transactions.

use std::time::Duration;

use chronon_broker::api::{
    Acknowledgement, AlterGroup, BeginTransaction, Claim, ClaimRecords, ClaimTopics, CreateGroup,
    DeleteGroup, Delivered, EndTransaction, GetDead, GroupRequest, LetterId, LetterOrder, ListDead,
    ListPrepared, PauseGroup, RedriveMatching, Resolution, ResolveDead, SeekGroup, SetCredits, Settle, Stage,
    StopSubscription, Subscribe, SubscribeTopics, Transact, TransactionEnd,
};
use chronon_core::types::Nanos;
use chronon_db::events::{Disposition, GroupChange, Mode, Start};

use super::super::fields::settlement;
use super::super::names::MIX_PREFIX;
use super::jobs;
use super::scene::Scene;

pub(super) fn create(scene: &mut Scene<'_>) -> Option<CreateGroup> {
    Some(CreateGroup { topic: scene.topic(), group: scene.group(), options: new_options(scene) })
}

pub(super) fn alter(scene: &mut Scene<'_>) -> Option<AlterGroup> {
    let change = GroupChange {
        ack_timeout: scene.maybe_span(2, &ACK_TIMEOUTS_MS),
        attempts_max: scene.maybe(2, &ATTEMPTS),
        rest: scene.maybe_span(2, &BACKOFFS_MS),
        rest_max: scene.maybe_span(2, &LONGEST_BACKOFFS_MS),
    };
    Some(AlterGroup { topic: scene.topic(), group: scene.any_group(), change })
}

pub(super) fn pause(scene: &mut Scene<'_>) -> Option<PauseGroup> {
    Some(PauseGroup { topic: scene.topic(), group: scene.any_group(), pauses: scene.one_in(3) })
}

pub(super) fn seek(scene: &mut Scene<'_>) -> Option<SeekGroup> {
    let topic = scene.topic();
    let partition_id = scene.one_in(3).then(|| scene.partition_id(&topic));
    Some(SeekGroup {
        topic,
        group: scene.any_group(),
        to: start(scene),
        partition_id,
        coverage: scene.coverage(),
    })
}

pub(super) fn delete(scene: &mut Scene<'_>) -> Option<DeleteGroup> {
    Some(DeleteGroup { topic: scene.topic(), group: scene.any_group(), force: scene.draw.coin() })
}

pub(super) fn subscribe(scene: &mut Scene<'_>) -> Option<Subscribe> {
    let topic = scene.topic();
    let group = scene.group();
    Some(Subscribe {
        partition_id: if scene.one_in(4) { scene.partition_id(&topic) } else { -1 },
        options: options(scene, &group),
        topic,
        group,
        subscription_id: scene.text(&["", "", "first"]),
        credits: credits(scene),
        deliveries_max: *scene.draw.pick(&[1, 5, u64::MAX, u64::MAX]),
        worker: scene.text(&["", "streamer"]),
    })
}

pub(super) fn subscribe_topics(scene: &mut Scene<'_>) -> Option<SubscribeTopics> {
    let group = scene.group();
    Some(SubscribeTopics {
        topics: patterns(scene),
        options: options(scene, &group),
        group,
        subscription_id: scene.text(&["", "", "first"]),
        credits: credits(scene),
        deliveries_max: *scene.draw.pick(&[1, 5, u64::MAX, u64::MAX]),
        worker: scene.text(&["", "streamer"]),
    })
}

pub(super) fn set_credits(scene: &mut Scene<'_>) -> Option<SetCredits> {
    let (subscription, _) = *scene.memory.subscriptions.last()?;
    Some(SetCredits { subscription, credits: credits(scene) })
}

pub(super) fn stop_subscription(scene: &mut Scene<'_>) -> Option<StopSubscription> {
    Some(StopSubscription { topic: scene.topic(), group: scene.group(), subscription_id: "first".to_owned() })
}

pub(super) fn claim(scene: &mut Scene<'_>) -> Option<Claim> {
    let group = scene.group();
    Some(Claim {
        topic: scene.topic(),
        options: options(scene, &group),
        group,
        worker: if scene.one_in(20) { String::new() } else { scene.text(&["anne", "bert"]) },
        count: *scene.draw.pick(&[0, 1, 3, 8]),
        wait: Duration::from_millis(*scene.draw.pick(&[0, 0, 100, 800])),
    })
}

/// It names the first positions in each topic that has ever existed, or only one.
pub(super) fn claim_records(scene: &mut Scene<'_>) -> Option<ClaimRecords> {
    let Claim { topic, group, worker, count, wait, .. } = claim(scene)?;
    let positions = scene.draw.pick(&[0..1, 1..2, 0..3, 0..3]).clone();
    let partitions =
        (0..64).flat_map(|number| positions.clone().map(move |position| (number, position))).collect();
    Some(ClaimRecords { topics: vec![topic], partitions, group, worker, count, wait })
}

pub(super) fn claim_topics(scene: &mut Scene<'_>) -> Option<ClaimTopics> {
    let Claim { group, options, worker, count, wait, .. } = claim(scene)?;
    Some(ClaimTopics { topics: patterns(scene), group, options, worker, count, wait })
}

pub(super) fn settle(scene: &mut Scene<'_>) -> Option<Settle> {
    let first = scene.memory.held.pop_front()?;
    let mut deliveries = vec![first.clone()];
    while let Some(next) = scene.memory.held.pop_front_if(|next| next.membership == first.membership) {
        deliveries.push(next);
    }
    let mut settlements = Vec::new();
    for delivered in deliveries {
        let reason = scene.text(&["no paper", "no ink"]);
        // Dead letters would otherwise seldom meet a failure topic.
        let is_limited =
            scene.memory.limited.as_ref().is_some_and(|limited| limited.group == first.membership.group);
        let disposition = match scene.draw.below(if is_limited { 7 } else { 10 }) {
            0 => Disposition::Nack { rest: scene.maybe_span(2, &BACKOFFS_MS), why: reason },
            1 | 2 => Disposition::Term { why: reason },
            3 if scene.memory.has_jobs && scene.draw.coin() => {
                Disposition::Postpone { wait: Nanos::from_millis(*scene.draw.pick(&[1, 300])) }
            }
            3 => Disposition::Release,
            4 => Disposition::InProgress,
            _ => Disposition::Ack,
        };
        settlements.push(settlement(&delivered, disposition.clone()));
        if disposition == Disposition::InProgress || scene.one_in(20) {
            scene.memory.held.push_back(delivered);
        }
    }
    if !scene.memory.held.is_empty() {
        scene.memory.follow_ups.push_back("Settle");
    }
    let reports = jobs::reports(scene, &settlements);
    if reports.first().is_some_and(|report| report.index == 0) {
        scene.memory.reported = Some((first.partition.topic.name.clone(), first.event.name.clone()));
        scene.memory.follow_ups.push_back("AwaitOutcome");
    }
    Some(Settle { membership: (*first.membership).clone(), settlements, reports })
}

pub(super) fn list_dead(scene: &mut Scene<'_>) -> Option<ListDead> {
    Some(ListDead {
        group: scene.group_with_letters(),
        topic: scene.topic(),
        limit: scene.row_limit(),
        page: scene.first_page(),
        order: scene.by_clock(&[LetterOrder::Position, LetterOrder::Newest]),
    })
}

pub(super) fn get_dead(scene: &mut Scene<'_>) -> Option<GetDead> {
    let group = scene.group_with_letters();
    let letter = letters(scene, &group).pop()?;
    Some(GetDead { topic: scene.nearby_topic(), group, letter })
}

pub(super) fn resolve_dead(scene: &mut Scene<'_>) -> Option<ResolveDead> {
    let group = scene.group_with_letters();
    Some(ResolveDead {
        topic: scene.topic(),
        letters: if scene.draw.coin() { letters(scene, &group) } else { Vec::new() },
        group,
        resolution: *scene.draw.pick(&[Resolution::Redrive, Resolution::Discard]),
    })
}

pub(super) fn redrive_matching(scene: &mut Scene<'_>) -> Option<RedriveMatching> {
    let group = scene.group_with_letters();
    Some(RedriveMatching {
        topic: scene.topic(),
        letters: if scene.one_in(4) { letters(scene, &group) } else { Vec::new() },
        group,
        why_contains: scene.text(&["", "", "paper"]),
        died_from_ms: scene.one_in(4).then(|| scene.recent_ms() - 3000),
        died_before_ms: scene.one_in(4).then(|| scene.recent_ms()),
        filter: scene.filter(4),
        rate_per_s: *scene.draw.pick(&[0, 10]),
        dry_run: scene.one_in(3),
    })
}

pub(super) fn transact(scene: &mut Scene<'_>) -> Option<Transact> {
    let count = scene.memory.held.len().min(scene.draw.below(3).max(scene.memory.prepares.into()) as usize);
    let acknowledge = |delivered: Delivered| Acknowledgement {
        membership: (*delivered.membership).clone(),
        grant: delivered.delivery.grant,
        attempt: delivered.delivery.attempt,
    };
    let acks = scene.memory.held.drain(..count).map(acknowledge).collect();
    // The backup of one topic leaves out a transaction that has work in another.
    let topic =
        |scene: &mut Scene<'_>| if scene.memory.prepares { scene.topic() } else { scene.nearby_topic() };
    let events = (0..scene.draw.below(4)).map(|_| (topic(scene), scene.event())).collect();
    Some(Transact { acks, events })
}

pub(super) fn begin(scene: &mut Scene<'_>) -> Option<BeginTransaction> {
    let id = format!("{MIX_PREFIX}{}", scene.serial());
    scene.memory.transaction = Some(id.clone());
    Some(BeginTransaction {
        id,
        timeout: Nanos::from_secs(if scene.memory.prepares { 5 } else { *scene.draw.pick(&[1, 5]) }),
    })
}

pub(super) fn stage(scene: &mut Scene<'_>) -> Option<Stage> {
    Some(Stage { id: scene.memory.transaction.clone()?, work: transact(scene)? })
}

pub(super) fn end(scene: &mut Scene<'_>) -> Option<EndTransaction> {
    use TransactionEnd::{Abort, Commit, Prepare};
    Some(EndTransaction {
        id: scene.memory.transaction.clone()?,
        end: if std::mem::take(&mut scene.memory.prepares) {
            Prepare
        } else {
            *scene.draw.pick(&[Prepare, Commit, Commit, Abort])
        },
    })
}

pub(super) fn list_prepared(_: &mut Scene<'_>) -> Option<ListPrepared> {
    Some(ListPrepared)
}

/// Draws the options of a consumer. Most of those that fit no existing group are left out.
fn options(scene: &mut Scene<'_>, group: &str) -> GroupRequest {
    let topic = scene.topic();
    let partition = scene.place(&topic).and_then(|place| scene.present().partitions(&place).remove(0));
    let existing =
        partition.and_then(|partition| partition.groups.into_iter().find(|view| view.name == group));
    match existing {
        Some(view) if scene.one_in(4) => GroupRequest::of(&view.options),
        Some(_) if !scene.one_in(8) => GroupRequest::default(),
        _ => new_options(scene),
    }
}

fn new_options(scene: &mut Scene<'_>) -> GroupRequest {
    GroupRequest {
        mode: scene.maybe(2, &[Mode::Shared, Mode::Ordered]),
        start: if scene.is_splitting() {
            Some(Start::Latest)
        } else {
            scene.draw.coin().then(|| start(scene))
        },
        attempts_max: scene.maybe(2, &ATTEMPTS),
        // With the default, a lost delivery would outlast most of a run.
        ack_timeout: scene.maybe_span(1, &ACK_TIMEOUTS_MS).filter(|_| !scene.one_in(12)),
        backoff: scene.maybe_span(2, &BACKOFFS_MS),
        backoff_max: scene.maybe_span(2, &LONGEST_BACKOFFS_MS),
        filter: scene.filter(4),
    }
}

fn start(scene: &mut Scene<'_>) -> Start {
    match scene.draw.below(6) {
        0 => Start::Earliest,
        1 | 4 | 5 => Start::Latest,
        2 => Start::At(scene.draw.below(8)),
        _ => Start::Since(scene.recent_time()),
    }
}

fn credits(scene: &mut Scene<'_>) -> u32 {
    if scene.one_in(20) { 0 } else { *scene.draw.pick(&[1, 2, 8]) }
}

fn patterns(scene: &mut Scene<'_>) -> Vec<String> {
    if scene.draw.coin() { vec![format!("{MIX_PREFIX}*")] } else { vec![scene.topic(), scene.nearby_topic()] }
}

/// Returns some dead letters of a partition, or else an id that none may have.
fn letters(scene: &mut Scene<'_>, group: &str) -> Vec<LetterId> {
    let topic = scene.topic();
    let present = scene.present();
    let holder = present.places(&topic).into_iter().find(|place| !present.dead(place, group)[0].is_empty());
    let Some(place) = holder.or_else(|| scene.place(&topic)) else { return Vec::new() };
    let mut seqs: Vec<u64> =
        scene.present().dead(&place, group).remove(0).iter().map(|row| row.seq).collect();
    scene.draw.shuffle(&mut seqs);
    seqs.truncate(2);
    if seqs.is_empty() {
        seqs.push(scene.draw.below(8));
    }
    seqs.into_iter().map(|seq| LetterId { partition_id: place.id, seq }).collect()
}

const ACK_TIMEOUTS_MS: [u64; 3] = [500, 1500, 4000];
const ATTEMPTS: [u32; 3] = [0, 1, 3];
const BACKOFFS_MS: [u64; 2] = [50, 300];
const LONGEST_BACKOFFS_MS: [u64; 2] = [1000, 2000];
