//! The client's token: its sources, its renewal, and the header that carries it.

pub(super) mod bearer;
pub(super) mod login;
pub(super) mod token;
