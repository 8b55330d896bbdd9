//! The topics and groups of a backup: all that it has now, or what one of its runs had.

mod tiered;
mod until;

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use klamm_copier::directory_source::{Piece, StoredLog, StoredTopic, merged_groups};
use klamm_copier::losses;
use klamm_copier::{Gap, Group, GroupKind, GroupOffset, Topic};
use klamm_log_reader::backup::{self as lists, Backup, Catalog, Omitted, OmittedKind, Run};
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_storage::checkpoint::LOG_START_OFFSET_FILE;
use klamm_storage::{Damage, DamageKind, PartitionDir, StorageError};
use klamm_types::{Collect as _, Offset, Order as _, TopicName, TopicPartition, Uuid};

use super::{Choice, Contents, groups_by_topic, time_text, unselected_topics};
use crate::reader::Directory;

struct Reader<'a> {
    /// The backup alone.
    directory: &'a Directory,
    /// With the tier beside it.
    prefix: &'a Directory,
    backup: &'a Backup,
    choice: Choice<'a>,
    /// The chosen run's, or the present one.
    catalog: &'a Catalog,
    /// The chosen run, or the last one.
    run: &'a Run,
    /// The log start offsets, which '--keep' may have moved since the chosen run.
    starts: BTreeMap<TopicPartition, Offset>,
    groups: BTreeMap<TopicName, Vec<Group>>,
}

pub(super) fn read(directory: &Directory, backup: &Backup, choice: Choice<'_>) -> anyhow::Result<Contents> {
    let last_run = backup.last_run()?.unwrap_or_default();
    let chosen = choice.run.map(|number| kept_run(backup, number)).transpose()?;
    let run = chosen.as_ref().unwrap_or(&last_run);
    let catalog = chosen.as_ref().map_or(&backup.catalog, |run| &run.catalog);
    let files = DirectoryReader::open(directory.location().disk(), directory.path())?;
    let starts = starts_of(&files, &backup.catalog, &last_run)?;
    let tiered: Vec<TopicName> = directory.tiered_topics().map(|it| it.tier.name.clone()).collect();
    let copied = tiered.first().map(|_| directory.without_tier()).transpose()?;
    let reader = Reader {
        directory: copied.as_ref().unwrap_or(directory),
        prefix: directory,
        backup,
        choice,
        catalog,
        run,
        starts,
        groups: groups_of(run),
    };
    let (notes, warnings) = omissions_of(run, &tiered);
    let mut contents = Contents {
        cluster_id: Some(backup.marker.source_cluster_id.clone()),
        run: (run.number > 0).then_some((run.number, run.time_ms)),
        acls: catalog.acls.clone(),
        quotas: catalog.quotas.clone(),
        backup_id: files.meta_properties()?.and_then(|meta| meta.directory_id).unwrap_or_default(),
        idle_groups: idle_groups_of(run),
        all_groups: merged_groups(reader.groups.values().flatten().cloned()),
        notes,
        warnings,
        ..Contents::default()
    };
    if run.number == 0 {
        let defect = "no run of the backup has ended, so it has no groups and may lack records";
        contents.defects.push(defect.to_owned());
    } else if !run.is_complete {
        let warning = format!("run {} did not copy all records that the source had at its time", run.number);
        contents.warnings.push(warning);
    }
    let unselected = unselected_topics(run).filter(|(name, _)| choice.selection.includes(name));
    contents.warnings.extend(unselected.map(|(_, message)| format!("in run {}, {message}", run.number)));
    let from_tier = reader.add_unlisted(&mut contents)?;
    for (name, listed) in catalog.topics.iter().filter(|(name, _)| !from_tier.contains(name)) {
        let name = TopicName::new(name)?;
        let was_deleted =
            listed.deleted_ms.zip(choice.until_ms).is_some_and(|(deleted, until)| deleted <= until);
        let is_current = listed.superseded.is_none() && !was_deleted;
        if choice.selection.includes(&name) && (is_current || choice.is_named(&name)) {
            let stored = reader.topic(&name, listed)?;
            contents.warnings.extend(reader.expired(&stored).filter(|_| reader.tier_of(listed).is_none()));
            let stored = reader.topic_at_time(stored, &mut contents)?;
            if !reader.note_tier(&stored, &mut contents) {
                reader.check_finished(&stored, &mut contents);
            }
            contents.defects.extend(reader.losses(&stored)?);
            if let Some(deleted_ms) = listed.deleted_ms.filter(|_| !choice.is_named(&name)) {
                let time = time_text(deleted_ms / 1_000 * 1_000);
                contents.notes.push(format!(
                    "the source had deleted topic {name} by {time}; '--exclude {name}' leaves it out"
                ));
            }
            contents.topics.push(stored);
        }
    }
    reader.compare_with_earlier_run(&mut contents)?;
    Ok(contents)
}

