use std::ffi::OsString;

use chronon_core::types::{Nanos, Prng};

use super::flags::{self, Kind, Treatment};
use super::listen_address;
use super::plan::{PARTITIONS_MAX, Plan, plan};
use super::syntax::{Parsed, flag_of, integer, parse};
use crate::serve::builtin;
use crate::serve::chronosdb_layout::open_or_format;

fn planned(line: &str, variables: &[(&str, &str)]) -> Result<Plan, String> {
    let variables = variables.iter().map(|(name, value)| (OsString::from(name), OsString::from(value)));
    match parse(line.split_whitespace().map(OsString::from), variables)? {
        Parsed::Values(values) => plan(values),
        Parsed::Help => Err("help".to_owned()),
    }
}

fn with(flags: &str) -> Result<Plan, String> {
    planned(&format!("-dev -node-id=n {flags}"), &[])
}

#[test]
fn every_spelling_of_a_flag_gives_the_same_setting() {
    for flags in
        ["-data-dir=a=b", "-data-dir a=b", "--data-dir=a=b", "--data-dir a=b --", "-data-dir=x -data-dir=a=b"]
    {
        let plan = with(flags).unwrap();
        assert_eq!((plan.settings["data_dir"].text.as_str(), plan.warnings.len()), ("a=b", 0), "{flags}");
    }
    let numbers = ["16", "+16", "0x10", "020", "0o20", "0b1_0000", "-3", "0", "1.5", ""].map(integer);
    assert_eq!(numbers[..6], [Some(16); 6]);
    assert_eq!(numbers[6..], [Some(-3), Some(0), None, None]);
}

#[test]
fn chronons_own_command_lines_are_left_alone() {
    for first in
        ["serve", "cluster", "-o", "-ojson", "--output=json", "-h", "--help", "-V", "--version", "--", ""]
    {
        assert!(flag_of(first).is_none(), "{first}");
    }
}

#[test]
fn no_flag_is_ignored_silently() {
    let unchanged = format!("{:?}", with("").unwrap());
    for flag in flags::all().filter(|flag| flag.name != "dev") {
        let value = match flag.kind {
            Kind::Switch => "true",
            Kind::Integer => "3",
            Kind::Decimal => "0.5",
            Kind::Duration => "1m30.5s",
            Kind::Text => "hunter2",
        };
        let name = format!("-{}", flag.name);
        match (flag.treatment, with(&format!("{name}={value}"))) {
            (Treatment::NoEffect(_), Ok(Plan { warnings, .. })) => {
                assert!(
                    matches!(&warnings[..], [only] if only.starts_with(&name) && !only.contains("hunter2"))
                );
            }
            (Treatment::Refused(_) | Treatment::Honoured(_), Err(why)) => {
                assert!(why.starts_with(&name), "{why}")
            }
            (Treatment::Honoured(_), Ok(plan)) => assert_ne!(format!("{plan:?}"), unchanged, "{name}"),
            other => panic!("{name}: {other:?}"),
        }
        assert!(
            include_str!("../../../docs/clients/from-chronosdb.md").contains(&format!("`{name}`")),
            "{name} is undocumented"
        );
    }
}

#[test]
fn protections_that_are_off_start_a_node() {
    let off = "-auth-enabled=false -cluster=0 -cluster-seeds= -replication-factor=1 -min-insync-replicas=0";
    assert_eq!(with(off).unwrap().warnings, Vec::<String>::new());
    let warnings = planned("-node-id=n", &[]).unwrap().warnings;
    assert!(warnings[0].contains("without -dev"), "{warnings:?}");
}

#[test]
fn tls_and_limits_are_honoured() {
    let plan = with(
        "-tls-enabled -tls-cert-file=c -tls-key-file=k -tls-client-auth -tls-ca-file=a -dedup-ttl=2 \
         -retention-max-age-hours=0 -retention-max-size-gb=3 -partition-count=64",
    )
    .unwrap();
    let files =
        ["grpc_certificate", "grpc_key", "grpc_client_ca"].map(|key| plan.settings[key].text.as_str());
    assert_eq!(files, ["c", "k", "a"]);
    assert_eq!(plan.topics.dedup_window, Nanos::from_secs(7200));
    assert_eq!((plan.topics.retain_age, plan.topics.retain_bytes), (None, Some(3 << 30)));
    assert_eq!((plan.partitions, plan.warnings.len()), (Some(56), 1));
}

