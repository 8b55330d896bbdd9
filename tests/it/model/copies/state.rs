//! The model of a source: its records, how their transactions ended, and what its group has read. A clone is the model of a copy.

use std::collections::{BTreeMap, BTreeSet};

use super::steps::Topic;
use crate::model::state::{Outcome, Settings};

#[derive(Clone, Debug)]
pub struct Record {
    pub topic: Topic,
    pub key: String,
    /// Unique in a history. Empty for a tombstone.
    pub value: String,
    pub outcome: Outcome,
    /// The user has trimmed it, or the source's retention allows its deletion.
    pub may_be_deleted: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Source {
    pub defaults: Settings,
    pub records: Vec<Record>,
    /// The values of [`Topic::Events`] that the group has read. `None` while it has no offset.
    pub consumed: Option<BTreeSet<String>>,
    /// The values that were erased somewhere. A copy may have them, and lacks them without a gap.
    pub erased: BTreeSet<String>,
}

/// What a `read_committed` consumer gets.
pub struct Line {
    pub offset: i64,
    pub key: String,
    pub value: String,
}

type Verdict = Result<(), &'static str>;

impl Source {
    /// Whether a copy may have a gap.
    pub fn may_have_deleted(&self) -> bool {
        self.records.iter().any(|record| record.may_be_deleted)
    }

    fn must_have(&self, record: &Record) -> bool {
        !record.may_be_deleted && !self.erased.contains(&record.value)
    }

    fn committed(&self, topic: Topic) -> impl Iterator<Item = &Record> {
        self.records
            .iter()
            .filter(move |record| record.topic == topic && record.outcome == Outcome::Committed)
    }

    pub fn check_records(&self, topic: Topic, lines: &[Line]) -> Verdict {
        let mut committed = self.committed(topic);
        for line in lines.iter().filter(|line| !line.value.is_empty()) {
            if !self.committed(topic).any(|record| record.value == line.value) {
                return Err("a record appears that was not committed");
            }
            committed
                .find(|record| record.value == line.value)
                .ok_or("a record is repeated or out of order")?;
        }
        let is_missing =
            |record: &Record| self.must_have(record) && lines.iter().all(|line| line.value != record.value);
        if topic == Topic::Events {
            return if self.committed(topic).any(is_missing) {
                Err("a committed record is missing")
            } else {
                Ok(())
            };
        }
        let expected = table(self.committed(topic).map(|record| (&record.key, &record.value)));
        let found = table(lines.iter().map(|line| (&line.key, &line.value)));
        if found.keys().any(|key| !expected.contains_key(key)) {
            return Err("a deleted key has a value");
        }
        if found == expected { Ok(()) } else { Err("a key lacks its last value") }
    }

    /// `position` is the group's offset in the copy, and `lines` are its events.
    pub fn check_group(&self, position: Option<i64>, lines: &[Line]) -> Verdict {
        let Some(consumed) = &self.consumed else {
            return position.map_or(Ok(()), |_| Err("a group has offsets that the source has deleted"));
        };
        let position = position.ok_or("a group has lost its offset")?;
        let is_required =
            |line: &Line| self.records.iter().any(|it| it.value == line.value && self.must_have(it));
        for line in lines {
            match (line.offset < position, consumed.contains(&line.value)) {
                (true, false) if is_required(line) => return Err("a group skips a record"),
                (false, true) => return Err("a group repeats a record"),
                _ => {}
            }
        }
        Ok(())
    }

    /// The values that a copy of [`Topic::Events`] may have for a setting, in the units of DescribeConfigs.
    pub fn allowed_values(&self, key: &str) -> Vec<&'static str> {
        match (key, self.defaults.get(key).copied()) {
            ("cleanup.policy", _) => vec!["delete"],
            ("retention.ms", Some("30d")) => vec!["2592000000"],
            // A restore lifts the retention if it would delete a record.
            ("retention.ms", Some("1d")) => vec!["86400000", "-1"],
            _ => vec!["-1"],
        }
    }
}

/// The last value of each key that is not deleted.
fn table<'a>(records: impl Iterator<Item = (&'a String, &'a String)>) -> BTreeMap<&'a String, &'a String> {
    let mut table: BTreeMap<_, _> = records.collect();
    table.retain(|_, value| !value.is_empty());
    table
}
