//! What happens to a cluster and what its operator does, and the generator of histories. A step that does not apply does nothing.

use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use proptest_state_machine::ReferenceStateMachine;

use crate::model::copies::Topic;
use crate::model::steps::{KEYS, Name};

/// How the first directories come to be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    OneNode,
    /// With `--cluster-id`, as in a container.
    OneNodeWithId,
    /// Commands create it, so it keeps its records for ever.
    Commands,
    ThreeNodes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tiering {
    /// Sealed segments are uploaded, and stay on the disks.
    KeepsLocal,
    /// Every record is uploaded at once, and leaves the disks.
    FreesDisks,
    /// `remote.log.copy.disable`.
    Paused,
}

/// An object of the cluster's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    Segment,
    List,
    Manifest,
    /// `cluster.json`.
    Owner,
    BackupSegment,
    BackupManifest,
}

/// Where else the events are when a disk is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    InSync,
    /// On one node, which was stopped before the last ones.
    Behind,
    Nowhere,
}

/// What a new cluster gets its records from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// The old cluster's tier, with the backup beside it.
    Prefix,
    Backup,
    ServedBackup,
    Mirror,
}

#[derive(Clone, Debug)]
pub enum Step {
    /// Only as the first step. With `deletes_soon`, what the tier gives up leaves the bucket after a second, not a day.
    Begin {
        origin: Origin,
        deletes_soon: bool,
    },
    /// Runs `produce` so many `times`. `commits` is `None` outside a transaction.
    Produce {
        topic: Topic,
        key: Name,
        is_old: bool,
        commits: Option<bool>,
        times: usize,
    },
    DeleteKey {
        key: Name,
    },
    /// Waits until the leader has removed the tombstones and markers that it has now.
    Compact,
    Trim,
    DeleteTopic,
    Tier(Tiering),
    /// Gives up the records that are in the tier.
    TurnOff,
    /// Into the prefix of the tier.
    Backup,
    /// A backup in a directory, or a mirror, for a later [`Step::Recover`].
    Copy {
        mirrors: bool,
    },

    Grow,
    MoveLeaders {
        node: usize,
    },
    /// Until [`Step::Resume`], or a step that needs all nodes. With `aborts`, a transaction is open as it stops, and is aborted.
    Suspend {
        node: usize,
        aborts: bool,
    },
    /// The node also gets the leaders.
    Resume,
    /// `loses` is a checkpoint file that is removed meanwhile.
    Restart {
        node: usize,
        is_killed: bool,
        loses: Option<Name>,
    },
    LoseDisk {
        node: usize,
        others: Others,
    },
    /// What `verify` advises for a lost `quorum-state`: the node leaves the quorum, and returns with an empty metadata folder.
    LoseVote {
        node: usize,
    },
    /// The same command lines are started on empty directories.
    LoseAllDisks,
    /// Stops the cluster, and copies its directories.
    SaveDirectories,
    StartFromCopy,

    /// `choice` selects among several such objects.
    Remove {
        object: Object,
        choice: usize,
    },
    /// Puts an earlier version of the tier's manifest back.
    GoBack {
        choice: usize,
    },
    /// The store refuses the tier's objects of this kind, until [`Step::PutBack`].
    FailUploads(Object),
    /// Undoes the three steps above from the bucket's earlier versions.
    PutBack,

    /// The cluster is lost, and a new one gets a new prefix. `is_planned` makes the copy just before.
    Recover {
        way: Way,
        is_planned: bool,
        has_three_nodes: bool,
        tiers: bool,
    },
    /// Ends the hold of a served backup.
    Release,
    /// Deletes the tiered topic, and restores it from the tier while its objects exist.
    Undelete {
        tiers: bool,
    },
    /// Restores the cluster's prefix into it, and deletes the topic there if the refusal says so. With `moves`, a cluster that
    /// began empty first gets a new prefix.
    RestoreInPlace {
        moves: bool,
    },
    /// Backs the topic up, deletes it and restores it: to leave the tier, or after a log has stopped fitting it.
    Rewrite,
    /// Changes a byte of a local batch. A single node is repaired, and one of three fetches the partition again.
    Repair {
        node: usize,
    },
    MoveTier,
    /// Lets a cluster that started from a copy write to its tier again.
    Unlock,
    /// Removes the folders of a lost cluster.
    DeleteFolders,
}

