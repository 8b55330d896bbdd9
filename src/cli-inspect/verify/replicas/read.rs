//! The buffered batches of a replica, and the findings of a comparison. Performs no I/O.

use std::collections::VecDeque;

use klamm_record::Batch;

/// A batch and its CRC error, if any.
#[derive(Debug, Clone)]
pub(super) struct Checked {
    pub(super) batch: Batch,
    pub(super) fault: Option<String>,
}

impl Checked {
    /// Checks the batch's CRC.
    pub(super) fn new(batch: Batch) -> Self {
        let fault = batch.as_ref().check_crc().err().map(|error| error.to_string());
        Self { batch, fault }
    }

    pub(super) fn base(&self) -> i64 {
        self.batch.header.base_offset.0
    }

    /// The offset after the batch.
    pub(super) fn next(&self) -> i64 {
        self.batch.header.next_offset().0
    }

    /// Whether both batches have the same bytes. Both CRCs were verified, and the header has every field that the CRC
    /// does not cover.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.batch.header == other.batch.header && self.fault.is_none() && other.fault.is_none()
    }

    pub(super) fn describe(&self) -> String {
        let header = &self.batch.header;
        let last = header.last_offset().0;
        let sound = self.fault.as_ref().map_or_else(|| format!("crc {}", header.crc), Clone::clone);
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
pub(super) struct Read {
    pub(super) broker: i32,
    /// Batches not yet compared, in order.
    pub(super) batches: VecDeque<Checked>,
    /// The replica has been read to its end.
    pub(super) is_at_end: bool,
    /// The replica cannot be read further, and is excluded from the comparison.
    pub(super) is_lost: bool,
}

impl Read {
    pub(super) fn new(broker: i32) -> Self {
        Self { broker, batches: VecDeque::new(), is_at_end: false, is_lost: false }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The replicas differ.
    Difference,
    /// A replica's data is corrupt.
    Damage,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Difference => "difference",
            Self::Damage => "damage",
        }
    }
}

/// A problem in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) kind: Kind,
    pub(super) offset: i64,
    /// The last affected offset.
    pub(super) last_offset: i64,
    pub(super) what: String,
    /// What each replica has at these offsets, with identical replicas grouped.
    pub(super) held: Vec<(Vec<i32>, String)>,
}

impl Finding {
    /// Groups brokers with the same description, in order of first appearance.
    pub(super) fn group(held: impl IntoIterator<Item = (i32, String)>) -> Vec<(Vec<i32>, String)> {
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
