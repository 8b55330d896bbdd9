//! `--resume` and `--follow`: sends each line of growing and rotating files exactly once, or says why it cannot.
//!
//! ```text
//! listing --> matching --> look --> reading --> one transaction: the lines, and their positions
//! ```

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
mod siblings;
mod store;
mod topic;
mod wildcards;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
pub(super) use dry_run::run as dry_run;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_client::shipping::History;
use klamm_types::shipping::{POSITIONS_TOPIC, TRANSACTIONAL_ID_PREFIX};
use listing::{Listing, Pattern};
use position::Family;
pub(super) use preview::is_needless;
pub(super) use shipper::run;
use store::Stored;
use twox_hash::XxHash3_64;

use super::Args;
use super::args::FirstOffset;
use super::parser::Syntax;

/// A killed shipper hides the records of other writers until its transaction has timed out.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// `--resume` gives up after so many looks in a row during which the files were rotated.
const LOOKS_MAX: u32 = 10;

/// What the command line says about shipping.
pub(super) struct Shipping {
    patterns: Vec<Pattern>,
    topic: String,
    /// The name under which the positions are stored: `--shipper`, or else `host`.
    name: String,
    host: String,
    follows: bool,
    starts_over: bool,
    /// With `--offset end`, what ends a record.
    skips_to_last: Option<Vec<u8>>,
    has_commit_interval: bool,
    flush: Option<Duration>,
    /// Whether the files are lines of text.
    is_text: bool,
}

impl Shipping {
    pub(super) fn new(topic: Option<&str>, args: &Args, syntax: &Syntax) -> anyhow::Result<Self> {
        let (Some(topic), [_, ..]) = (topic, &args.files[..]) else {
            return Err(usage(
                "'--resume' and '--follow' need a topic and files: klamm produce TOPIC --resume FILE…",
            ));
        };
        if topic == POSITIONS_TOPIC {
            return Err(usage(format!("topic {topic} has the positions in the files: choose another")));
        }
        let host = nix::unistd::gethostname()?.to_string_lossy().into_owned();
        Ok(Self {
            patterns: args.files.iter().map(|path| Pattern::new(path)).collect::<anyhow::Result<_>>()?,
            topic: topic.to_owned(),
            name: args.shipper.clone().unwrap_or_else(|| host.clone()),
            host,
            follows: args.follow,
            starts_over: args.start_over,
            skips_to_last: match args.offset {
                Some(FirstOffset::End) => syntax.splitter.terminator().map(<[u8]>::to_vec),
                Some(FirstOffset::Beginning) | None => None,
            },
            has_commit_interval: args.commit_every.is_some(),
            flush: args.flush,
            is_text: syntax.splitter.reads_text(),
        })
    }

    /// The same for each run of one command line, so that a run aborts the transaction of a killed one.
    pub(super) fn transactional_id(&self) -> String {
        let patterns: BTreeSet<&str> =
            self.patterns.iter().map(|pattern| pattern.absolute.as_str()).collect();
        let hash = XxHash3_64::oneshot(Vec::from_iter(patterns).join("\0").as_bytes());
        format!("{TRANSACTIONAL_ID_PREFIX}{}-{}-{hash:016x}", self.topic, self.name)
    }

    /// The positions that a run begins with, and the files that they are for.
    fn stored(&self, history: &History, starts_over: bool) -> anyhow::Result<(Stored, Listing)> {
        let mut stored = Stored::new(records::parse(history.latest(&self.topic))?, &self.name);
        let patterns: Vec<String> = self.patterns.iter().map(|pattern| pattern.absolute.clone()).collect();
        if self.name != self.host && !patterns.iter().any(|pattern| stored.has_pattern(pattern)) {
            stored.take_over(&self.host, &patterns);
        }
        let mut listing = listing::list(&self.patterns, &stored.families, self.is_text)?;
        if !starts_over && stored.take_unlisted(&listing, &patterns) {
            listing = listing::list(&self.patterns, &stored.families, self.is_text)?;
        }
        if starts_over {
            stored.forget(&listing, &patterns);
        }
        Ok((stored, listing))
    }

    /// The name of a log for `--file-header`, also in its rotated files. It is the link that an argument names, if there is one, and
    /// it is relative if that argument is.
    fn log_name(&self, root: &Path, family: &Family) -> String {
        let path = family.links.first().map_or(root, |link| link);
        let pattern = self.patterns.iter().find(|pattern| family.patterns.contains(&pattern.absolute));
        if pattern.is_some_and(|pattern| pattern.text.starts_with('/')) {
            path.display().to_string()
        } else {
            name_of(path)
        }
    }

    /// Before its first run, an argument that names no file is probably a mistake.
    fn check_patterns(&self, stored: &Stored, output: &mut Output) -> anyhow::Result<()> {
        for pattern in self.patterns.iter().filter(|pattern| !stored.has_pattern(&pattern.absolute)) {
            let text = &pattern.text;
            let is_missing = !pattern.is_glob() && !Path::new(text).exists();
            let waiting = if self.follows { "; waiting for it" } else { "" };
            if is_missing && !self.follows {
                let error = anyhow!("{text}: no such file; '--follow' waits for it");
                return Err(super::inputs::with_order_hint(error, Some(&self.topic)));
            } else if is_missing {
                output.warn(format_args!("{text} does not exist yet{waiting}"));
            } else if pattern.is_glob()
                && listing::list(std::slice::from_ref(pattern), &BTreeMap::new(), self.is_text)?.is_empty()
            {
                output.warn(format_args!("no file matches {text}{waiting}"));
            }
        }
        Ok(())
    }
}

/// Relative to the working directory, if it is in that.
fn name_of(path: &Path) -> String {
    let home = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(home).unwrap_or(path).display().to_string()
}
