//! The steps that damage a partition's files, put them back, and repair them.

use std::fs;
use std::ops::Range;

use super::check::{Fault, names_offset};
use super::segments::Segment;
use super::state::{Damage, Partition};
use super::steps::{Harm, Name};
use super::world::World;

/// The files of a segment as they were before a damage, in the directory `savedNUMBER`.
pub struct SavedFiles {
    number: usize,
    pub topic: Name,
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

impl World {
    fn log_file(&self, topic: Name, partition: usize, stem: &str) -> Option<Vec<u8>> {
        fs::read(self.shell.path(&format!("{}/{topic}-{partition}/{stem}.log", self.directory))).ok()
    }

    pub fn damage(&mut self, topic: Name, partition: usize, harm: Harm, place: usize) -> Result<(), Fault> {
        let Some(known) = self.model.topics.get(topic).filter(|_| self.is_idle()) else { return Ok(()) };
        let partition = partition % known.partitions.len();
        let known = &known.partitions[partition];
        let folder = format!("{}/{topic}-{partition}", self.directory);
        let segments = self.segments(topic, partition);
        let mut found = Vec::new();
        for segment in
            segments.iter().filter(|segment| !segment.batches.is_empty() && is_detectable(known, harm))
        {
            let path = format!("{folder}/{}", segment.stem);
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
        let Some(index) = place.checked_rem(found.len()) else { return Ok(()) };
        let Target { segment, command, lost } = found.swap_remove(index);
        let stem = segment.stem.clone();
        if lost.is_empty() {
            self.model.partition(topic, partition).has_damaged_index = true;
            return self.must(&command).map(drop);
        }
        let number = self.take_numbers(1);
        self.must(&format!("mkdir saved{number}; cp -a {folder}/{stem}.* saved{number}; {command}"))?;
        self.model.partition(topic, partition).damages.push(Damage { number, offsets: lost });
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
    pub fn put_back(&mut self) -> Result<(), Fault> {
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

    pub fn repair(&mut self) -> Result<(), Fault> {
        if !self.has_directory() || !self.is_idle() {
            return Ok(());
        }
        let output = self.shell.run(&format!("klamm verify --repair {}", self.directory))?;
        let text = format!("{}{}", output.stdout, output.stderr);
        let mut has_reason = false;
        for (name, topic) in &mut self.model.topics {
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                let in_doubt = partition.records.iter().filter(|record| partition.is_in_doubt(record));
                let is_named = text.contains(&format!("{name}-{index}"))
                    && in_doubt.filter_map(|record| record.offset).any(|offset| names_offset(&text, offset));
                has_reason |= is_named;
                partition.repair(output.code == 3 && is_named);
            }
        }
        self.saved.clear();
        match output.code {
            0 => Ok(()),
            3 if has_reason => Ok(()),
            _ => Err(Fault::new("a repair fails without a reason", &output)),
        }
    }
}
