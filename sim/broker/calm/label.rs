//! The payloads by which tenants recognize their events.

/// The role and the number of one of a tenant's events.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Label {
    /// An event that only shows the partition of its key.
    Scout(u64),
    /// A good event, which must arrive in time.
    Probe(u64),
    /// The occurrence of a schedule at this second since the Unix epoch. It must arrive in time too.
    Occurrence(u64),
    /// An event that makes the trouble.
    Ballast(u64),
}

impl Label {
    pub(super) fn id(self) -> String {
        match self {
            Self::Scout(number) => format!("scout-{number}"),
            Self::Probe(number) => format!("probe-{number}"),
            Self::Occurrence(second) => format!("occurrence-{second}"),
            Self::Ballast(number) => format!("ballast-{number}"),
        }
    }

    /// Returns a payload of at least this length.
    pub(super) fn payload(self, bytes: usize) -> Vec<u8> {
        format!("{:bytes$}", self.id()).into_bytes()
    }

    /// Recognizes an event. The occurrences of a schedule share one payload, so the due time tells them apart.
    pub(super) fn of(payload: &[u8], due_ms: i64) -> Option<Self> {
        let (role, number) = str::from_utf8(payload).ok()?.trim_end().split_once('-')?;
        let number = number.parse().ok()?;
        match role {
            "scout" => Some(Self::Scout(number)),
            "probe" => Some(Self::Probe(number)),
            "occurrence" => Some(Self::Occurrence(due_ms as u64 / 1000)),
            "ballast" => Some(Self::Ballast(number)),
            _ => None,
        }
    }
}
