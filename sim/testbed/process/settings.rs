//! The declarations of a guest: its clusters, links, faults, workload and checks.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::history_check::HistoryCheck;
use super::host::NewHost;
use super::io::Call;
use crate::random::Draw;

/// The declarations of a guest. They start from the constants of its [`Process`](super::Process).
/// Change them in `Process::configure`, or at run time for `Testbed::with_settings`.
#[derive(Clone)]
#[non_exhaustive]
pub struct Settings {
    /// The cluster sizes that seeds draw from, each from 1 to 9.
    pub nodes: Vec<u64>,
    /// The kinds of faults that seeds draw from.
    pub faults: Vec<&'static str>,
    /// If true, seeds also aim faults at roles, moments and [`Self::marks`].
    pub aimed_faults: bool,
    /// The names of switches and of `buggify` sites. Each seed turns on about half of them.
    pub options: Vec<&'static str>,
    /// The names that the guest passes to `sometimes`, and that a swarm should reach.
    pub marks: Vec<&'static str>,
    /// The length of a seed's fault phase, from 1 second to 1 hour.
    pub length: Duration,
    /// The guarantees of the network.
    pub links: Links,
    /// The approximate numbers of requests that seeds draw from, each up to 9,000.
    pub requests: Vec<usize>,
    /// Draws the call of a request from its id.
    pub call: Arc<DrawCall>,
    /// A call that each node must serve at the very end. It follows a time without requests that
    /// is as long as the healing phase, so an eventually consistent system can converge.
    pub final_call: Option<Call>,
    /// The check of the clients' history.
    pub check: Option<HistoryCheck>,
    /// The progress that is required after the faults.
    pub liveness: Liveness,
    /// False for a guest that depends on real time. Its failures are not repeated or shrunk.
    pub is_repeatable: bool,
    /// True if the guest keeps connections of its own over the ordered links, and resets those that it
    /// does not know. So its half-open connections need no notice.
    pub(crate) has_sockets: bool,
    /// Gives each run a new thread, and is called on that thread with the seed. The thread-local
    /// state of a guest's libraries then cannot pass from one run to the next.
    pub(crate) prepare_thread: Option<fn(u64)>,
    /// A value that every node can read with `Boot::context`.
    pub context: Option<Arc<dyn Any + Send + Sync>>,
    /// Creates the host of each run, for nodes that are processes of the system.
    pub(crate) new_host: Option<Arc<NewHost>>,
}

type DrawCall = dyn Fn(u64, &mut Draw) -> Option<Call> + Send + Sync;

/// The guarantees of the links between nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Links {
    /// Messages may be lost, reordered and repeated, as with UDP.
    Unordered,
    /// Each pair of nodes has a connection that delivers messages once and in order, as with TCP.
    /// Messages are lost only when the connection breaks, which `Input::Reset` reports.
    Ordered,
}

/// The progress that a cluster must make once the faults have ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Liveness {
    /// Each kind of call succeeds through some node.
    Cluster,
    /// In addition, some request to each node succeeds or is refused.
    EveryNodeAnswers,
    /// In addition, some request to each node succeeds.
    EveryNodeServes,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("nodes", &self.nodes)
            .field("faults", &self.faults)
            .field("options", &self.options)
            .field("links", &self.links)
            .finish_non_exhaustive()
    }
}

// A testbed may cross `catch_unwind`. The closures and the context here only describe a guest, and
// keep no state of a run that a panic could leave half changed.
impl std::panic::UnwindSafe for Settings {}
impl std::panic::RefUnwindSafe for Settings {}
