//! Identities use the same webhook ids in a cluster that has run out of topics for origins (`WebhooksApart`).
//!
//! Every webhook waits until the end, and its owner then makes it due. The posts must be exactly those of the
//! first call for each id that nobody has cancelled.

use chronon_broker::api::{
    CancelEvents, CreateToken, Credential, DeleteTopic, EnableAccess, GetScheduled, IfKnown, Refused,
    RescheduleEvents, ScheduleWebhook, SendWebhook, SetEndpoint, WebhookTiming,
};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Hash;
use chronon_db::catalog::access::{Action, Allotment, Identity, Pattern, Right};
use chronon_db::events::{Due, EventName};

use super::site::{Site, creation};
use crate::time::SECOND;

/// The scope of an id: an identity or the tenant, with any host.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
enum Scope {
    Own { identity: &'static str },
    Tenant,
}

/// The first call for an id.
#[derive(Clone, Debug)]
struct Webhook {
    url: String,
    topic: String,
    /// The name by which its owner finds it.
    event: EventName,
    is_cancelled: bool,
}

struct Drill {
    site: Site,
    webhooks: SortedMap<(Scope, &'static str), Webhook>,
    /// True once a topic has been freed for the late host.
    has_room: bool,
    /// The tenant's right to post to any public host, once it has had that.
    is_public: Option<bool>,
    serial: u32,
}

pub(super) fn run(seed: u64) -> Result<(), String> {
    let site = Site::start(seed, &[1, 3])?;
    let mut drill = Drill { site, webhooks: SortedMap::new(), has_room: false, is_public: None, serial: 0 };
    drill.prepare()?;
    for step in 0..STEPS {
        let draw = &mut drill.site.cluster.draw;
        let identity = *draw.pick(&IDENTITIES);
        let host = *draw.pick(&[EARLY_HOST, LATE_HOST]);
        let id = *draw.pick(&["a", "b", "c"]);
        match draw.below(16) {
            _ if step == STEPS / 2 => drill.free_a_topic()?,
            0 => {
                let node = *drill.site.cluster.draw.pick(&drill.site.gateways);
                drill.site.restart(node);
            }
            1 => drill.change_hosts(identity)?,
            2..5 => drill.send(identity, Scope::Tenant, host, id)?,
            5..7 => drill.cancel(identity, host, id)?,
            7 => drill.read_as_administrator(id)?,
            _ => drill.send(identity, Scope::Own { identity }, host, id)?,
        }
    }
    drill.expect_posts()
}

impl Drill {
    fn prepare(&mut self) -> Result<(), String> {
        if !matches!(self.site.decided(&hosts(true))?, Err(Refused::Invalid(_))) {
            return Err("no public hosts without access control, but they are not refused".to_owned());
        }
        let topics = (1..ORIGINS_MAX).map(|number| topic_of(&format!("idle-{number}.invalid")));
        for topic in topics.chain([topic_of(EARLY_HOST)]) {
            self.site.call(&creation(&topic, 1))?;
        }
        self.act_as(ADMINISTRATOR).call(&EnableAccess { hash: token_of(ADMINISTRATOR) })?;
        for name in IDENTITIES {
            let right = |action| Right { action, topics: Pattern::all(), groups: Pattern::all() };
            let tenant = Right { topics: Pattern(TENANT_TOPIC.to_owned()), ..right(Action::Manage) };
            let identity = Identity { rights: vec![right(Action::Publish), tenant], ..Identity::default() };
            self.site.call(&CreateToken {
                hash: token_of(name),
                name: name.to_owned(),
                identity: Some(identity),
                allotment: Allotment::default(),
                lifetime: None,
            })?;
        }
        self.site.run_for(SETTLING_NS);
        Ok(())
    }

