//! `verify --repair --from`: matches the logs with the named copies, and reports what these supply and what they lack.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::anyhow;
use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::output::Output;
use klamm_log_reader::verify::{Lack, LogCopy, MatchedCopy, RepairTarget, Taken};
use klamm_storage::StorageError;
use klamm_types::{Offset, suggest};

use super::named_copy::{NamedCopy, may_be_same_topic};
use super::repair_session::{Options, Session};
use super::report::{self, near};

pub(super) struct Copies {
    list: Vec<NamedCopy>,
    is_last_replica: bool,
    /// The logs for which an earlier round has asked them.
    asked: BTreeSet<PathBuf>,
}

impl Copies {
    pub(super) fn open(options: &Options<'_>, repaired: &[PathBuf]) -> anyhow::Result<Self> {
        let list =
            options.copies.iter().map(|path| NamedCopy::open(path, repaired)).collect::<Result<_, _>>()?;
        Ok(Self { list, is_last_replica: options.is_last_replica, asked: BTreeSet::new() })
    }

    /// Gives the logs what the copies have, from one copy after the other. All are compared before anything is changed.
    pub(super) fn restore(&mut self, session: &mut Session<'_>, output: &mut Output) -> anyhow::Result<()> {
        let Some((first, further)) = self.list.split_first() else { return Ok(()) };
        let targets = self.targets(session)?;
        // A log that no repair may change is no target, but may be what the copies were named for.
        let has_all =
            session.found.iter().flat_map(|one| &one.outcomes).all(|log| !log.losses.needs_operator);
        let compare_all = || {
            if session.round == 0 && has_all {
                self.list.iter().try_for_each(|copy| copy.require_any(&targets))?;
            }
            further.iter().try_for_each(|copy| self.compare(copy, &targets).map(drop))?;
            self.compare(first, &targets)
        };
        let consequence = if session.round == 0 { "Nothing is changed" } else { "Nothing is taken from it" };
        let compared = compare_all().map_err(|error| anyhow!("{}. {consequence}", in_one_line(&error)))?;
        take(first, &compared, session, output)?;
        for copy in further {
            take(copy, &self.compare(copy, &self.targets(session)?)?, session, output)?;
        }
        self.asked.extend(targets.into_iter().filter(|target| target.has_holes).map(|target| target.dir));
        Ok(())
    }

    fn targets(&self, session: &Session<'_>) -> anyhow::Result<Vec<RepairTarget>> {
        let mut targets = session.repair_targets()?;
        // A later round is for the losses that the repair of other files has revealed.
        targets
            .retain(|target| !self.asked.contains(&target.dir) && (target.has_holes || session.round == 0));
        for target in &mut targets {
            target.is_replica &= !self.is_last_replica;
        }
        Ok(targets)
    }

    fn compare(&self, copy: &NamedCopy, targets: &[RepairTarget]) -> anyhow::Result<Compared> {
        let mut compared = Compared::default();
        for target in targets {
            let (name, dir) = (&copy.name, near(&target.dir));
            let Some(mut log) = copy.log(target)? else {
                if target.has_holes {
                    compared.warnings.push(format!("{}: {name} has no copy of this log", dir.display()));
                }
                continue;
            };
            let is_longer = may_be_same_topic(target, &log) && log.log.log_end_offset()? > target.end;
            compared.warnings.extend(left_in_copy(copy, &log, target)?);
            let may_gain = target.has_holes || (is_longer && target.may_continue);
            if !may_gain {
                continue;
            }
            if !self.is_last_replica {
                log.high_watermark = copy.high_watermark(target, &log.log);
            }
            let mut completed = target.clone();
            if target.start.is_none() {
                completed.start = Some(self.original_start(target)?);
                compared.with_lost_start.insert(target.dir.clone());
            }
            match MatchedCopy::compare(completed, log) {
                Err(StorageError::Rejected(why)) if !target.has_holes => compared.warnings.push(why),
                matched => compared.matched.push(matched?),
            }
        }
        copy.check()?;
        Ok(compared)
    }

