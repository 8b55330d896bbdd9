//! The threads that serve requests, and how they wait for the disk without delaying other requests.
//!
//! | The wait | What keeps the other tasks running |
//! |---|---|
//! | Is expected, as in a read that has missed the page cache | [`wait_for_disk`] hands the worker to another thread |
//! | Is for a lock whose holder may use the disk | [`DiskMutex`] does the same after 10 ms |
//! | Cannot be foreseen, as in a write | [`disk_operation`] keeps a worker free, and the watchdog wakes it |

mod disk;
mod mutex;
mod parallel;
mod runtime;
mod stalls;
mod syncs;
mod turn;

pub use disk::{disk_operation, wait_for_disk};
pub use mutex::DiskMutex;
pub use parallel::for_each_parallel;
pub use runtime::serving_runtime;
pub use stalls::{Operand, Stalls, stalls};
pub use syncs::{SyncException, SyncScope, checked_sync};
pub use turn::{Turn, wake};
