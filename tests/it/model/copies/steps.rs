//! What happens at a source and what its operator does, and the generator of histories. A step that does not apply does nothing.

use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use proptest_state_machine::ReferenceStateMachine;

use crate::model::state::Settings;
use crate::model::steps::{KEYS, Name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// It takes its retention and its policy from its brokers.
    Events,
    /// It is compacted, and its tombstones and markers expire at once.
    Table,
}

/// What precedes a backup into a bucket.
#[derive(Clone, Copy, Debug)]
pub enum Prelude {
    /// An attempt that ends after this many writes.
    CutOff(usize),
    /// Two runs, each a day after the last, of which the second deletes the garbage that the first has found.
    GarbageCollection,
    /// So many runs with one record each that their objects are merged.
    SmallRuns,
    /// A backup that follows, and is displaced.
    Follower,
}

/// What happens to a source with a tier, before all readers are compared with the model.
#[derive(Clone, Copy, Debug)]
pub enum TierEvent {
    Nothing,
    Kill,
    /// The store rejects all requests while a record is produced and the broker is killed.
    Outage,
    /// Another tiered topic is deleted, and leaves the bucket.
    Sweep,
    /// Tiering is turned off, and on again; with `waits`, only after the tier has been emptied.
    TurnOff {
        waits: bool,
    },
    /// The tier alone is restored into a new broker.
    Rebuild,
}

