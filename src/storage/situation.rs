//! A log's situation: who else has its records, whether it is compacted, and whether a tier has its start. It decides what counts
//! as a loss, and what is done about one. Recovery, the readers, `verify` and the repair all get it from [`Situation::of`].
//!
//! | The log | Has lost records if it ends before | Recovery at damage |
//! |---|---|---|
//! | An only replica | Its recovery point or its high watermark | Saves what it cuts, and reuses none of those offsets |
//! | A mirror's one replica, or unknown | Its recovery point | Likewise |
//! | One of several replicas | Its recovery point | Cuts the log, which fetches the rest again |
//! | A future log, the metadata log | Its owner decides | Leaves no gap |
//! | A stray | Nothing shows that | Runs only in a repair |

use klamm_config::Tiering;
use klamm_types::{Assignment, METADATA_TOPIC, TopicName};

use crate::partition_dir::DirKind;

/// A topic's `cleanup.policy`, if known. It determines whether gaps are expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CleanupPolicy {
    Compact,
    Delete,
    Unknown,
}

/// What is known about the partition that a folder is named after.
#[derive(Debug, Clone, Copy)]
pub struct PartitionFacts {
    pub assignment: Assignment,
    pub policy: CleanupPolicy,
    pub tiering: Tiering,
    /// The log has never followed a leader, so only its own cleaner can have left gaps.
    pub has_only_own_gaps: bool,
}

impl PartitionFacts {
    /// Without metadata.
    pub const UNKNOWN: Self = Self {
        assignment: Assignment::Unknown,
        policy: CleanupPolicy::Unknown,
        tiering: Tiering::Off,
        has_only_own_gaps: false,
    };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Folder {
    /// The current log of a partition.
    Partition,
    /// It copies what it lacks from the current log.
    Future,
    MetadataLog,
    /// It was set aside or deleted. The metadata and the checkpoints of its name are those of another log.
    Stray,
}

#[derive(Debug, Clone, Copy)]
pub struct Situation {
    folder: Folder,
    facts: PartitionFacts,
}

impl Situation {
    /// For segments that nothing describes. Only what they show themselves counts as a loss.
    pub const UNKNOWN: Self = Self { folder: Folder::Partition, facts: PartitionFacts::UNKNOWN };
    /// For a log in a backup, which has the gaps of its source, whatever its topic's settings are.
    pub const BACKUP: Self = Self {
        facts: PartitionFacts { policy: CleanupPolicy::Compact, ..PartitionFacts::UNKNOWN },
        ..Self::UNKNOWN
    };
    /// For a log that is no partition's.
    pub(crate) const STRAY: Self = Self { folder: Folder::Stray, ..Self::UNKNOWN };

    /// The situation of the log in a folder of this `kind`, which is named after a partition of `topic`.
    pub fn of(topic: &TopicName, kind: DirKind, mut facts: PartitionFacts) -> Self {
        let folder = match kind {
            DirKind::Stray | DirKind::Deleted => Folder::Stray,
            DirKind::Future => Folder::Future,
            DirKind::Current if topic.as_str() == METADATA_TOPIC => Folder::MetadataLog,
            DirKind::Current => Folder::Partition,
        };
        if folder == Folder::Stray {
            facts = PartitionFacts::UNKNOWN;
        }
        // Kafka compacts its internal topics regardless of its configuration.
        if topic.is_internal() {
            facts.policy = CleanupPolicy::Compact;
        }
        Self { folder, facts }
    }

    /// Whether it is the current log of a regular partition.
    pub fn is_partition(self) -> bool {
        self.folder == Folder::Partition
    }

    pub fn is_future(self) -> bool {
        self.folder == Folder::Future
    }

    pub fn is_stray(self) -> bool {
        self.folder == Folder::Stray
    }

    /// That of its partition, also for a future log.
    pub fn assignment(self) -> Assignment {
        self.facts.assignment
    }

    /// Whether it fetches what it has lost from other nodes.
    pub fn is_replicated(self) -> bool {
        self.assignment().is_replicated() && !self.is_future()
    }

    /// Whether nothing else has its records. Its high watermark then shows how far it had come, and its transactions are this
    /// cluster's.
    pub fn is_only_replica(self) -> bool {
        self.is_partition() && self.assignment() == Assignment::OnlyReplica
    }

    /// Whether it is an only replica or a mirror's. No broker can then differ from it, so empty batches may stand for a loss.
    pub fn has_no_other_replica(self) -> bool {
        self.is_partition() && matches!(self.assignment(), Assignment::OnlyReplica | Assignment::Mirror)
    }

    /// Like [`Self::has_no_other_replica`], but also if that is unknown. Recovery must decide, and then keeps all that it can.
    pub(crate) fn may_have_no_other_replica(self) -> bool {
        self.is_partition() && !self.is_replicated()
    }

    pub fn policy(self) -> CleanupPolicy {
        self.facts.policy
    }

    /// Whether its first records may be only in remote storage.
    pub fn is_tiered(self) -> bool {
        self.facts.tiering == Tiering::On
    }

    pub(crate) fn has_only_own_gaps(self) -> bool {
        self.facts.has_only_own_gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn situation(topic: &str, kind: DirKind, assignment: Assignment) -> Situation {
        let facts = PartitionFacts {
            assignment,
            policy: CleanupPolicy::Delete,
            tiering: Tiering::On,
            has_only_own_gaps: true,
        };
        Situation::of(&TopicName::new(topic).unwrap(), kind, facts)
    }

    #[test]
    fn only_the_current_log_of_an_ordinary_partition_is_an_only_replica() {
        assert!(situation("t", DirKind::Current, Assignment::OnlyReplica).is_only_replica());
        let mirror = situation("t", DirKind::Current, Assignment::Mirror);
        assert!(mirror.has_no_other_replica() && !mirror.is_only_replica());
        for other in [
            situation("t", DirKind::Current, Assignment::Replicated),
            situation("t", DirKind::Current, Assignment::Unknown),
            situation("t", DirKind::Future, Assignment::OnlyReplica),
            situation("t", DirKind::Stray, Assignment::OnlyReplica),
            situation(METADATA_TOPIC, DirKind::Current, Assignment::OnlyReplica),
        ] {
            assert!(!other.is_only_replica() && !other.has_no_other_replica(), "{other:?}");
        }
    }

    #[test]
    fn a_stray_takes_nothing_from_the_topic_of_its_name() {
        let stray = situation("t", DirKind::Stray, Assignment::Replicated);
        assert_eq!((stray.assignment(), stray.policy()), (Assignment::Unknown, CleanupPolicy::Unknown));
        assert!(!stray.is_tiered() && !stray.has_only_own_gaps());
    }
}
