//! The steps that damage a partition's files, put them back, and repair them.

use std::fs;
use std::ops::Range;

use super::check::{Violation, names_offset};
use super::segments::Segment;
use super::state::{Damage, Model, Partition};
use super::steps::{Harm, Name};
use super::world::World;

/// The files of a segment as they were before a damage, in the directory `savedNUMBER`.
pub struct SavedFiles {
    number: usize,
    topic: Name,
    pub harm: Harm,
    partition: usize,
    stem: String,
    offsets: Range<i64>,
    /// The `.log` file after the damage.
    damaged: Option<Vec<u8>>,
}

/// One way to do a harm.
struct Target<'a> {
    segment: &'a Segment,
    command: String,
    /// Empty if only an index is harmed.
    lost: Range<i64>,
}

/// The ways to do this harm to a segment, whose files are `PATH.*`.
fn targets<'a>(segment: &'a Segment, path: &str, harm: Harm, file: &[u8]) -> Vec<Target<'a>> {
    let target = |command, lost| Target { segment, command, lost };
    let batches = segment.batches.iter();
    match harm {
        Harm::ChangeByte { is_marker, position } => batches
            .filter(|batch| batch.is_marker || !is_marker)
            .map(|batch| {
                let at = batch.bytes.start + position.min(batch.bytes.len() - 1);
                let byte = file[at] ^ 0x21;
                let command = format!(
                    r"printf '\x{byte:02x}' | dd of={path}.log bs=1 seek={at} conv=notrunc status=none"
                );
                target(command, batch.offsets.clone())
            })
            .collect(),
        Harm::Truncate { into_batch } => batches
            .map(|batch| {
                let size = batch.bytes.start + into_batch.min(batch.bytes.len() - 1);
                target(format!("truncate -s {size} {path}.log"), batch.offsets.start..segment.offsets().end)
            })
            .collect(),
        Harm::RemoveSegment { with_indexes } => {
            vec![target(format!("rm {path}.{}", if with_indexes { "*" } else { "log" }), segment.offsets())]
        }
        Harm::RemoveIndex { suffix } => vec![target(format!("rm {path}.{suffix}"), 0..0)],
        Harm::OverwriteIndex { suffix } => {
            vec![target(format!("printf %024d 7 | dd of={path}.{suffix} conv=notrunc status=none"), 0..0)]
        }
    }
}

/// Whether the files can show this harm at all. A gap or a changed base offset looks like compaction.
fn is_detectable(partition: &Partition, harm: Harm) -> bool {
    let changes_offsets = match harm {
        Harm::ChangeByte { position, .. } => position < 8,
        Harm::RemoveSegment { .. } | Harm::Truncate { .. } => true,
        Harm::RemoveIndex { .. } | Harm::OverwriteIndex { .. } => false,
    };
    !(changes_offsets && partition.was_compacted)
}

fn names_transaction_in_doubt(text: &str, partition: &Partition) -> bool {
    let in_doubt = partition.records.iter().filter(|record| partition.is_in_doubt(record));
    in_doubt.filter_map(|record| record.offset).any(|offset| names_offset(text, offset))
}

/// The next writer removes a torn batch from the end of a log, even a synced one. Its error is the last report of that loss.
pub fn accept_torn_tails(model: &mut Model, messages: &str) {
    for (name, topic) in &mut model.topics {
        for (index, partition) in topic.partitions.iter_mut().enumerate() {
            let is_error = |line: &&str| line.contains("ERROR") && line.contains(&format!("{name}-{index}"));
            let errors = || messages.lines().filter(is_error);
            let has_aborted =
                errors().any(|line| line.contains("abort") && names_transaction_in_doubt(line, partition));
            let is_reported =
                |offset| errors().any(|line| line.contains("torn") && names_offset(line, offset));
            partition.accept_losses(
                |damage| damage.is_torn_tail && is_reported(damage.offsets.start),
                has_aborted,
            );
        }
    }
}

impl World {
    /// Takes note of what the writers of this step have said.
    pub fn note_messages(&mut self) {
        let mut messages = self.shell.take_messages();
        if self.model.is_served {
            messages += &self.shell.read("broker.log");
        }
        messages.extend(self.writers.iter().map(|writer| self.shell.read(&format!("{}.err", writer.name))));
        accept_torn_tails(&mut self.model, &messages);
        let numbers: Vec<usize> =
            self.model.partitions().flat_map(|it| &it.damages).map(|it| it.number).collect();
        self.saved.retain(|saved| numbers.contains(&saved.number));
    }

    fn log_file(&self, topic: Name, partition: usize, stem: &str) -> Option<Vec<u8>> {
        fs::read(self.shell.path(&format!("{}/{topic}-{partition}/{stem}.log", self.directory))).ok()
    }

