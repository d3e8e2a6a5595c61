//! The serving state of a broker. While the node cannot serve clients, new calls are rejected and
//! long-lived streams end, so that clients move to another node.
//!
//! A node that is cut off learns of no grants, so its streams would stay silent. It sends no leave command for
//! their consumers, which could arrive after they have attached elsewhere. It keeps posting webhooks, because no
//! other node would post for the groups that it still leads.

use std::time::Duration;

use chronon_status::CutOff;

/// The serving state of a broker.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub enum ServingState {
    #[default]
    Open,
    /// The node cannot reach a majority or a primary.
    CutOff(CutOff),
    /// The node is not a cluster member, so it receives no updates.
    Outside,
    /// The process is shutting down.
    ShuttingDown,
}

/// The class of a call, which determines the states in which it is accepted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CallClass {
    /// An operator's access to this node, which is accepted in every state.
    Node,
    /// An operator's call about the cluster itself.
    Cluster,
    /// A long-lived stream of a publisher or consumer.
    Stream,
    Other,
}

/// Derives the serving state from the node's status.
#[derive(Clone, Debug, Default)]
pub(crate) struct Drain {
    state: ServingState,
    /// The time since which every status has shown the node as cut off.
    cut_off_since: Option<Duration>,
}

impl ServingState {
    /// Returns the reason why clients should move to another node, unless the broker is open.
    pub fn reason(&self) -> Option<String> {
        let what = match self {
            Self::Open => return None,
            Self::CutOff(why) => format!("is cut off: {why}"),
            Self::Outside => "is not a member of the cluster".to_owned(),
            Self::ShuttingDown => "is shutting down".to_owned(),
        };
        Some(format!("this node {what}; retry on another node"))
    }

    /// Returns the reason for rejecting a call, or `None` to accept it.
    pub fn rejection(&self, class: CallClass) -> Option<String> {
        let may_try = match self {
            _ if class == CallClass::Node => true,
            // The node can still report its status.
            Self::CutOff(CutOff::FromMajority(_)) => class == CallClass::Cluster,
            // Most groups still have a reachable primary. Streams would end at once with work half
            // done, so reject only those.
            Self::CutOff(CutOff::FromLeader(_)) => class != CallClass::Stream,
            Self::Open => true,
            Self::Outside | Self::ShuttingDown => false,
        };
        if may_try { None } else { self.reason() }
    }
}

impl Drain {
    pub(crate) fn state(&self) -> &ServingState {
        &self.state
    }

    /// Takes a status into account. A node counts as cut off only after `grace`. Returns true if the
    /// state has changed.
    pub(crate) fn observe(
        &mut self,
        now: Duration,
        is_outside: bool,
        cut_off: Option<CutOff>,
        grace: Duration,
    ) -> bool {
        self.cut_off_since = cut_off.as_ref().map(|_| self.cut_off_since.unwrap_or(now));
        let has_lasted = self.cut_off_since.is_some_and(|since| now >= since + grace);
        self.enter(match cut_off {
            _ if self.state == ServingState::ShuttingDown => ServingState::ShuttingDown,
            _ if is_outside => ServingState::Outside,
            Some(why) if has_lasted => ServingState::CutOff(why),
            Some(_) | None => ServingState::Open,
        })
    }

    /// Starts the shutdown, which is final. Returns true if the state has changed.
    pub(crate) fn shut_down(&mut self) -> bool {
        self.enter(ServingState::ShuttingDown)
    }

    fn enter(&mut self, state: ServingState) -> bool {
        let has_changed = self.state != state;
        self.state = state;
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronon_status::CutOff;

    use super::{CallClass, Drain, ServingState};

    #[test]
    fn streams_end_without_a_leader_and_calls_end_without_a_majority() {
        let accepted = |state: ServingState| {
            [CallClass::Cluster, CallClass::Other, CallClass::Stream]
                .map(|class| state.rejection(class).is_none())
        };
        assert_eq!(accepted(ServingState::Open), [true, true, true]);
        assert_eq!(accepted(ServingState::CutOff(CutOff::FromLeader("x".into()))), [true, true, false]);
        assert_eq!(accepted(ServingState::CutOff(CutOff::FromMajority("x".into()))), [true, false, false]);
        assert_eq!(accepted(ServingState::Outside), [false; 3]);
    }

    #[test]
    fn a_node_is_cut_off_only_after_the_grace_period_and_a_shutdown_is_final() {
        let mut drain = Drain::default();
        let at = Duration::from_secs;
        let cut_off = || Some(CutOff::FromMajority("x".into()));
        assert!(!drain.observe(at(10), false, cut_off(), at(3)));
        assert!(!drain.observe(at(12), false, None, at(3)));
        assert!(!drain.observe(at(13), false, cut_off(), at(3)));
        assert!(drain.observe(at(16), false, cut_off(), at(3)));
        assert!(drain.shut_down());
        assert!(!drain.observe(at(17), false, None, at(3)));
    }
}
