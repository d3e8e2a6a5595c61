//! A client makes calls at each limit of the manual, and one step beyond it (`LimitsExact`).
//!
//! The numbers here come from the manual, and not from the constants of the code under test. Limits whose values do
//! not fit the small commands of a drill are left out, and so are those of an event's id and keys, which the front ends
//! check before they call a broker.

use std::time::Duration;

use chronon_broker::api::{
    CancelMatching, Claim, CreateGroup, CreateToken, Credential, DescribeTopics, EnableAccess, EventFilter,
    GroupLimits, Header, Publish, Rate, Request, ScheduleOptions, ScheduleWebhook, SendWebhook, SetEndpoint,
    SetFilteredEndpoint, SetGroupLimits, SetSchedule, WebhookTiming, WhenFull,
};
use chronon_core::types::{Hash, Nanos};
use chronon_db::catalog::access::{Action, Allotment, Identity, Pattern, Right};
use chronon_db::events::{Due, EventData, JobOptions};

use super::site::{GROUP, Site, creation, event, group_options};

struct Limit {
    subject: &'static str,
    /// `None` if the manual names no least value.
    min: Option<u32>,
    max: u32,
    /// Returns a call that has this value, and is otherwise valid.
    call: fn(u32) -> Request,
}

/// A limit on the objects of one topic, which is named after them.
struct Count {
    topic: &'static str,
    max: u32,
    /// Returns the call that adds one to a topic, with a name.
    call: fn(String, String) -> Request,
}

pub(super) fn run(seed: u64) -> Result<(), String> {
    let mut site = Site::start(seed, &[1])?;
    site.create_topic(TOPIC, 1)?;
    site.call(&CreateGroup { topic: TOPIC.to_owned(), group: GROUP.to_owned(), options: group_options() })?;
    site.publish(TOPIC, event("ends the wait of each claim", 0))?;
    let administrator = Hash::of(b"administrator");
    site.credential = Credential::Token(administrator);
    site.call(&EnableAccess { hash: administrator })?;

    let mut mistakes = Vec::new();
    for limit in [NAMES, JOBS, GROUPS, SCHEDULES, WEBHOOKS, ENDPOINTS, ACCESS].into_iter().flatten() {
        for (value, is_allowed) in limit.probes() {
            let before = group_names(&mut site)?;
            let result = site.decided_request(&(limit.call)(value))?;
            if result.is_err() && group_names(&mut site)? != before {
                mistakes
                    .push(format!("{} of {value} is refused, and leaves a consumer group", limit.subject));
            }
            if result.is_ok() != is_allowed {
                let verdict =
                    result.map_or_else(|refusal| format!("refused: {refusal}"), |_| "accepted".to_owned());
                mistakes.push(format!("{} of {value} is {verdict}", limit.subject));
            }
        }
    }
    for count in COUNTS {
        site.create_topic(count.topic, 1)?;
        for number in 1..=count.max + 1 {
            let result = site.decided_request(&(count.call)(count.topic.to_owned(), format!("n{number}")))?;
            if result.is_ok() != (number <= count.max) {
                mistakes.push(format!("number {number} of a topic's {} gets {result:?}", count.topic));
            }
        }
    }
    if mistakes.is_empty() { Ok(()) } else { Err(format!("the limits of the manual, but {mistakes:?}")) }
}

fn group_names(site: &mut Site) -> Result<Vec<String>, String> {
    let topics = site.call(&DescribeTopics { topic: Some(TOPIC.to_owned()) })?;
    let views = topics.into_iter().flat_map(|topic| topic.partitions).filter_map(|partition| partition.view);
    Ok(views.flat_map(|view| view.groups).map(|group| group.name).collect())
}

impl Limit {
    const fn at_most(subject: &'static str, max: u32, call: fn(u32) -> Request) -> Self {
        Self { subject, min: None, max, call }
    }

    const fn between(subject: &'static str, min: u32, max: u32, call: fn(u32) -> Request) -> Self {
        Self { subject, min: Some(min), max, call }
    }

    /// Returns the values on both sides of each bound, with true for those that are allowed.
    fn probes(&self) -> Vec<(u32, bool)> {
        let mut probes = vec![(self.max, true), (self.max + 1, false)];
        probes.extend(self.min.map(|min| (min, true)));
        probes.extend(self.min.and_then(|min| min.checked_sub(1)).map(|below| (below, false)));
        probes
    }
}

const COUNTS: &[Count] = &[
    Count {
        topic: "endpoints",
        max: 16,
        call: |topic, name| SetEndpoint { topic, name, ..endpoint() }.into(),
    },
    Count {
        topic: "groups",
        max: 256,
        call: |topic, group| CreateGroup { topic, group, options: group_options() }.into(),
    },
];