#[test]
fn a_flag_wins_over_its_variable_but_cannot_turn_off_a_protection() {
    let variables =
        [("CRONOS_NODE_ID", "n"), ("CRONOS_DATA_DIR", "v"), ("CRONOS_HTTP_ADDR", ":1"), ("CRONOS_DEV", "")];
    let plan = planned("-dev -data-dir=f", &variables).unwrap();
    assert_eq!((&*plan.settings["data_dir"].text, &*plan.settings["http"].text), ("f", ":1"));
    assert_eq!(plan.warnings, ["variable CRONOS_DATA_DIR has no effect: -data-dir overrides it"]);
    for (flag, variable) in [
        ("-cluster", ("CRONOS_CLUSTER", "false")),
        ("-encryption-enabled=false", ("CRONOS_ENCRYPTION_ENABLED", "1")),
        ("", ("CRONOS_AUTH_ENABLED", "true")),
        ("", ("CRONOS_MIN_IN_SYNC_REPLICAS", "2")),
        ("", ("CRONOS_REGIONS", "eu=a:1")),
    ] {
        let why = planned(&format!("-node-id=n {flag}"), &[variable]).unwrap_err();
        assert!(why.contains("is refused"), "{why}");
    }
    let plan = planned("-dev -node-id=n", &[("CRONOS_CDC_WEBHOOK_URL", "x")]).unwrap();
    assert!(plan.warnings[0].contains("endpoint set"));
}

#[test]
fn mistakes_are_named() {
    for (flags, cause) in [
        ("-colour=red", "no flag \"colour\""),
        ("-tls-enabled true", "unexpected argument \"true\""),
        ("-raft-dir -tls-enabled", "-raft-dir needs a value"),
        ("-data-dir", "-data-dir needs a value"),
        ("-cluster=maybe", "true or false"),
        ("-tick-ms=fast", "a whole number"),
        ("-ack-timeout=30", "a duration"),
        ("-partition-count=0", "it takes 1 to"),
        ("-node-id=", "need -node-id"),
    ] {
        let why = with(flags).unwrap_err();
        assert!(why.contains(cause), "{flags}: {why}");
    }
}

#[test]
fn no_command_line_with_an_unmet_protection_starts_a_node() {
    let words: Vec<&str> =
        "-raft-dir -data-dir -tick-ms --dev -- - = x -7 0xö -tls-ca-file=".split(' ').collect();
    let mut random = Prng::from_key([9; 32]);
    let mut noise = || {
        let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
        (0..below(4)).map(|_| words[below(words.len())]).collect::<Vec<_>>().join(" ")
    };
    for protection in ["-auth-enabled", "--cluster", "-tls-enabled", "-replication-factor 3"].repeat(500) {
        let flags = format!("{} {protection} {}", noise(), noise());
        assert!(with(&flags).is_err(), "{flags}");
    }
}

#[test]
fn an_address_may_lack_its_host() {
    let any = listen_address(":9000").unwrap();
    assert!(any.ip().is_unspecified() && any.port() == 9000);
    assert_eq!(listen_address("[::1]:7").unwrap().to_string(), "[::1]:7");
    assert!(listen_address("9000").is_err() && listen_address(":70000").is_err());
}

#[test]
fn the_most_partitions_fit_into_a_directory_and_chronosdbs_files_are_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let identity =
        open_or_format(&folder.path().join("new"), builtin("").groups, Some(PARTITIONS_MAX), None).unwrap();
    assert_eq!(identity.groups.iter().filter(|init| init.kind == "events").count(), 56);
    std::fs::create_dir_all(folder.path().join("old/partitions")).unwrap();
    let why =
        open_or_format(&folder.path().join("old"), builtin("").groups, None, None).unwrap_err().to_string();
    assert!(why.contains("ChronosDB's files"), "{why}");
}