    /// The latest start that a copy has seen, so that no record returns that is known to be deleted.
    fn original_start(&self, target: &RepairTarget) -> anyhow::Result<Offset> {
        let mut start = Offset::ZERO;
        for copy in &self.list {
            if let Some(found) = copy.log(target)? {
                start = start.max(copy.original_start(&target.partition, &found.log)?);
            }
        }
        Ok(start)
    }
}

/// Names the records of the copy that are in no hole of the log.
fn left_in_copy(copy: &NamedCopy, log: &LogCopy, target: &RepairTarget) -> anyhow::Result<Option<String>> {
    if target.is_replica || !may_be_same_topic(target, log) {
        return Ok(None);
    }
    let offsets = log.log.log_start_offset()?..log.log.log_end_offset()?;
    let (first, what, why) = if let Some(first) = log.divergence_from(target)? {
        let why = if target.may_have_foreign_segment() {
            "this log has a segment there, which may be foreign; see 'Segments that do not belong' in the manual"
        } else {
            "this log has its own there"
        };
        (first, "has other records at the", why)
    } else if target.start == Some(target.end) && offsets.start < target.end.min(offsets.end) {
        // A restore creates such a log for a partition that its source lacks.
        (offsets.start, "has", "this log is empty, and starts later")
    } else if offsets.end > target.end && !target.may_continue {
        (target.end, "also has", "nothing shows that this log had them")
    } else {
        return Ok(None);
    };
    Ok(Some(format!(
        "{}: {} {what} offsets from {first} on, which are not taken: {why}. {}",
        near(&target.dir).display(),
        copy.name,
        copy.how_to_read(&target.partition, first)
    )))
}

#[derive(Default)]
struct Compared {
    matched: Vec<MatchedCopy>,
    /// The logs whose start comes from the copies.
    with_lost_start: BTreeSet<PathBuf>,
    warnings: Vec<String>,
}

fn take(
    copy: &NamedCopy,
    compared: &Compared,
    session: &mut Session<'_>,
    output: &mut Output,
) -> anyhow::Result<()> {
    compared.warnings.iter().for_each(|warning| output.warn(warning));
    let name = &copy.name;
    let mut has_taken = false;
    for matched in &compared.matched {
        let target = matched.target();
        let taken = session.take(matched)?;
        report::done(&taken.done, session.options.shown, output)?;
        copy.check()?;
        warn_of_rest(copy, target, &taken, output);
        has_taken |= !taken.done.is_empty();
        if taken.batches > 0 && compared.with_lost_start.contains(&target.dir) {
            output.warn(format_args!(
                "{}: its log start offset was lost too, and is now {}, according to {name}. Records that were trimmed or \
                 have expired since that copy are back",
                near(&target.dir).display(),
                target.start.unwrap_or_default()
            ));
        }
    }
    if has_taken {
        output.info(format_args!("if records at the restored offsets were erased, but not in {name}, they are back: erase them again"));
    } else if session.round == 0 && compared.matched.is_empty() {
        output.info(format_args!(
            "nothing is taken from {name}. Offsets before the start of a log count as deleted, and gaps in its compacted part \
             as compaction; {} copies all records into a new directory",
            suggest!("restore COPY -d DIR --execute")
        ));
    }
    session.verify_changes(output);
    Ok(())
}

fn warn_of_rest(copy: &NamedCopy, target: &RepairTarget, taken: &Taken, output: &mut Output) {
    let name = &copy.name;
    let dir = near(&target.dir);
    let dir = dir.display();
    for (offsets, why) in &taken.lacking {
        output.warn(format_args!(
            "{dir}: offsets {} to {} are not taken from {name}: {why}",
            offsets.start,
            offsets.end + -1
        ));
    }
    let withheld = taken.lacking.iter().find(|(_, why)| !matches!(why, Lack::Absent | Lack::Damaged(_)));
    if let Some((offsets, _)) = withheld {
        output.info(copy.how_to_read(&target.partition, offsets.start));
    }
    if taken.may_lack_tombstones {
        output.warn(format_args!(
            "{dir}: {name} is compacted further than this log, so a key whose tombstone was lost may have a value again"
        ));
    }
}
