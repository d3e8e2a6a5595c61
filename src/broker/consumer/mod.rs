//! Consumers: push subscriptions, claims, and the parts that endpoints share with them.
//!
//! ```text
//! partition --grants--> feed --> subscription (window, pace, budget) --> stream --> client
//!     ^                                                                                |
//!     '------------------------------- settler <-------- Settle ----------------------'
//! ```

mod check;
mod claims;
mod delivery_map;
mod feeds;
mod founding;
mod growth;
mod handover;
mod joining;
mod opening;
mod pace;
mod records;
mod settler;
mod subscriptions;
mod topic_set;
mod trim_order;
mod window;

pub(crate) use check::Check;
pub(crate) use claims::{claim, claim_topics};
pub(crate) use feeds::{FeedEvent, FeedId, Feeds, Grant};
pub(crate) use founding::{agreed_options, forget as forget_options};
pub(crate) use joining::Join;
pub(crate) use records::claim_records;
pub(crate) use settler::{Ended, Settler, settlement};
pub(crate) use subscriptions::Subscriptions;
