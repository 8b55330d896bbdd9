//! Erases single records from the logs of a stopped node.
//!
//! [`Node`] checks that a topic may be erased from, and finds its logs. A [`LogErasure`] reads one of them to list the records,
//! and again to rewrite their segments. It asks the selection each time, so no list of offsets is kept.

mod leftovers;
mod log;
mod node;
mod places;

pub use leftovers::Search;
pub use log::{LogErasure, Reason, Selector, has_trimmed_records};
pub use node::{Node, for_a_cluster};
pub use places::{OtherTopic, Places};
