//! What a seed decides: the kind of node, its harms, the user's copies, and the user's habits.

use super::copies::CopyKind;
use super::harms::Harm;
use crate::support::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    Standalone,
    /// A standalone node whose topic `orders` has a tier.
    Tiered,
    /// One of three nodes, each of which has every partition.
    Cluster,
}

#[derive(Debug)]
pub struct Wreck {
    /// Says how to repeat it.
    pub name: String,
    pub seed: u64,
    pub setting: Setting,
    pub was_killed: bool,
    pub harms: Vec<Harm>,
    /// In a cluster, each stands for the directory of another node.
    pub copies: Vec<CopyKind>,
    /// Whether the user tries to write before running `verify`.
    pub writes_first: bool,
    /// Whether the transactional producer returns. Its next marker would also end a transaction that has lost its own.
    pub producer_returns: bool,
    /// Whether the user restores the wreck into a directory that was restored earlier.
    pub tops_up: bool,
}

pub fn one_of<T: Copy>(random: &mut Random, all: &[T]) -> T {
    all[random.below(all.len())]
}

impl Wreck {
    pub fn of_seed(seed: u64) -> Self {
        let random = &mut Random::from_seed(seed);
        let setting = match random.below(8) {
            0 => Setting::Cluster,
            1 | 2 => Setting::Tiered,
            _ => Setting::Standalone,
        };
        let copies = Vec::from_iter((0..random.below(3)).map(|_| one_of(random, &CopyKind::ALL)));
        let mut harms = Vec::new();
        if setting == Setting::Cluster {
            harms.extend((0..=random.below(2)).map(|_| one_of(random, &Harm::OF_REPLICAS)));
        } else {
            harms.extend(Harm::FIRST.get(random.below(2 * Harm::FIRST.len())));
            // Most other harms leave nothing to take from a copy.
            if (setting == Setting::Tiered || !copies.is_empty()) && !random.one_in(3) {
                harms.push(one_of(random, &[Harm::CorruptBatch, Harm::MissingSegment]));
            }
            harms.extend((harms.len()..=random.below(4)).map(|_| one_of(random, &Harm::LATER)));
        }
        Self {
            name: format!("KLAMM_SEED={seed} KLAMM_MODEL_CASES=1"),
            seed,
            setting,
            was_killed: harms[0].is_of_running_node() || (setting != Setting::Cluster && random.one_in(2)),
            harms,
            copies,
            writes_first: random.one_in(4),
            producer_returns: random.one_in(2),
            tops_up: random.one_in(4),
        }
    }

    /// Those from which the advice of an earlier release led nowhere, or to a loss.
    pub fn reported() -> Vec<Self> {
        let of = |harm: Harm| Self {
            name: "a reported wreck".to_owned(),
            seed: 0,
            setting: Setting::Standalone,
            was_killed: harm.is_of_running_node(),
            harms: vec![harm],
            copies: Vec::new(),
            writes_first: false,
            producer_returns: true,
            tops_up: false,
        };
        vec![
            of(Harm::ChangedTopicName),
            of(Harm::AdoptedSegments),
            of(Harm::RepeatedCopy),
            Self { producer_returns: false, ..of(Harm::LostMarker) },
            Self { tops_up: true, ..of(Harm::MissingSegment) },
            Self { copies: vec![CopyKind::Backup], ..of(Harm::MissingSegment) },
            Self { setting: Setting::Cluster, ..of(Harm::CorruptBatch) },
            // A corrupt batch in a merged segment, beside a leftover.
            Self::of_seed(1_799_027_326_082),
        ]
    }

    /// The intact directory that it is made of.
    pub fn state(&self) -> &'static str {
        if self.was_killed { "killed" } else { "clean" }
    }
}
