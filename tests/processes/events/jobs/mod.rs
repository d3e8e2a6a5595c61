//! Events as jobs on real nodes: options, cancels, limits and outcomes.

mod client;
mod commands;
mod grpc;
mod webhooks;
