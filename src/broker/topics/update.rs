//! Changes a topic on the basis of its current state, without undoing a change through another node.

use std::sync::Arc;

use chronon_core::catalog::{CatalogCommand, ChangeAnswer, Topic, TopicChange};
use chronon_core::model::Form;

use super::activation::request_activation;
use super::catalog::{after_change, catalog_form, change, changed_entry, existing, is_malformed, submit};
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
    if !has_guards(cx, before)? {
        return change(cx, &before.name, &command).map(Some);
    }
    let guarded = TopicChange::from(command).unless_changed(&before.topic);
    let (_, answer) = submit(cx, &guarded)?.map_err(|failure| refused(&failure))?;
    if answer == ChangeAnswer::Stale {
        return Ok(None);
    }
    let entry = changed_entry(&before.name, answer)?;
    after_change(cx, &before.name, &entry.topic).map(Some)
}

/// Returns true if the catalog accepts a guarded command.
fn has_guards(cx: &mut Context<'_>, known: &KnownTopic) -> Step<bool> {
    if catalog_form(cx)? == Form::Tagged {
        return Ok(true);
    }
    // The controller of a new cluster may not have activated the schema yet. The trial below shows the result.
    let _answer = request_activation(cx, cx.placement().catalog)?;
    // No topic has the empty name, so this changes nothing. The real command must not be the trial,
    // because an earlier version would not mask its secrets when it shows the log.
    let pause = CatalogCommand::Pause { name: String::new(), pauses: false };
    match submit(cx, &TopicChange::from(pause).unless_changed(&known.topic))? {
        Ok(_) => Ok(true),
        // On a full disk, an earlier version does not even admit a command that it does not know.
        Err(failure) if is_malformed(&failure) || matches!(failure, Failure::Overloaded(_)) => Ok(false),
        Err(failure) => Err(refused(&failure).into()),
    }
}
