//! The model: which records were acknowledged, how each transaction ended, what was damaged, and which deletions the user's
//! settings allow. It shares no code with the product, and knows nothing of segments.

use std::collections::BTreeMap;
use std::ops::Range;

/// Values by the key that a topic has for them, also where the user set the broker's synonym.
pub type Settings = BTreeMap<&'static str, &'static str>;

const BUILT_IN_RETENTION: &str = "7d";

#[derive(Clone, Debug, Default)]
pub struct Model {
    pub topics: BTreeMap<&'static str, Topic>,
    /// From the `server.properties` of the latest `serve`, with those that it has kept from earlier ones.
    pub file_defaults: Settings,
    /// From `configs set broker`.
    pub dynamic_defaults: Settings,
    pub is_created_by_serve: bool,
    pub is_served: bool,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub settings: Settings,
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// In the order in which they were written. Deleted records stay.
    pub records: Vec<Record>,
    pub damages: Vec<Damage>,
    /// The suffixes of the indexes that were damaged.
    pub damaged_indexes: Vec<&'static str>,
    pub was_compacted: bool,
    pub has_accepted_loss: bool,
    /// The end of the log at the last clean shutdown. A loss beyond it looks like a torn write.
    pub synced_end: i64,
    /// The offset at which each group continues.
    pub groups: BTreeMap<String, i64>,
}

#[derive(Clone, Debug)]
pub struct Damage {
    pub number: usize,
    pub offsets: Range<i64>,
    /// It left part of a batch at the end of the log.
    pub is_torn_tail: bool,
    /// It changed a base offset, which no checksum covers, so that the batch is still intact.
    pub moves_batch: bool,
}

#[derive(Clone, Debug)]
pub struct Record {
    /// Empty for null, like the value.
    pub key: String,
    /// Unique in a history, unless this is a tombstone.
    pub value: String,
    /// Known from the acknowledgement.
    pub offset: Option<i64>,
    pub age_days: u32,
    pub transactional_id: Option<&'static str>,
    /// The highest acknowledged offset when its transaction ended. The marker comes before the next one.
    pub ended_after: Option<i64>,
    pub outcome: Outcome,
    pub deletion: Deletion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Acknowledged, and committed if it is in a transaction.
    Committed,
    Aborted,
    Open,
    /// Its writer failed or was killed before the acknowledgement.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    Forbidden,
    Allowed,
    Done,
}

impl Record {
    /// Whether a reader has to show it, or say that it is missing.
    pub fn is_required(&self) -> bool {
        self.outcome == Outcome::Committed && self.deletion == Deletion::Forbidden
    }

    pub fn is_in(&self, offsets: &Range<i64>) -> bool {
        self.offset.is_some_and(|offset| offsets.contains(&offset))
    }

    pub fn may_be_open(&self) -> bool {
        self.transactional_id.is_some() && matches!(self.outcome, Outcome::Open | Outcome::Unknown)
    }

    pub fn allow_deletion(&mut self) {
        if self.deletion == Deletion::Forbidden {
            self.deletion = Deletion::Allowed;
        }
    }
}

impl Topic {
    /// For a reader of segments rather than of the log: a trimmed record stays in its file until the whole file is deleted.
    pub fn tolerate_deleted(&mut self) {
        let records = self.partitions.iter_mut().flat_map(|partition| &mut partition.records);
        for record in records.filter(|record| record.deletion == Deletion::Done) {
            record.deletion = Deletion::Allowed;
        }
    }
}

impl Partition {
    pub fn last_offset(&self) -> Option<i64> {
        self.records.iter().filter_map(|record| record.offset).max()
    }

    pub fn is_destroyed(&self, record: &Record) -> bool {
        self.damages.iter().any(|damage| record.is_in(&damage.offsets))
    }

    /// Whether a batch has moved, and other damage may hide where it belongs.
    pub fn has_batch_without_place(&self) -> bool {
        self.damages.len() > 1 && self.damages.iter().any(|damage| damage.moves_batch)
    }

    /// Whether the marker of the record's transaction may be among the damaged offsets.
    pub fn is_in_doubt(&self, record: &Record) -> bool {
        let ends_before = |start: i64| {
            record
                .ended_after
                .is_some_and(|after| self.records.iter().any(|it| it.is_in(&(after + 1..start + 1))))
        };
        let may_hold_marker =
            |damage: &Damage| record.is_in(&(0..damage.offsets.end)) && !ends_before(damage.offsets.start);
        record.transactional_id.is_some() && self.damages.iter().any(may_hold_marker)
    }

    /// The first record of a transaction that may be open, if it comes before this one.
    pub fn hidden_by(&self, record: &Record) -> Option<&Record> {
        let first = self.records.iter().find(|it| it.may_be_open())?;
        first.offset.zip(record.offset).is_none_or(|(open, offset)| open < offset).then_some(first)
    }

    pub fn trim(&mut self, before: i64) {
        for record in self.records.iter_mut().filter(|record| record.is_in(&(0..before))) {
            record.deletion = Deletion::Done;
        }
    }

    /// The user has been told of these losses for the last time. Transactions in doubt are aborted only if that was said too.
    pub fn accept_losses(&mut self, is_accepted: impl Fn(&Damage) -> bool, has_aborted: bool) {
        let mut accepted = self.clone();
        accepted.damages.retain(&is_accepted);
        self.has_accepted_loss |= !accepted.damages.is_empty();
        for record in &mut self.records {
            if accepted.is_destroyed(record) || (has_aborted && accepted.is_in_doubt(record)) {
                record.allow_deletion();
            }
        }
        self.damages.retain(|damage| !is_accepted(damage));
    }

