//! Share groups on a broker: the share partitions that it leads, and the share coordinator. `klamm_coordinator::share`
//! makes the decisions.
//!
//! | file | contents |
//! |---|---|
//! | `sessions` | share sessions, and the share partitions that they use |
//! | `slot` | one share partition behind its lock |
//! | `sessions/keeper` | a share partition's task: loading, persisting, expiring locks |
//! | `slot/reader`, `excerpts` | reading its log, and parts of large batches |
//! | `sessions/dead_letters` | the dead-letter queue |
//! | `coordinator` | the share coordinator, which stores the state of share partitions |
//! | `persister` | the client of the share coordinators |
//! | `offsets` | start offsets and lag, for admin requests and metrics |

mod coordinator;
mod excerpts;
mod offsets;
mod persister;
mod sessions;
mod slot;

pub use coordinator::ShareCoordinator;
pub use offsets::ShareOffsets;
pub use persister::Persister;
pub use sessions::{CLOSING_EPOCH, OPENING_EPOCH, PartitionId, ShareConnection, SharePartitionManager};
pub use slot::reader::ResponseSpace;
pub use slot::{Receipt, SessionRequest, ShareSlot};

use crate::core::Core;

/// The error message for clients unless [`is_enabled`].
pub const DISABLED_MESSAGE: &str = "share groups are disabled; enable them with 'klamm cluster set-feature share.version=2 --execute -b HOST:PORT'";

pub fn is_enabled(core: &Core) -> bool {
    core.image().feature("share.version") > 0
}
