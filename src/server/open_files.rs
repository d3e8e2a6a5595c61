//! Divides the process's file-descriptor limit among its ports, so that connections cannot use up
//! the descriptors that the disk needs.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The maximum number of connections of each kind.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ConnectionLimits {
    /// Native-protocol clients, including gateways.
    pub requests: usize,
    /// gRPC clients.
    pub grpc: usize,
    /// HTTP clients.
    pub http: usize,
    /// Outgoing webhook connections.
    pub posts: usize,
}

impl ConnectionLimits {
    /// Raises the process's soft limit on open files as far as the system allows, and divides it.
    pub fn claim() -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let wanted = crate::platform::open_files_max(maximum);
        let is_raised = wanted.unwrap_or(u64::MAX) > current.unwrap_or(u64::MAX)
            && setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum }).is_ok();
        let limit = if is_raised { wanted } else { current };
        let room = Self::within(limit.unwrap_or(u64::MAX));
        if room.grpc < GRPC_FEW {
            tracing::warn!(
                limit,
                connections = room.grpc,
                "the limit on open files allows only a few gRPC connections; raise it (ulimit -n)"
            );
        }
        room
    }

    fn within(limit: u64) -> Self {
        let rest = limit.saturating_sub(OWN);
        let share = |eighths: u64, max: u64| {
            let files = (rest / 8).saturating_mul(eighths).clamp(LEAST, max);
            usize::try_from(files).unwrap_or(usize::MAX)
        };
        Self { requests: share(2, 1024), grpc: share(3, 65_536), http: share(1, 1024), posts: share(2, 4096) }
    }
}

/// Descriptors reserved for the disk, the peer links and the process itself.
const OWN: u64 = 320;
const LEAST: u64 = 8;
/// A gRPC limit below this causes a warning.
const GRPC_FEW: usize = 1000;

#[cfg(test)]
mod tests {
    use super::{ConnectionLimits, OWN};

    #[test]
    fn connections_leave_the_disk_its_files() {
        for limit in [1024, 4096, 1 << 20, u64::MAX] {
            let ConnectionLimits { requests, grpc, http, posts } = ConnectionLimits::within(limit);
            let all = (requests + grpc + http + posts) as u64;
            assert!(all + OWN <= limit, "{all} connections of {limit} files");
        }
        let most = ConnectionLimits { requests: 1024, grpc: 65_536, http: 1024, posts: 4096 };
        assert_eq!(ConnectionLimits::within(1 << 20), most);
    }
}
