//! The buffered batches of a replica, and the findings of a comparison. Performs no I/O.

use std::collections::VecDeque;
use std::ops::Range;

use klamm_record::Batch;
use klamm_types::{TopicPartition, plural};
use serde_json::{Value, json};

/// A batch and its CRC error, if any.
#[derive(Debug, Clone)]
pub(crate) struct Checked {
    pub(crate) batch: Batch,
    pub(crate) error: Option<String>,
}

impl Checked {
    /// Checks the batch's CRC.
    pub(crate) fn new(batch: Batch) -> Self {
        let problem = batch.as_ref().check_crc().err().map(|error| error.to_string());
        Self { batch, error: problem }
    }

    pub(crate) fn base(&self) -> i64 {
        self.batch.header.base_offset.0
    }

    /// The offset after the batch.
    pub(crate) fn next(&self) -> i64 {
        self.batch.header.next_offset().0
    }

    /// Whether both batches have the same bytes. Both CRCs were verified, and the header has every field that the CRC
    /// does not cover.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.batch.header == other.batch.header && self.error.is_none() && other.error.is_none()
    }

    pub(crate) fn describe(&self) -> String {
        let header = &self.batch.header;
        let last = header.last_offset().0;
        let sound = self.error.as_ref().map_or_else(|| format!("crc {}", header.crc), Clone::clone);
        format!(
            "offsets {}-{last}, {} records, {} bytes, epoch {}, {sound}",
            self.base(),
            header.record_count,
            header.size(),
            header.leader_epoch.0
        )
    }
}

/// The read state of one replica.
#[derive(Debug)]
pub(crate) struct Read {
    /// Identifies the copy in findings; for a replica, its broker.
    pub(crate) id: i32,
    /// Batches not yet compared, in order.
    pub(crate) batches: VecDeque<Checked>,
    /// The replica has been read to its end.
    pub(crate) is_at_end: bool,
    /// The replica cannot be read further, and is excluded from the comparison.
    pub(crate) is_lost: bool,
}

impl Read {
    pub(crate) fn new(id: i32) -> Self {
        Self { id, batches: VecDeque::new(), is_at_end: false, is_lost: false }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The replicas differ.
    Difference,
    /// A replica's data is corrupt.
    Damage,
    /// Records were erased from one copy. That is a difference only between replicas.
    Erasure,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Difference => "difference",
            Self::Damage => "damage",
            Self::Erasure => "erased",
        }
    }
}

/// A problem in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) kind: Kind,
    pub(crate) offset: i64,
    /// The last affected offset.
    pub(crate) last_offset: i64,
    pub(crate) what: String,
    /// What each replica has at these offsets, with identical replicas grouped.
    pub(crate) held: Vec<(Vec<i32>, String)>,
}

/// Tells keys or values apart without quoting them.
pub(crate) fn describe_bytes(part: Option<&[u8]>) -> String {
    match part {
        Some(bytes) => format!("{} ({:08x})", plural(bytes.len(), "byte"), klamm_record::crc32c(bytes)),
        None => "null".to_owned(),
    }
}

impl Finding {
    /// A difference at offsets of `side`, which is 0 or 1. `held` describes that side, and then the other.
    pub(crate) fn of_one_side(side: usize, offsets: Range<i64>, what: &str, held: [&str; 2]) -> Self {
        let ids = [side, 1 - side].map(|side| vec![i32::from(side == 1)]);
        Self {
            kind: Kind::Difference,
            offset: offsets.start,
            last_offset: offsets.end - 1,
            what: what.to_owned(),
            held: ids.into_iter().zip(held.map(str::to_owned)).collect(),
        }
    }

    /// Extends it by `next`, if that says the same of the offsets that follow. Returns whether it does.
    pub(crate) fn join(&mut self, next: &Self) -> bool {
        let continues =
            self.kind == next.kind && self.last_offset + 1 == next.offset && self.held == next.held;
        if continues {
            self.last_offset = next.last_offset;
        }
        continues
    }

    /// One line of text. `name` names the copies that have these ids.
    pub(crate) fn describe(&self, partition: &TopicPartition, name: impl Fn(&[i32]) -> String) -> String {
        let held: Vec<String> =
            self.held.iter().map(|(ids, what)| format!("{}: {what}", name(ids))).collect();
        let location = if self.last_offset == self.offset {
            format!("offset {}", self.offset)
        } else {
            format!("offsets {}-{}", self.offset, self.last_offset)
        };
        format!("{}: {partition}: {location}: {} ({})", self.kind.name(), self.what, held.join(" | "))
    }

    /// Each entry of `held` has its copies, as `name` gives them, under `key`.
    pub(crate) fn to_json(
        &self,
        partition: &TopicPartition,
        key: &str,
        name: impl Fn(&[i32]) -> Value,
    ) -> Value {
        let held = self.held.iter().map(|(ids, what)| json!({key: name(ids), "what": what}));
        json!({
            "severity": self.kind.name(),
            "topic": partition.topic.as_str(),
            "partition": partition.partition,
            "offset": self.offset,
            "last_offset": self.last_offset,
            "what": self.what,
            "held": held.collect::<Vec<_>>(),
        })
    }

    /// Groups brokers with the same description, in order of first appearance.
    pub(crate) fn group(held: impl IntoIterator<Item = (i32, String)>) -> Vec<(Vec<i32>, String)> {
        let mut grouped: Vec<(Vec<i32>, String)> = Vec::new();
        for (broker, what) in held {
            match grouped.iter_mut().find(|(_, known)| *known == what) {
                Some((brokers, _)) => brokers.push(broker),
                None => grouped.push((vec![broker], what)),
            }
        }
        grouped
    }
}