/// A history favors the steps of one subject, so that it reaches deeper into it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Subject {
    #[default]
    Replicas,
    Store,
    Disks,
    Copies,
}

/// What the generator expects of the history so far. It only chooses likely steps, and may be wrong.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    subject: Subject,
    steps: usize,
    events: usize,
    has_keys: bool,
    keeps_old: bool,
    has_old: bool,
    is_held: bool,
    has_three_nodes: bool,
    is_suspended: bool,
    /// The suspended node has missed a tombstone or a marker, which the leader still has.
    has_missed: bool,
    is_compacted: bool,
    tiering: Option<Tiering>,
    has_backup: bool,
    has_copy: bool,
    has_fault: bool,
    is_astray: bool,
    has_lost_cluster: bool,
}

/// The weight of a kind of step in a history of each [`Subject`], and its steps.
type Kind = (bool, [u32; 4], BoxedStrategy<Step>);

fn node() -> impl Strategy<Value = usize> {
    1..=3_usize
}

fn just(step: Step) -> BoxedStrategy<Step> {
    Just(step).boxed()
}

impl Plan {
    fn begin(&self) -> BoxedStrategy<Step> {
        use Origin::{Commands, OneNode, OneNodeWithId, ThreeNodes};
        let origins = match self.subject {
            Subject::Replicas => vec![Commands, Commands, ThreeNodes, ThreeNodes, OneNode],
            Subject::Disks => vec![OneNodeWithId, OneNodeWithId, ThreeNodes, ThreeNodes, OneNode, Commands],
            Subject::Store | Subject::Copies => vec![OneNode, OneNode, OneNodeWithId, Commands, ThreeNodes],
        };
        (select(origins), prop::bool::weighted(0.6))
            .prop_map(|(origin, deletes_soon)| Step::Begin { origin, deletes_soon })
            .boxed()
    }

    fn produce(&self, topic: Topic) -> BoxedStrategy<Step> {
        let is_old = prop::bool::weighted(if self.keeps_old { 0.7 } else { 0.1 });
        (select(&KEYS[..]), is_old, option::weighted(0.25, any::<bool>()), 1..=3_usize)
            .prop_map(move |(key, is_old, commits, times)| Step::Produce {
                topic,
                key,
                is_old,
                commits,
                times,
            })
            .boxed()
    }

    fn uses(&self) -> Vec<Kind> {
        use Tiering::{FreesDisks, KeepsLocal, Paused};
        let (has_events, is_tiered) = (self.events > 0, self.tiering.is_some());
        let tier = match self.tiering {
            None => vec![KeepsLocal, FreesDisks],
            Some(KeepsLocal) => vec![FreesDisks, FreesDisks, FreesDisks, Paused],
            Some(_) => vec![KeepsLocal, FreesDisks, Paused],
        };
        let tiers = match self.tiering {
            None => [2, 30, 20, if self.has_backup { 20 } else { 4 }],
            Some(KeepsLocal) if self.has_fault => [20; 4],
            Some(_) => [2; 4],
        };
        let delete_key = select(&KEYS[..]).prop_map(|key| Step::DeleteKey { key }).boxed();
        vec![
            (
                true,
                if self.events < 2 { [16, 40, 30, 30] } else { [4, 10, 8, 8] },
                self.produce(Topic::Events),
            ),
            (true, [if self.has_keys { 3 } else { 10 }, 1, 2, 2], self.produce(Topic::Table)),
            (self.has_keys, if self.is_suspended && !self.has_missed { [30; 4] } else { [1; 4] }, delete_key),
            (self.has_keys, if self.has_missed { [60; 4] } else { [1; 4] }, just(Step::Compact)),
            (has_events, [1, 2, 1, if self.has_backup { 6 } else { 1 }], just(Step::Trim)),
            (has_events, [1; 4], just(Step::DeleteTopic)),
            (has_events, tiers, select(tier).prop_map(Step::Tier).boxed()),
            (is_tiered, [1; 4], just(Step::TurnOff)),
            (has_events, [1, 4, 3, if self.has_backup { 8 } else { 20 }], just(Step::Backup)),
            (has_events, [1, 0, 1, 2], any::<bool>().prop_map(|mirrors| Step::Copy { mirrors }).boxed()),
        ]
    }

