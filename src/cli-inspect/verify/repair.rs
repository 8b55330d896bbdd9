//! `klamm verify --repair`: locks the directory, repairs it as log recovery would, and reports each change.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use klamm_bucket::Location;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_log_reader::verify::{
    DirectoryInfo, Finding, LogOutcome, RegularFiles, Remedy, RepairAction, repair_checkpoints,
    repair_directory_files, repair_partition, repair_time_ranges, restore_batches,
};
use klamm_log_reader::{LogReader, State, state_of};
use klamm_storage::Disk;
use klamm_storage::backup::MARKER_FILE;
use klamm_storage::checkpoint::{
    CLEAN_SHUTDOWN_FILE, LOCK_FILE, parse_clean_shutdown, render_clean_shutdown,
};
use klamm_storage::disk::{DiskLock, LockError, read_small, replace_file};
use klamm_storage::last_command::LAST_COMMAND_FILE;
use klamm_storage::log_files::Suffix;
use klamm_types::{Clock, SystemClock};

use crate::verify::pass::{Checked, Pass, Target};
use crate::verify::report;
use crate::verify::tier_repair::tier_of;

/// A repaired metadata log can enable further repairs, so a second round may be needed.
const ROUNDS_MAX: usize = 2;

/// Repairs the log directories or partition directories in `paths`, and checks them again. The directories of one node
/// are checked against each other and against its metadata log.
pub(super) fn run(
    disk: &Arc<dyn Disk>,
    paths: &[PathBuf],
    threads: usize,
    shown: report::ReportOptions,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let disk: &Arc<dyn Disk> = &(RegularFiles::on(Arc::clone(disk)) as Arc<dyn Disk>);
    let mut pass = Pass::on(Arc::clone(disk), threads);
    pass.is_for_repair = true;
    let targets = lock_all(disk, paths, &mut pass)?;
    let mut found = pass.run(output);
    let targets = with_whole_metadata(&targets, &found, &pass);
    let (tiers, done) = Tiers::restore(disk, &targets, &found, &pass);
    if !done.is_empty() {
        report::done(&done, shown, output)?;
        found = pass.run(output);
    }
    let mut undecided: Vec<(PathBuf, Finding)> = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let is_repairable = |finding: &Finding| finding.remedy.is_repairable();
        if !found.iter().any(|one| one.findings.iter().any(is_repairable)) {
            break;
        }
        for locked in &targets {
            let Some(one) = found.iter().find(|one| one.target == locked.target) else { continue };
            let disk = Arc::clone(disk);
            let directory = locked.directory.clone();
            let state = locked.state;
            let mut repair = Repair {
                disk,
                directory,
                state,
                tiers: &tiers,
                done: Vec::new(),
                undecided: Vec::new(),
                mended: BTreeSet::new(),
            };
            repair.run(&mut pass, one, output)?;
            report::done(&repair.done, shown, output)?;
            undecided.extend(repair.undecided.into_iter().map(|finding| (locked.target.clone(), finding)));
        }
        found = pass.run(output);
    }
    for locked in &targets {
        index_times(disk, locked, &mut found, shown, output)?;
    }
    let next_steps = super::next_step::messages(&found, &pass);
    // The repaired log no longer shows these, so this is their only report.
    for (target, finding) in undecided {
        output.error(format_args!("{}: {}", finding.file.display(), finding.what));
        if let Some(checked) = found.iter_mut().find(|checked| checked.target == target) {
            checked.damage += 1;
            checked.findings.push(finding);
        }
    }
    pass.failed.extend(tiers.failed.into_values());
    let exit = report::conclude(&found, &pass, shown, output)?;
    next_steps.iter().for_each(|message| output.info(message));
    Ok(exit)
}

