//! The calls that a run turns off, and those that it favours.

use super::table::{KINDS, Kind};
use crate::config::GeneratorSetup;
use crate::random::{Purpose, Randomness};

/// Returns the calls of a run. A mix turns off some whole families and some single calls, so that the rest go deep.
pub(crate) fn kinds_of(setup: &GeneratorSetup) -> Vec<&'static Kind> {
    let randomness = Randomness::new(setup.mix.into(), 0);
    let is_off = |name: &str| {
        randomness.draw(Purpose::Config, crc32c::crc32c(name.as_bytes()).into(), &[]).below(4) == 0
    };
    let is_drawn = |kind: &&Kind| {
        setup.mix == 0
            || ALWAYS_ON.contains(&kind.name)
            || kind.name == "SetGroupLimits"
            || ["Subscribe", "Fetch"].contains(&kind.name) && setup.habits
            || setup.favours.iter().any(|name| name == kind.name)
            || theme_of(setup).contains(&kind.name)
            || !is_off(kind.family) && !is_off(kind.name)
    };
    let is_offered = |kind: &&Kind| setup.jobs || !["jobs", "webhooks"].contains(&kind.family);
    KINDS.iter().filter(is_offered).filter(is_drawn).collect()
}

pub(super) fn theme_of(setup: &GeneratorSetup) -> &'static [&'static str] {
    let mix = setup.mix as usize;
    match JOB_THEMES.get(mix / THEMES.len() % THEMES.len()) {
        Some(theme) if setup.jobs && mix > 0 => theme,
        _ => THEMES[mix % THEMES.len()],
    }
}

/// Without these, the other calls would have nothing to work on. A restore needs all of the last three.
const ALWAYS_ON: [&str; 7] =
    ["CreateTopic", "Publish", "Claim", "Settle", "Backup", "DeleteTopic", "Restore"];
/// Calls that need each other to get far. The first theme is that of the mix 0.
const THEMES: [&[&str]; 9] = [
    &[],
    &[
        "SetSchedule",
        "UpdateSchedule",
        "UpdateSchedule",
        "PauseSchedule",
        "GetSchedule",
        "TriggerSchedule",
        "Backfill",
        "DeleteSchedule",
    ],
    &[
        "SetEndpoint",
        "SetEndpoint",
        "PublishBatch",
        "PublishBatch",
        "ScheduleWebhook",
        "PauseGroup",
        "RemoveEndpoint",
    ],
    &["Publish", "ReplaceEvent", "ReplaceEvent", "RescheduleEvents", "CancelEvents", "InspectEvent"],
    &[
        "SplitTopic",
        "PublishBatch",
        "PublishBatch",
        "Claim",
        "Subscribe",
        "SetCredits",
        "StopSubscription",
        "DeleteTopic",
        "Fetch",
    ],
    &["PublishBatch", "PublishBatch", "AlterTopic", "SetSchedule", "Backup"],
    &[
        "PublishBatch",
        "Claim",
        "Claim",
        "SeekGroup",
        "ResolveDead",
        "RedriveMatching",
        "ListEvents",
        "BeginTransaction",
    ],
    &[
        "ConfigureLog",
        "Produce",
        "Produce",
        "Fetch",
        "ListOffset",
        "InitProducer",
        "Claim",
        "TruncateLog",
        "DeleteTopic",
    ],
    &[
        "EnableAccess",
        "CreateToken",
        "SetIdentity",
        "SetJwtIssuer",
        "SetScramKeys",
        "WatchCredential",
        "Replay",
        "ListDue",
    ],
];
/// Four in nine runs with jobs have one of these themes instead.
const JOB_THEMES: [&[&str]; 4] = [
    &["PublishBatch", "PublishBatch", "SetGroupLimits", "Claim", "Claim", "Subscribe", "SplitTopic"],
    &["PublishBatch", "Claim", "CancelUnfinished", "CancelMatching", "AwaitOutcome", "SearchEvents"],
    &["Publish", "Claim", "Claim", "BeginTransaction", "Stage", "EndTransaction", "SetGroupLimits"],
    &[
        "SetFilteredEndpoint",
        "PublishBatch",
        "PublishBatch",
        "SendWebhook",
        "SetGroupLimits",
        "CancelUnfinished",
    ],
];
