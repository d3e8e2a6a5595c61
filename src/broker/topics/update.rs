//! Changes a topic on the basis of its current state, without undoing a change through another node.

use std::sync::Arc;

use chronon_core::builtin::BuiltinError;
use chronon_core::catalog::{CatalogCommand, CatalogError, GuardedCommand, Topic};
use chronon_core::codec;
use chronon_core::types::Blob;

use super::activation::request_activation;
use super::catalog::{after_change, change, existing};
use crate::api::{KnownTopic, Refused};
use crate::scheduler::Failure;
use crate::task::{Context, Next, Step, Value, refused};

/// Reads a topic, and executes the command that `plan` derives from it. If the topic has changed
/// meanwhile, it starts again. Returns the topic afterwards, and the value of the last plan.
///
/// Before schema 3 the catalog cannot tell, so the later of two concurrent changes wins.
pub(crate) fn update<T: Value>(
    cx: &mut Context<'_>,
    name: &str,
    plan: impl Fn(&mut Context<'_>, &Topic) -> Step<(CatalogCommand, T)>,
) -> Step<(Arc<KnownTopic>, T)> {
    let deadline = cx.now()? + cx.config().timeouts.request;
    let updated = cx.repeat(None, |cx, updated| {
        let before = existing(cx, name)?;
        let (command, value) = plan(cx, &before.topic)?;
        *updated = change_unless_changed(cx, &before, command)?.map(|after| (after, value));
        Ok(Next::again_if(updated.is_none() && cx.now()? < deadline))
    })?;
    Ok(updated
        .ok_or_else(|| Refused::Overloaded(format!("other calls keep changing topic {name}; try again")))?)
}

fn change_unless_changed(
    cx: &mut Context<'_>,
    before: &KnownTopic,
    command: CatalogCommand,
) -> Step<Option<Arc<KnownTopic>>> {
    let catalog = cx.placement().catalog;
    let has_guards = cx.once(|shared| shared.placed.has_newest_schema)?;
    if !has_guards {
        // The controller of a new cluster may not have activated the schema yet. The command's answer
        // shows whether this request has.
        let _answer = request_activation(cx, catalog)?;
    }
    let guarded = GuardedCommand::new(before.name.clone(), &before.topic, command);
    match cx.execute::<Option<Topic>>(catalog, || Blob::from(guarded.body()))? {
        Ok((_, Some(changed))) => after_change(cx, &before.name, &changed).map(Some),
        Ok((_, None)) => Ok(None),
        // An earlier version does not know the command. On a full disk it does not even admit it.
        Err(failure)
            if !has_guards && (is_malformed(&failure) || matches!(failure, Failure::Overloaded(_))) =>
        {
            change(cx, &before.name, &guarded.command).map(Some)
        }
        Err(failure) => Err(refused(&failure).into()),
    }
}

fn is_malformed(failure: &Failure) -> bool {
    let Failure::Refused(error) = failure else { return false };
    matches!(codec::decode(error.as_slice()), Ok(BuiltinError::Catalog(CatalogError::Malformed)))
}
