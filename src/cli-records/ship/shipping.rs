//! Which files are shipped to which topic, and under which name their positions are stored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_client::shipping::History;
use klamm_types::Collect as _;
use klamm_types::shipping::{POSITIONS_TOPIC, TRANSACTIONAL_ID_PREFIX};
use twox_hash::XxHash3_64;

use super::listing::{self, Listing, Pattern};
use super::position::Family;
use super::store::Stored;
use super::{former_host, name_of, records};
use crate::write::parser::Syntax;
use crate::write::source::with_order_hint;

/// What the command line says about shipping.
pub(crate) struct Flags<'a> {
    pub(crate) topic: Option<&'a str>,
    pub(crate) files: &'a [PathBuf],
    /// `--shipper`.
    pub(crate) name: Option<&'a str>,
    pub(crate) follows: bool,
    pub(crate) starts_over: bool,
    /// `--offset end`.
    pub(crate) starts_at_end: bool,
    pub(crate) has_commit_interval: bool,
    pub(crate) flush: Option<Duration>,
}

pub(crate) struct Shipping {
    pub(super) patterns: Vec<Pattern>,
    pub(super) topic: String,
    /// The name under which the positions are stored: `--shipper`, or else `host`.
    pub(super) name: String,
    pub(super) host: String,
    /// Whether `--shipper` is given. A host's name is new in every container.
    pub(super) has_own_name: bool,
    pub(super) follows: bool,
    pub(super) starts_over: bool,
    /// With `--offset end`, what ends a record.
    pub(super) skips_to_last: Option<Vec<u8>>,
    pub(super) has_commit_interval: bool,
    pub(super) flush: Option<Duration>,
    /// Whether the files are lines of text.
    pub(super) is_text: bool,
}

impl Shipping {
    pub(crate) fn new(flags: &Flags<'_>, syntax: &Syntax) -> anyhow::Result<Self> {
        let Some(terminator) = syntax.splitter.terminator() else {
            return Err(usage("'--resume' and '--follow' need records that end in a delimiter"));
        };
        let (Some(topic), [_, ..]) = (flags.topic, flags.files) else {
            return Err(usage(
                "'--resume' and '--follow' need a topic and files: klamm produce TOPIC --resume FILE…",
            ));
        };
        if topic == POSITIONS_TOPIC {
            return Err(usage(format!("topic {topic} has the positions in the files: choose another")));
        }
        let host = nix::unistd::gethostname()?.to_string_lossy().into_owned();
        Ok(Self {
            patterns: flags.files.iter().map(|path| Pattern::new(path)).collect::<anyhow::Result<_>>()?,
            topic: topic.to_owned(),
            name: flags.name.unwrap_or(&host).to_owned(),
            host,
            has_own_name: flags.name.is_some(),
            follows: flags.follows,
            starts_over: flags.starts_over,
            skips_to_last: flags.starts_at_end.then(|| terminator.to_vec()),
            has_commit_interval: flags.has_commit_interval,
            flush: flags.flush,
            is_text: syntax.splitter.reads_text(),
        })
    }

    /// The same for each run of one command line, so that a run aborts the transaction of a killed one.
    pub(crate) fn transactional_id(&self) -> String {
        let patterns: BTreeSet<&str> =
            self.patterns.iter().map(|pattern| pattern.absolute.as_str()).collect_set();
        let hash = XxHash3_64::oneshot(Vec::from_iter(patterns).join("\0").as_bytes());
        format!("{TRANSACTIONAL_ID_PREFIX}{}-{}-{hash:016x}", self.topic, self.name)
    }

    /// The positions that a run begins with, and the files that they are for.
    pub(super) fn stored(&self, history: &History, starts_over: bool) -> anyhow::Result<(Stored, Listing)> {
        let mut stored = Stored::new(records::parse(history.latest(&self.topic))?, &self.name);
        let patterns: Vec<String> = self.patterns.iter().map(|pattern| pattern.absolute.clone()).collect();
        let is_first_run = !patterns.iter().any(|pattern| stored.has_pattern(pattern));
        if self.name != self.host && is_first_run {
            stored.take_over(&self.host, &patterns);
        }
        let mut listing = listing::list(&self.patterns, &stored.families, self.is_text)?;
        if starts_over {
            stored.forget(&listing, &patterns);
            return Ok((stored, listing));
        }
        let mut has_taken = stored.take_unlisted(&listing, &patterns);
        if is_first_run && !self.has_own_name {
            has_taken |= former_host::take_positions(&mut stored, &listing, &patterns);
        }
        if has_taken {
            listing = listing::list(&self.patterns, &stored.families, self.is_text)?;
        }
        Ok((stored, listing))
    }

    /// The name of a log for `--file-header`, also in its rotated files. It is the link that an argument names, if there is one, and
    /// it is relative if that argument is.
    pub(super) fn log_name(&self, root: &Path, family: &Family) -> String {
        let path = family.links.first().map_or(root, |link| link);
        let pattern = self.patterns.iter().find(|pattern| family.patterns.contains(&pattern.absolute));
        if pattern.is_some_and(|pattern| pattern.text.starts_with('/')) {
            path.display().to_string()
        } else {
            name_of(path)
        }
    }

    /// Before its first run, an argument that names no file is probably a mistake.
    pub(super) fn check_patterns(&self, stored: &Stored, output: &mut Output) -> anyhow::Result<()> {
        for pattern in self.patterns.iter().filter(|pattern| !stored.has_pattern(&pattern.absolute)) {
            let text = &pattern.text;
            let is_missing = !pattern.is_glob() && !Path::new(text).exists();
            let waiting = if self.follows { "; waiting for it" } else { "" };
            if is_missing && !self.follows {
                let error = anyhow!("{text}: no such file; '--follow' waits for it");
                return Err(with_order_hint(error, Some(&self.topic)));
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
