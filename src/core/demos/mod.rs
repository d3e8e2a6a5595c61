//! Demo applications: a bank, a key-value register, and a mailer with side effects.

pub mod bank;
pub mod post;
pub mod register;
