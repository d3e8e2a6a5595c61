//! The [`Model`] trait: the sequential specification of an object, with hooks that prune the
//! search.

use super::display::Shown;

/// The sequential specification of an object. An operation includes its result, so each step is
/// either legal or illegal.
///
/// The provided methods are optimizations. Their defaults are always correct and prune nothing. An
/// override must satisfy the method's documented contract in every state.
pub trait Model {
    /// The state of the object. Equal states must behave identically from then on.
    type State: Clone + Ord + std::fmt::Debug;
    /// A call with its result. For an unanswered call, its effect if it takes place.
    type Op: Clone + Ord + std::fmt::Debug;

    /// Returns the state before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the state after `op`, or `None` if the object would give another result in `state`.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// Returns true if `op` never changes the state.
    fn is_pure(&self, op: &Self::Op) -> bool;

    /// Returns true if `op` may be linearized as soon as it is legal and leaves the state
    /// unchanged. That is safe if, at any later point, it would also leave the state unchanged or
    /// be illegal.
    fn looks(&self, op: &Self::Op) -> bool {
        self.is_pure(op)
    }

    /// Returns true if `op` changes neither a state whose [`Model::hint`] is `hint` nor any
    /// successor of one.
    fn is_pure_here(&self, op: &Self::Op, _hint: u64) -> bool {
        self.is_pure(op)
    }

    /// Returns true if `op` is legal in every state, so that its result reveals nothing.
    fn is_blind(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Returns true if `op` is legal in every state and the new state does not depend on the old
    /// one.
    fn overwrites(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Returns true if `first` may have to be linearized directly before `then`.
    ///
    /// Returning false guarantees one of the following, in every state in which `first`, `then` is
    /// legal:
    ///
    /// * `then`, `first` is legal too and gives the same state.
    /// * `then` alone is legal and gives the same state. In addition, `first` is not `owed`
    ///   (required to take effect), or `first` is blind and `then` overwrites.
    ///
    /// `hint` is 0 or a result of [`Model::hint`], and its facts may be assumed.
    fn matters_before(&self, _first: &Self::Op, _owed: bool, _then: &Self::Op, _hint: u64) -> bool {
        true
    }

    /// Returns model-defined bits for facts that hold in `state` and stay true after any of `open`,
    /// the operations that may take effect next. If `open` is `None`, they must stay true after any
    /// operations. Zero claims nothing.
    fn hint(&self, _state: &Self::State, _open: Option<&mut dyn Iterator<Item = &Self::Op>>) -> u64 {
        0
    }

    /// Returns true if [`Model::ways`] is thorough enough in `state` that a narrow search need only
    /// try its guesses and each single operation.
    fn guesses(&self, _state: &Self::State) -> bool {
        false
    }

    /// Guesses sets of operations that lead from `state` to a state in which `op` is legal.
    ///
    /// A set may use operations of `open`, and each unanswered kind in `lost` up to its remaining
    /// count. The search verifies every guess.
    fn ways(
        &self,
        _state: &Self::State,
        _op: &Self::Op,
        _open: &[&Self::Op],
        _lost: &[(&Self::Op, u32)],
        _bounds: Bounds,
    ) -> Ways {
        Ways::default()
    }

    /// Returns the value that `op` stores, which [`Model::wants`] of other operations refers to.
    /// Returns `None` if no single value describes its effect.
    fn leaves(&self, _op: &Self::Op) -> Option<u32> {
        None
    }

    /// Returns the effects that `op` may depend on. For any other operation that is not owed,
    /// [`Model::matters_before`] must be false before `op`, with every hint.
    fn wants(&self, _op: &Self::Op) -> Wants {
        Wants::Anything
    }

    /// Returns true if nothing can be observed of `state`, its past or its successors until it is
    /// overwritten. Anything possible from `state` must also be possible from the state before the
    /// operation that led to it.
    fn is_hopeless(&self, _state: &Self::State) -> bool {
        false
    }

    /// Returns the state after `op` if that is certain even when the previous state is unknown.
    fn after_anything(&self, _op: &Self::Op) -> Option<Self::State> {
        None
    }

    /// Tries to decide the history with a model-specific algorithm instead of a search.
    fn quick(&self, _operations: &[Timed<Self::Op>]) -> Quick {
        Quick::Unknown
    }

    /// Runs `work` with the model to search: this one, or an equivalent one that is faster for
    /// these operations.
    fn as_searched<W: Work>(&self, operations: &[Timed<Self::Op>], work: W) -> W::Output
    where
        Self: Sized,
    {
        work.on(self, operations)
    }

    /// Runs `work` with the model that a [`Quick::Conflict`] refers to: this one, or a more
    /// permissive one.
    fn as_in_conflict<W: Work>(&self, operations: &[Timed<Self::Op>], work: W) -> W::Output
    where
        Self: Sized,
    {
        work.on(self, operations)
    }

    /// Formats `state` for display.
    fn show(&self, state: &Self::State) -> Shown {
        Shown::text(format!("{state:?}"))
    }

    /// Returns true if removing `op` keeps every linearizable history linearizable.
    fn is_needless(&self, op: &Self::Op) -> bool {
        self.is_pure(op)
    }

    /// Returns the two values that `op` links, which may be equal. Used to minimize violations.
    ///
    /// Removing all operations on some values, and on all values linked to them, must keep every
    /// linearizable history linearizable.
    fn family(&self, _op: &Self::Op) -> Option<[u32; 2]> {
        None
    }
}

/// A computation that is generic over the model, so that a model can substitute another for itself.
pub trait Work {
    /// The result of the computation.
    type Output;

    /// Runs the computation.
    fn on<M: Model>(self, model: &M, operations: &[Timed<M::Op>]) -> Self::Output;
}

/// The result of [`Model::quick`]. Numbers are indexes into the list of operations.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Quick {
    /// The algorithm could not decide.
    Unknown,
    /// A linearization. The checker verifies it with [`proves`](super::proves).
    Order(Vec<usize>),
    /// A few operations that are not linearizable. Removing all others from a linearizable history
    /// must keep it linearizable.
    Conflict(Vec<usize>),
}

/// Limits on the guesses of [`Model::ways`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Bounds {
    /// Number of unanswered operations that a guess may use beyond the fewest possible.
    pub spare: u32,
    /// Maximum number of unanswered operations in a guess.
    pub lost_max: usize,
}

