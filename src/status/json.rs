//! Serializes status reports. Fields that have a standard name appear under both names.

use serde::ser::{Serialize, SerializeStruct, Serializer};

use super::{GroupReport, StatusReport};

/// Implements `Serialize` with one key per field, and a second key for each `field as "alias"`. The
/// struct is destructured, so an omitted field does not compile.
macro_rules! serialize_with_aliases {
    ($report:ident { $($field:ident $(as $alias:literal)?,)* }) => {
        impl Serialize for $report {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let Self { $($field),* } = self;
                let keys = [$(stringify!($field), $($alias,)?)*];
                let mut out = serializer.serialize_struct(stringify!($report), keys.len())?;
                $(
                    out.serialize_field(stringify!($field), $field)?;
                    $(out.serialize_field($alias, $field)?;)?
                )*
                out.end()
            }
        }
    };
}

serialize_with_aliases!(StatusReport {
    cluster,
    node,
    phase,
    incarnation,
    ready,
    full,
    clock_leaps,
    amnesia as "disk_rollback",
    groups,
    waiting,
    left_behind,
    peers,
    endpoints,
});

serialize_with_aliases!(GroupReport {
    group,
    role,
    primary,
    epoch,
    members,
    view,
    log_view,
    commit,
    head,
    applied,
    saved,
    archived,
    overlong as "archive_excess",
    keeps_too_much as "journal_limit_reached",
    differs_at,
    lacks_clock as "no_clock_quorum",
    is_outvoted,
    ahead_ms,
    schema,
    side_effects,
    oldest_side_effect,
    dead,
    missing,
    archive_rot,
    halted,
    digest,
});

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{GroupReport, OverlongReport, StatusReport};

    #[test]
    fn renamed_keys_appear_under_both_names() {
        let overlong = Some(OverlongReport { below: 9, chunks: 2 });
        let groups = vec![
            GroupReport { overlong, keeps_too_much: true, ..GroupReport::default() },
            GroupReport { lacks_clock: true, ..GroupReport::default() },
        ];
        let report = StatusReport { amnesia: Some("wiped".to_owned()), groups, ..StatusReport::default() };
        let json = serde_json::to_value(report).unwrap();
        for (object, keys, value) in [
            (&json, ["amnesia", "disk_rollback"], json!("wiped")),
            (&json["groups"][0], ["overlong", "archive_excess"], json!({"below": 9, "chunks": 2})),
            (&json["groups"][1], ["overlong", "archive_excess"], json!(null)),
            (&json["groups"][0], ["keeps_too_much", "journal_limit_reached"], json!(true)),
            (&json["groups"][1], ["keeps_too_much", "journal_limit_reached"], json!(false)),
            (&json["groups"][0], ["lacks_clock", "no_clock_quorum"], json!(false)),
            (&json["groups"][1], ["lacks_clock", "no_clock_quorum"], json!(true)),
        ] {
            for key in keys {
                assert_eq!(object.get(key), Some(&value), "{key}");
            }
        }
    }
}