    fn send(&mut self, identity: &str, scope: Scope, host: &str, id: &'static str) -> Result<(), String> {
        self.serial += 1;
        let is_listed = scope != Scope::Tenant || self.site.cluster.draw.coin();
        let url = format!("http://{host}:8/{}", self.serial);
        let webhook = ScheduleWebhook {
            url: url.clone(),
            id: id.to_owned(),
            timing: WebhookTiming::Once(Due::In(3_600_000)),
            is_allowed: is_listed,
            ..ScheduleWebhook::default()
        };
        let tenant = if scope == Scope::Tenant { TENANT } else { "" }.to_owned();
        let result =
            self.act_as(identity).decided(&SendWebhook { webhook, tenant, ..SendWebhook::default() })?;
        let sent = match (result, is_listed, self.is_public) {
            // A broker may not know yet that the right was withdrawn. The post then lacks it.
            (Ok(sent), true, _) | (Ok(sent), false, Some(_)) => sent,
            (Err(Refused::Invalid(_)), false, None | Some(false)) => return Ok(()),
            (result, ..) => {
                return Err(format!(
                    "{url} to be accepted exactly if its host is listed or public hosts are allowed, but got {result:?}"
                ));
            }
        };
        let topic = match scope {
            Scope::Tenant => TENANT_TOPIC.to_owned(),
            Scope::Own { .. } if host == LATE_HOST && !self.has_room => SHARED_TOPIC.to_owned(),
            Scope::Own { .. } => topic_of(host),
        };
        let partition_key = if topic == SHARED_TOPIC { sent.partition_key } else { String::new() };
        let event = EventName { partition_key, message_id: id.to_owned() };
        let first =
            self.webhooks.entry((scope, id)).or_insert(Webhook { url, topic, event, is_cancelled: false });
        if sent.scheduled.topic != first.topic {
            return Err(format!(
                "id {id} of {scope:?} in topic {}, but it is in {}",
                first.topic, sent.scheduled.topic
            ));
        }
        Ok(())
    }

