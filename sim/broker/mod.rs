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
//! | `host` | One broker process, and the checks on its memory and its calls |
//! | `users` | Publishers, consumers and operators, who call only [`chronon_broker::api`] |
//! | `generator` | The user who draws every call at random |
//! | `model` | The reference model of the API, which judges the generator's calls by the logs |
//! | `receiver` | The webhook receiver |
//! | `history` | The oracles, which see only calls, replies, posts and the committed logs |
//! | `placement` | The oracles for the founding, moving and retiring of groups |
//! | `tuning` | The limits, buffers and timeouts of a run |
//! | `names` | The topics, consumer groups and endpoints that users create |

pub(crate) mod generator;
pub(crate) mod history;
pub(crate) mod host;
pub(crate) mod model;
mod names;
pub(crate) mod placement;
pub(crate) mod receiver;
pub(crate) mod tuning;
pub(crate) mod users;
