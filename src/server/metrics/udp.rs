//! Metrics of the UDP listener.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The counters of datagrams. Each is counted once, as accepted or as dropped. Clones share their
/// state.
#[derive(Clone, Debug, Default)]
pub struct UdpMetrics {
    accepted: Counter,
    dropped: Family<[(&'static str, &'static str); 1], Counter>,
    replies_failed: Counter,
}

/// The reason why a datagram was dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum DatagramDrop {
    /// The kernel had no room for it in the socket's buffer.
    SocketFull,
    TooLarge,
    Malformed,
    Unauthenticated,
    Denied,
    OverQuota,
    UnknownTopic,
    /// The event is invalid, or exceeds a limit of its topic.
    Refused,
    Overloaded,
    /// The commit was not confirmed. The event may still have been stored.
    Unavailable,
}

impl UdpMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        // Create every series up front, so that it is exported as 0.
        for (reason, _) in REASONS {
            self.dropped(reason, 0);
        }
        let accepted = "Datagrams whose event was committed, or was a duplicate";
        to.register("udp_accepted", accepted, self.accepted.clone());
        to.register("udp_dropped", "Datagrams that were dropped, by reason", self.dropped.clone());
        let failed = "Replies to accepted datagrams that could not be sent";
        to.register("udp_replies_failed", failed, self.replies_failed.clone());
    }

    /// Counts a datagram whose event is stored.
    pub fn accepted(&self) {
        self.accepted.inc();
    }

    /// Counts dropped datagrams.
    pub fn dropped(&self, reason: DatagramDrop, datagrams: u64) {
        let (_, label) = REASONS.iter().find(|(known, _)| *known == reason).expect("every reason is listed");
        self.dropped.get_or_create(&[("reason", *label)]).inc_by(datagrams);
    }

    /// Counts a reply that the socket did not take.
    pub fn reply_failed(&self) {
        self.replies_failed.inc();
    }
}

const REASONS: [(DatagramDrop, &str); 10] = [
    (DatagramDrop::SocketFull, "socket_full"),
    (DatagramDrop::TooLarge, "too_large"),
    (DatagramDrop::Malformed, "malformed"),
    (DatagramDrop::Unauthenticated, "unauthenticated"),
    (DatagramDrop::Denied, "denied"),
    (DatagramDrop::OverQuota, "over_quota"),
    (DatagramDrop::UnknownTopic, "unknown_topic"),
    (DatagramDrop::Refused, "refused"),
    (DatagramDrop::Overloaded, "overloaded"),
    (DatagramDrop::Unavailable, "unavailable"),
];
