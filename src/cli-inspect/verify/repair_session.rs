//! The state of one `verify --repair`: its locked directories, and what their latest verification has found.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use klamm_bucket::Location;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_directory::paths::shown;
use klamm_log_reader::{State, state_of};
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::disk::{DiskLock, LockError};
use klamm_storage::journal::{JournalDamage, write_back};
use klamm_storage::listing::finish_swap;
use klamm_storage::{Disk, PartitionDir};
use klamm_types::{Collect as _, Offset, suggest};
use klamm_verify::{
    DirectoryInfo, Finding, LogOutcome, MatchedCopy, RegularFiles, Remedy, RepairTarget, Taken,
};

use super::pass::{Checked, Pass, Target};
use super::report::{self, ReportOptions};

pub(super) struct Options<'a> {
    pub(super) copies: &'a [PathBuf],
    pub(super) is_last_replica: bool,
    pub(super) threads: usize,
    pub(super) shown: ReportOptions,
}

pub(super) struct Session<'a> {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) options: &'a Options<'a>,
    pub(super) pass: Pass,
    pub(super) found: Vec<Checked>,
    pub(super) targets: Vec<LockedTarget>,
    /// These are only verified. They are kept for their locks.
    _left_targets: Vec<LockedTarget>,
    /// Counts from 0.
    pub(super) round: usize,
    /// A copy has changed a log.
    pub(super) has_taken: bool,
    /// Files have changed since `found`.
    is_stale: bool,
}

impl<'a> Session<'a> {
    /// Locks and verifies `paths`.
    pub(super) fn begin(
        disk: &Arc<dyn Disk>,
        paths: &[PathBuf],
        options: &'a Options<'a>,
        output: &Output,
    ) -> anyhow::Result<Self> {
        let disk: Arc<dyn Disk> = RegularFiles::on(Arc::clone(disk));
        let mut pass = Pass::on(Arc::clone(&disk), options.threads);
        pass.is_for_repair = true;
        pass.is_last_replica = options.is_last_replica;
        let targets = lock_all(&disk, paths, options, &mut pass)?;
        let found = pass.run(output);
        let (left, targets) =
            targets.into_iter().partition(|target| has_lost_metadata_end(target, &found, &pass));
        Ok(Self {
            disk,
            options,
            pass,
            found,
            targets,
            _left_targets: left,
            round: 0,
            has_taken: false,
            is_stale: false,
        })
    }

    /// Each target that may be repaired, with its findings.
    pub(super) fn checked(&self) -> impl Iterator<Item = (&LockedTarget, &Checked)> {
        self.targets
            .iter()
            .filter_map(|locked| Some((locked, self.found.iter().find(|one| one.target == locked.target)?)))
    }

    /// The logs that can take batches from a copy, also those whose directories are missing.
    pub(super) fn repair_targets(&self) -> io::Result<Vec<RepairTarget>> {
        let mut targets = BTreeMap::new();
        for (locked, one) in self.checked() {
            let known = self.pass.known(&locked.directory);
            let known = known.as_deref();
            let info = DirectoryInfo::read(&*self.disk, &locked.directory, known)?;
            let mut own: Vec<RepairTarget> = Vec::new();
            if one.is_whole
                && let Some(metadata) = known
            {
                let missing =
                    metadata.missing.iter().filter(|partition| info.is_home_of(partition, metadata));
                own.extend(
                    missing.filter_map(|partition| {
                        RepairTarget::of_missing(&self.disk, partition, &info, known)
                    }),
                );
            } else if one.is_whole {
                own = RepairTarget::of_checkpointed(&self.disk, &info, &one.outcomes);
            }
            // A directory without segments can be both missing and verified, which tells more.
            own.extend(one.outcomes.iter().filter_map(|log| RepairTarget::of(&self.disk, log, &info, known)));
            targets.extend(own.into_iter().map(|target| (target.dir.clone(), target)));
        }
        Ok(targets.into_values().collect())
    }

    pub(super) fn take(&mut self, matched: &MatchedCopy) -> anyhow::Result<Taken> {
        self.finish_swap(&matched.target().dir)?;
        let taken = matched.take();
        self.is_stale |= !taken.as_ref().is_ok_and(|taken| taken.done.is_empty());
        Ok(taken?)
    }

    /// Creates the lost folders that no copy has brought back. Returns, by target, those whose offsets nothing shows.
    pub(super) fn create_folders(&mut self, output: &mut Output) -> anyhow::Result<Vec<(PathBuf, Finding)>> {
        const UNKNOWN: &str = "no checkpoint shows which records it had, so its offsets begin at 0 again";
        let mut lost = BTreeMap::new();
        for (locked, one) in self.checked() {
            let folders = one.findings.iter().filter(|it| it.remedy == Remedy::CreateFolder);
            lost.extend(folders.map(|it| (it.file.clone(), locked.target.clone())));
        }
        let mut given_up = Vec::new();
        if lost.is_empty() {
            return Ok(given_up);
        }
        for target in self.repair_targets()? {
            let Some(directory) = lost.remove(&target.dir) else { continue };
            self.is_stale = true;
            report::done(&[target.create_folder()?], self.options.shown, output)?;
            if target.end == Offset::ZERO && target.high_watermark.is_none() {
                let remedy = Remedy::Manual("name a copy with --from before anything is written to it");
                given_up.push((directory, Finding::damage(target.dir, UNKNOWN, remedy)));
            }
        }
        Ok(given_up)
    }

