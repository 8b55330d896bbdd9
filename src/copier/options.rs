//! How a copy runs, and what it does when the source has lost or compacted records.

use std::time::Duration;

use klamm_types::TargetFlags;

#[derive(Debug, Clone, Default)]
pub struct Options {
    pub bytes_per_second_max: Option<u64>,
    /// The time between rounds. `None` copies once, up to the ends of the first description.
    pub follow: Option<Duration>,
    /// Whether the target may take the source's start, and so needs a run when only the start has moved.
    pub follows_start: bool,
    /// Whether a partition that has diverged is cut. Otherwise it stops.
    pub cuts_diverged: bool,
    /// Ends the message about a partition that has diverged, as in "run again with '--cut' to …".
    pub divergence_remedy: &'static str,
    /// Whether the source removes tombstones and markers as time passes, which a backup does not. A partition that may have
    /// missed some is cut and copied again.
    pub source_compacts: bool,
    /// The flags with which a suggested command reads the source.
    pub source_flags: TargetFlags,
    /// How long a partition may fail before it stops. Not used when following.
    pub patience: Duration,
}
