//! Tests of the fields that are read from certificates.

use chronon_core::types::NodeId;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::{Identity, describe, identity, names};

fn certificate(common_name: Option<&str>, hosts: &[&str], uris: &[&str]) -> CertificateDer<'static> {
    let mut params = CertificateParams::new(Vec::from_iter(hosts.iter().map(ToString::to_string))).unwrap();
    params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "example");
    common_name.into_iter().for_each(|name| params.distinguished_name.push(DnType::CommonName, name));
    params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
}

#[test]
fn only_one_well_formed_uri_gives_a_role() {
    let admin = Identity::Admin("ada@example.com".to_owned());
    let client = Identity::Client("shop".to_owned());
    for holder in [Identity::Node(NodeId::new(3)), admin, client] {
        assert_eq!(
            identity(&certificate(Some("other"), &[], &["spiffe://x/y", &holder.uri()])),
            Some(holder)
        );
    }
    for uris in [
        &["chronon://node/1", "chronon://node/2"][..],
        &["chronon://node/0"],
        &["chronon://node/+1"],
        &["chronon://node/1/2"],
        &["chronon://admin/"],
        &["chronon://root/ada"],
    ] {
        assert_eq!(identity(&certificate(Some("other"), &[], uris)), None, "{uris:?}");
    }
}

#[test]
fn a_certificate_without_the_uri_is_a_clients() {
    let client = |name: &str| Some(Identity::Client(name.to_owned()));
    assert_eq!(
        identity(&certificate(Some("chronon://node/1"), &["a.example"], &[])),
        client("chronon://node/1")
    );
    assert_eq!(identity(&certificate(None, &["a.example"], &[])), client("a.example"));
    assert_eq!(identity(&certificate(Some("a\x1b[2J"), &[], &[])), None);
    assert_eq!(identity(&certificate(None, &[], &[])), None);
}

#[test]
fn hosts_are_read_from_a_whole_certificate_and_none_from_a_cut_one() {
    let whole = certificate(Some("x"), &["10.0.0.1", "a.example", "fd00::1"], &["chronon://node/1"]);
    assert_eq!(describe(&whole).unwrap().hosts, ["a.example", "10.0.0.1", "fd00::1"]);
    for length in 0..whole.len() {
        assert_eq!((identity(&whole[..length]), names::ip_addresses(&whole[..length])), (None, Vec::new()));
    }
}

#[test]
fn a_common_name_may_have_any_string_type_but_no_wrong_length() {
    let original = certificate(Some("billing"), &["a.example"], &[]).to_vec();
    // The issuer has the same name, and comes first.
    let start = original.windows(7).rposition(|bytes| bytes == b"billing").unwrap();
    let with_header =
        |header: [u8; 2]| identity(&[&original[..start - 2], &header[..], &original[start..]].concat());
    for tag in [0x0c, 0x13, 0x14, 0x16, 0x1c] {
        assert_eq!(with_header([tag, 7]), Some(Identity::Client("billing".to_owned())), "{tag}");
    }
    for length in 8..=u8::MAX {
        assert_eq!(with_header([0x0c, length]), None, "{length}");
    }
}

#[test]
fn a_bundle_keeps_every_certificate_however_its_files_were_joined() {
    let one = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
    let indented = format!("  {}\n", one.replace('\n', "\r\n  "));
    for bundle in [one.repeat(2), format!("\u{feff}{one}").repeat(2), indented.repeat(2)] {
        let tidy = super::tidy(bundle.as_bytes());
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&tidy).collect();
        assert_eq!(found.unwrap().len(), 2, "{bundle:?}");
    }
}
