//! Former names of scenario keys. Files may use either spelling; saved files use the current one.
//!
//! Results and traces still call a fault kind by its former name, because scripts parse them.

/// Each former name with its current name.
pub(super) const RENAMED: &[(&str, &str)] = &[
    ("rot", "corruption"),
    ("rot_manifest", "manifest_corruption"),
    ("rot_snapshot", "snapshot_corruption"),
    ("rot_archive", "archive_corruption"),
    ("put_back", "disk_rollback"),
    ("echo", "message_replay"),
    ("outlive", "force_remove"),
    ("disk_patience", "disk_timeout"),
    ("hurried_within", "large_segments_within"),
    ("calm_after", "normal_segments_after"),
    ("rotted_min", "corruptions_min"),
];

/// Returns the current name of a key, or the key itself if it is not a former name.
pub(crate) fn current_name(key: &str) -> &str {
    RENAMED.iter().find(|(former, _)| *former == key).map_or(key, |(_, current)| current)
}

/// Returns the former name of a key, or the key itself if it was never renamed.
pub(crate) fn former_name(key: &str) -> &str {
    RENAMED.iter().find(|(_, current)| *current == key).map_or(key, |(former, _)| former)
}

#[cfg(test)]
mod tests {
    use chronon_db::builtin::KINDS;

    use super::RENAMED;
    use crate::scenario::{Scenario, keys};

    /// Sets every renamed key to a value other than its default.
    const CURRENT: &str = r#"
name = "a"
length = "9s"
[cluster]
nodes = 2
disk_timeout = "3s"
large_segments_within = "1s"
normal_segments_after = "2s"
[[fault]]
corruption = { at = "1s", node = 1, how = "bit", nth = 1 }
[[fault]]
manifest_corruption = { at = "2s", node = 1, how = "bit", copy = 1 }
[[fault]]
snapshot_corruption = { at = "3s", node = 1, how = "bit", nth = 1 }
[[fault]]
archive_corruption = { at = "4s", node = 1, how = "bit", nth = 1 }
[[fault]]
disk_rollback = { at = "5s", node = 1, for = "1s", down = "1s" }
[[fault]]
message_replay = { at = "6s", for = "1s", from = [1] }
[[change]]
force_remove = { at = "7s", node = 1 }
[expect]
corruptions_min = 2
"#;

    fn parse(text: &str) -> Scenario {
        Scenario::parse(text, &KINDS).unwrap_or_else(|error| panic!("{}", error.show("a.toml", text)))
    }

    #[test]
    fn both_spellings_load_alike_and_are_saved_with_the_current_one() {
        let expected = parse(CURRENT);
        for (former, current) in RENAMED {
            let former = format!("\n{former} = ");
            let current = format!("\n{current} = ");
            assert!(CURRENT.contains(&current), "{current}");
            let read = parse(&CURRENT.replace(&current, &former));
            assert_eq!((&read.config, &read.expect), (&expected.config, &expected.expect), "{former}");
            let saved = read.saved_text() + &read.expectations();
            assert!(saved.contains(&current) && !saved.contains(&former), "{saved}");
        }
    }

    #[test]
    fn a_key_in_both_spellings_is_refused() {
        let text = CURRENT.replace("nodes = 2", "nodes = 2\ndisk_patience = \"4s\"");
        let error = Scenario::parse(&text, &KINDS).expect_err("two values").show("a.toml", &text);
        assert!(error.contains("are the same key"), "{error}");
    }

    #[test]
    fn the_list_of_keys_has_the_current_name_and_mentions_the_former_one() {
        let listed: Vec<_> = keys(&KINDS).tables().into_iter().flat_map(|table| table.keys).collect();
        for (former, current) in RENAMED {
            assert!(listed.iter().all(|key| key.key != *former), "{former}");
            let key = listed.iter().find(|key| key.key == *current).expect(current);
            assert!(key.meaning.ends_with(&format!("(alias: {former})")), "{}", key.meaning);
        }
    }
}