/// The checkpoint has a new start only until the list of its run is written.
fn starts_of(
    files: &DirectoryReader,
    catalog: &Catalog,
    last_run: &Run,
) -> anyhow::Result<BTreeMap<TopicPartition, Offset>> {
    let mut starts = files.checkpoint(LOG_START_OFFSET_FILE)?;
    for (name, all) in
        last_run.offsets.iter().filter(|(name, _)| last_run.catalog.id_of(name) == catalog.id_of(name))
    {
        for (number, offsets) in (0..).zip(all) {
            let start = starts.entry(TopicPartition::new(TopicName::new(name)?, number)).or_default();
            *start = Offset(offsets.start).max(*start);
        }
    }
    Ok(starts)
}

/// The groups that have only settings.
fn idle_groups_of(run: &Run) -> Vec<Group> {
    let idle = run.catalog.group_settings.iter().filter(|(name, _)| !run.groups.contains_key(*name));
    idle.map(|(name, settings)| Group { name: name.clone(), settings: settings.clone(), ..Group::default() })
        .collect()
}

/// The notes and the warnings about what a run has left out, without the `tiered` topics.
fn omissions_of(run: &Run, tiered: &[TopicName]) -> (Vec<String>, Vec<String>) {
    let (mut notes, mut warnings) = (Vec::new(), Vec::new());
    for (Omitted { kind, name }, sentence) in run.omissions() {
        let list = match kind {
            OmittedKind::Topic if tiered.iter().any(|it| it.as_str() == name) => continue,
            OmittedKind::User => &mut notes,
            _ => &mut warnings,
        };
        list.push(format!("in the backup, {sentence}"));
    }
    (notes, warnings)
}

fn kept_run(backup: &Backup, number: u64) -> anyhow::Result<Run> {
    if let Some(run) = backup.run(number)? {
        return Ok(run);
    }
    let kept: Vec<String> = backup.run_numbers()?.iter().map(u64::to_string).collect();
    bail!("the backup has no list of run {number}; it has those of these runs: {}", kept.join(", "))
}

fn groups_of(run: &Run) -> BTreeMap<TopicName, Vec<Group>> {
    let offset = |it: &lists::GroupOffset| {
        Some(GroupOffset {
            topic: TopicName::new(&it.topic).ok()?,
            partition: it.partition,
            offset: it.offset,
            leader_epoch: Some(it.leader_epoch).filter(|epoch| *epoch >= 0),
            metadata: it.metadata.clone(),
            is_mirrored: false,
        })
    };
    groups_by_topic(run.groups.iter().map(|(name, group)| Group {
        name: name.clone(),
        kind: if group.is_share { GroupKind::Share } else { GroupKind::Consumer },
        offsets: group.offsets.iter().filter_map(offset).collect(),
        settings: run.catalog.group_settings.get(name).cloned().unwrap_or_default(),
    }))
}

/// The name under which a run lists a topic. It changes when the topic becomes a superseded log.
fn name_in(run: &Run, id: Uuid) -> Option<&str> {
    run.catalog.topics.iter().find(|(_, listed)| listed.id == id).map(|(name, _)| name.as_str())
}

/// A defect if `until_ms` lies between the two copies of a partition. Later records have replaced those of that time.
fn lacking_state(
    name: &TopicName,
    superseded: &lists::SupersededLog,
    cut: &lists::Cut,
    until_ms: i64,
    is_tail: bool,
) -> Option<String> {
    (cut.is_recopy && cut.complete_ms < Some(until_ms)).then(|| {
        let (partition, run) = (format!("{name}-{}", cut.partition), superseded.last_run);
        let why = if is_tail {
            format!("the tier does not continue what had been copied of {partition}")
        } else {
            format!("the source had compacted or deleted the records of {partition} from that time before they were copied")
        };
        format!("{why}, so the backup only has the partition as of run {run}; '--run {run}' restores that run")
    })
}

