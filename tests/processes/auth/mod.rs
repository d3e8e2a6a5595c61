//! Identities, rights, quotas and the audit trail.