const NAMES: &[Limit] = &[
    Limit::between("a topic's name", 1, 255, |bytes| creation(&text(bytes), 1).into()),
    Limit::at_most("the name of a topic with many partitions", 241, |bytes| creation(&text(bytes), 3).into()),
    Limit::at_most("a consumer group's name", 255, |bytes| {
        CreateGroup { topic: TOPIC.to_owned(), group: text(bytes), options: group_options() }.into()
    }),
];

const JOBS: &[Limit] = &[
    Limit::between("a priority", 1, 5, |level| job(|job| job.priority = u8::try_from(level).ok())),
    Limit::at_most("a flow", 255, |bytes| job(|job| job.flow = text(bytes))),
    Limit::between("max_attempts", 0, MILLION, |count| job(|job| job.attempts_max = Some(count))),
    Limit::at_most("a backoff", YEAR_SECS, |secs| job(|job| job.backoff = Some(seconds(secs)))),
    Limit::at_most("max_backoff", YEAR_SECS, |secs| job(|job| job.backoff_max = Some(seconds(secs)))),
    Limit::between("a jitter", 0, 100, |percent| job(|job| job.jitter_percent = u8::try_from(percent).ok())),
    Limit::between("a job's timeout", 1, YEAR_SECS, |secs| job(|job| job.timeout = Some(seconds(secs)))),
    Limit::at_most("a claim's count", 1000, |count| Claim { count, ..claim("counts", count) }.into()),
    Limit::at_most("a claim's wait", 60_000, |ms| {
        Claim { wait: Duration::from_millis(ms.into()), ..claim("waits", ms) }.into()
    }),
    Limit::at_most("a filter's pairs", 64, |count| {
        dry_run((0..count).map(|number| (number.to_string(), String::new())).collect())
    }),
    Limit::at_most("a filter's size", 4096, |bytes| dry_run(vec![(text(1), text(bytes - 1))])),
];

const GROUPS: &[Limit] = &[
    Limit::between("concurrency", 1, MILLION, |count| group(|limits| limits.concurrency = Some(count))),
    Limit::between("flow_concurrency", 1, MILLION, |count| {
        group(|limits| limits.flow_concurrency = Some(count))
    }),
    Limit::between("a rate's count", 1, MILLION, |count| {
        group(|limits| limits.rate = Some(Rate { count, period: seconds(1) }))
    }),
    Limit::between("a flow rate's period", 1, YEAR_SECS, |secs| {
        group(|limits| limits.flow_rate = Some(Rate { count: 1, period: seconds(secs) }))
    }),
    Limit::between("max_lost_leases", 0, MILLION, |count| {
        group(|limits| limits.lost_leases_max = Some(count))
    }),
    Limit::between("a group's timeout", 1, YEAR_SECS, |secs| {
        group(|limits| limits.timeout = Some(seconds(secs)))
    }),
];

const SCHEDULES: &[Limit] = &[
    Limit::between("a schedule's name", 1, 80, |bytes| {
        SetSchedule { name: text(bytes), ..schedule() }.into()
    }),
    Limit::between("a schedule's count", 1, 10_000, |count| {
        let options = ScheduleOptions { count: Some(count), ..ScheduleOptions::default() };
        SetSchedule { name: format!("count-{count}"), options, ..schedule() }.into()
    }),
    Limit::at_most("the year in which a schedule ends", 2500, |year| {
        let first_day = jiff::civil::date(year as i16, 1, 1).to_zoned_datetime(jiff::tz::TimeZone::UTC);
        let end_ms = first_day.expect("the year is in the calendar").timestamp().as_millisecond();
        let options = ScheduleOptions { end_ms: Some(end_ms), ..ScheduleOptions::default() };
        SetSchedule { name: format!("end-{year}"), options, ..schedule() }.into()
    }),
];

const WEBHOOKS: &[Limit] = &[
    Limit::at_most("a webhook's id", 128, |bytes| webhook(|call| call.webhook.id = text(bytes))),
    Limit::at_most("a tenant", 128, |bytes| webhook(|call| call.tenant = text(bytes))),
    Limit::at_most("a URL", 2048, |bytes| {
        webhook(|call| call.webhook.url = format!("{URL:a<width$}", width = bytes as usize))
    }),
    Limit::at_most("a webhook's headers", 16, |count| webhook(|call| call.webhook.headers = headers(count))),
    Limit::between("a header's name", 1, 128, |bytes| {
        webhook(|call| call.webhook.headers = vec![Header { name: text(bytes), value: text(1) }])
    }),
    Limit::between("a webhook's timeout", 1, 600, |secs| {
        webhook(|call| call.job.timeout = Some(seconds(secs)))
    }),
];

