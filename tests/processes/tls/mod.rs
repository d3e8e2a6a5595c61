//! TLS on every port.

mod certificates;
mod setup;