    /// Gives the segments that a repair will edit their regular names.
    pub(super) fn finish_swaps(&mut self) -> anyhow::Result<()> {
        let logs = self.checked().flat_map(|(_, one)| repairable_logs(one));
        let dirs: BTreeSet<PathBuf> = logs.map(|(log, _)| log.dir.clone()).collect_set();
        dirs.iter().try_for_each(|dir| self.finish_swap(dir))
    }

    fn finish_swap(&mut self, dir: &Path) -> anyhow::Result<()> {
        if self.disk.stat(dir)?.is_some() {
            self.is_stale |= finish_swap(&*self.disk, dir).with_context(|| dir.display().to_string())?;
        }
        Ok(())
    }

    /// Verifies the targets again, if batches were taken or a swap was finished.
    pub(super) fn verify_changes(&mut self, output: &Output) {
        if std::mem::take(&mut self.is_stale) {
            self.found = self.pass.run(output);
        }
    }
}

/// Each with all of its findings.
pub(super) fn repairable_logs(one: &Checked) -> impl Iterator<Item = (&LogOutcome, Vec<&Finding>)> {
    let mut by_folder = one.findings_by_folder();
    one.outcomes.iter().filter_map(move |log| {
        let findings = by_folder.remove(&*log.dir)?;
        findings.iter().any(|finding| finding.remedy.is_repairable()).then_some((log, findings))
    })
}

/// Locks the log directories of `paths`, and adds these to `pass`.
fn lock_all(
    disk: &Arc<dyn Disk>,
    paths: &[PathBuf],
    options: &Options<'_>,
    pass: &mut Pass,
) -> anyhow::Result<Vec<LockedTarget>> {
    let mut targets: Vec<LockedTarget> = Vec::new();
    for path in paths {
        let target = match Target::of(&**disk, &Location::local(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                bail!("{}: no such file or directory{}", path.display(), for_missing(path, options))
            }
            target => target.with_context(|| path.display().to_string())?,
        };
        let locked = match &target {
            Target::File { .. } => {
                return Err(usage("'--repair' takes log directories and partition directories, not files"));
            }
            other => other.directory().map(Path::to_owned).unwrap_or_default(),
        };
        let held = targets.iter().any(|one| one.directory == locked);
        targets.push(LockedTarget::take(disk, target.path(), locked, held)?);
        pass.add(path);
    }
    Ok(targets)
}

/// What to do about a path that does not exist.
fn for_missing(path: &Path, options: &Options<'_>) -> String {
    match options.copies.first() {
        _ if PartitionDir::parse(path).is_some() => {
            "; to repair a lost folder, name its log directory".to_owned()
        }
        Some(copy) => {
            let restore = suggest!("restore {} -d {} --execute", shown(copy), path.display());
            format!("; if the whole directory is lost, {restore} creates it")
        }
        None => String::new(),
    }
}

/// Whether the node's metadata log has lost its end. A repair by its rest would overwrite newer files.
fn has_lost_metadata_end(target: &LockedTarget, found: &[Checked], pass: &Pass) -> bool {
    let ends = found.iter().flat_map(|one| &one.findings).filter(|it| it.remedy == Remedy::LostMetadataEnd);
    let mut nodes = ends.filter_map(|it| pass.known(it.file.parent()?.parent()?));
    pass.known(&target.directory).is_some_and(|known| nodes.any(|node| Arc::ptr_eq(&node, &known)))
}

/// A target to repair, and the lock on its log directory.
pub(super) struct LockedTarget {
    pub(super) target: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) state: State,
    /// Of the journal, which has been written back and removed.
    pub(super) journal_damage: Vec<JournalDamage>,
    _lock: Option<Box<dyn DiskLock>>,
}

impl LockedTarget {
    /// Locks `directory`, unless this repair already holds its lock.
    fn take(disk: &Arc<dyn Disk>, target: &Path, directory: PathBuf, held: bool) -> anyhow::Result<Self> {
        // A copy of some partition directories belongs to no broker, and gets no lock file.
        let is_copy = state_of(&**disk, &directory)? == State::Copy;
        let lock = match (!is_copy && !held).then(|| disk.lock(&directory.join(LOCK_FILE))).transpose() {
            Ok(lock) => lock,
            Err(error @ LockError::Held { .. }) => bail!("{error}: stop it before repairing the directory"),
            Err(error) => return Err(error.into()),
        };
        // Read the state again, since it is stable only under the lock.
        let state = state_of(&**disk, &directory)?;
        let journal_damage = write_back(disk, &directory)?;
        Ok(Self { target: target.to_owned(), directory, state, journal_damage, _lock: lock })
    }
}
