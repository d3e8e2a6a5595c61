//! Time types, in nanoseconds: three clocks that must not be mixed up (monotonic, wall and
//! consensus time) and a duration.

use core::fmt;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::notation::{Notation, NotationError, Scanner};

macro_rules! nanoseconds {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
        #[bincode(crate = "crate::codec::wire")]
        pub struct $name(u64);

        impl $name {
            /// Creates a value from nanoseconds.
            pub const fn from_nanos(ns: u64) -> Self {
                Self(ns)
            }

            /// Returns the value in nanoseconds.
            pub const fn as_nanos(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl Notation for $name {
            fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
            fn scan(scanner: &mut Scanner<'_>) -> Result<Self, NotationError> {
                Notation::scan(scanner).map(Self)
            }
        }
    };
}

nanoseconds!(
    /// A reading of a node's monotonic clock. Its origin has no meaning outside that node.
    Monotonic
);
nanoseconds!(
    /// A reading of a node's wall clock, since the Unix epoch. It may jump in either direction.
    Wall
);
nanoseconds!(
    /// Consensus time, since the Unix epoch: the timestamp that the primary assigns to an entry. It
    /// strictly increases with the op. Only in the built-in applications can an operator set it back.
    Timestamp
);
nanoseconds!(
    /// A duration.
    Nanos
);

impl Monotonic {
    /// Returns the earlier of two deadlines. `None` means never.
    pub fn sooner(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(one), Some(other)) => Some(one.min(other)),
            _ => one.or(other),
        }
    }

    /// Returns the time `span` later.
    #[inline]
    pub const fn after(self, span: Nanos) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// Returns the time elapsed since `earlier`, saturating at zero.
    #[inline]
    pub const fn since(self, earlier: Self) -> Nanos {
        Nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Timestamp {
    /// Returns the timestamp one nanosecond later.
    #[inline]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the timestamp `span` later.
    #[inline]
    pub const fn after(self, span: Nanos) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// Returns the time elapsed since `earlier`, saturating at zero.
    #[inline]
    pub const fn since(self, earlier: Self) -> Nanos {
        Nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Nanos {
    /// Creates a duration of `ms` milliseconds.
    #[inline]
    pub const fn from_millis(ms: u64) -> Self {
        Self(ms * 1_000_000)
    }

    /// Creates a duration of `s` seconds.
    #[inline]
    pub const fn from_secs(s: u64) -> Self {
        Self(s * 1_000_000_000)
    }

    /// Multiplies the duration by `factor`, saturating on overflow.
    #[inline]
    pub const fn times(self, factor: u64) -> Self {
        Self(self.0.saturating_mul(factor))
    }
}

/// The clock readings that the driver supplies for a step. The core has no other source of time.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Now {
    /// The monotonic clock, used for deadlines.
    pub monotonic: Monotonic,
    /// The wall clock, from which consensus timestamps are derived.
    pub wall: Wall,
}

notation_struct!("now" => Now { monotonic, wall });
