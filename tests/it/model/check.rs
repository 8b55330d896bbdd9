//! The rule that every reader has to keep: a committed record is there once and in order, unless the user allowed its deletion
//! or this reader says that it is missing. An aborted record never appears, and no loss is reported that did not happen.

use std::collections::{BTreeMap, BTreeSet};

use super::shell::Output;
use super::state::{Deletion, Model, Outcome, Partition, Record, Topic};
use super::steps::Name;

/// How every reader prints a record.
pub const FORMAT: &str = r"-f '%p,%o,%k,%s\n'";

pub const OPEN_TRANSACTION: &str = "open transaction";
const QUOTED_LINES_MAX: usize = 12;

#[derive(Clone, Debug)]
pub struct Violation {
    pub kind: &'static str,
    pub reader: Option<Name>,
    pub details: String,
}

impl Violation {
    pub fn new(kind: &'static str, output: &Output) -> Self {
        let violation = Self { kind, reader: None, details: format!("exit code {}\n", output.code) };
        violation.with(&output.stdout).with(&output.stderr)
    }

    /// Adds the last lines of a text to the details.
    pub fn with(mut self, text: &str) -> Self {
        let skipped = text.lines().count().saturating_sub(QUOTED_LINES_MAX);
        if skipped > 0 {
            self.details += "…\n";
        }
        self.details.extend(text.lines().skip(skipped).map(|line| format!("{line}\n")));
        self
    }

    pub fn summary(&self) -> String {
        self.reader.map_or(self.kind.to_owned(), |reader| format!("{reader}: {}", self.kind))
    }
}

/// Whether a message has this offset, alone or in a range such as `3-5`, `3..5` or `3 to 5`.
pub fn names_offset(text: &str, offset: i64) -> bool {
    let text = text.replace(" to ", "-").replace("..", "-").replace('–', "-");
    text.split([' ', ',', ':', ';', '(', ')', '\n']).map(|word| word.trim_end_matches('.')).any(|word| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        first
            .parse()
            .ok()
            .zip(last.parse().ok())
            .is_some_and(|(first, last)| (first..=last).contains(&offset))
    })
}

/// What one command printed of one topic.
pub struct Reading {
    topic: Name,
    pub output: Output,
    /// By partition and offset, with key and value.
    shown: BTreeMap<(usize, i64), (String, String)>,
}

impl Reading {
    pub fn parse(topic: Name, output: Output) -> Result<Self, Violation> {
        let mut reading = Self { topic, output, shown: BTreeMap::new() };
        for line in reading.output.stdout.lines() {
            let fields: Vec<&str> = line.split(',').collect();
            let location =
                (fields.len() == 4).then(|| fields[0].parse().ok().zip(fields[1].parse().ok())).flatten();
            let Some((partition, offset)) = location else {
                return Err(Violation::new("a line is no record", &reading.output).with(line));
            };
            if reading.last(partition) >= Some(offset) {
                return Err(
                    Violation::new("a record is repeated or out of order", &reading.output).with(line)
                );
            }
            reading.shown.insert((partition, offset), (fields[2].to_owned(), fields[3].to_owned()));
        }
        Ok(reading)
    }

    pub fn count(&self) -> usize {
        self.shown.len()
    }

    fn offsets(&self, partition: usize) -> impl DoubleEndedIterator<Item = i64> {
        self.shown.range((partition, i64::MIN)..=(partition, i64::MAX)).map(|(location, _)| location.1)
    }

    pub fn first(&self, partition: usize) -> Option<i64> {
        self.offsets(partition).next()
    }

    pub fn last(&self, partition: usize) -> Option<i64> {
        self.offsets(partition).next_back()
    }

    /// Whether the reader has met a corrupt batch, at which it gives its partition up.
    pub fn has_stopped_at_damage(&self) -> bool {
        self.output.code == 3
            && ["skips the batch", "skip the batch", "unreadable", "is corrupt"]
                .iter()
                .any(|it| self.output.stderr.contains(it))
    }

    pub fn violation(&self, kind: &'static str) -> Violation {
        Violation::new(kind, &self.output)
    }

    /// `is_selected` tells which records of a partition the command was asked for.
    pub fn check(
        &self,
        topic: &Topic,
        is_selected: impl Fn(usize, &Record) -> bool,
    ) -> Result<(), Violation> {
        let found = self.identify(topic)?;
        let is_damaged = topic.partitions.iter().any(|partition| !partition.damages.is_empty());
        if ![0, 1, 3].contains(&self.output.code) {
            return Err(self.violation("the reader fails"));
        }
        // A broker finds aborted transactions by this index alone. No reader needs the others.
        let may_reject =
            topic.partitions.iter().any(|partition| partition.damaged_indexes.contains(&"txnindex"));
        // A cursor accounts for every offset, also for those that others have been told of for the last time.
        let recalls_loss = topic.partitions.iter().any(|partition| partition.has_accepted_loss)
            && self.output.stderr.contains("a repair has dropped them");
        if self.output.code != 0 && !is_damaged && !may_reject && !recalls_loss {
            return Err(self.violation("a loss or failure is reported that did not happen"));
        }
        let may_be_open =
            topic.partitions.iter().flat_map(|partition| &partition.records).any(Record::may_be_open);
        if self.output.stderr.contains(OPEN_TRANSACTION) && !may_be_open && !is_damaged {
            return Err(self.violation("a transaction that has ended is reported as open"));
        }
        for (number, partition) in topic.partitions.iter().enumerate() {
            for (index, record) in partition.records.iter().enumerate() {
                if record.is_required() && is_selected(number, record) && !found.contains(&(number, index)) {
                    self.explain_absence(number, partition, record).map_err(|kind| {
                        self.violation(kind).with(&format!("partition {number}: {record:?}"))
                    })?;
                }
            }
        }
        Ok(())
    }

