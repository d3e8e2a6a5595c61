//! The shipped [`chronon_broker::Broker`] under simulation: its process, its users, the webhook
//! receiver, and the end-to-end oracles. `world/brokers/` connects them to the nodes.
//!
//! ```text
//! users --calls--> host (one Broker per node) --requests--> nodes
//!   |                '--posts--> receiver
//!   '---------> history <-----------'
//! ```
//!
//! | Module | Purpose |
//! |---|---|
//! | `host`, `posting` | One broker process, and the checks on its memory, its calls and its posts |
//! | `users` | Clients, operators and the scripted users, who call only [`chronon_broker::api`] |
//! | `generator` | The user who draws every call at random |
//! | `model` | The reference model of the API, which judges the generator's calls by the logs |
//! | `calm` | The tenants and the oracles of isolation, rest and cost, after the faults |
//! | `receiver` | The webhook receiver |
//! | `history` | The oracles, which see only calls, replies, posts and the committed logs |
//! | `placement`, `silences` | The oracles for the founding, moving and retiring of groups, and for dead nodes |
//! | `tuning`, `pages` | The limits, buffers, timeouts and page sizes of a run |
//! | `names` | The topics, consumer groups and endpoints that users create |
//! | `fields` | Readers of deliveries and posts |

pub(crate) mod calm;
mod enrolments;
mod fields;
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
