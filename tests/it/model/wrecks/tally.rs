//! Counts what took effect. A fault that is drawn and changes nothing tests nothing.

use std::collections::BTreeMap;
use std::fmt;

use super::copies::CopyKind;
use super::harms::Harm;
use super::plan::{Setting, Wreck};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// It changed the wreck's files.
    Harm(Harm),
    /// A record that the wreck had lost, and this copy had, was read in the end.
    ReturnedFrom(CopyKind),
    ReturnedFromTier,
    /// A copy had lost a record too.
    DamagedCopy,
    /// A restore added records to a directory that had some.
    ToppedUp,
    /// A replica that had lost records was in sync again.
    RejoinedAfterRepair,
    RejoinedAfterMove,
}

impl Effect {
    pub fn may_occur_in(self, wreck: &Wreck) -> bool {
        let is_cluster = wreck.setting == Setting::Cluster;
        let loses_records =
            wreck.harms.iter().any(|harm| matches!(harm, Harm::CorruptBatch | Harm::MissingSegment));
        match self {
            Self::Harm(harm) => wreck.harms.contains(&harm),
            Self::ReturnedFrom(kind) => !is_cluster && loses_records && wreck.copies.first() == Some(&kind),
            Self::ReturnedFromTier => wreck.setting == Setting::Tiered && loses_records,
            Self::DamagedCopy => wreck.setting == Setting::Standalone && !wreck.copies.is_empty(),
            Self::ToppedUp => !is_cluster && wreck.tops_up,
            Self::RejoinedAfterRepair => is_cluster && loses_records && !wreck.copies.is_empty(),
            // A user with a copy is advised to repair from it.
            Self::RejoinedAfterMove => is_cluster && loses_records && wreck.copies.is_empty(),
        }
    }
}

#[derive(Default)]
pub struct Tally {
    pub wrecks: usize,
    counts: BTreeMap<Effect, usize>,
}

impl Tally {
    pub fn count_if(&mut self, effect: Effect, took_effect: bool) {
        if took_effect {
            *self.counts.entry(effect).or_default() += 1;
        }
    }

    pub fn absent(&self) -> Vec<Effect> {
        use Effect::{DamagedCopy, RejoinedAfterMove, RejoinedAfterRepair, ReturnedFromTier, ToppedUp};
        let mut all = vec![ReturnedFromTier, DamagedCopy, ToppedUp, RejoinedAfterRepair, RejoinedAfterMove];
        all.extend(Harm::FIRST.map(Effect::Harm));
        all.extend(Harm::LATER.map(Effect::Harm));
        all.extend(CopyKind::ALL.map(Effect::ReturnedFrom));
        all.retain(|effect| !self.counts.contains_key(effect));
        all
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} wrecks, in which these took effect: {:?}", self.wrecks, self.counts)
    }
}
