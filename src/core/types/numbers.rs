//! Newtypes for ids and counters, such as nodes, groups, views and ops.

use core::fmt;

use crate::codec::wire::error::DecodeError;
use crate::codec::wire::{self, EncodeDerive as Encode};
use crate::types::notation::{Notation, NotationError, Scanner};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty) where $in_range:expr) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd, Hash, Encode)]
        #[bincode(crate = "crate::codec::wire")]
        pub struct $name($inner);

        impl<C> wire::Decode<C> for $name {
            fn decode<D: wire::Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
                let number = wire::Decode::decode(decoder)?;
                if $in_range(number) { Ok(Self(number)) } else { Err(OUT_OF_RANGE) }
            }
        }

        wire::impl_borrow_decode!($name);

        impl $name {
            /// Wraps a raw number.
            pub const fn new(number: $inner) -> Self {
                Self(number)
            }

            /// Returns the raw number.
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), self.0)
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

macro_rules! counter {
    ($($name:ident),*) => {$(
        impl $name {
            /// Returns the next number.
            ///
            /// # Panics
            /// Panics on `u64` overflow, which no running system reaches.
            #[inline]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }

            /// Returns the previous number, or `None` at zero.
            #[inline]
            pub const fn previous(self) -> Option<Self> {
                match self.0.checked_sub(1) {
                    Some(number) => Some(Self(number)),
                    None => None,
                }
            }

            /// Returns this number plus `count`.
            #[inline]
            pub const fn plus(self, count: u64) -> Self {
                Self(self.0 + count)
            }

            /// Returns this number minus `other`, saturating at zero.
            #[inline]
            pub const fn above(self, other: Self) -> u64 {
                self.0.saturating_sub(other.0)
            }
        }
    )*};
}

number!(
    /// A cluster's id, assigned when the cluster is formatted.
    ClusterId(u128) where any_number
);
number!(
    /// A node's id. It is never reused: a node with a wiped disk rejoins under a new id.
    NodeId(u64) where any_number
);
number!(
    /// A consensus group's id. It is never reused.
    GroupId(u32) where any_number
);
number!(
    /// A client's id, which the client picks at random. Registering opens a session under this id.
    ClientId(u128) where any_number
);
number!(
    /// A session's id: the op of the registration that opened it.
    SessionId(u64) where any_number
);
number!(
    /// The sequence number of a request within its session, starting at 1.
    RequestNumber(u64) where counts
);
number!(
    /// The number of membership changes that a group has made (VRR section 7).
    Epoch(u32) where any_number
);
number!(
    /// A view number (VRR section 4.1). Group g with N voters starts in view 1 + g mod N.
    ///
    /// The upper bits hold the epoch, and the lower bits count the views within it from 1. A view
    /// of a later epoch is therefore always greater.
    View(u64) where is_view
);
number!(
    /// A position in a group's log. Op 0 is the genesis, which every replica derives without a
    /// journal record.
    Op(u64) where counts
);
number!(
    /// The node-wide sequence number of a journal record. Of two records for one op, the higher
    /// ordinal is the newer.
    Ordinal(u64) where counts
);
number!(
    /// The number of times a node has started, stored in its manifest.
    Incarnation(u64) where counts
);

/// A bound that no running system reaches. Decoding rejects larger counters, so that adding to a
/// peer's value cannot overflow.
pub(in crate::types) const COUNT_MAX: u64 = 1 << 62;

const OUT_OF_RANGE: DecodeError = DecodeError::Other("a count beyond 2^62");

fn counts(number: u64) -> bool {
    number <= COUNT_MAX
}

/// Returns true if `number` is an acceptable view. The bound ensures that its successor is in the
/// same epoch.
fn is_view(number: u64) -> bool {
    counts(number) && View(number).in_epoch() <= VIEWS_MAX
}

fn any_number<N>(_: N) -> bool {
    true
}

/// Number of low bits that count the views within an epoch.
const VIEW_BITS: u32 = 40;
/// The highest view number within an epoch that decoding accepts.
const VIEWS_MAX: u64 = 1 << (VIEW_BITS - 1);

impl Epoch {
    /// Returns the next epoch.
    ///
    /// # Panics
    /// Panics on `u32` overflow, which no running system reaches.
    #[inline]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl View {
    /// Returns the view with this number within `epoch`.
    #[inline]
    pub fn of(epoch: Epoch, number: u64) -> Self {
        Self((u64::from(epoch.0) << VIEW_BITS) + number)
    }

    /// Returns the view's epoch.
    #[inline]
    pub fn epoch(self) -> Epoch {
        Epoch(u32::try_from(self.0 >> VIEW_BITS).unwrap_or(u32::MAX))
    }

    /// Returns the view's number within its epoch.
    pub const fn in_epoch(self) -> u64 {
        self.0 & ((1 << VIEW_BITS) - 1)
    }
}

counter!(RequestNumber, View, Op, Ordinal, Incarnation);

impl Op {
    /// Op 0, the start of every group's log.
    pub const GENESIS: Self = Self(0);
}

/// Converts a length or count to the `u64` used on disk and on the wire.
///
/// # Panics
/// Never panics on machines with addresses of at most 64 bits.
#[inline]
pub fn u64_of(count: usize) -> u64 {
    match u64::try_from(count) {
        Ok(count) => count,
        Err(_) => panic!("usize is at most 64 bits wide"),
    }
}

/// Converts a length or count from disk or the wire to a `usize`.
///
/// # Panics
/// Panics if it does not fit. Callers must bound the number first.
#[inline]
pub fn usize_of(count: u64) -> usize {
    match usize::try_from(count) {
        Ok(count) => count,
        Err(_) => panic!("count {count} does not fit in usize; the caller must bound it"),
    }
}