/// Locks the log directories of `paths`, and adds these to `pass`.
fn lock_all(disk: &Arc<dyn Disk>, paths: &[PathBuf], pass: &mut Pass) -> anyhow::Result<Vec<LockedTarget>> {
    let mut targets: Vec<LockedTarget> = Vec::new();
    for path in paths {
        let target =
            Target::of(&**disk, &Location::local(path)).with_context(|| path.display().to_string())?;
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

/// Brings the time range indexes up to date, and removes the notes about them.
fn index_times(
    disk: &Arc<dyn Disk>,
    locked: &LockedTarget,
    found: &mut [Checked],
    shown: report::ReportOptions,
    output: &mut Output,
) -> anyhow::Result<()> {
    // Only `klamm backup` adds files to a backup.
    let is_backup = disk.stat(&locked.directory.join(MARKER_FILE))?.is_some();
    let Some(one) = found.iter_mut().find(|one| one.target == locked.target && !is_backup) else {
        return Ok(());
    };
    for log in &one.outcomes {
        match repair_time_ranges(disk, log, &one.findings) {
            Ok(None) => {}
            Ok(Some(done)) => {
                report::done(&[done], shown, output)?;
                let is_index = |file: &Path| file.to_string_lossy().ends_with(Suffix::TimeRanges.as_str());
                one.findings.retain(|it| it.file.parent() != Some(&*log.dir) || !is_index(&it.file));
            }
            Err(error) => output.warn(format_args!("{error}; searches by time are slower without it")),
        }
    }
    Ok(())
}

/// Leaves out the nodes whose metadata log has lost its end. A repair by its rest would overwrite newer files.
fn with_whole_metadata<'a>(
    targets: &'a [LockedTarget],
    found: &[Checked],
    pass: &Pass,
) -> Vec<&'a LockedTarget> {
    let ends = found.iter().flat_map(|one| &one.findings).filter(|it| it.remedy == Remedy::LostMetadataEnd);
    let nodes: Vec<_> = ends.filter_map(|it| pass.known(it.file.parent()?.parent()?)).collect();
    let is_whole = |it: &&LockedTarget| {
        pass.known(&it.directory).is_none_or(|known| !nodes.iter().any(|node| Arc::ptr_eq(node, &known)))
    };
    targets.iter().filter(is_whole).collect()
}

/// A target to repair, and the lock on its log directory.
struct LockedTarget {
    target: PathBuf,
    directory: PathBuf,
    state: State,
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
        Ok(Self { target: target.to_owned(), directory, state, _lock: lock })
    }
}

/// The tiered logs that need a repair, by their directories.
#[derive(Default)]
struct Tiers {
    logs: BTreeMap<PathBuf, LogReader>,
    /// These are left as they are, because their tier may have what a repair would give up.
    failed: BTreeMap<PathBuf, String>,
}

impl Tiers {
    /// Gives those logs back what their tiers have.
    fn restore(
        disk: &Arc<dyn Disk>,
        targets: &[&LockedTarget],
        found: &[Checked],
        pass: &Pass,
    ) -> (Self, Vec<RepairAction>) {
        let mut tiers = Self::default();
        let mut done = Vec::new();
        for locked in targets {
            let Some(one) = found.iter().find(|one| one.target == locked.target) else { continue };
            let known = pass.known(&locked.directory);
            for (log, findings) in repairable_logs(one) {
                let restored = tier_of(disk, log, &findings, known.as_deref()).and_then(|tier| {
                    let Some(tier) = tier else { return Ok(()) };
                    done.extend(restore_batches(&**disk, &findings, log, &tier)?);
                    tiers.logs.insert(log.dir.clone(), tier);
                    Ok(())
                });
                if let Err(error) = restored {
                    let dir = log.dir.display();
                    let why = format!(
                        "{dir} is not repaired, because its tier may have what it has lost: {error:#}"
                    );
                    tiers.failed.insert(log.dir.clone(), why);
                }
            }
        }
        (tiers, done)
    }
}

/// Each with all of its findings.
fn repairable_logs(one: &Checked) -> impl Iterator<Item = (&LogOutcome, Vec<&Finding>)> {
    one.outcomes.iter().filter_map(|log| {
        let findings = Vec::from_iter(one.findings.iter().filter(|it| it.file.parent() == Some(&*log.dir)));
        findings.iter().any(|finding| finding.remedy.is_repairable()).then_some((log, findings))
    })
}

