//! Oracles of request admission, sessions, side effects and state digests.

pub(super) mod admission;
pub(super) mod attempts;
pub(super) mod digests;
pub(super) mod effect_history;
pub(super) mod sessions;
pub(super) mod side_effects;
