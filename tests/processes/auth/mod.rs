//! Identities, rights, quotas and the audit trail.

mod cluster;
mod credentials;
mod every_rpc;
mod node;
mod quotas;
mod requests_port;
mod rows;
mod tenants;