struct Repair<'a> {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    state: State,
    tiers: &'a Tiers,
    done: Vec<RepairAction>,
    /// The transactions that were aborted although they may have been committed.
    undecided: Vec<Finding>,
    /// The directories of the logs that were repaired.
    mended: BTreeSet<PathBuf>,
}

impl Repair<'_> {
    fn run(&mut self, pass: &mut Pass, found: &Checked, output: &Output) -> anyhow::Result<()> {
        if !found.findings.iter().any(|finding| finding.remedy.is_repairable()) {
            return Ok(());
        }
        let known = pass.known(&self.directory);
        let facts = match self.state {
            State::Copy => None,
            _ => Some(DirectoryInfo::read(&*self.disk, &self.directory, known.as_deref())?),
        };
        let mark = self.directory.join(CLEAN_SHUTDOWN_FILE);
        let marked = read_small(&*self.disk, &mark)?;
        if marked.is_some() {
            // Remove the clean shutdown marker, so that an interrupted repair is followed by recovery.
            self.disk.remove_file(&mark)?;
            // The next command must start in full, as `serve` does.
            self.disk.remove_file(&self.directory.join(LAST_COMMAND_FILE))?;
            self.disk.sync_dir(&self.directory)?;
        }
        self.done.extend(repair_directory_files(&*self.disk, &self.directory, &found.findings)?);
        self.repair_logs(found, facts.as_ref())?;
        if let Some(facts) = &facts {
            let again = pass.run(output);
            for one in again.iter().filter(|one| one.target == found.target) {
                self.repair_checkpoints(one, found, facts, pass)?;
            }
        }
        if let Some(bytes) = marked {
            self.mark(&mark, &bytes, found)?;
        }
        Ok(())
    }

    fn repair_logs(&mut self, one: &Checked, facts: Option<&DirectoryInfo>) -> anyhow::Result<()> {
        for (log, findings) in repairable_logs(one) {
            if self.tiers.failed.contains_key(&log.dir) {
                continue;
            }
            let now_ms = SystemClock::new().now_ms();
            let repaired = repair_partition(
                &self.disk,
                &log.dir,
                &findings,
                log,
                facts,
                self.tiers.logs.get(&log.dir),
                now_ms,
            )?;
            if !repaired.done.is_empty() {
                self.mended.insert(log.dir.clone());
            }
            self.done.extend(repaired.done);
            self.undecided.extend(repaired.undecided);
        }
        Ok(())
    }

    fn repair_checkpoints(
        &mut self,
        again: &Checked,
        before: &Checked,
        facts: &DirectoryInfo,
        pass: &Pass,
    ) -> anyhow::Result<()> {
        // Checkpoints cover all partitions, so they cannot be rebuilt from a partial check.
        if !again.is_whole {
            return Ok(());
        }
        let was_clean = self.state == State::Clean;
        let known = pass.known(&self.directory);
        let done = repair_checkpoints(
            &*self.disk,
            facts,
            was_clean,
            &before.findings,
            &again.outcomes,
            &self.mended,
            known.as_deref(),
        )?;
        self.done.extend(done);
        Ok(())
    }

    /// Restores the clean shutdown marker after the repair.
    fn mark(&mut self, mark: &Path, bytes: &[u8], found: &Checked) -> anyhow::Result<()> {
        let remedies = found.findings.iter().filter(|finding| finding.file == mark);
        let due = remedies.clone().find_map(|finding| match finding.remedy {
            Remedy::WriteMark(epoch) => Some(epoch),
            _ => None,
        });
        let fresh = match due {
            Some(epoch) => render_clean_shutdown(epoch),
            None => bytes.to_vec(),
        };
        replace_file(&*self.disk, mark, &fresh)?;
        if let Some(epoch) = due {
            let what = format!("broker epoch {epoch} written, where {} stood", parse_clean_shutdown(bytes));
            self.done.push(RepairAction { file: mark.to_owned(), what });
        }
        Ok(())
    }
}