    pub fn damage(
        &mut self,
        topic: Name,
        partition: usize,
        harm: Harm,
        location: usize,
    ) -> Result<(), Violation> {
        let Some(known) = self.model.topics.get(topic).filter(|_| self.is_idle()) else { return Ok(()) };
        let partition = partition % known.partitions.len();
        let known = &known.partitions[partition];
        let directory = format!("{}/{topic}-{partition}", self.directory);
        let segments = self.segments(topic, partition);
        let mut found = Vec::new();
        for segment in
            segments.iter().filter(|segment| !segment.batches.is_empty() && is_detectable(known, harm))
        {
            let path = format!("{directory}/{}", segment.stem);
            let is_saved = |saved: &SavedFiles| {
                (saved.topic, saved.partition) == (topic, partition) && saved.stem == segment.stem
            };
            let lacks_index = matches!(harm, Harm::RemoveIndex { suffix } | Harm::OverwriteIndex { suffix }
                if !self.shell.path(&format!("{path}.{suffix}")).exists());
            if !lacks_index && !self.saved.iter().any(is_saved) {
                found.extend(targets(
                    segment,
                    &path,
                    harm,
                    &self.log_file(topic, partition, &segment.stem).unwrap(),
                ));
            }
        }
        found.retain(|target| target.lost.end <= known.synced_end);
        let Some(index) = location.checked_rem(found.len()) else { return Ok(()) };
        let Target { segment, command, lost } = found.swap_remove(index);
        let stem = segment.stem.clone();
        if let Harm::RemoveIndex { suffix } | Harm::OverwriteIndex { suffix } = harm {
            self.model.partition(topic, partition).damaged_indexes.push(suffix);
            return self.must(&command).map(drop);
        }
        let number = self.take_numbers(1);
        self.must(&format!("mkdir saved{number}; cp -a {directory}/{stem}.* saved{number}; {command}"))?;
        let is_torn_tail = matches!(harm, Harm::ChangeByte { .. } | Harm::Truncate { into_batch: 1.. })
            && segments.last().is_some_and(|last| last.offsets().end == lost.end);
        let moves_batch = matches!(harm, Harm::ChangeByte { position: ..8, .. });
        let damage = Damage { number, offsets: lost, is_torn_tail, moves_batch };
        self.model.partition(topic, partition).damages.push(damage);
        let damaged = self.log_file(topic, partition, &stem);
        self.saved.push(SavedFiles {
            number,
            topic,
            harm,
            partition,
            stem,
            offsets: segment.offsets(),
            damaged,
        });
        Ok(())
    }

    /// Puts back the files of the latest damage, unless that would overwrite or overlap what was written since.
    pub fn put_back(&mut self) -> Result<(), Violation> {
        let Some(saved) = self.saved.last().filter(|_| self.is_idle()) else { return Ok(()) };
        let SavedFiles { number, topic, partition, .. } = *saved;
        let overlaps = |other: &Segment| {
            other.stem != saved.stem
                && other.offsets().start < saved.offsets.end
                && saved.offsets.start < other.offsets().end
        };
        if self.log_file(topic, partition, &saved.stem) != saved.damaged
            || self.segments(topic, partition).iter().any(overlaps)
        {
            return Ok(());
        }
        self.must(&format!("cp -a saved{number}/* {}/{topic}-{partition}", self.directory))?;
        self.saved.pop();
        self.model.partition(topic, partition).damages.retain(|damage| damage.number != number);
        // The group was told of the loss, and may have committed offsets beyond it.
        self.group = format!("g{number}");
        Ok(())
    }

    pub fn repair(&mut self) -> Result<(), Violation> {
        if !self.has_directory() || !self.is_idle() {
            return Ok(());
        }
        let output = self.shell.run(&format!("klamm verify --repair {}", self.directory))?;
        let text = format!("{}{}", output.stdout, output.stderr);
        let mut has_reason = false;
        for (name, topic) in &mut self.model.topics {
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                let is_refusal = |line: &str| {
                    line.contains(&format!("{name}-{index}/")) && line.contains("--repair does not change")
                };
                if partition.has_batch_without_place() && text.lines().any(is_refusal) {
                    has_reason = true;
                    continue;
                }
                let is_named =
                    text.contains(&format!("{name}-{index}")) && names_transaction_in_doubt(&text, partition);
                has_reason |= is_named;
                partition.accept_losses(|_| true, output.code == 3 && is_named);
                partition.damaged_indexes.clear();
            }
        }
        self.saved.clear();
        match output.code {
            0 => Ok(()),
            3 if has_reason => Ok(()),
            _ => Err(Violation::new("a repair fails without a reason", &output)),
        }
    }
}