    /// Cancels an id, whether or not this identity has used it. The posts show the effect.
    fn cancel(&mut self, identity: &'static str, host: &'static str, id: &'static str) -> Result<(), String> {
        let mut call = CancelEvents { topic: topic_of(host), event: unscoped(id) };
        let known = self.webhooks.get_mut(&(Scope::Own { identity }, id));
        let is_known = known.is_some();
        if let Some(webhook) = known {
            webhook.is_cancelled = true;
            call = CancelEvents { topic: webhook.topic.clone(), event: webhook.event.clone() };
        }
        match self.act_as(identity).decided(&call)? {
            Ok(_) if !is_known => {
                Err(format!("{identity} to cancel only its own webhooks, but {call:?} succeeds"))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn read_as_administrator(&mut self, id: &'static str) -> Result<(), String> {
        let call = GetScheduled { topic: topic_of(EARLY_HOST), event: unscoped(id) };
        let result = self.act_as(ADMINISTRATOR).decided(&call)?;
        let known = IDENTITIES.map(|identity| {
            self.webhooks.get(&(Scope::Own { identity }, id)).filter(|webhook| webhook.topic == call.topic)
        });
        let is_right = match (known, &result) {
            ([Some(_), Some(_)], result) => matches!(result, Err(Refused::Invalid(_))),
            ([Some(only), None] | [None, Some(only)], Ok(stored)) => {
                !only.is_cancelled && stored.event.meta.iter().any(|(_, value)| *value == only.url)
            }
            ([Some(only), None] | [None, Some(only)], Err(_)) => only.is_cancelled,
            ([None, None], result) => result.is_err(),
        };
        is_right
            .then_some(())
            .ok_or_else(|| format!("an administrator to find the only one of {known:?}, but got {result:?}"))
    }

    /// Replaces an id that only others may have used, and returns the URL that is due. Their webhooks must stay.
    fn replace_as_administrator(&mut self) -> Result<String, String> {
        let url = format!("http://{EARLY_HOST}:8/{ADMINISTRATOR}");
        let webhook = ScheduleWebhook {
            url: url.clone(),
            id: "a".to_owned(),
            timing: WebhookTiming::Once(Due::In(0)),
            if_known: IfKnown::Replace { rearms: false },
            is_allowed: true,
            ..ScheduleWebhook::default()
        };
        self.act_as(ADMINISTRATOR).call(&SendWebhook { webhook, ..SendWebhook::default() })?;
        Ok(url)
    }

    fn change_hosts(&mut self, identity: &str) -> Result<(), String> {
        if !matches!(self.act_as(identity).decided(&hosts(true))?, Err(Refused::Denied(_))) {
            return Err(format!("only an administrator to allow public hosts, but {identity} is not denied"));
        }
        let is_public = self.is_public != Some(true);
        self.act_as(ADMINISTRATOR).call(&hosts(is_public))?;
        self.is_public = Some(is_public);
        Ok(())
    }

    fn free_a_topic(&mut self) -> Result<(), String> {
        match self.act_as(ADMINISTRATOR).decided(&DeleteTopic { topic: topic_of("idle-1.invalid") })? {
            // A retry finds the topic gone.
            Ok(_) | Err(Refused::NotFound(_)) => self.has_room = true,
            Err(refusal) => return Err(format!("an idle topic to be deleted, but got: {refusal}")),
        }
        self.site.run_for(SETTLING_NS);
        Ok(())
    }

    fn expect_posts(&mut self) -> Result<(), String> {
        self.site.run_for(SETTLING_NS);
        let mut expected = vec![(self.replace_as_administrator()?, false)];
        for ((scope, _), Webhook { url, topic, event, is_cancelled }) in std::mem::take(&mut self.webhooks) {
            let identity = if let Scope::Own { identity } = scope { identity } else { IDENTITIES[0] };
            // A retry may find the event due, so only the posts tell whether the call has worked.
            let _unknown =
                self.act_as(identity).decided(&RescheduleEvents { topic, event, due: Due::In(0) })?;
            if !is_cancelled {
                expected.push((url, scope == Scope::Tenant && self.is_public == Some(true)));
            }
        }
        self.site.run_until(&format!("the posts {expected:?}"), |site| site.posts.len() >= expected.len())?;
        self.site.run_for(SECOND);
        let mut posted =
            Vec::from_iter(self.site.posts.values().map(|post| (post.target.clone(), post.may_be_unlisted)));
        posted.sort();
        expected.sort();
        (posted == expected)
            .then_some(())
            .ok_or_else(|| format!("the posts {expected:?}, but got {posted:?}"))
    }

    fn act_as(&mut self, identity: &str) -> &mut Site {
        self.site.credential = Credential::Token(token_of(identity));
        &mut self.site
    }
}

/// Returns the call that allows the tenant all public hosts, or only the listed ones.
fn hosts(are_public: bool) -> SetEndpoint {
    let target = if are_public { "origin:public" } else { "origin:listed" }.to_owned();
    SetEndpoint {
        topic: TENANT_TOPIC.to_owned(),
        name: "origin".to_owned(),
        target,
        ..SetEndpoint::default()
    }
}

fn topic_of(host: &str) -> String {
    format!("webhook.http.{host}.8")
}

fn token_of(identity: &str) -> Hash {
    Hash::of(identity.as_bytes())
}

fn unscoped(id: &str) -> EventName {
    EventName { partition_key: String::new(), message_id: id.to_owned() }
}

const ADMINISTRATOR: &str = "admin";
const IDENTITIES: [&str; 2] = ["billing", "shipping"];
const TENANT: &str = "shop";
const TENANT_TOPIC: &str = "webhook.tenant.shop";
const SHARED_TOPIC: &str = "webhook.other";
/// The host that has a topic from the start, and the one for which there is none at first.
const EARLY_HOST: &str = "early.invalid";
const LATE_HOST: &str = "late.invalid";
/// The documented number of origins that have a topic.
const ORIGINS_MAX: u32 = 256;
const STEPS: u32 = 40;
/// Every broker learns of a change of the catalog within this time.
const SETTLING_NS: u64 = 10 * SECOND;
