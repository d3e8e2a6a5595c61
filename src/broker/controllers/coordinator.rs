//! The coordinator's background work: it finishes decided transactions, records heartbeats, and registers this node's addresses.

use chronon_core::node::Freshness;
use chronon_db::coordinator::{CoordinatorCommand, Listeners};

use crate::api::Refused;
use crate::coordination;
use crate::task::{Context, Next, Step};

/// Completes the transactions that timed out or whose brokers crashed, while this node leads the catalog.
pub(super) fn resolve(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(None, |cx, clean_at| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        let applied = cx.once(|shared| shared.catalog_op().filter(|_| shared.access.is_active))?;
        if applied != *clean_at
            && cx.leads(cx.placement().catalog)?
            && cx.attempt("finish a transaction", coordination::resolve_pending)? == Some(false)
        {
            *clean_at = applied;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

pub(super) fn record_heartbeats(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((), |cx, ()| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        cx.attempt("record the heartbeats of a Kafka group", coordination::groups::record_heartbeats)?;
        Ok(Next::Again)
    })
}

/// Keeps the catalog's Kafka addresses of this node equal to the front end's.
pub(super) fn advertise(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(None, |cx, registered| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        let addresses = cx.once(|shared| (shared.kafka_address.clone(), shared.kafka_listeners.clone()))?;
        let has_coordinator = cx.once(|shared| shared.access.is_active)?;
        if (addresses.0.is_some() || has_coordinator) && registered.as_ref() != Some(&addresses) {
            let outcome = cx.attempt("register the Kafka address", |cx| {
                register(cx, addresses.0.as_ref(), &addresses.1)
            })?;
            *registered = outcome.map(|()| addresses);
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

fn register(cx: &mut Context<'_>, address: Option<&(String, u16)>, listeners: &Listeners) -> Step<()> {
    let node = cx.config().node;
    if coordination::summary(cx, Freshness::Linearizable)?.addresses.get(&node) != address {
        let answer = coordination::execute(cx, &CoordinatorCommand::Advertise(node, address.cloned()))?;
        answer.map_err(|error| Refused::invalid(error.to_string()))?;
    }
    if coordination::listeners(cx, Freshness::Linearizable)?.remove(&node).unwrap_or_default() != *listeners {
        let command = CoordinatorCommand::AdvertiseListeners(node, listeners.clone());
        let answer = coordination::execute(cx, &command)?;
        answer.map_err(|error| Refused::invalid(error.to_string()))?;
    }
    Ok(())
}
