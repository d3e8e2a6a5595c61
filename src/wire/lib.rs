//! Types that clients and servers share: the node protocol, status reports and the gRPC messages.

#[doc(hidden)]
pub mod batches;
pub mod causes;
mod grpc_codec;
pub mod handshake;
pub mod limits;
pub mod proto;
pub mod protocol;
pub mod tls;

pub use chronon_status as status;
