//! The arguments that `backup`, `restore` and `mirror run` share, and how each of them copies.

use std::time::Duration;

use klamm_types::ByteSize;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct CopyArgs {
    /// Copy at most this many bytes a second, as in 20MiB
    #[arg(long, value_name = "SIZE", value_parser = parse_throttle)]
    pub throttle: Option<ByteSize>,

    /// Print the report as JSON; when following, one line for each round
    #[arg(long)]
    pub json: bool,
}

fn parse_throttle(text: &str) -> Result<ByteSize, String> {
    match text.strip_suffix("/s").unwrap_or(text).parse::<ByteSize>() {
        Ok(ByteSize(0)) => Err("a rate above 0 is expected".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

#[derive(Debug, Clone, Default)]
pub struct Options {
    pub args: CopyArgs,
    /// The time between rounds. `None` copies once, up to the ends of the first description.
    pub follow: Option<Duration>,
    /// Whether the target deletes what the source deletes, and so needs a run when only the start has moved.
    pub follows_start: bool,
    /// Whether a partition that has diverged is cut. Otherwise it stops.
    pub cuts_diverged: bool,
    /// Ends the message about a partition that has diverged, as in "run again with '--cut' to …".
    pub divergence_remedy: &'static str,
    /// Whether a compacted partition that may have missed tombstones is cut and copied again. Otherwise that is reported.
    pub recopies_compacted: bool,
    /// Whether the source removes tombstones as time passes. A backup does not.
    pub source_compacts: bool,
    /// How long a partition may fail before it stops. Not used when following.
    pub patience: Duration,
}
