//! The gRPC messages and services, generated from `proto/`.

/// Package `cronos_db`.
pub mod cronos_db {
    tonic::include_proto!("cronos_db");
    /// Package `cronos_db.ext`.
    pub mod ext {
        /// Package `cronos_db.ext.v1`.
        pub mod v1 {
            tonic::include_proto!("cronos_db.ext.v1");
        }
    }
}
pub use cronos_db::ext::v1 as ext;

/// Package `chronik.raft`, which has a port of its own.
pub mod raft {
    tonic::include_proto!("chronik.raft");

    /// The encoded file descriptors of this package.
    pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/raft_rpc.bin"));
}

/// The encoded file descriptors of both `cronos_db` packages, for reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/cronos_db.bin"));

/// The start of every API token, which lets secret scanners find one.
pub const TOKEN_PREFIX: &str = "chronon_";
/// The number of hexadecimal digits after [`TOKEN_PREFIX`].
pub const TOKEN_DIGITS: usize = 64;
/// The response header that lists the partitions that a reply leaves out, because they are down.
pub const UNAVAILABLE_PARTITIONS: &str = "chronon-unavailable-partitions";
/// The request header that asks for such a reply with `true`. With `false`, even a call about one event needs all.
pub const ALLOW_PARTIAL: &str = "chronon-allow-partial";

impl From<ext::backup_record::What> for ext::BackupRecord {
    fn from(what: ext::backup_record::What) -> Self {
        Self { what: Some(what) }
    }
}