const ENDPOINTS: &[Limit] = &[
    Limit::at_most("an endpoint's concurrency", 1000, |count| {
        SetEndpoint { concurrency: Some(count), ..endpoint() }.into()
    }),
    Limit::at_most("the name of an ordered endpoint", 64, |bytes| {
        SetEndpoint { name: text(bytes), is_ordered: Some(true), ..endpoint() }.into()
    }),
    Limit::at_most("the target of an endpoint with a filter", 2048, |bytes| {
        let target = format!("{URL:a<width$}", width = bytes as usize);
        let endpoint = SetEndpoint { name: format!("target-{bytes}"), target, ..endpoint() };
        SetFilteredEndpoint { endpoint, filter: vec![(text(1), text(1))], starts_at_latest: false }.into()
    }),
    Limit::between("a post's timeout", 100, 600_000, |ms| {
        SetEndpoint { timeout: Some(Nanos::from_millis(ms.into())), ..endpoint() }.into()
    }),
    Limit::at_most("an endpoint's headers", 16, |count| {
        SetEndpoint { headers: Some(headers(count)), ..endpoint() }.into()
    }),
];

const ACCESS: &[Limit] = &[
    Limit::between("an identity's name", 1, 128, |bytes| token(text(bytes), 1)),
    Limit::at_most("an identity's rights", 32, |count| token(format!("rights-{count}"), count)),
];

fn job(change: impl FnOnce(&mut JobOptions)) -> Request {
    let mut event = EventData { allow_duplicate: true, ..event("job", HOUR_MS) };
    change(event.fields.get_or_insert_default().job.get_or_insert_default());
    Publish { topic: TOPIC.to_owned(), event, when_full: WhenFull::Wait }.into()
}

/// Returns a claim in a group of its own, so that an event is ready for it.
fn claim(purpose: &str, number: u32) -> Claim {
    Claim {
        topic: TOPIC.to_owned(),
        group: format!("{purpose}-{number}"),
        options: group_options(),
        worker: "worker".to_owned(),
        count: 1,
        wait: Duration::ZERO,
    }
}

fn dry_run(meta: Vec<(String, String)>) -> Request {
    let filter = EventFilter { meta, ..EventFilter::default() };
    CancelMatching { topic: TOPIC.to_owned(), filter, all: false, dry_run: true }.into()
}

fn group(change: impl FnOnce(&mut GroupLimits)) -> Request {
    let mut limits = GroupLimits::default();
    change(&mut limits);
    SetGroupLimits { topic: TOPIC.to_owned(), group: GROUP.to_owned(), limits }.into()
}

fn schedule() -> SetSchedule {
    SetSchedule {
        topic: TOPIC.to_owned(),
        name: "hourly".to_owned(),
        cron: String::new(),
        zone: String::new(),
        every_ms: HOUR_MS,
        event: event("", 0),
        options: ScheduleOptions::default(),
    }
}

fn webhook(change: impl FnOnce(&mut SendWebhook)) -> Request {
    let timing = WebhookTiming::Once(Due::In(HOUR_MS));
    let webhook =
        ScheduleWebhook { url: URL.to_owned(), timing, is_allowed: true, ..ScheduleWebhook::default() };
    let mut call = SendWebhook { webhook, ..SendWebhook::default() };
    change(&mut call);
    call.into()
}

fn endpoint() -> SetEndpoint {
    SetEndpoint {
        topic: TOPIC.to_owned(),
        name: "hook".to_owned(),
        target: URL.to_owned(),
        ..SetEndpoint::default()
    }
}

fn headers(count: u32) -> Vec<Header> {
    (0..count).map(|number| Header { name: format!("x-{number}"), value: text(1) }).collect()
}

fn token(name: String, rights: u32) -> Request {
    let right = |number| Right {
        action: Action::Publish,
        topics: Pattern(format!("t{number}")),
        groups: Pattern::all(),
    };
    let identity = Identity { rights: (0..rights).map(right).collect(), ..Identity::default() };
    let hash = Hash::of(name.as_bytes());
    CreateToken { hash, name, identity: Some(identity), allotment: Allotment::default(), lifetime: None }
        .into()
}

fn text(bytes: u32) -> String {
    "a".repeat(bytes as usize)
}

fn seconds(secs: u32) -> Nanos {
    Nanos::from_secs(secs.into())
}

const TOPIC: &str = "limits";
const URL: &str = "http://receiver.invalid/";
const HOUR_MS: u64 = 3_600_000;
const YEAR_SECS: u32 = 365 * 24 * 3600;
const MILLION: u32 = 1_000_000;
