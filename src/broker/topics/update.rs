//! Changes a topic on the basis of its current state, without undoing a change through another node.

use std::sync::Arc;

use chronon_db::catalog::{CatalogCommand, ChangeAnswer, Topic, TopicChange};

use super::catalog::{changed_entry, existing, remember, submit};
use crate::api::{KnownTopic, Refused};
use crate::task::{Context, Next, Step, Value, refused};

/// Reads a topic, and executes the command that `plan` derives from it. If the topic has changed
/// meanwhile, it starts again. Returns the topic afterwards, and the value of the last plan.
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
    let guarded = TopicChange::from(command).unless_changed(&before.topic);
    let (op, answer) = submit(cx, &guarded)?.map_err(|failure| refused(&failure))?;
    if answer == ChangeAnswer::Stale {
        return Ok(None);
    }
    remember(cx, op, changed_entry(&before.name, answer)?).map(Some)
}
