//! `--resume` and `--follow`: sends each line of growing and rotating files exactly once, or says why it cannot.
//!
//! ```text
//! listing --> matching --> look --> reading --> one transaction: the lines, and their positions
//! ```
//!
//! [`Flags`] become a [`Shipping`], which [`run`] sends, unless that [`is_needless`]. [`dry_run()`] shows what it would send.

mod agreement;
mod archives;
mod compressing;
mod content;
mod counter;
mod dry_run;
mod ending;
mod evidence;
mod family_look;
mod first_run;
mod former_host;
mod gaps;
mod held;
mod line_times;
mod listing;
mod look;
mod matching;
mod new_files;
mod notice;
mod position;
mod preview;
mod reading;
mod records;
mod resemblance;
mod shipper;
mod shipping;
mod siblings;
mod store;
mod topic;
mod unsynced;
mod wildcards;

use std::path::Path;
use std::time::Duration;

pub(crate) use dry_run::{DryRun, run as dry_run};
pub(crate) use preview::is_needless;
pub(crate) use shipper::run;
pub(crate) use shipping::{Flags, Shipping};

/// A killed shipper hides the records of other writers until its transaction has timed out.
pub(crate) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// `--resume` gives up after so many looks in a row during which the files were rotated.
const LOOKS_MAX: u32 = 10;

/// Relative to the working directory, if it is in that.
fn name_of(path: &Path) -> String {
    let home = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(home).unwrap_or(path).display().to_string()
}
