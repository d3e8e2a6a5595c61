//! Finds a webhook by its id alone, although the id has the scope of the identity that scheduled it.

use std::sync::Arc;

use chronon_db::events::{EventName, MovedEvent, NameHash, query};

use crate::access::Viewer;
use crate::api::{Field, Partition, Refused, Request, WebhookUrl};
use crate::task::{Context, Step};
use crate::topics;

/// Returns the call with the partition key of the webhook that it means, if it needs one.
///
/// The caller's own webhook comes first, and then one without a scope. That of another identity counts only for a call
/// that reads, or a caller who manages the topic.
pub(crate) fn scoped(cx: &mut Context<'_>, viewer: &Viewer, request: &Request) -> Step<Option<Arc<Request>>> {
    let Some((caller, _)) = viewer.caller() else { return Ok(None) };
    let Some(Subject { topic, event, changes }) = subject(request) else { return Ok(None) };
    if !event.partition_key.is_empty() || WebhookUrl::origin_of_topic(topic).is_none() {
        return Ok(None);
    }
    cx.scope(|cx| {
        let mut scopes = known_scopes(cx, topic, event, Arc::from([caller.clone(), String::new()]))?;
        if scopes.is_empty() && (!changes || viewer.manages(topic)) {
            let identities = cx.once(|shared| shared.access.state.identities().iter().map(|(name, _)| name.clone()).collect())?;
            scopes = known_scopes(cx, topic, event, identities)?;
            if let [one, another, ..] = scopes.as_slice() {
                let why = format!("identities {one} and {another} both have a webhook with this id; give one of them as partition_key");
                return Err(Refused::invalid_field(Field::PartitionKey, why).into());
            }
        }
        Ok(scopes.first().filter(|scope| !scope.is_empty()).map(|scope| Arc::new(with_scope(request.clone(), scope))))
    })
}

/// The event that a call names.
struct Subject<'a> {
    topic: &'a str,
    event: &'a EventName,
    changes: bool,
}

/// Defines [`subject`] and [`with_scope`] from one list of calls.
macro_rules! calls_by_id {
    ($($call:ident: $changes:literal,)*) => {
        fn subject(request: &Request) -> Option<Subject<'_>> {
            match request {
                $(Request::$call(call) => Some(Subject { topic: &call.topic, event: &call.event, changes: $changes }),)*
                _ => None,
            }
        }

        fn with_scope(mut request: Request, scope: &str) -> Request {
            match &mut request {
                $(Request::$call(call) => call.event.partition_key = scope.to_owned(),)*
                other => unreachable!("{} names no event", other.name()),
            }
            request
        }
    };
}

calls_by_id! {
    CancelEvents: true,
    CancelUnfinished: true,
    RescheduleEvents: true,
    GetScheduled: false,
    DescribeEvents: false,
    InspectEvent: false,
    WatchEvent: false,
    AwaitOutcome: false,
}

/// Returns those of `scopes` under which the topic knows the id, in their order.
fn known_scopes(
    cx: &mut Context<'_>,
    topic: &str,
    event: &EventName,
    scopes: Arc<[String]>,
) -> Step<Vec<String>> {
    let known = topics::existing(cx, topic)?;
    let name = |scope: &String| {
        NameHash::of(&EventName { partition_key: scope.clone(), message_id: event.message_id.clone() })
    };
    let events = || scopes.iter().map(|scope| MovedEvent { name: name(scope), grant: None }).collect();
    let query =
        |partition: &Partition| query::MayKnow { topic: partition.name(), source: None, events: events() };
    let views = topics::ask_all(cx, &cx.placement().partitions(&known), query)?;
    let is_known = |index: usize| views.iter().flatten().any(|view| view.events[index]);
    Ok(scopes
        .iter()
        .enumerate()
        .filter(|(index, _)| is_known(*index))
        .map(|(_, scope)| scope.clone())
        .collect())
}