    /// Compaction may remove a record without a key, one that a later record replaces, and a tombstone whose time is up.
    fn allow_compaction(&mut self, lag_days: u32, removes_tombstones: bool) {
        self.was_compacted = true;
        let mut later_keys = Vec::new();
        for record in self.records.iter_mut().rev() {
            let is_replaced = later_keys.contains(&record.key);
            let is_obsolete =
                is_replaced || record.key.is_empty() || (record.value.is_empty() && removes_tombstones);
            if is_obsolete && record.age_days >= lag_days {
                record.allow_deletion();
            }
            if !is_replaced && matches!(record.outcome, Outcome::Committed | Outcome::Unknown) {
                later_keys.push(record.key.clone());
            }
        }
    }

    /// Retention removes records only from the start of a log.
    fn allow_retention(&mut self, days: u32) {
        for index in 0..self.records.len() {
            let record = &self.records[index];
            if record.age_days >= days {
                self.records[index].allow_deletion();
            } else if record.is_required() && !self.is_destroyed(record) {
                break;
            }
        }
    }
}

/// Whole days: a period of milliseconds is 0. `None` is forever.
fn days(period: &str) -> Option<u32> {
    (period != "-1").then(|| period.strip_suffix('d').map_or(0, |days| days.parse().unwrap()))
}

impl Model {
    pub fn create_topic(&mut self, name: &'static str, partitions: usize, settings: Settings) {
        self.topics
            .entry(name)
            .or_insert(Topic { settings, partitions: vec![Partition::default(); partitions] });
    }

    pub fn partition(&mut self, topic: &str, partition: usize) -> &mut Partition {
        &mut self.topics.get_mut(topic).unwrap().partitions[partition]
    }

    pub fn partitions(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.topics.values_mut().flat_map(|topic| &mut topic.partitions)
    }

    /// `serve` starts with these defaults. An omitted one still applies if it keeps more records than Kafka's default does.
    pub fn replace_file_defaults(&mut self, settings: &Settings) {
        self.file_defaults.retain(|key, value| match *key {
            "cleanup.policy" => *value == "compact",
            "retention.ms" => {
                self.is_created_by_serve && (*value == "-1" || days(value) > days(BUILT_IN_RETENTION))
            }
            "min.compaction.lag.ms" => *value != "0",
            _ => false,
        });
        self.file_defaults.extend(settings);
    }

    /// The value that the user chose, if any.
    pub fn setting(&self, topic: &str, key: &str) -> Option<&'static str> {
        let own = self.topics.get(topic).and_then(|topic| topic.settings.get(key));
        own.or(self.dynamic_defaults.get(key)).or(self.file_defaults.get(key)).copied()
    }

    pub fn has_policy(&self, topic: &str, policy: &str) -> bool {
        self.setting(topic, "cleanup.policy").unwrap_or("delete").contains(policy)
    }

    /// Whether anything but their age can remove records.
    pub fn is_limited_otherwise(&self, topic: &str) -> bool {
        self.has_size_limit(topic) || self.has_policy(topic, "compact")
    }

    fn has_size_limit(&self, topic: &str) -> bool {
        self.setting(topic, "retention.bytes").is_some_and(|bytes| bytes != "-1")
    }

    fn retention_days(&self, topic: &str) -> Option<u32> {
        if self.has_size_limit(topic) {
            return Some(0);
        }
        let built_in = (self.is_served && self.is_created_by_serve).then_some(BUILT_IN_RETENTION);
        self.setting(topic, "retention.ms").or(built_in).and_then(days)
    }

    /// Whether retention may delete a record of this age as soon as it is written.
    pub fn is_expired(&self, topic: &str, age_days: u32) -> bool {
        self.has_policy(topic, "delete") && self.retention_days(topic).is_some_and(|days| age_days >= days)
    }

    /// A process that writes has had the directory under the current settings.
    pub fn allow_housekeeping(&mut self) {
        for name in self.topics.keys().copied().collect::<Vec<_>>() {
            let is_compacted = self.has_policy(name, "compact");
            let lag_days = self.setting(name, "min.compaction.lag.ms").and_then(days).unwrap_or(0);
            let removes_tombstones = self.setting(name, "delete.retention.ms").and_then(days) == Some(0);
            let retention = self.retention_days(name).filter(|_| self.has_policy(name, "delete"));
            for partition in &mut self.topics.get_mut(name).unwrap().partitions {
                if is_compacted {
                    partition.allow_compaction(lag_days, removes_tombstones);
                }
                if let Some(days) = retention {
                    partition.allow_retention(days);
                }
            }
        }
    }

    pub fn end_transaction(&mut self, id: &str, outcome: Outcome) {
        for partition in self.partitions() {
            let last_offset = partition.last_offset();
            let is_open =
                |record: &&mut Record| record.transactional_id == Some(id) && record.outcome == Outcome::Open;
            for record in partition.records.iter_mut().filter(is_open) {
                record.outcome = outcome;
                record.ended_after = last_offset.filter(|_| outcome != Outcome::Unknown);
            }
        }
    }
}
