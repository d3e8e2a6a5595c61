//! The network front ends of a node: gRPC, HTTP and their TLS.

pub mod grpc;
pub mod http;
pub mod tls;
