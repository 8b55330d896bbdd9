//! `klamm verify --repair`: locks the directory, repairs it as log recovery would, and reports each change.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::Output;
use klamm_log_reader::State;
use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::{CLEAN_SHUTDOWN_FILE, parse_clean_shutdown, render_clean_shutdown};
use klamm_storage::disk::{read_small, replace_file};
use klamm_storage::last_command::LAST_COMMAND_FILE;
use klamm_storage::log_files::Suffix;
use klamm_storage::{Disk, NoSpace, disk_full_hint};
use klamm_types::{Clock, Collect as _, SystemClock};
use klamm_verify::{
    DirectoryInfo, Finding, LogOutcome, Remedy, RepairAction, check_repair_space, repair_checkpoints,
    repair_directory_files, repair_partition, repair_time_ranges,
};

use crate::verify::copy_repair::Copies;
use crate::verify::pass::{Checked, Pass};
use crate::verify::repair_session::{LockedTarget, Options, Session, repairable_logs};
use crate::verify::tier_repair::Tiers;
use crate::verify::{paths, report};

/// A repaired metadata log can enable further repairs, so a second round may be needed.
const ROUNDS_MAX: usize = 2;

/// Repairs the log directories or partition directories in `paths`, and checks them again. The directories of one node
/// are checked against each other and against its metadata log.
pub(super) fn run(
    disk: &Arc<dyn Disk>,
    paths: &[PathBuf],
    options: &Options<'_>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    repair_all(disk, paths, options, output).map_err(for_full_disk)
}

/// Replaces the remedy for a broker's full disk by that for a repair's.
fn for_full_disk(error: anyhow::Error) -> anyhow::Error {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<io::Error>());
    let Some(cause) = causes.find(|it| NoSpace::in_error(it).is_some() || !disk_full_hint(it).is_empty())
    else {
        return error;
    };
    anyhow!(
        "{}. A repair needs free space for each segment that it writes: free that, and repeat the repair before the node starts",
        in_one_line(&error).replace(disk_full_hint(cause), "")
    )
}

fn repair_all(
    disk: &Arc<dyn Disk>,
    paths: &[PathBuf],
    options: &Options<'_>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let mut copies = Copies::open(options, paths)?;
    let mut session = Session::begin(disk, paths, options, output)?;
    let mut tiers = Tiers::default();
    let mut given_up: Vec<(PathBuf, Finding)> = Vec::new();
    for locked in &session.targets {
        for damage in locked.journal_damage.clone() {
            given_up.push((locked.target.clone(), Finding::of_journal(damage, Remedy::Kept)));
        }
    }
    while session.round < ROUNDS_MAX {
        copies.restore(&mut session, output)?;
        tiers.restore(&mut session, output)?;
        given_up.extend(session.create_folders(output)?);
        session.finish_swaps()?;
        session.verify_changes(output);
        if !session.found.iter().flat_map(|one| &one.findings).any(|finding| finding.remedy.is_repairable()) {
            break;
        }
        given_up.extend(repair_targets(&mut session, &tiers, output)?);
        session.round += 1;
    }
    let Session { disk, pass, found, targets, .. } = &mut session;
    for locked in targets {
        index_times(disk, locked, found, options.shown, output)?;
    }
    let next_steps = super::next_step::messages(found, pass);
    // The repaired log no longer shows these, so this is their only report.
    for (target, finding) in given_up {
        output.damage(format_args!("{}: {}", finding.file.display(), finding.what));
        if let Some(checked) = found.iter_mut().find(|checked| checked.target == target) {
            checked.damage += 1;
            checked.findings.push(finding);
        }
    }
    pass.failed.extend(tiers.failed.into_values());
    let exit = report::conclude(found, pass, options.shown, output)?;
    next_steps.iter().for_each(|message| output.info(message));
    Ok(exit)
}

/// Repairs each target and verifies it again. Returns the records that were given up, by target.
fn repair_targets(
    session: &mut Session<'_>,
    tiers: &Tiers,
    output: &mut Output,
) -> anyhow::Result<Vec<(PathBuf, Finding)>> {
    let mut given_up = Vec::new();
    for locked in &session.targets {
        let Some(one) = session.found.iter().find(|one| one.target == locked.target) else { continue };
        let mut repair = Repair {
            disk: Arc::clone(&session.disk),
            directory: locked.directory.clone(),
            state: locked.state,
            tiers,
            done: Vec::new(),
            undecided: Vec::new(),
            mended: BTreeSet::new(),
        };
        repair.run(&mut session.pass, one, output)?;
        report::done(&repair.done, session.options.shown, output)?;
        let has_metadata = session.pass.known(&locked.directory).is_some();
        for log in one.outcomes.iter().filter(|log| repair.mended.contains(&log.dir)) {
            if !session.options.copies.is_empty() {
                repair.undecided.extend(not_restored(log));
            } else if !log.losses.certain.is_empty() {
                session.pass.filled.insert(log.dir.clone());
            }
            if !has_metadata && !session.options.is_last_replica && !log.losses.certain.is_empty() {
                output.warn(format_args!(
                    "{}: no metadata log shows whether it has other replicas. If it has, take the lost records from one \
                     with '--from' before the broker starts",
                    paths::near(&log.dir).display()
                ));
            }
        }
        given_up.extend(repair.undecided.into_iter().map(|finding| (locked.target.clone(), finding)));
    }
    session.found = session.pass.run(output);
    Ok(given_up)
}

/// The user who names a copy expects all records back, so these count as damage.
fn not_restored(log: &LogOutcome) -> impl Iterator<Item = Finding> {
    log.losses.certain.iter().map(|lost| {
        let what = format!("offsets {} to {} stay lost", lost.start, lost.end.previous());
        Finding::damage(&log.dir, what, Remedy::Manual("repeat it if you find another copy")).of(lost.start)
    })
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
    let is_backup = Marker::exists(&**disk, &locked.directory);
    let Some(one) = found.iter_mut().find(|one| one.target == locked.target && !is_backup) else {
        return Ok(());
    };
    let mut by_folder = one.findings_by_folder();
    let mut done = Vec::new();
    for log in &one.outcomes {
        match repair_time_ranges(disk, log, &by_folder.remove(&*log.dir).unwrap_or_default()) {
            Ok(action) => done.extend(action),
            Err(error) => output.warn(format_args!("{error}; searches by time are slower without it")),
        }
    }
    let updated: BTreeSet<&Path> = done.iter().map(|action| &*action.file).collect_set();
    let is_index = |file: &Path| file.to_string_lossy().ends_with(Suffix::TimeRanges.as_str());
    one.findings
        .retain(|it| !is_index(&it.file) || it.file.parent().is_none_or(|dir| !updated.contains(dir)));
    Ok(report::done(&done, shown, output)?)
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
        for finding in repairable_logs(found).flat_map(|(_, findings)| findings) {
            check_repair_space(&*self.disk, finding)?;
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
