//! The coordinator's background work: it finishes decided transactions, and registers this node's address.

use chronon_core::coordinator::CoordinatorCommand;
use chronon_core::node::Freshness;

use crate::api::internal::Refused;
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

/// Keeps the catalog's Kafka address of this node equal to the front end's.
pub(super) fn advertise(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(None, |cx, registered| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        let address = cx.once(|shared| shared.kafka_address.clone())?;
        let has_coordinator = cx.once(|shared| shared.access.is_active)?;
        if (address.is_some() || has_coordinator) && registered.as_ref() != Some(&address) {
            *registered = cx.attempt("register the Kafka address", |cx| {
                let node = cx.config().node;
                if coordination::summary(cx, Freshness::Linearizable)?.addresses.get(&node)
                    != address.as_ref()
                {
                    let answer =
                        coordination::execute(cx, &CoordinatorCommand::Advertise(node, address.clone()))?;
                    answer.map_err(|error| Refused::invalid(error.to_string()))?;
                }
                Ok(address)
            })?;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}
