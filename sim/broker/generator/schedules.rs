//! Draws the calls about recurring schedules and scheduled webhooks.

use chronon_broker::api::{
    Backfill, CatchUp, DeleteSchedule, GetSchedule, Header, IfKnown, ListSchedules, OptionChanges,
    PauseSchedule, ScheduleOptions, ScheduleWebhook, SetSchedule, TriggerSchedule, UpdateSchedule,
    WebhookTiming,
};
use chronon_db::events::{EventData, EventName, Expires};

use super::super::names::{BAD_RULES, DISTANT_RULES, MIX_HEADER, MIX_ORIGIN};
use super::scene::{Scene, job_options};
use crate::config::SimZone;

pub(super) fn set(scene: &mut Scene<'_>) -> Option<SetSchedule> {
    let (cron, zone, mut every_ms) = rule(scene);
    if scene.one_in(20) {
        every_ms = if every_ms == 0 { 1000 } else { 0 };
    }
    let name = EventName { partition_key: String::new(), message_id: String::new() };
    let mut event = EventData { name, expires: time_to_live(scene), ..scene.event() };
    if scene.memory.has_jobs && scene.draw.coin() {
        event.edit_job(|job| job.singleton = "overlap".to_owned());
    }
    Some(SetSchedule {
        topic: scene.topic(),
        name: scene.text(&NAMES),
        cron: if scene.one_in(20) { scene.text(&BAD_RULES) } else { cron },
        zone,
        every_ms,
        event,
        options: options(scene),
    })
}

pub(super) fn update(scene: &mut Scene<'_>) -> Option<UpdateSchedule> {
    let (cron, zone, every_ms) = if scene.one_in(3) { rule(scene) } else { Default::default() };
    let given = options(scene);
    let options = OptionChanges {
        start_ms: given.start_ms,
        end_ms: given.end_ms,
        count: given.count,
        jitter_ms: scene.one_in(4).then_some(given.jitter_ms),
        catch_up: scene.one_in(4).then_some(given.catch_up),
        grace_ms: given.grace_ms,
    };
    Some(UpdateSchedule {
        topic: scene.topic(),
        name: scene.text(&NAMES),
        cron: Some(cron).filter(|cron| !cron.is_empty()),
        zone: Some(zone).filter(|zone| !zone.is_empty()),
        every_ms: Some(every_ms).filter(|every_ms| *every_ms > 0),
        payload: scene
            .draw
            .coin()
            .then(|| (scene.payload(), scene.one_in(3).then(|| "text/plain".to_owned()))),
        ordering_key: scene.one_in(3).then(|| scene.text(&["", "k0", "k1"])),
        meta: scene.one_in(3).then(|| scene.filter(2)),
        ttl_ms: scene.maybe(4, &[500, 5000]),
        options: Box::new(options),
        job: (scene.memory.has_jobs && scene.one_in(3)).then(|| {
            let mut job = job_options::options(scene);
            job_options::spoil(scene, &mut job);
            Box::new(job)
        }),
        job_before: None,
    })
}

pub(super) fn get(scene: &mut Scene<'_>) -> Option<GetSchedule> {
    Some(GetSchedule { topic: scene.topic_or_hooks(), name: scene.text(&NAMES) })
}

pub(super) fn list(scene: &mut Scene<'_>) -> Option<ListSchedules> {
    let after = scene.by_clock(&["", "", NAMES[0]]).to_owned();
    let count = scene.by_clock(&[1, 2, u32::MAX, u32::MAX]);
    Some(ListSchedules { topic: scene.topic_or_hooks(), after, count })
}

pub(super) fn pause(scene: &mut Scene<'_>) -> Option<PauseSchedule> {
    Some(PauseSchedule { topic: scene.topic_or_hooks(), name: scene.text(&NAMES), pauses: scene.draw.coin() })
}

