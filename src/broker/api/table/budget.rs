//! The resources that a call uses: memory, quota and time.

use crate::api::{Publish, PublishBatch, Transact, WhenFull, event_bytes};

/// The charge of a call to its caller's quota and to the node's memory for publishes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Budget {
    /// It belongs to another call. A refused settlement would only cause more deliveries.
    Free,
    /// It counts as a request, as all of the following do.
    Counted,
    /// It publishes copies of a stored event.
    Occurrences,
    /// It publishes events of this size.
    Events(usize),
    /// Like `Events`, but its front end bounds the calls that wait.
    StreamedEvents(usize),
    /// It stages acknowledgements of this size, and no event.
    Acks(usize),
}

/// The time for which a call stays open, and its response to the departure of its client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Span {
    /// It runs to its end even if its client has gone, so that it leaves no work half done.
    Unary,
    /// Like `Unary`, and it may wait for longer than a request timeout.
    Poll,
    /// It stops when its client has gone.
    Search,
    /// Like `Search`, and it may go on for longer than a request timeout.
    Open,
    /// Like `Open`, and it counts against the limit of event watchers.
    Watcher,
    /// Like `Open`, and it uses log positions long after it has learned them.
    LogReader,
    /// Like `Open`, and only one runs at a time.
    ClockAdvance,
}

impl Budget {
    /// Returns the bytes that the call holds of the memory for publishes while it waits.
    pub(crate) fn memory(self) -> Option<usize> {
        match self {
            Self::Events(bytes) | Self::Acks(bytes) => Some(bytes),
            Self::Free | Self::Counted | Self::Occurrences | Self::StreamedEvents(_) => None,
        }
    }
}

impl Span {
    pub(crate) fn can_stay_open(self) -> bool {
        match self {
            Self::Unary | Self::Search => false,
            Self::Poll | Self::Open | Self::Watcher | Self::LogReader | Self::ClockAdvance => true,
        }
    }

    pub(crate) fn ends_with_client(self) -> bool {
        match self {
            Self::Unary | Self::Poll => false,
            Self::Search | Self::Open | Self::Watcher | Self::LogReader | Self::ClockAdvance => true,
        }
    }
}

impl Publish {
    pub(super) fn budget(&self) -> Budget {
        let bytes = event_bytes(&self.event);
        if self.when_full == WhenFull::Refuse { Budget::Events(bytes) } else { Budget::StreamedEvents(bytes) }
    }
}

impl PublishBatch {
    pub(super) fn budget(&self) -> Budget {
        Budget::Events(self.events.bytes())
    }
}

impl Transact {
    pub(super) fn budget(&self) -> Budget {
        if self.events.is_empty() { Budget::Acks(self.bytes()) } else { Budget::Events(self.bytes()) }
    }
}
