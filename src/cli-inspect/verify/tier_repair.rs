//! Lets `verify --repair` take what a partition has lost from its tier. An empty batch would hide a record that the tier has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{PartitionKey, Tier};
use klamm_cli_base::output::Output;
use klamm_directory::first_difference;
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_storage::Disk;
use klamm_types::Collect as _;
use klamm_verify::{KnownMetadata, LogOutcome, MatchedCopy};

use super::repair_session::{Session, repairable_logs};
use super::report;

/// The tiered logs that need a repair, by their directories.
#[derive(Default)]
pub(super) struct Tiers {
    pub(super) logs: BTreeMap<PathBuf, LogReader>,
    /// These are left as they are, because their tier may have what a repair would give up.
    pub(super) failed: BTreeMap<PathBuf, String>,
}

impl Tiers {
    /// Gives those logs back what their tiers have.
    pub(super) fn restore(&mut self, session: &mut Session<'_>, output: &mut Output) -> anyhow::Result<()> {
        let opened = self.open(session);
        if opened.is_empty() {
            return Ok(());
        }
        for mut target in session.repair_targets()?.into_iter().filter(|target| target.has_holes) {
            let Some(tier) = opened.get(&target.dir) else { continue };
            // A tier that goes on beyond the log may be of another history, and has a finding of its own.
            target.may_continue = false;
            let dir = target.dir.clone();
            let matched = MatchedCopy::of_tier(target, tier.clone()).map_err(anyhow::Error::from);
            match matched.and_then(|matched| session.take(&matched)) {
                Ok(taken) => report::done(&taken.done, session.options.shown, output)?,
                Err(error) => self.fail(&dir, &error),
            }
        }
        self.logs.extend(opened);
        session.verify_changes(output);
        Ok(())
    }

    /// The tiers that no earlier round has needed.
    fn open(&mut self, session: &Session<'_>) -> BTreeMap<PathBuf, LogReader> {
        let mut opened = BTreeMap::new();
        for (locked, one) in session.checked() {
            let known = session.pass.known(&locked.directory);
            let repairable: BTreeSet<&Path> = repairable_logs(one).map(|(log, _)| &*log.dir).collect_set();
            for log in one.outcomes.iter().filter(|log| log.first_base.is_some()) {
                let is_needed = repairable.contains(&*log.dir) || log.losses.are_left_to_replicas;
                if !is_needed || self.logs.contains_key(&log.dir) || self.failed.contains_key(&log.dir) {
                    continue;
                }
                match tier_of(&session.disk, log, known.as_deref()) {
                    Ok(tier) => opened.extend(tier.map(|tier| (log.dir.clone(), tier))),
                    Err(error) => self.fail(&log.dir, &error),
                }
            }
        }
        opened
    }

    fn fail(&mut self, dir: &Path, error: &anyhow::Error) {
        let why = format!(
            "{} is not repaired, because its tier may have what it has lost: {error:#}",
            dir.display()
        );
        self.failed.insert(dir.to_owned(), why);
    }
}

/// `None` if the tier has nothing of this log, or other records. Fails if it cannot be read.
fn tier_of(
    disk: &Arc<dyn Disk>,
    log: &LogOutcome,
    known: Option<&KnownMetadata>,
) -> anyhow::Result<Option<LogReader>> {
    let (Some(known), Some(partition), Some(directory)) = (known, &log.partition, log.dir.parent()) else {
        return Ok(None);
    };
    let Some((url, topic)) = known.tier_url.as_ref().zip(known.topic(partition)).filter(|_| log.has_own_tier)
    else {
        return Ok(None);
    };
    let key = PartitionKey::new(partition, topic.id, topic.created_at);
    let tier = Tier::open(Path::new(url), None)?;
    let Some(manifest) = tier.manifest(&key)? else { return Ok(None) };
    // What the damage keeps from being compared is no difference.
    let local =
        DirectoryReader::open(Arc::clone(disk), directory)?.log(partition, log.situation).ok().flatten();
    let difference = local.and_then(|local| first_difference(&manifest, &local).ok()?);
    let fits = difference.is_none_or(|offset| log.losses.overlap(&(offset..offset.next())));
    Ok(fits.then(|| LogReader::new(Arc::new(tier.log(&key, manifest)))))
}
