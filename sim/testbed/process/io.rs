//! The inputs and effects of a process.

use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::time::Duration;

use crate::checker::Value;
use crate::exit::STOPPED;
use crate::random::Draw;

/// The size of each node's disk. A new disk holds zeros.
pub const DISK_BYTES: u64 = 64 << 20;

/// The readings of a node's clocks.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Now {
    /// The monotonic clock. It drifts, and its origin differs between nodes.
    pub monotonic: Duration,
    /// The wall clock, since the Unix epoch. It drifts and may jump.
    pub wall: Duration,
}

/// Everything that a process knows at its start.
#[derive(Debug)]
#[non_exhaustive]
pub struct Boot<'a> {
    /// The node's id, from 1.
    pub id: u64,
    /// The ids of all nodes, including this one, in ascending order.
    pub nodes: Vec<u64>,
    /// A random number generator, which differs for each node and start.
    pub entropy: Draw,
    /// The time of the start.
    pub now: Now,
    /// The number of this node's starts, including this one.
    pub starts: u64,
    /// True if the node has lost power since its previous start.
    pub lost_power: bool,
    pub(super) context: AssertUnwindSafe<Option<&'a (dyn Any + Send + Sync)>>,
    pub(super) devices: &'a Devices,
    pub(super) disk: &'a [u8],
    pub(super) options: &'a [String],
    pub(crate) declared: &'a [&'a str],
}

/// The values of [`Boot::device`] for one node.
pub(super) type Devices = Mutex<Vec<Box<dyn Any + Send>>>;

impl Boot<'_> {
    /// Returns the end of the furthest write to the disk, even if a crash lost that write. All later
    /// bytes are zeros.
    pub fn disk_len(&self) -> usize {
        self.disk.len()
    }

    /// Returns the value of `Settings::context`, if it is a `T`.
    pub fn context<T: Any>(&self) -> Option<&T> {
        self.context.0?.downcast_ref()
    }

    /// Returns a handle to hardware that the guest simulates itself. `create` runs once for each
    /// node, run and type, and later starts get a clone of its result.
    pub fn device<T: Any + Clone + Send>(&self, create: impl FnOnce() -> T) -> T {
        let devices = || self.devices.lock().expect("a panic ends the run");
        if let Some(device) = devices().iter().find_map(|device| device.downcast_ref::<T>()) {
            return device.clone();
        }
        let device = create();
        devices().push(Box::new(device.clone()));
        device
    }

    /// Reads the disk. Bytes that were never written are zeros.
    ///
    /// # Panics
    /// If the range ends beyond [`DISK_BYTES`].
    #[track_caller]
    pub fn read(&self, offset: u64, bytes: usize) -> Vec<u8> {
        assert_on_disk(offset, bytes);
        let written = self.disk.get(offset as usize..).unwrap_or_default();
        let mut data = written[..bytes.min(written.len())].to_vec();
        data.resize(bytes, 0);
        data
    }

    /// Returns true if `option` is on in this run. All nodes and starts get the same answer.
    ///
    /// # Panics
    /// If `Process::OPTIONS` does not list it.
    #[track_caller]
    pub fn has(&self, option: &str) -> bool {
        assert!(self.declared.contains(&option), "the option `{option}` is not in Process::OPTIONS");
        self.options.iter().any(|on| on == option)
    }
}

/// An event for a process.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input<M> {
    /// The deadline has passed.
    Timeout,
    /// A message from the node with this id. Unless the links are ordered, messages may be lost,
    /// reordered and repeated.
    Message(u64, M),
    /// The [`Effects::sync`] with this token has completed. Syncs complete in order.
    Synced(u64),
    /// A client's request, with an id that is unique in the run. A request arrives at most once.
    Request(u64, Call),
    /// On ordered links, the connection to the node with this id has broken. The last messages in
    /// each direction may be lost. Messages from now on use a new connection. After a power loss or
    /// a long cut, a node gets this only once either end sends.
    Reset(u64),
    /// Under the fault `io_error`, the sync with this token has failed. Its writes stay readable
    /// until a power loss, but a later sync need not make them durable.
    SyncFailed(u64),
}

/// An operation that a client asks for, in the terms of the model.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Call {
    /// The operation, such as `read`. It is one word.
    pub name: String,
    /// The argument, or [`Value::Null`].
    pub value: Value,
    /// The object, if there are several. Each is checked alone.
    pub key: Option<String>,
}