    fn faults_of_nodes(&self) -> Vec<Kind> {
        let (has_events, is_whole) = (self.events > 0, !self.is_suspended);
        let files =
            &["leader-epoch-checkpoint", "log-start-offset-checkpoint", "recovery-point-offset-checkpoint"];
        let restart = (node(), any::<bool>(), option::weighted(0.5, select(&files[..])))
            .prop_map(|(node, is_killed, loses)| Step::Restart { node, is_killed, loses });
        let suspend = (node(), any::<bool>()).prop_map(|(node, aborts)| Step::Suspend { node, aborts });
        let lose = (node(), select(vec![Others::InSync, Others::Behind, Others::Nowhere]))
            .prop_map(|(node, others)| Step::LoseDisk { node, others });
        let may_lose = has_events && is_whole;
        vec![
            (
                has_events && !self.has_three_nodes,
                [if self.has_old { 30 } else { 8 }, 1, 2, 1],
                just(Step::Grow),
            ),
            (
                self.has_three_nodes && may_lose,
                [8, 3, 2, 2],
                node().prop_map(|node| Step::MoveLeaders { node }).boxed(),
            ),
            (self.has_three_nodes && may_lose, [12, 2, 1, 1], suspend.boxed()),
            (self.is_suspended, if self.is_compacted { [40; 4] } else { [4; 4] }, just(Step::Resume)),
            (may_lose, [3, 5, 5, 2], restart.boxed()),
            (self.has_three_nodes && may_lose, [2, 1, 6, 1], lose.boxed()),
            (
                self.has_three_nodes && may_lose,
                [1, 0, 1, 0],
                node().prop_map(|node| Step::LoseVote { node }).boxed(),
            ),
            (may_lose, [0, 1, if self.tiering.is_some() { 8 } else { 1 }, 1], just(Step::LoseAllDisks)),
            (is_whole && !self.has_copy, [1, 1, 6, 1], just(Step::SaveDirectories)),
            (may_lose && self.has_copy, [1, 2, 7, 2], just(Step::StartFromCopy)),
        ]
    }

    fn faults_of_the_store(&self) -> Vec<Kind> {
        use Object::{BackupManifest, BackupSegment, List, Manifest, Owner, Segment};
        let is_tiered = self.tiering.is_some();
        let mut objects = if is_tiered { vec![Segment, List, Manifest, Manifest, Owner] } else { Vec::new() };
        if self.has_backup || !is_tiered {
            objects.extend([BackupSegment, BackupManifest]);
        }
        let remove =
            (select(objects), 0..8_usize).prop_map(|(object, choice)| Step::Remove { object, choice });
        let go_back = (0..8_usize).prop_map(|choice| Step::GoBack { choice });
        let fail = select(vec![Segment, List, Manifest]).prop_map(Step::FailUploads);
        let is_sound = !self.has_fault && !self.is_astray && self.events > 1;
        vec![
            (is_sound && (is_tiered || self.has_backup), [1, 10, 1, 3], remove.boxed()),
            (
                is_sound && is_tiered,
                [1, if self.tiering == Some(Tiering::KeepsLocal) { 25 } else { 8 }, 1, 1],
                go_back.boxed(),
            ),
            (is_sound && is_tiered, [1, 4, 1, 1], fail.boxed()),
            (self.has_fault, [5; 4], just(Step::PutBack)),
        ]
    }