#[derive(Clone, Debug)]
pub enum Step {
    /// The brokers' defaults in the source, and in all targets. Only as the first step.
    Defaults {
        source: Settings,
        target: Settings,
    },
    Produce {
        topic: Topic,
        key: Name,
        is_old: bool,
        is_transactional: bool,
    },
    DeleteKey {
        key: Name,
    },
    /// Leaves a transaction open, of the producer that writes all others.
    Begin {
        topic: Topic,
        key: Name,
    },
    End {
        commits: bool,
    },
    /// Waits until the source has removed the tombstones and markers that it has now.
    Compact,
    Trim,
    /// Erases the last event in the source, or in the backup.
    Erase {
        is_in_backup: bool,
    },
    Consume {
        count: usize,
    },
    DeleteGroup,
    /// Later backups go into a bucket whose store fails at random. Only before the first backup.
    /// With `tiers`, the source also keeps its events in a tier there.
    UseBucket {
        seed: u64,
        tiers: bool,
    },
    Tier(TierEvent),
    Backup {
        prelude: Option<Prelude>,
        flags: &'static str,
    },
    Restore {
        produces: bool,
    },
    ServeCopy,
    Mirror,
    /// Promotes the standby, and makes it a mirror again. With `writes`, the old source first mirrors it, and is promoted.
    FailOver {
        writes: bool,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Plan<const HAS_BUCKET: bool> {
    /// Histories with one kind of copy reach deeper into it.
    mirrors: bool,
    steps: usize,
    is_open: bool,
    has_group: bool,
    has_tier: bool,
    is_copied: bool,
    /// A transaction or a key that a copy has was ended or deleted since.
    is_outdated: bool,
    is_compacted: bool,
    /// A copy was made, and has not been looked at.
    is_fresh: bool,
}

fn topic() -> impl Strategy<Value = Topic> {
    select(&[Topic::Events, Topic::Table][..])
}

fn defaults() -> BoxedStrategy<Step> {
    let setting = |key: Name, values: &'static [Name]| option::weighted(0.45, (Just(key), select(values)));
    let source = setting("retention.ms", &["30d", "-1", "1d"]);
    let target = [
        setting("retention.ms", &["1d", "1d", "-1"]),
        setting("cleanup.policy", &["compact"]),
        setting("retention.bytes", &["1"]),
    ];
    (source, target)
        .prop_map(|(source, target)| Step::Defaults {
            source: source.into_iter().collect(),
            target: target.into_iter().flatten().collect(),
        })
        .boxed()
}

fn backup() -> BoxedStrategy<Step> {
    let prelude = prop_oneof![
        5 => (0..16_usize).prop_map(Prelude::CutOff),
        2 => Just(Prelude::GarbageCollection),
        2 => Just(Prelude::Follower),
        1 => Just(Prelude::SmallRuns),
    ];
    (option::weighted(0.7, prelude), select(&["", "", "", " --keep 1ms", " --cut"][..]))
        .prop_map(|(prelude, flags)| Step::Backup { prelude, flags })
        .boxed()
}

fn tier_event() -> BoxedStrategy<Step> {
    use TierEvent::{Kill, Nothing, Outage, Rebuild, Sweep, TurnOff};
    let events =
        vec![Nothing, Kill, Outage, Sweep, TurnOff { waits: false }, TurnOff { waits: true }, Rebuild];
    select(events).prop_map(Step::Tier).boxed()
}

impl<const HAS_BUCKET: bool> ReferenceStateMachine for Plan<HAS_BUCKET> {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        let mirrors = prop::bool::weighted(if HAS_BUCKET { 0.0 } else { 0.4 });
        mirrors.prop_map(|mirrors| Self { mirrors, ..Self::default() }).no_shrink().boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        if plan.steps == 0 {
            return defaults();
        }
        if plan.steps == 1 && HAS_BUCKET {
            return any::<(u64, bool)>()
                .prop_map(|(seed, tiers)| Step::UseBucket { seed, tiers })
                .no_shrink()
                .boxed();
        }
        let key = || select(&KEYS[..]);
        let produce = (topic(), key(), any::<bool>(), any::<bool>()).prop_map(
            |(topic, key, is_old, is_transactional)| Step::Produce { topic, key, is_old, is_transactional },
        );
        let (copy, look) = if plan.mirrors {
            (Just(Step::Mirror).boxed(), any::<bool>().prop_map(|writes| Step::FailOver { writes }).boxed())
        } else {
            let restore = any::<bool>().prop_map(|produces| Step::Restore { produces });
            (backup(), prop_oneof![2 => restore, 1 => Just(Step::ServeCopy)].boxed())
        };
        let may_look = plan.is_fresh || (plan.mirrors && plan.is_copied && !plan.is_open);
        let kinds = [
            (true, 6, produce.boxed()),
            (plan.steps > 2, 2, key().prop_map(|key| Step::DeleteKey { key }).boxed()),
            (!plan.is_open, 3, (topic(), key()).prop_map(|(topic, key)| Step::Begin { topic, key }).boxed()),
            (
                plan.is_open,
                if plan.is_fresh { 12 } else { 2 },
                prop::bool::weighted(0.3).prop_map(|commits| Step::End { commits }).boxed(),
            ),
            (!plan.is_open, if plan.is_outdated { 12 } else { 1 }, Just(Step::Compact).boxed()),
            (plan.steps > 2, 1, Just(Step::Trim).boxed()),
            (
                plan.steps > 2 && !plan.is_open && !plan.has_tier,
                if plan.is_copied { 5 } else { 1 },
                any::<bool>().prop_map(|is_in_backup| Step::Erase { is_in_backup }).boxed(),
            ),
            (plan.has_tier && plan.steps > 3 && !plan.is_open, 8, tier_event()),
            (
                plan.steps > 1,
                if plan.has_group { 1 } else { 4 },
                (1..3_usize).prop_map(|count| Step::Consume { count }).boxed(),
            ),
            (
                plan.has_group,
                if plan.is_copied && plan.mirrors { 8 } else { 1 },
                Just(Step::DeleteGroup).boxed(),
            ),
            (plan.steps > 1 && !plan.is_fresh, if plan.is_open || plan.is_compacted { 16 } else { 4 }, copy),
            (may_look, if plan.is_outdated || plan.is_open { 2 } else { 8 }, look),
        ];
        let applicable = kinds.into_iter().filter(|(applies, ..)| *applies);
        Union::new_weighted(applicable.map(|(_, weight, steps)| (weight, steps)).collect()).boxed()
    }

    fn apply(mut plan: Self, step: &Step) -> Self {
        plan.steps += 1;
        match step {
            Step::UseBucket { tiers, .. } => plan.has_tier = *tiers,
            Step::Begin { .. } => plan.is_open = true,
            Step::End { .. } | Step::DeleteKey { .. } => {
                plan.is_open &= !matches!(step, Step::End { .. });
                plan.is_outdated = plan.is_copied;
            }
            Step::Compact => plan.is_compacted = std::mem::take(&mut plan.is_outdated),
            Step::Consume { .. } => plan.has_group = true,
            Step::DeleteGroup => plan.has_group = false,
            Step::Backup { .. } | Step::Mirror => {
                plan.is_copied = true;
                plan.is_compacted = false;
            }
            _ => {}
        }
        plan.is_fresh = matches!(step, Step::Backup { .. } | Step::Mirror);
        plan
    }
}
