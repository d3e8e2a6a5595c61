//! `chronon tls`: certificates for a cluster.

use crate::output::Answer;

/// Make the certificates of a cluster.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TlsVerb {}

pub(crate) fn run(verb: &TlsVerb) -> anyhow::Result<Answer> {
    match *verb {}
}
