//! `verify --repair --from`: matches the logs with the named copies, and reports what these supply and what they lack.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::output::Output;
use klamm_copier::directory_source::StoredLog;
use klamm_copier::positions::shipped_topics;
use klamm_log_reader::LogReader;
use klamm_storage::StorageError;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{OFFSETS_TOPIC, Offset, Uuid, abbreviated_list, suggest};
use klamm_verify::{Lack, LogCopy, MatchedCopy, RepairTarget, Taken};

use super::named_copy::{NamedCopy, may_be_same_topic};
use super::paths::near;
use super::repair_session::{Options, Session};
use super::report;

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
        if session.round == 0 && !session.has_taken && has_all && !targets.iter().any(|it| it.has_holes) {
            let dirs = session.targets.iter().map(|locked| near(&locked.target).display().to_string());
            output.info(format_args!(
                "nothing is taken: as far as its files show, {} has lost nothing",
                abbreviated_list(dirs)
            ));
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
            target.is_replicated &= !self.is_last_replica;
        }
        Ok(targets)
    }

    fn compare(&self, copy: &NamedCopy, targets: &[RepairTarget]) -> anyhow::Result<Compared> {
        let mut compared = Compared::default();
        for target in targets {
            let Some(mut log) = copy.log(target)? else {
                compared.warnings.extend(absent_in_copy(copy, target));
                continue;
            };
            let target = &target.with_evidence_of(&log);
            compared.warnings.extend(partitions_in_copy(copy, &log, target));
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

fn absent_in_copy(copy: &NamedCopy, target: &RepairTarget) -> Option<String> {
    let topic = &target.partition.topic;
    if !target.has_holes || (topic.is_internal() && target.end == Offset::ZERO) {
        return None;
    }
    let dir = near(&target.dir);
    let text = format!("{}: {} has no copy of this log", dir.display(), copy.name);
    if topic.as_str() != OFFSETS_TOPIC {
        return Some(text);
    }
    Some(format!(
        "{text}. If a group has lost its offsets, {} prints those of the copy, and {} sets them",
        suggest!("groups export --all -d {}", copy.name),
        suggest!("groups reset GROUP --from-file FILE --execute -d {}", log_directory_of(&dir).display())
    ))
}

/// Names the last partitions of a topic, which a restore without the metadata log cannot know.
fn partitions_in_copy(copy: &NamedCopy, log: &LogCopy, target: &RepairTarget) -> Option<String> {
    let topic = &target.partition.topic;
    let (own, copied) = (target.topic_partitions?, copy.partitions_of(topic));
    if target.partition.partition != 0 || copied <= own || !may_be_same_topic(target, log) {
        return None;
    }
    Some(format!(
        "topic {topic} has {copied} partitions in {}, but only {own} here: add the others with {}, and repeat the repair",
        copy.name,
        suggest!(
            "topics alter {} -p {} --execute -d {}",
            topic,
            copied,
            log_directory_of(&near(&target.dir)).display()
        )
    ))
}

fn log_directory_of(folder: &Path) -> &Path {
    folder.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Names the records of the copy that are in no hole of the log.
fn left_in_copy(copy: &NamedCopy, log: &LogCopy, target: &RepairTarget) -> anyhow::Result<Option<String>> {
    if target.is_replicated || !may_be_same_topic(target, log) {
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
    let mut former_ends = Vec::new();
    for matched in &compared.matched {
        let target = matched.target();
        let taken = session.take(matched)?;
        report::done(&taken.done, session.options.shown, output)?;
        copy.check()?;
        warn_of_rest(copy, target, &taken, output);
        has_taken |= !taken.done.is_empty();
        if taken.fills_former_end {
            former_ends.push(target);
        }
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
        session.has_taken = true;
        output.info(format_args!(
            "if 'klamm erase' has removed records at the restored offsets, but not in {name}, they are back: erase them again"
        ));
    }
    warn_of_shipped_lines(&former_ends, session, output);
    session.verify_changes(output);
    Ok(())
}

/// A shipper sends the lines of a lost end again, at later offsets.
fn warn_of_shipped_lines(targets: &[&RepairTarget], session: &Session<'_>, output: &mut Output) {
    if targets.is_empty() {
        return;
    }
    let dirs = session.targets.iter().map(|locked| locked.directory.join(format!("{POSITIONS_TOPIC}-0")));
    let Some(dir) = dirs.into_iter().find(|dir| matches!(session.disk.stat(dir), Ok(Some(_)))) else {
        return;
    };
    let read = || -> anyhow::Result<BTreeSet<String>> {
        let log = LogReader::in_dir(Arc::clone(&session.disk), &dir);
        let offsets = log.log_start_offset()?..log.log_end_offset()?;
        Ok(shipped_topics(&[StoredLog::whole(Uuid::ZERO, log, offsets)])?)
    };
    // Positions that cannot be read may be those of any topic.
    let shipped = read().ok();
    for target in targets {
        let topic = target.partition.topic.as_str();
        if shipped.as_ref().map_or(topic != POSITIONS_TOPIC, |topics| topics.contains(topic)) {
            output.warn(format_args!(
                "{}: if 'klamm produce --resume' has sent the lost lines again, they may now be there twice",
                near(&target.dir).display()
            ));
        }
    }
}

fn warn_of_rest(copy: &NamedCopy, target: &RepairTarget, taken: &Taken, output: &mut Output) {
    let name = &copy.name;
    let dir = near(&target.dir);
    let dir = dir.display();
    for (offsets, why) in &taken.lacking {
        output.warn(format_args!(
            "{dir}: offsets {} to {} are not taken from {name}: {why}",
            offsets.start,
            offsets.end.previous()
        ));
    }
    let withheld = taken.lacking.iter().find(|(_, why)| !matches!(why, Lack::Absent | Lack::Damaged(_)));
    if let Some((offsets, _)) = withheld {
        output.info(copy.how_to_read(&target.partition, offsets.start));
    }
    if taken.may_have_deleted_keys {
        output.warn(format_args!(
            "{dir}: compaction has removed later records that {name} lacks too, so deleted keys can return"
        ));
    }
    if taken.may_be_trimmed {
        output.warn(format_args!(
            "{dir}: if it had lost its folder, its log start offset was lost too. Records that were trimmed or have expired are then back"
        ));
    }
    if taken.may_lack_tombstones {
        output.warn(format_args!(
            "{dir}: {name} is compacted further than this log, so a key whose tombstone was lost may have a value again"
        ));
    }
}
