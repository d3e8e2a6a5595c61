//! The shipped [`chronon_broker::Broker`] under simulation: its process, its users, the webhook
//! receiver, and the end-to-end oracles. `world/brokers/` connects them to the nodes.
//!
//! ```text
//! users --calls--> host (one Broker per node) --requests--> nodes
//!   |                '--posts--> receiver
//!   '------> model, history <-------'
//! ```
//!
//! | Module | Purpose |
//! |---|---|
//! | `host`, `posting` | One broker process, and the checks on its memory, its calls and its posts |
//! | `users` | Clients, operators and the scripted users, who call only [`chronon_broker::api`] |
//! | `generator` | The user who draws every call at random |
//! | `model` | The reference model of the API, which judges their calls by the logs |
//! | `calm` | The tenants and the oracles of isolation, rest and cost, after the faults |
//! | `receiver` | The webhook receiver |
//! | `history` | The oracles of Kafka's clients, of changes of nodes, and of rules that span calls |
//! | `placement`, `silences` | The oracles for the founding, moving and retiring of groups, and for dead nodes |
//! | `tuning`, `pages` | The limits, buffers, timeouts and page sizes of a run |
//! | `names` | The topics, consumer groups and endpoints that users create |
//! | `fields` | Readers of deliveries and posts |
//!
//! The liveness oracles give the cluster the first three quarters of the healing time.
//!
//! # Gaps
//!
//! * The generator only reads the logs of the Kafka users, never runs beside the previous build, and uses no ids of
//!   `ChronosDB`. Only a scripted user keeps an endpoint at its rate.
//! * Under faults, the model accepts any refusal that asks for a retry, and any refusal of a caller who has a
//!   quota. Cost is measured for deliveries alone.
//! * Under placement, a disk is lost only with its machine, and no snapshot or archive is corrupted. While brokers
//!   change nodes without placement, nothing is corrupted, and one operator makes one change at a time.
//! * Events at the limits of the meta and of the total size are validated, but not published. No invariant requires
//!   archive compaction to happen.
//! * No run fills the budgets of results, attempt details or waiting notices, or cancels more events than one
//!   command takes. Nothing checks the details of an attempt that ends without a settlement. Turns are not checked
//!   for a flow that is at a limit.
//! * Runs are too small for a grant or retention to outrun its window of events from disk, or for timers to wait
//!   for rows to leave memory. No seed reaches the limits that need thousands of topics or members.
//! * Only drills check rebuilds, wrong clocks at a boot, the contents of partial answers, and the owners of webhook
//!   ids. Drills, and the trials of cost and of a crowd, run without state on disk or object storage.

pub(crate) mod calm;
mod enrolments;
pub(crate) mod fields;
pub(crate) mod generator;
pub(crate) mod history;
pub(crate) mod host;
pub(crate) mod model;
mod names;
pub(crate) mod object_store;
pub(crate) mod pages;
pub(crate) mod placement;
mod posting;
pub(crate) mod receiver;
mod reports;
mod silences;
pub(crate) mod tuning;
pub(crate) mod users;