impl Call {
    /// Creates a call on the only object.
    pub fn new(name: &str, value: impl Into<Value>) -> Self {
        Self { name: name.to_owned(), value: value.into(), key: None }
    }

    /// Directs the call at the object `key`.
    #[must_use]
    pub fn on(self, key: &str) -> Self {
        Self { key: Some(key.to_owned()), ..self }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if self.value != Value::Null {
            write!(f, " {}", self.value)?;
        }
        self.key.as_ref().map_or(Ok(()), |key| write!(f, " on {key}"))
    }
}

/// The outputs of one step. The simulator executes them in order after the step.
#[derive(Debug)]
pub struct Effects<M> {
    pub(super) list: Vec<Effect<M>>,
    pub(super) nodes: u64,
}

#[derive(Debug)]
pub(super) enum Effect<M> {
    Send(u64, M),
    Reply(u64, Result<Value, String>),
    Write(u64, Vec<u8>),
    Sync(u64),
    Note(String),
    Stop { loses_power: bool, down_for: Duration },
    Fail { kind: &'static str, exit: u8, what: String, detail: String },
}

impl<M> Effects<M> {
    /// Sends a message to a node, which may be the sender.
    ///
    /// # Panics
    /// If the cluster has no such node.
    #[track_caller]
    pub fn send(&mut self, to: u64, message: M) {
        let nodes = self.nodes;
        assert!((1..=nodes).contains(&to), "cannot send to node {to}: the cluster has nodes 1 to {nodes}");
        self.list.push(Effect::Send(to, message));
    }

    /// Sends a message to every node, including the sender.
    pub fn broadcast(&mut self, message: M)
    where
        M: Clone,
    {
        self.list.extend((1..=self.nodes).map(|to| Effect::Send(to, message.clone())));
    }

    /// Tells the client that its request took effect. Any node may reply. The client takes only the
    /// first reply, and none after its timeout.
    pub fn reply(&mut self, request: u64, result: impl Into<Value>) {
        self.list.push(Effect::Reply(request, Ok(result.into())));
    }

    /// Tells the client that its request has not taken effect and never will. If that is unknown,
    /// do not reply. A `cas` that found another value has the reason `mismatch`.
    pub fn refuse(&mut self, request: u64, reason: &str) {
        self.list.push(Effect::Reply(request, Err(reason.to_owned())));
    }

    /// Writes to the disk's cache. Until a later sync completes, a crash may keep or lose each
    /// 512-byte sector of the write.
    ///
    /// # Panics
    /// If the range ends beyond [`DISK_BYTES`].
    #[track_caller]
    pub fn write(&mut self, offset: u64, data: &[u8]) {
        assert_on_disk(offset, data.len());
        self.list.push(Effect::Write(offset, data.to_vec()));
    }

    /// Makes all earlier writes durable. [`Input::Synced`] then returns `token`.
    pub fn sync(&mut self, token: u64) {
        self.list.push(Effect::Sync(token));
    }

    /// Adds a line to the trace.
    pub fn note(&mut self, text: &str) {
        self.list.push(Effect::Note(text.to_owned()));
    }

    /// Cuts this node's power, and starts it again after `down_for`. Later effects are dropped.
    pub fn crash(&mut self, down_for: Duration) {
        self.list.push(Effect::Stop { loses_power: true, down_for });
    }

    /// Like [`Self::crash`], but only the process ends. Unsynced writes stay readable.
    pub fn exit(&mut self, down_for: Duration) {
        self.list.push(Effect::Stop { loses_power: false, down_for });
    }

    /// Fails the run with the exit status of a panic. `kind` names the failure, and `what` says what
    /// the node saw.
    pub fn fail(&mut self, kind: &'static str, what: &str) {
        self.fail_with(kind, STOPPED, what.to_owned(), String::new());
    }

    /// Fails the run. The lines of `detail` follow the verdict, and may differ between runs.
    pub(crate) fn fail_with(&mut self, kind: &'static str, exit: u8, what: String, detail: String) {
        self.list.push(Effect::Fail { kind, exit, what, detail });
    }
}

#[track_caller]
fn assert_on_disk(offset: u64, bytes: usize) {
    assert!(
        offset.checked_add(bytes as u64).is_some_and(|end| end <= DISK_BYTES),
        "{bytes} bytes at offset {offset} do not fit on a disk of {DISK_BYTES} bytes"
    );
}