    /// The partition and the index in the model of each record that was printed.
    fn identify(&self, topic: &Topic) -> Result<BTreeSet<(usize, usize)>, Violation> {
        let mut found = BTreeSet::new();
        for ((number, offset), (key, value)) in &self.shown {
            let violation = |kind| {
                self.violation(kind).with(&format!("partition {number}, offset {offset}: {key}:{value}"))
            };
            let records = topic.partitions.get(*number).map_or(&[][..], |partition| &partition.records);
            let find = |offset| {
                records.iter().position(|it| it.offset == offset && it.value == *value && it.key == *key)
            };
            let index = find(Some(*offset)).or_else(|| find(None));
            let index = index.ok_or_else(|| violation("a record appears where it was not written"))?;
            match records[index].outcome {
                _ if !found.insert((*number, index)) => return Err(violation("a record is there twice")),
                Outcome::Aborted => return Err(violation("an aborted record appears")),
                Outcome::Open => return Err(violation("a record appears that was not committed")),
                _ if records[index].deletion == Deletion::Done => {
                    return Err(violation("a deleted record appears"));
                }
                Outcome::Committed | Outcome::Unknown => {}
            }
        }
        Ok(found)
    }

    /// Fails unless the reader has said that this record is missing, and why.
    fn explain_absence(
        &self,
        number: usize,
        partition: &Partition,
        record: &Record,
    ) -> Result<(), &'static str> {
        let Output { code, stderr, .. } = &self.output;
        let is_warned = stderr.contains(OPEN_TRANSACTION);
        let open = partition.hidden_by(record);
        // The start of a transaction that is partly deleted or damaged is not known.
        let is_named = |open: &Record| {
            open.deletion != Deletion::Forbidden
                || !partition.damages.is_empty()
                || open.offset.is_none_or(|offset| names_offset(stderr, offset))
        };
        if is_warned && open.is_some_and(is_named) {
            return Ok(());
        }
        let is_lost = partition.is_destroyed(record) || partition.is_in_doubt(record);
        let follows_doubt =
            || partition.records.iter().any(|it| it.offset < record.offset && partition.is_in_doubt(it));
        match code {
            // The reader has stopped, and says that its result is incomplete.
            1 => Ok(()),
            3 if !partition.damages.is_empty() && self.has_stopped_at_damage() => Ok(()),
            3 if is_lost && stderr.contains(&format!("{}-{number}", self.topic)) => Ok(()),
            _ if is_warned && follows_doubt() => Ok(()),
            _ if is_lost => Err("a damaged record is missing, and the reader does not say so"),
            _ if open.is_some() => Err("an open transaction hides a record, and the reader does not say so"),
            _ if !partition.damages.is_empty() => Err("an intact record of a damaged partition is missing"),
            _ if partition.was_compacted => Err("a committed record of a compacted topic is missing"),
            _ => Err("a committed record is missing"),
        }
    }

    /// Fixes what the model has left open to what this reading of the whole topic shows, so that all readers have to agree.
    pub fn teach(&self, topic: &mut Topic) -> Result<(), Violation> {
        let found = self.identify(topic)?;
        for (number, partition) in topic.partitions.iter_mut().enumerate() {
            let before = partition.clone();
            let is_complete = self.output.code == 0 && before.damages.is_empty();
            for (index, record) in partition.records.iter_mut().enumerate() {
                if found.contains(&(number, index)) {
                    let mut own = self
                        .offsets(number)
                        .filter(|offset| self.shown[&(number, *offset)].1 == record.value);
                    record.offset = record.offset.or_else(|| own.next());
                    record.outcome = Outcome::Committed;
                    record.deletion = Deletion::Forbidden;
                } else if is_complete
                    && record.outcome == Outcome::Committed
                    && before.hidden_by(record).is_none()
                {
                    record.deletion = Deletion::Done;
                }
            }
        }
        Ok(())
    }
}

/// `verify` finds damage if a record is lost, and none if nothing was damaged.
pub fn check_verify(model: &Model, output: &Output) -> Result<(), Violation> {
    let mut may_find_damage = false;
    for (name, topic) in &model.topics {
        for (number, partition) in topic.partitions.iter().enumerate() {
            may_find_damage |= !partition.damaged_indexes.is_empty() || !partition.damages.is_empty();
            let has_loss =
                partition.records.iter().any(|record| record.is_required() && partition.is_destroyed(record));
            if has_loss && !(output.code == 3 && output.stdout.contains(&format!("{name}-{number}"))) {
                return Err(Violation::new("a damaged record is not reported", output));
            }
        }
    }
    match output.code {
        0 => Ok(()),
        3 if may_find_damage => Ok(()),
        _ => Err(Violation::new("a loss or failure is reported that did not happen", output)),
    }
}
