//! Counts what took effect. A fault that is drawn and changes nothing tests nothing.

use std::collections::BTreeMap;
use std::fmt;

use super::copies::CopyKind;
use super::harms::Harm;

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
