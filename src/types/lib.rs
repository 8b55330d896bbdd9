//! The words every layer shares: newtypes that must not be swapped, units that parse and print one way,
//! and the [`Clock`] through which all time is read.
//!
//! Nothing here knows a file, a socket or a message. Only `clock.rs` touches real time, only
//! `random.rs` the randomness of the system, and only `task.rs` the runtime.

mod clock;
mod ids;
mod plural;
pub mod random;
mod rate;
pub mod task;
mod topic;
mod units;
mod uuid;

pub use clock::{Clock, ManualClock, SystemClock};
pub use ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
pub use plural::plural;
pub use rate::{Rate, RateWindow};
pub use task::Boxed;
pub use topic::{InvalidTopicName, TopicName, TopicPartition};
pub use units::{ByteSize, UnitError, duration_of_ms, parse_duration, parse_time, print_duration};
pub use uuid::{InvalidUuid, Uuid};