pub(super) fn delete(scene: &mut Scene<'_>) -> Option<DeleteSchedule> {
    Some(DeleteSchedule { topic: scene.topic_or_hooks(), name: scene.text(&NAMES) })
}

pub(super) fn trigger(scene: &mut Scene<'_>) -> Option<TriggerSchedule> {
    Some(TriggerSchedule { topic: scene.topic_or_hooks(), name: scene.text(&NAMES) })
}

pub(super) fn backfill(scene: &mut Scene<'_>) -> Option<Backfill> {
    // Whole seconds put an instant on each end of the period.
    let to_ms = scene.recent_ms() / 1000 * 1000;
    let from_ms = to_ms - *scene.draw.pick(&[-1, 0, 2000, 4000, 4500]);
    Some(Backfill {
        topic: scene.topic_or_hooks(),
        name: scene.text(&NAMES),
        from_ms,
        to_ms,
        is_job: scene.by_clock(&[false, true]),
        allows_repeats: scene.by_clock(&[false, false, true]),
    })
}

pub(super) fn webhook(scene: &mut Scene<'_>) -> Option<ScheduleWebhook> {
    let serial = scene.serial();
    let mut call = ScheduleWebhook {
        url: format!("{MIX_ORIGIN}/{serial}"),
        body: scene.payload(),
        headers: if scene.draw.coin() {
            vec![Header::new(MIX_HEADER, format!("value-{serial}"))]
        } else {
            Vec::new()
        },
        id: String::new(),
        timing: WebhookTiming::Once(scene.due()),
        expires: time_to_live(scene),
        if_known: IfKnown::Duplicate,
        is_allowed: !scene.one_in(20),
    };
    if scene.one_in(3) {
        call.headers.push(Header::new("traceparent", format!("00-{serial:032x}-{serial:016x}-01")));
    }
    if scene.one_in(5) {
        let (cron, zone, every_ms) = rule(scene);
        call.id = scene.text(&NAMES);
        call.timing = WebhookTiming::Recurring { cron, zone, every_ms, options: options(scene) };
    } else if !scene.one_in(4) {
        call.id = scene.event_name().message_id;
        call.if_known = *scene.draw.pick(&[
            IfKnown::Duplicate,
            IfKnown::Replace { rearms: true },
            IfKnown::Replace { rearms: false },
        ]);
    }
    Some(call)
}

/// Returns a cron expression with its zone, or an interval.
fn rule(scene: &mut Scene<'_>) -> (String, String, u64) {
    if scene.one_in(6) {
        return (scene.draw.pick(&DISTANT_RULES).0.to_owned(), "UTC".to_owned(), 0);
    }
    if scene.draw.coin() {
        return (String::new(), String::new(), *scene.draw.pick(&[1000, 2000, 5000]));
    }
    let (_, zone) = *scene.draw.pick(&SimZone::WORDS);
    (scene.text(&["*/2 * * * * *", "*/5 * * * * *"]), zone.to_owned(), 0)
}

fn options(scene: &mut Scene<'_>) -> ScheduleOptions {
    if scene.draw.coin() {
        return ScheduleOptions::default();
    }
    let catch_up = *scene.draw.pick(&CatchUp::ALL);
    ScheduleOptions {
        start_ms: scene.one_in(3).then(|| scene.recent_ms() + 4000),
        end_ms: scene.one_in(3).then(|| scene.recent_ms() + 12_000),
        count: scene.maybe(2, &[1, 3, 8]),
        jitter_ms: *scene.draw.pick(&[0, 0, 700]),
        catch_up,
        grace_ms: scene.maybe(2, &[1000, 3000]).filter(|_| catch_up != CatchUp::All),
    }
}

fn time_to_live(scene: &mut Scene<'_>) -> Option<Expires> {
    scene.maybe(6, &[500, 5000]).map(Expires::After)
}

pub(super) const NAMES: [&str; 3] = ["tick", "tick", "tock"];