impl Reader<'_> {
    fn compare_with_earlier_run(&self, contents: &mut Contents) -> anyhow::Result<()> {
        let Some(until_ms) = self.choice.until_ms else { return Ok(()) };
        let before = until::run_before(self.backup, until_ms)?;
        if let Some(before) = &before {
            contents.earlier_ends = until::ends_before_cuts(self.backup, before.number, &contents.topics)?;
        }
        until::forget_later_gaps(self.backup, before.as_ref(), until_ms, &mut contents.topics)?;
        if before.as_ref().is_some_and(|before| before.number > self.run.number) {
            return Ok(());
        }
        let mut topics = std::mem::take(&mut contents.topics);
        for stored in &mut topics {
            if before.as_ref().is_some_and(|before| until::is_compacted_since(before, stored)) {
                contents.compacted_since.insert(stored.name().clone());
            }
            until::compare_groups(stored, before.as_ref(), self.choice.takes_earlier_offsets, contents);
        }
        contents.topics = topics;
        Ok(())
    }

    /// The topic that had this name at the chosen time. If it was recreated since, that is a superseded log.
    fn topic_at_time(&self, mut stored: StoredTopic, contents: &mut Contents) -> anyhow::Result<StoredTopic> {
        let Contents { warnings, defects, .. } = contents;
        let name = &stored.name().clone();
        let until_ms = self.choice.until_ms_of(name);
        stored.cut(until_ms)?;
        let superseded_logs = self
            .catalog
            .topics
            .iter()
            .filter_map(|(superseded_name, it)| Some((it.superseded.as_ref()?, superseded_name, it)));
        let mut superseded_logs: Vec<_> =
            superseded_logs.filter(|(superseded, ..)| superseded.topic == name.as_str()).collect();
        let passed_over = |superseded_name: &str| {
            format!(
                "{superseded_name} has records that topic {name} had earlier; they are restored only if it is named"
            )
        };
        let Some(until_ms) = until_ms else {
            superseded_logs.retain(|(superseded, superseded_name, _)| {
                superseded.cut.is_none() && !self.choice.selection.topics.contains(superseded_name)
            });
            warnings
                .extend(superseded_logs.iter().map(|(_, superseded_name, _)| passed_over(superseded_name)));
            return Ok(stored);
        };
        superseded_logs.retain(|(superseded, ..)| superseded.found_ms > until_ms);
        superseded_logs.order_by_key(|(superseded, ..)| std::cmp::Reverse(superseded.number));
        let mut taken = Vec::new();
        let mut passed = Vec::new();
        for (superseded, superseded_name, listed) in superseded_logs {
            let superseded_name = TopicName::new(superseded_name)?;
            if superseded.cut.is_none() && stored.logs.iter().all(|log| log.offsets.is_empty()) {
                stored = self.topic(&superseded_name, listed)?;
                stored.cut(Some(until_ms))?;
                stored.rename(name);
                stored.source_name = name.clone();
                taken = vec![format!(
                    "topic {name} was recreated after that time, so {superseded_name} is restored"
                )];
                continue;
            }
            let before = taken.len();
            for cut in superseded.cuts() {
                // It begins with a loss, and what the source still had has been copied again.
                let is_repair = listed.losses.first().is_some_and(|lost| lost.start == cut.offset);
                if !is_repair && self.undo_cut(&mut stored, &superseded_name, superseded, cut, until_ms)? {
                    taken.push(format!(
                        "{name}-{} was cut after that time, so its records from offset {} on are those of {superseded_name}",
                        cut.partition, cut.offset
                    ));
                    let is_tail = self.catalog.topics.get(name.as_str()).is_some_and(|it| it.is_tail);
                    defects.extend(lacking_state(name, superseded, cut, until_ms, is_tail));
                }
            }
            if taken.len() == before {
                passed.push(passed_over(superseded_name.as_str()));
            }
        }
        warnings.extend(taken.into_iter().chain(passed));
        Ok(stored)
    }

    /// Continues a partition with the records that were cut from it, unless it already had others at `until_ms`.
    fn undo_cut(
        &self,
        stored: &mut StoredTopic,
        superseded_name: &TopicName,
        superseded: &lists::SupersededLog,
        cut: &lists::Cut,
        until_ms: i64,
    ) -> anyhow::Result<bool> {
        let offset = Offset(cut.offset);
        let is_available = cut.is_done && self.backup.catalog.topics.contains_key(superseded_name.as_str());
        let log = usize::try_from(cut.partition).ok().and_then(|at| stored.logs.get_mut(at));
        // The earlier copy has the records that the source has compacted since.
        let is_better =
            |log: &StoredLog| cut.is_recopy && (log.is_cut() || cut.complete_ms >= Some(until_ms));
        let Some(log) = log.filter(|log| is_better(log) || log.offsets.end <= offset) else {
            return Ok(false);
        };
        if !is_available || stored.topic.id != Some(cut.topic_id) {
            return Ok(false);
        }
        let moved = self.reader(&TopicPartition::new(superseded_name.clone(), cut.partition))?;
        *log = log.before_move(moved, offset, until_ms)?;
        // Later offsets of groups count other records.
        let run = self.backup.run(superseded.last_run)?.unwrap_or_default();
        for group in &mut stored.groups {
            let earlier = run.groups.get(&group.name).and_then(|then| {
                then.offsets.iter().find(|it| it.topic == superseded.topic && it.partition == cut.partition)
            });
            for it in
                group.offsets.iter_mut().filter(|it| it.partition == cut.partition && it.offset >= cut.offset)
            {
                it.offset = earlier.map_or(cut.offset, |then| then.offset);
                it.leader_epoch = None;
            }
        }
        Ok(true)
    }

    /// Says so if no run has copied the whole topic. That is only a warning once the source has deleted it, because no
    /// later run can add to it.
    fn check_finished(&self, stored: &StoredTopic, contents: &mut Contents) {
        let Some(listed) = self.catalog.topics.values().find(|it| Some(it.id) == stored.topic.id) else {
            return;
        };
        let offsets = name_in(self.run, listed.id).and_then(|name| self.run.offsets.get(name));
        let is_emptied = |number| self.catalog.is_recopied_after(self.run.number, listed.id, number);
        let partitions = (0..).zip(offsets.into_iter().flatten());
        let copied =
            partitions.filter(|(number, it)| it.complete_ms.is_some() && !is_emptied(*number)).count();
        let is_cut = listed.superseded.as_ref().is_some_and(|superseded| superseded.cut.is_some());
        if self.run.number == 0 || is_cut || copied >= stored.logs.len() {
            return;
        }
        let list = if listed.is_current() { &mut contents.defects } else { &mut contents.warnings };
        let name = stored.name();
        let recopies = self.catalog.cuts_of(listed.id).filter(|(.., cut)| cut.is_recopy);
        list.push(match recopies.map(|(_, log, _)| log.last_run).max().filter(|run| *run > 0) {
            Some(run) => format!(
                "topic {name} is being copied again, so it may lack records; '--run {run}' restores its earlier copy"
            ),
            None => format!("no run of the backup has copied topic {name} to its end, so it may lack records and groups"),
        });
    }

    fn losses(&self, stored: &StoredTopic) -> anyhow::Result<Vec<String>> {
        let disk = self.directory.location().disk();
        let mut found = Vec::new();
        for (partition, log) in stored.partitions() {
            for (reader, offsets) in log.parts() {
                let topics = &self.backup.catalog.topics;
                let is_joined = self.directory.location().at(reader.dir()).shows_tier();
                let holder = match PartitionDir::parse(reader.dir()) {
                    _ if is_joined => topics.values().find(|it| Some(it.id) == stored.topic.id),
                    dir => dir.and_then(|it| topics.get(it.partition.topic.as_str())),
                };
                let Some(holder) = holder else { continue };
                // Nothing is repaired in a bucket.
                let lost = if is_joined {
                    Vec::new()
                } else {
                    losses::find(&*disk, reader, &offsets, holder, partition.partition)?
                };
                found.extend(
                    lost.iter().map(|lost| format!("in the backup, {}", losses::describe(&partition, lost))),
                );
                let is_restored = |it: &&lists::Defect| {
                    it.gap.partition == partition.partition
                        && offsets.contains(&Offset(it.gap.start))
                        && log.until_ms().is_none_or(|until_ms| it.complete_ms < Some(until_ms))
                };
                let defects = holder.defects.iter().filter(is_restored);
                found.extend(
                    defects.map(|defect| {
                        format!("in the backup, {}", defect.describe(partition.topic.as_str()))
                    }),
                );
            }
        }
        Ok(found)
    }

    fn topic(&self, name: &TopicName, listed: &lists::Topic) -> anyhow::Result<StoredTopic> {
        let in_run = name_in(self.run, listed.id);
        let log = |number| match self.choice.run {
            Some(_) => self.log_of_run(name, listed.id, number),
            None => self.whole_log(&TopicPartition::new(name.clone(), number), listed.id, in_run),
        };
        let tiered = self.tier_of(listed);
        let logs = match tiered {
            Some(topic) => self.joined_logs(topic, name, listed)?,
            None => (0..listed.partitions).map(log).collect::<anyhow::Result<Vec<_>>>()?,
        };
        let gap = |it: &lists::Gap| Gap {
            topic: name.clone(),
            partition: it.partition,
            from: it.start,
            to: it.end,
        };
        let is_unread = self.run.lacks_settings(name.as_str(), listed);
        let mut stored = StoredTopic {
            topic: Topic {
                name: name.clone(),
                id: Some(listed.id),
                replication_factor: listed.replication_factor,
                partitions: Vec::new(),
                leader_epochs: vec![self.catalog.leader_epoch; logs.len()],
                settings: (!is_unread).then(|| {
                    listed.settings.clone().into_iter().chain(listed.local_settings.clone()).collect_map()
                }),
                inherited_settings: BTreeMap::new(),
                mirrored_ends: BTreeMap::new(),
            },
            source_name: name.clone(),
            logs,
            groups: self.groups_in(listed, in_run)?,
            offsets_before_start: BTreeMap::new(),
            gaps: listed.gaps.iter().map(gap).collect(),
            replaced_after_run: self.catalog.cuts_of(listed.id).map(|(_, log, _)| log.last_run).max(),
        };
        tiered.into_iter().for_each(|topic| self.describe_joined(topic, &mut stored));
        stored.rename(name);
        Ok(stored)
    }

    fn groups_in(&self, listed: &lists::Topic, in_run: Option<&str>) -> anyhow::Result<Vec<Group>> {
        if let Some(groups) = in_run.and_then(|name| self.groups.get(&TopicName::new(name).ok()?)) {
            return Ok(groups.clone());
        }
        let Some(superseded) = listed.superseded.as_ref().filter(|superseded| superseded.cut.is_none())
        else {
            return Ok(Vec::new());
        };
        let run = self
            .backup
            .run(superseded.last_run)?
            .filter(|run| name_in(run, listed.id) == Some(&superseded.topic));
        let name = TopicName::new(&superseded.topic)?;
        Ok(run.and_then(|run| groups_of(&run).remove(&name)).unwrap_or_default())
    }

    fn reader(&self, partition: &TopicPartition) -> anyhow::Result<LogReader> {
        self.directory.log(partition)?.ok_or_else(|| {
            let dir = self.directory.path().join(partition.to_string());
            let unknown = Offset::ZERO..Offset::ZERO;
            StorageError::from(Damage::new(DamageKind::Missing, &dir, unknown, "the directory is missing"))
                .into()
        })
    }

    /// Includes what a run that was killed has copied. The last list says what has to be there at least.
    fn whole_log(
        &self,
        partition: &TopicPartition,
        id: Uuid,
        in_run: Option<&str>,
    ) -> anyhow::Result<StoredLog> {
        let pieces =
            in_run.map(|name| self.backup.pieces(self.run, name, partition.partition)).unwrap_or_default();
        let listed = pieces.first().map(|piece| piece.offsets.clone()).filter(|offsets| !offsets.is_empty());
        let reader = match self.reader(partition) {
            Err(_) if listed.is_none() => {
                return Ok(StoredLog::new(id, Vec::new(), Offset::ZERO..Offset::ZERO));
            }
            reader => reader?,
        };
        let start = reader.log_start_offset()?;
        let end = reader.log_end_offset()?;
        let offsets = listed.map_or(start..end, |listed| {
            self.kept_from(partition, listed.start)..end.max(Offset(listed.end))
        });
        Ok(StoredLog::whole(id, reader, offsets))
    }

    fn kept_from(&self, partition: &TopicPartition, offset: i64) -> Offset {
        self.starts.get(partition).copied().unwrap_or_default().max(Offset(offset))
    }

    fn log_of_run(&self, name: &TopicName, id: Uuid, number: i32) -> anyhow::Result<StoredLog> {
        let listed = self.run.offsets_of(name.as_str(), number).unwrap_or_default();
        let mut pieces = Vec::new();
        let mut start = Offset(listed.end);
        for piece in self.backup.pieces(self.run, name.as_str(), number) {
            let partition =
                piece.dir.file_name().and_then(|name| TopicPartition::from_dir_name(name.to_str()?));
            let partition = partition.with_context(|| format!("{} is no partition", piece.dir.display()))?;
            let offsets = self.kept_from(&partition, piece.offsets.start)..Offset(piece.offsets.end);
            if !offsets.is_empty() {
                start = start.min(offsets.start);
                pieces.push(Piece { reader: self.reader(&partition)?, offsets });
            }
        }
        Ok(StoredLog::new(id, pieces, start..Offset(listed.end)))
    }

    /// A warning if later runs have deleted records of the chosen one.
    fn expired(&self, stored: &StoredTopic) -> Option<String> {
        let listed = self.run.offsets.get(stored.name().as_str()).filter(|_| self.choice.run.is_some())?;
        let has_lost = listed.iter().zip(&stored.logs).any(|(then, log)| then.start < log.offsets.start.0);
        has_lost.then(|| format!("'--keep' has deleted records of topic {} since that run", stored.name()))
    }
}