    fn procedures(&self) -> Vec<Kind> {
        use Way::{Backup, Mirror, Prefix, ServedBackup};
        let is_tiered = self.tiering.is_some();
        let has_prefix = is_tiered || self.has_backup || self.is_astray;
        let ways = match self.subject {
            Subject::Replicas => vec![ServedBackup],
            _ if has_prefix => vec![Prefix, Prefix, Prefix, Backup, Mirror, ServedBackup],
            _ => vec![Backup, Mirror, ServedBackup],
        };
        let recover =
            (select(ways), prop::bool::weighted(0.6), prop::bool::weighted(0.2), prop::bool::weighted(0.3))
                .prop_map(|(way, is_planned, has_three_nodes, tiers)| Step::Recover {
                    way,
                    is_planned,
                    has_three_nodes,
                    tiers,
                });
        let applies = self.events > 0 && !self.is_suspended;
        let recovers =
            if self.is_astray { [6; 4] } else { [2, 1, 2, if self.has_lost_cluster { 3 } else { 12 }] };
        vec![
            (applies || self.is_astray, recovers, recover.boxed()),
            (self.is_held, [1; 4], just(Step::Release)),
            (
                has_prefix && !self.is_suspended,
                if self.is_astray { [6; 4] } else { [1; 4] },
                any::<bool>().prop_map(|moves| Step::RestoreInPlace { moves }).boxed(),
            ),
            (
                applies && is_tiered,
                [1, 1, 2, 3],
                any::<bool>().prop_map(|tiers| Step::Undelete { tiers }).boxed(),
            ),
            (applies && is_tiered, if self.is_astray { [5; 4] } else { [1; 4] }, just(Step::Rewrite)),
            (applies, [2, 1, 2, 1], node().prop_map(|node| Step::Repair { node }).boxed()),
            (applies && is_tiered, [1; 4], just(Step::MoveTier)),
            (self.is_astray, [4; 4], just(Step::Unlock)),
            (self.has_lost_cluster, [1; 4], just(Step::DeleteFolders)),
        ]
    }
}

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        let subject = select(vec![Subject::Replicas, Subject::Store, Subject::Disks, Subject::Copies]);
        subject.prop_map(|subject| Self { subject, ..Self::default() }).no_shrink().boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        if plan.steps == 0 {
            return plan.begin();
        }
        let kinds = [plan.uses(), plan.faults_of_nodes(), plan.faults_of_the_store(), plan.procedures()];
        let weighted = kinds.into_iter().flatten().filter_map(|(applies, weights, steps)| {
            let weight = weights[plan.subject as usize];
            (applies && weight > 0).then_some((weight, steps))
        });
        Union::new_weighted(weighted.collect()).boxed()
    }

    fn apply(mut plan: Self, step: &Step) -> Self {
        plan.steps += 1;
        match *step {
            Step::Begin { origin, .. } => {
                plan.has_three_nodes = origin == Origin::ThreeNodes;
                plan.keeps_old = origin == Origin::Commands;
            }
            Step::Produce { topic: Topic::Events, is_old, .. } => {
                plan.events += 1;
                plan.has_old |= is_old && plan.keeps_old;
            }
            Step::Produce { .. } => plan.has_keys = true,
            Step::DeleteKey { .. } => plan.has_missed = plan.is_suspended,
            Step::Compact => plan.is_compacted = std::mem::take(&mut plan.has_missed),
            Step::DeleteTopic => (plan.events, plan.tiering) = (0, None),
            Step::Tier(tiering) => plan.tiering = Some(tiering),
            Step::TurnOff | Step::Rewrite | Step::Undelete { tiers: false } => plan.tiering = None,
            Step::Backup => plan.has_backup = true,
            Step::Grow => plan.has_three_nodes = true,
            Step::Suspend { aborts, .. } => {
                (plan.is_suspended, plan.has_missed, plan.has_keys) = (true, aborts, true);
            }
            Step::Resume => (plan.is_suspended, plan.has_missed, plan.is_compacted) = (false, false, false),
            Step::LoseAllDisks => {
                (plan.events, plan.tiering, plan.is_astray, plan.has_lost_cluster) = (0, None, true, true);
            }
            Step::SaveDirectories => plan.has_copy = true,
            Step::StartFromCopy => (plan.has_copy, plan.is_astray) = (false, true),
            Step::Remove { .. } | Step::GoBack { .. } | Step::FailUploads(_) => plan.has_fault = true,
            Step::PutBack => plan.has_fault = false,
            Step::Recover { way, has_three_nodes, tiers, .. } => {
                let is_restore = matches!(way, Way::Prefix | Way::Backup);
                plan = Self {
                    subject: plan.subject,
                    steps: plan.steps,
                    events: plan.events.max(1),
                    has_keys: plan.has_keys,
                    keeps_old: way == Way::ServedBackup,
                    is_held: way == Way::ServedBackup,
                    has_three_nodes: has_three_nodes && is_restore,
                    tiering: (tiers && is_restore).then_some(Tiering::FreesDisks),
                    has_lost_cluster: true,
                    ..Self::default()
                };
            }
            Step::Release => (plan.is_held, plan.keeps_old) = (false, false),
            _ => {}
        }
        plan
    }
}
