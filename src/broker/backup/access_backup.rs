//! The part of backups and restores that concerns access control.
//!
//! The catalog adds only what it lacks. The restore then reads the result, and reports each difference.

use std::sync::Arc;

use chronon_db::catalog::access::{AccessAnswer, AccessCommand, AccessState, SavedAccess, TokenId};

use crate::access::refresh;
use crate::api::{BackupRecord, Refused, RestoreProgress};
use crate::membership::JOIN_IDENTITY;
use crate::operations::access::enable_by;
use crate::task::{Catch, Context, Step, refused};
use crate::units::millis;

pub(super) fn read(cx: &mut Context<'_>) -> Step<Arc<Vec<SavedAccess>>> {
    cx.scope(|cx| Ok(Arc::new(refresh(cx)?.state.saved())))
}

/// Restores the leading records that hold access state, and returns their number.
pub(super) fn restore(
    cx: &mut Context<'_>,
    progress: &mut RestoreProgress,
    records: &[BackupRecord],
) -> Step<usize> {
    let parts = records.iter().map_while(|record| match record {
        BackupRecord::Access(part) => Some(part),
        _ => None,
    });
    let parts: Vec<&SavedAccess> = parts.collect();
    restore_parts(cx, progress, &parts)?;
    if parts.contains(&&SavedAccess::Enabled) {
        enable(cx, progress)?;
    }
    Ok(parts.len())
}

fn restore_parts(cx: &mut Context<'_>, progress: &mut RestoreProgress, parts: &[&SavedAccess]) -> Step<()> {
    let errors = cx.each(parts, |cx, &part| {
        if *part == SavedAccess::Enabled || is_for_joining(part) {
            return Ok(None);
        }
        let executed =
            cx.execute_in_catalog::<AccessAnswer>(|| AccessCommand::Restore(part.clone()).body())?;
        let (_, answer) = executed.map_err(|failure| refused(&failure))?;
        Ok(answer.err().map(|error| error.to_string()))
    })?;
    let state = refresh(cx)?.state;
    for (part, error) in parts.iter().zip(errors.iter()) {
        if let Some(notice) = difference(part, error.as_deref(), &state) {
            if is_for_joining(part) {
                progress.notices.inform(&notice);
            } else {
                progress.notices.add(&notice);
            }
        }
        if state.is_enabled() && has_admitted(part, &state) {
            progress.notices.inform(ADMITTED);
        }
        if let SavedAccess::Identity { name, identity, .. } = part
            && let Some(known) = state.identities().get(name)
            && (known.is_admin != identity.is_admin || known.rights != identity.rights)
        {
            progress.namesakes.insert(name.clone(), ());
        }
    }
    Ok(())
}

/// Turns checking on, as in the backup.
fn enable(cx: &mut Context<'_>, progress: &mut RestoreProgress) -> Step<()> {
    if refresh(cx)?.state.is_enabled() {
        return Ok(());
    }
    match enable_by(cx, &AccessCommand::Restore(SavedAccess::Enabled)).catch()? {
        Ok(_) => progress.enables_access = true,
        Err(Refused::Invalid(fault)) => {
            let why = format!(
                "cannot turn access control on, so anybody could read the restored topics ({}); run `chronon auth enable`, and \
                 then the restore again",
                fault.why
            );
            return Err(Refused::Unavailable(why).into());
        }
        Err(error) => return Err(error.into()),
    }
    let state = refresh(cx)?.state;
    let now_ms = cx.wall_ms()?;
    let has_administrator = state.tokens().values().any(|token| {
        let is_admin = state.identities().get(&token.identity).is_some_and(|identity| identity.is_admin);
        is_admin && token.expires.is_none_or(|at| millis(at) > now_ms)
    });
    progress.notices.inform(if has_administrator { ENABLED } else { LOCKED });
    Ok(())
}

/// A join token was given out to add machines to the old cluster, and must not administer the new one.
fn is_for_joining(part: &SavedAccess) -> bool {
    matches!(part, SavedAccess::Identity { name, identity, .. } if name == JOIN_IDENTITY && identity.is_admin)
}

/// Returns true if the cluster accepts a credential of this part, whichever attempt has added it.
fn has_admitted(part: &SavedAccess, state: &AccessState) -> bool {
    match part {
        SavedAccess::Enabled => false,
        SavedAccess::Issuer(issuer, _) => {
            state.jwt_issuer().is_some_and(|known| known.issuer == issuer.issuer)
        }
        SavedAccess::Identity { tokens, .. } => tokens.iter().any(|token| state.token(&token.hash).is_some()),
    }
}

/// Describes what the state lacks of a part. `error` is the catalog's reason to refuse that part.
fn difference(part: &SavedAccess, error: Option<&str>, state: &AccessState) -> Option<String> {
    match (part, error) {
        (SavedAccess::Enabled, _) => None,
        (SavedAccess::Issuer(..), Some(error)) => Some(format!("the issuer of JWTs is left out: {error}")),
        (SavedAccess::Issuer(issuer, url), None) => {
            // Keys from a URL may have rotated already.
            let is_same = state.jwt_keys_url() == url.as_deref()
                && state.jwt_issuer().is_some_and(|known| {
                    known.issuer == issuer.issuer
                        && known.audience == issuer.audience
                        && (url.is_some() || known.keys == issuer.keys)
                });
            (!is_same)
                .then(|| "this cluster keeps its own issuer of JWTs, also for restored identities".to_owned())
        }
        (SavedAccess::Identity { name, .. }, Some(error)) => {
            Some(format!("identity {name} is left out: {error}"))
        }
        (SavedAccess::Identity { name, identity, allotment, tokens }, None) => {
            let missing = tokens.iter().filter(|token| state.token(&token.hash).is_none());
            let ids: Vec<String> = missing.map(|token| TokenId::of(&token.hash).to_string()).collect();
            let is_same =
                state.identities().get(name) == Some(identity) && state.allotment(name) == *allotment;
            let cause = match (is_same, ids.is_empty()) {
                _ if is_for_joining(part) => {
                    return (!ids.is_empty())
                        .then(|| "the old cluster's join tokens are left out".to_owned());
                }
                (true, true) => return None,
                (false, true) => return Some(format!("identity {name} keeps its settings in this cluster")),
                (false, false) => "it has other settings in this cluster",
                (true, false) => "this cluster has revoked them or is at a limit",
            };
            Some(format!("tokens of identity {name} are left out, because {cause}: {}", ids.join(", ")))
        }
    }
}

const ENABLED: &str = "access control is now on, as in the backup; use the old cluster's tokens";
const LOCKED: &str = "access control is now on, as in the backup, and no administrator has a valid token; \
    `chronon auth recover` creates one";
const ADMITTED: &str = "this cluster now accepts the old cluster's tokens or JWTs, which may include those of its \
    administrators; review them with `chronon token list` and `chronon auth status`";
