//! Share groups at work in a broker: the share partitions that it leads. `coordinator::share` decides.
//!
//! | file | what it is |
//! |---|---|
//! | `sessions` | which members fetch here, and the share partitions that they use |
//! | `slot` | one share partition behind its lock |
//! | `keeper` | its task: loading, writing, expiry of locks |
//! | `reader`, `excerpts` | its log, and few records of a large batch |
//! | `dead_letters` | what becomes of the records that it gives up |
//! | `persister` | the way to the share coordinator |

mod coordinator;
mod dead_letters;
mod excerpts;
mod keeper;
mod offsets;
mod persister;
mod reader;
mod sessions;
mod slot;

pub use coordinator::ShareStates;
pub use offsets::ShareOffsets;
pub use persister::Persister;
pub use reader::Room;
pub use sessions::{CLOSING_EPOCH, OPENING_EPOCH, PartitionId, ShareConnection, Shares, Turn};
pub use slot::{Receipt, ShareSlot};

use crate::core::Core;

/// What a client is told where [`is_switched_on`] does not hold.
pub const SWITCHED_OFF: &str =
    "share groups are disabled; enable them with `klamm cluster set-feature share.version=2 --execute`";

/// Whether the cluster has share groups.
#[must_use]
pub fn is_switched_on(core: &Core) -> bool {
    core.image().feature("share.version") > 0
}
