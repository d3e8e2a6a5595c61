//! Types that clients and servers share: the node protocol, status reports and the gRPC messages.

pub mod causes;
pub mod limits;
pub mod proto;
pub mod protocol;
pub mod status;
pub mod tls;
