//! The heartbeats of Kafka's members that this broker has answered without a command.
//!
//! The coordinator learns of the last one while a third of the recorded session is left. So a session ends when it would have if
//! each heartbeat were a command. If the broker stops, its members have at least half a session to reach another.

use std::time::Duration;

use chronon_core::collections::PersistentMap;

/// By group and member id.
#[derive(Clone, Debug, Default)]
pub(crate) struct Heartbeats(PersistentMap<(String, String), Session>);

#[derive(Clone, Copy, Debug)]
struct Session {
    /// The last heartbeat that the coordinator knows.
    recorded_at: Duration,
    heard_at: Duration,
    timeout: Duration,
}

impl Heartbeats {
    /// Notes a heartbeat. Returns false if the coordinator must record it now.
    pub(crate) fn defer(&mut self, member: &(String, String), timeout: Duration, now: Duration) -> bool {
        let session = self
            .0
            .get_mut(member)
            .filter(|session| timeout >= TIMEOUT_MIN && now < session.recorded_at + timeout / 2);
        session.map(|session| *session = Session { heard_at: now, timeout, ..*session }).is_some()
    }

    /// Notes that the coordinator has recorded a heartbeat of this time or a later one.
    pub(crate) fn recorded(&mut self, member: &(String, String), timeout: Duration, at: Duration) {
        let heard_at = self.0.get(member).map_or(at, |session| session.heard_at.max(at));
        self.0.insert(member.clone(), Session { recorded_at: at, heard_at, timeout });
    }

    /// Returns the members whose last heartbeats must be recorded, each with that time and its timeout. Forgets ended sessions.
    pub(crate) fn due(&mut self, now: Duration) -> Vec<((String, String), Duration, Duration)> {
        let mut due = Vec::new();
        for (member, session) in self.0.clone().iter() {
            if now >= session.heard_at + session.timeout {
                self.0.remove(member);
            } else if session.heard_at > session.recorded_at
                && now >= session.recorded_at + session.timeout * 2 / 3
            {
                due.push((member.clone(), session.heard_at, session.timeout));
            }
        }
        due
    }
}

/// A third of a shorter session leaves too little time for the controller and its command.
const TIMEOUT_MIN: Duration = Duration::from_secs(6);
