//! The bodies that describe an event, a schedule or a webhook.
//!
//! They share sets of fields. `serde(flatten)` would accept unknown fields and buffer payloads, so a
//! macro adds the sets.

use std::collections::BTreeMap;

use chronon_db::events::EventData;
use serde::{Deserialize, Deserializer};

use super::content::{Content, Meta, Raw, present, text_or_number};
use super::job_options::{JobFields, Overlap, Step};
use super::recurrence::{CatchUp, Recurrence};
use super::times::{Calendar, Span, Time, Timing};
use crate::http::api::problem::Problem;
use chronon_broker::validate::{check_job, check_step};

/// Defines a body with its own fields, followed by the named sets.
macro_rules! input {
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* }) => {
        $(#[$doc])*
        #[derive(Deserialize)]
        #[cfg_attr(test, derive(utoipa::ToSchema))]
        #[serde(deny_unknown_fields)]
        pub(crate) struct $name {
            $($fields)*
            /// The IANA time zone of cron expressions, times without an offset, and delays in days.
            #[cfg_attr(test, schema(example = "Europe/Berlin"))]
            pub zone: Option<String>,
            /// The time after the due time at which an undelivered event expires.
            pub ttl: Option<Span>,
        }
    };
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* } content $($sets:ident)*) => {
        input! {
            $(#[$doc])* $name {
                $($fields)*
                /// A string, which is stored as its text, or any other JSON value. The default is empty.
                #[serde(default, deserialize_with = "present")]
                #[cfg_attr(test, schema(value_type = Option<Value>))]
                payload: Option<Raw>,
                /// A binary payload, instead of `payload`.
                payload_base64: Option<String>,
                /// The ordering key. Ordered groups get the events of one key one at a time.
                #[serde(default, deserialize_with = "text_or_number")]
                key: Option<String>,
                /// Pairs for consumers and filters.
                #[cfg_attr(test, schema(value_type = Option<BTreeMap<String, String>>))]
                meta: Option<Meta>,
            } job $($sets)*
        }

        impl $name {
            /// Takes the content and the options into an event that is due at once.
            pub(crate) fn take_content(&mut self, id: String) -> Result<EventData, Problem> {
                let mut event = self.take_fields().into_event(id)?;
                event.edit_job(|job| self.take_job().add_to(job));
                check_job(event.job())?;
                Ok(event)
            }

            pub(crate) fn take_fields(&mut self) -> Content {
                Content {
                    payload: self.payload.take(),
                    payload_base64: self.payload_base64.take(),
                    key: self.key.take(),
                    meta: self.meta.take(),
                }
            }
        }
    };
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* } job $($sets:ident)*) => {
        input! {
            $(#[$doc])* $name {
                $($fields)*
                /// From 1, the most urgent, to 5. The default is 3.
                #[cfg_attr(test, schema(minimum = 1, maximum = 5))]
                priority: Option<u32>,
                /// The key, such as a tenant, by which events take turns and share limits. At most 255 bytes.
                #[serde(default, deserialize_with = "text_or_number")]
                flow: Option<String>,
                /// The attempts before the event becomes a dead letter, or 0 for no limit. This and the
                /// following options override those of the consumer group.
                #[cfg_attr(test, schema(maximum = 1_000_000))]
                max_attempts: Option<u32>,
                /// The wait after the first failure, at most 365d.
                backoff: Option<Span>,
                /// The longest such wait, at most 365d.
                max_backoff: Option<Span>,
                /// The largest share by which a backoff is shortened at random, in percent.
                #[cfg_attr(test, schema(maximum = 100))]
                backoff_jitter: Option<u32>,
                /// The longest attempt, 1s to 365d, which renewals do not extend.
                timeout: Option<Span>,
            } $($sets)*
        }

        impl $name {
            pub(crate) fn take_job(&mut self) -> JobFields {
                JobFields {
                    priority: self.priority,
                    flow: self.flow.take(),
                    max_attempts: self.max_attempts,
                    backoff: self.backoff,
                    max_backoff: self.max_backoff,
                    backoff_jitter: self.backoff_jitter,
                    timeout: self.timeout,
                }
            }
        }
    };
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* } timing $($sets:ident)*) => {
        input! {
            $(#[$doc])* $name {
                $($fields)*
                /// The delay until the event is due. Without any timing field, it is due at once.
                #[serde(rename = "in", default, deserialize_with = "nullable")]
                #[cfg_attr(test, schema(value_type = Option<Span>))]
                after: Option<Option<Span>>,
                /// The due time. A time in the past means now. It may be null only beside another timing field.
                #[serde(default, deserialize_with = "nullable")]
                #[cfg_attr(test, schema(value_type = Option<Time>))]
                at: Option<Option<Time>>,
            } $($sets)*
        }

        impl $name {
            pub(crate) fn timing(&self) -> Timing<'_> {
                Timing {
                    after: self.after.flatten(),
                    at: self.at.as_ref().and_then(Option::as_ref),
                    zone: self.zone.as_deref(),
                    is_named: self.after.is_some() || self.at.is_some(),
                }
            }
        }
    };
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* } recurrence $($sets:ident)*) => {
        input! {
            $(#[$doc])* $name {
                $($fields)*
                /// A cron expression on which the event repeats.
                #[cfg_attr(test, schema(example = "30 2 * * *"))]
                cron: Option<String>,
                /// A fixed interval at which the event repeats.
                every: Option<Span>,
                /// The earliest occurrence.
                start: Option<Time>,
                /// The latest occurrence.
                end: Option<Time>,
                /// The number of occurrences.
                count: Option<u32>,
                /// The longest random delay of an occurrence.
                jitter: Option<Span>,
                catch_up: Option<CatchUp>,
                /// The lateness from which `catch_up` counts an occurrence as missed. The default is 1m.
                grace: Option<Span>,
            } $($sets)*
        }

        impl $name {
            pub(crate) fn recurrence(&self) -> Recurrence<'_> {
                Recurrence {
                    cron: self.cron.as_deref(),
                    every: self.every,
                    zone: self.zone.as_deref(),
                    start: self.start.as_ref(),
                    end: self.end.as_ref(),
                    count: self.count,
                    jitter: self.jitter,
                    catch_up: self.catch_up,
                    grace: self.grace,
                }
            }
        }
    };
}

