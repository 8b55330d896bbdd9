//! The types that all crates share: id newtypes, units with one syntax for parsing and printing, and the [`Clock`].
//!
//! This crate has no files, sockets or protocol messages. Only `clock.rs` reads the system time, only `random.rs` the
//! system's randomness, and only `task.rs` uses the runtime.

#[cfg(not(target_os = "linux"))]
compile_error!(
    "klamm runs only on Linux. On other systems, use its container image: see docs/servers/containers.md"
);

mod assignment;
mod backoff;
mod clock;
mod descriptors;
mod future_record;
mod ids;
mod lists;
mod message_limit;
mod order;
mod plural;
pub mod random;
mod rate;
pub mod shipping;
mod suggestion;
pub mod task;
mod throttle;
mod topic;
mod units;
mod uuid;

pub use assignment::Assignment;
pub use backoff::Backoff;
pub use clock::{Clock, ManualClock, SystemClock};
pub use descriptors::DescriptorBudget;
pub use future_record::FutureRecord;
pub use ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
pub use lists::{abbreviated_list, abbreviated_to};
pub use message_limit::MessageLimit;
pub use order::{Collect, Order};
pub use plural::plural;
pub use rate::{Rate, RateWindow};
pub use suggestion::{Suggestion, TargetFlags, shell_word, without_login};
pub use task::Boxed;
pub use throttle::Throttle;
pub use topic::{
    InvalidTopicName, METADATA_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC,
    TRANSACTION_STATE_TOPIC, TopicName, TopicPartition,
};
pub use units::{ByteSize, Period, UnitError, duration_of_ms, print_duration};
pub use uuid::{InvalidUuid, Uuid};
