//! Lets a backup, a restore or a redrive outlive the JWT with which it began.
//!
//! These jobs cannot resume, and an open call cannot change its header. The caller therefore shows each
//! next JWT to the same node, by asking for its own identity before the last JWT expires. Only the expiry
//! of a running job moves: an expired JWT begins nothing, and all other checks still apply.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Timestamp;

use crate::api::{Claims, Credential};

/// The time that each subject has covered with valid JWTs without a gap.
#[derive(Clone, Default)]
pub(super) struct Successors(SortedMap<String, Range<Timestamp>>);

impl Successors {
    /// Records a JWT that has just passed the check.
    pub(super) fn note(&mut self, now: Timestamp, claims: &Claims) {
        self.0.retain(|_, covered| now < covered.end);
        let covered = self.0.entry(claims.subject.clone()).or_insert(now..now);
        covered.end = covered.end.max(claims.expires);
    }

    /// Returns the credential by which a running job is judged.
    pub(super) fn extend<'a>(&self, credential: &'a Credential) -> Cow<'a, Credential> {
        if let Credential::Jwt(claims) = credential
            && let Some(covered) = self.0.get(&claims.subject)
            && covered.contains(&claims.expires)
        {
            return Cow::Owned(Credential::Jwt(Arc::new(Claims {
                expires: covered.end,
                ..Claims::clone(claims)
            })));
        }
        Cow::Borrowed(credential)
    }
}

#[cfg(test)]
mod tests {
    use chronon_db::catalog::access::{JwtAlgorithm, JwtKey};

    use super::{Arc, Claims, Credential, Successors, Timestamp};

    fn claims(subject: &str, expires: u64) -> Claims {
        Claims {
            subject: subject.to_owned(),
            issuer: String::new(),
            audience: String::new(),
            key: JwtKey { id: String::new(), algorithm: JwtAlgorithm::EdDsa([0; 32]) },
            not_before: Timestamp::from_nanos(0),
            expires: Timestamp::from_nanos(expires),
        }
    }

    #[test]
    fn only_an_unbroken_chain_of_the_same_subject_moves_an_expiry() {
        let jwt = |expires| Credential::Jwt(Arc::new(claims("ada", expires)));
        let mut successors = Successors::default();
        for (now, subject, expires, expected) in
            [(5, "bob", 99, 10), (9, "ada", 20, 20), (19, "ada", 30, 30), (31, "ada", 40, 10)]
        {
            successors.note(Timestamp::from_nanos(now), &claims(subject, expires));
            assert_eq!(*successors.extend(&jwt(10)), jwt(expected));
        }
    }
}