input! {
    /// An event, or with `cron` or `every`, a recurring schedule.
    PublishInput {
        /// The id of the event, or the name of the schedule. The default is random, which makes a retry unsafe.
        #[serde(default, deserialize_with = "text_or_number")]
        pub id: Option<String>,
        pub overlap: Option<Overlap>,
        pub step: Option<Step>,
        /// True to learn the `state` of the event that holds the id, and whether it `differs`, if this one is a duplicate.
        pub compare: Option<bool>,
    } content timing recurrence
}

input! {
    /// An event of a batch.
    EventInput {
        /// The id. The default is random, which makes a retry unsafe.
        #[serde(default, deserialize_with = "text_or_number")]
        pub id: Option<String>,
        pub step: Option<Step>,
        /// True to learn the `state` of the event that holds the id, and whether it `differs`, if this one is a duplicate.
        pub compare: Option<bool>,
    } content timing
}

input! {
    /// An event of a transaction.
    TransactionEventInput {
        pub topic: String,
        /// The id. The default is random, which makes the retry of a transaction without `acks` unsafe.
        #[serde(default, deserialize_with = "text_or_number")]
        pub id: Option<String>,
        pub step: Option<Step>,
    } content timing
}

input! {
    /// An event that takes the place of the scheduled one.
    ReplaceInput {
        /// True to publish it even if the last event of this id has fallen due. A retry can then deliver twice.
        pub debounce: Option<bool>,
        /// The event is due at most this long after the first of the events that it follows was accepted. At
        /// most 365d.
        pub max_wait: Option<Span>,
        /// True to learn the `state` of the event that holds the id, and whether it `differs`, if this one is a duplicate.
        pub compare: Option<bool>,
    } content timing
}

input! {
    /// A recurring schedule, with `cron` or `every`.
    ScheduleInput {
        pub overlap: Option<Overlap>,
    } content recurrence
}

input! {
    /// A request that the cluster makes later, once or repeatedly.
    WebhookInput {
        /// The target. The node's key `webhooks` must list a prefix of it, unless the tenant may post to any public host.
        pub url: String,
        /// The id. The default is random, which makes a retry unsafe.
        #[serde(default, deserialize_with = "text_or_number")]
        pub id: Option<String>,
        /// A string, which is sent as its text, or any other JSON value. The default is empty.
        #[serde(default, deserialize_with = "present")]
        #[cfg_attr(test, schema(value_type = Option<Value>))]
        pub body: Option<Raw>,
        /// A binary body, instead of `body`.
        pub body_base64: Option<String>,
        /// Headers of the request. No response shows them.
        pub headers: Option<BTreeMap<String, String>>,
        /// True to cancel the scheduled webhook of this `id`, and store this one.
        pub replace: Option<bool>,
        /// Like `replace`, and also if the last one has fallen due. A retry can then post twice.
        pub debounce: Option<bool>,
        /// With `debounce` or `replace`: the longest delay after the first of the webhooks that this one follows.
        pub max_wait: Option<Span>,
        pub overlap: Option<Overlap>,
        /// The owner of the id, the rights and the signing secrets. Its webhooks to all hosts share the topic
        /// `webhook.tenant.NAME`. At most 128 letters, digits, dots, hyphens or underscores.
        pub tenant: Option<String>,
        /// POST, which is the default, PUT, PATCH, DELETE or GET.
        pub method: Option<String>,
        /// A secret as `whsec_BASE64`, which signs this webhook in place of its endpoint's. No response shows it.
        pub secret: Option<String>,
    } job timing recurrence
}

/// Tells a field that is null from one that is left out.
fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de>>(field: D) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(field).map(Some)
}

/// Refuses a replacement without a time, whose sender probably expects the old time to stay.
pub(crate) fn check_replacement(timing: &Timing<'_>) -> Result<(), Problem> {
    if timing.after.is_none() && timing.at.is_none() {
        let why = "a replacement does not keep the old time; give `at` or `in`, which may be \"0s\"";
        return Err(Problem::invalid("at", why));
    }
    Ok(())
}

/// Gives an event its due time and its time to live.
pub(crate) fn timed(
    event: EventData,
    timing: Timing<'_>,
    ttl: Option<Span>,
    calendar: &mut Calendar,
) -> Result<EventData, Problem> {
    let due = calendar.due(timing)?;
    Ok(EventData { due, expires: calendar.expires(due, ttl)?, ..event })
}

/// Makes an event, which has its due time, a step of a fan-out.
pub(crate) fn as_step(mut event: EventData, step: Option<Step>) -> Result<EventData, Problem> {
    if let Some(step) = step {
        event.edit_job(|job| step.add_to(job));
        check_step(event.job(), &event.ordering_key, event.due)?;
    }
    Ok(event)
}