/// The guesses of [`Model::ways`].
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Ways {
    /// Unordered sets of operations, as indexes into `open` followed by `lost`.
    pub sets: Vec<Vec<usize>>,
    /// The cost of guessing, in steps of the model.
    pub steps: u64,
}

/// The effects that an operation may depend on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Wants {
    /// It depends on no other operation.
    Nothing,
    /// It depends on operations that store this value, or whose [`Model::leaves`] is `None`.
    Value(u32),
    /// It may depend on any operation.
    Anything,
}

/// An operation with its real-time interval, as positions among the events of its history.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Timed<O> {
    /// The call and its result.
    pub op: O,
    /// The position of the invocation.
    pub invoked: u64,
    /// The position of the response. If it is `None`, the operation may take effect at any time
    /// after `invoked`, or never.
    pub returned: Option<u64>,
}

/// Resource limits of a search. Both are counts, so that a verdict is the same on every machine.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Limits {
    /// Maximum number of configurations (partial linearizations) held at once.
    pub configurations_max: usize,
    /// Maximum total number of model steps.
    pub steps_max: u64,
}

/// The one of the [`Limits`] that ended a search.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Limit {
    /// [`Limits::configurations_max`].
    Configurations,
    /// [`Limits::steps_max`].
    Steps,
}

impl Default for Limits {
    fn default() -> Self {
        Self { configurations_max: 50_000, steps_max: 2_000_000 }
    }
}
