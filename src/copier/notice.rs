//! What a target reports that it has done on its own: it has renamed, removed, cut or saved something.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;

use klamm_storage::advice::{Loss, Place, advice};
use klamm_types::{TargetFlags, TopicName, TopicPartition, plural, suggest};

use super::{PartitionError, SkippedItem};
use crate::losses;

const EMPTIED_SOURCE: &str = "all topics left the source at once, as when a cluster starts again without its disks. Bring \
    back what is kept with 'klamm restore', or remove it with 'klamm backup --prune'";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A backup's source has deleted the topic since the last run.
    TopicDeleted {
        topic: String,
    },
    TopicRecreated {
        topic: String,
        kept_as: String,
    },
    /// The source has a topic with the ID of one that had been replaced.
    TopicReturned {
        topic: String,
        kept_as: String,
    },
    /// Removed by [`crate::directory_target::Settings::keep`].
    TopicExpired {
        topic: String,
    },
    ExpiryHeld(HeldExpiry),
    /// The source has lost so many ACLs and quotas together with all its topics.
    AccessSpared {
        acls: usize,
        quotas: usize,
    },
    /// The bucket has objects of manifests after the present one, with these numbers.
    ObjectsSpared {
        numbers: RangeInclusive<u64>,
    },
    /// Its tier is in the backup's prefix.
    TopicTiered {
        topic: String,
        is_tail: bool,
    },
    PartitionCut {
        partition: TopicPartition,
        offset: i64,
        kept_in: TopicPartition,
    },
    /// A repair has dropped records that the source no longer has.
    RecordsLost {
        partition: TopicPartition,
        offsets: Range<i64>,
    },
    /// A mirror has saved records that it is about to cut.
    RecordsSaved {
        partition: TopicPartition,
        offsets: Range<i64>,
        directory: PathBuf,
    },
    TransactionsSaved {
        partition: TopicPartition,
        transactions: ReopenedTransactions,
    },
    /// A fail-back has saved group offsets that it is about to change.
    GroupsSaved {
        groups: usize,
        file: PathBuf,
    },
    GroupNotRewound(SkippedItem),
    OffsetsNotRenewed(String),
    /// A fail-back could not cut a partition that only the target has.
    PartitionNotCut {
        partition: TopicPartition,
        error: PartitionError,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TopicDeleted { topic } => {
                write!(f, "topic {topic} is no longer in the source; its copy is kept")
            }
            Self::TopicRecreated { topic, kept_as } => {
                write!(f, "topic {topic} was recreated at the source; its old records are kept as {kept_as}")
            }
            Self::TopicReturned { topic, kept_as } => {
                write!(f, "the source's topic {topic} has the ID of {kept_as}, which is continued as {topic}")
            }
            Self::TopicExpired { topic } => {
                write!(f, "topic {topic} is removed: the source has not had it for longer than '--keep'")
            }
            Self::ExpiryHeld(held) => held.fmt(f),
            Self::AccessSpared { acls, quotas } => {
                let (acls, quotas) = (plural(acls, "ACL"), plural(quotas, "quota"));
                write!(f, "the backup keeps {acls} and {quotas} that the source lacks: {EMPTIED_SOURCE}")
            }
            Self::ObjectsSpared { numbers } => write!(
                f,
                "the bucket has objects with the numbers {} to {}, which its manifest does not know, as after an earlier version \
                 of it was put back. They are never deleted; to use them, put back version {1} within a day",
                numbers.start(),
                numbers.end()
            ),
            Self::TopicTiered { topic, is_tail: true } => write!(
                f,
                "topic {topic} is copied only as far as it is not uploaded: its tier is in the same prefix. That does not \
                 protect it from deletion, as a backup elsewhere would"
            ),
            Self::TopicTiered { topic, is_tail: false } => write!(
                f,
                "topic {topic} is in the bucket twice: its tier is in the same prefix, but its copy is older and may outlast \
                 the tier's records, so it is continued in full"
            ),
            Self::PartitionCut { partition, offset, kept_in } => write!(
                f,
                "{partition} is cut at offset {offset}; the records from there on are kept in {kept_in}"
            ),
            Self::RecordsLost { partition, offsets } => {
                write!(f, "{}; the source no longer has them", losses::describe(partition, offsets))
            }
            Self::RecordsSaved { partition, offsets, directory } => write!(
                f,
                "{partition}: offsets {} to {} are saved before they are cut; {} reads them",
                offsets.start,
                offsets.end - 1,
                suggest!("consume {} -d {}", partition.topic, directory.display())
            ),
            Self::TransactionsSaved { partition, transactions } => {
                write!(f, "{partition}: also saved {transactions}")
            }
            Self::GroupsSaved { groups, file } => write!(
                f,
                "the offsets of {} are saved before they change; {} reads them",
                plural(groups, "group"),
                suggest!("groups reset GROUP --from-file {}", file.display())
            ),
            Self::OffsetsNotRenewed(why) => {
                write!(f, "committed offsets may expire early, because they cannot be renewed: {why}")
            }
            Self::GroupNotRewound(group) => {
                write!(f, "group {} keeps offsets beyond the cut: {}", group.name, group.reason)
            }
            Self::PartitionNotCut { partition, error } => {
                write!(f, "{partition} is not in the source, and keeps its records: {error}")
            }
        }
    }
}

/// Why `--keep` does not delete what may be due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeldExpiry {
    /// It is due to be removed, but the source may have lost it.
    TopicSpared {
        topic: String,
    },
    ClockJumped {
        from_ms: i64,
        to_ms: i64,
        until_ms: i64,
    },
    SourceHasLost {
        partition: TopicPartition,
        offset: i64,
    },
    DeletionNotProven {
        partition: TopicPartition,
        start: i64,
    },
    PositionsNotRemoved {
        error: String,
    },
}

impl fmt::Display for HeldExpiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TopicSpared { topic } => {
                write!(f, "'--keep' does not remove topic {topic}: {EMPTIED_SOURCE}")
            }
            Self::ClockJumped { from_ms, to_ms, until_ms } => {
                let [from, to, until] = [from_ms, to_ms, until_ms]
                    .map(|ms| jiff::Timestamp::from_second(ms / 1_000).unwrap_or(jiff::Timestamp::MAX));
                write!(
                    f,
                    "'--keep' is suspended and expires nothing, because the clock may be wrong: a run at {to} followed one at \
                     {from}. That ends when the clock returns, or if runs continue until {until}. If the clock is right, \
                     '--prune' ends it at once; that also removes any topics, ACLs and quotas that were kept because all \
                     topics left the source together"
                )
            }
            Self::SourceHasLost { partition, offset } => write!(
                f,
                "the source has lost a segment of {partition} at offset {offset}, so '--keep' expires nothing from there on, \
                 until it is repaired or trimmed. {}",
                advice(Loss::Records, &Place::unknown())
            ),
            Self::DeletionNotProven { partition, start } => write!(
                f,
                "the source does not show whether it has deleted or lost the records of {partition} before offset {start}, so \
                 '--keep' does not expire them in this run; if they are lost, {} keeps them",
                suggest!("restore BACKUP -d DIR --execute")
            ),
            Self::PositionsNotRemoved { error } => {
                write!(f, "'--keep' cannot remove the old positions of shippers: {error}")
            }
        }
    }
}

/// Transactions whose commit markers a cut removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReopenedTransactions {
    pub count: usize,
    pub first_offset: i64,
}

impl fmt::Display for ReopenedTransactions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let transactions = plural(self.count, "transaction");
        write!(f, "{transactions} from offset {} on, whose commit is cut", self.first_offset)
    }
}

/// The end of a message about a missing topic whose name is like that of a partition's directory; otherwise empty.
pub fn whole_topic_hint(name: &str) -> String {
    match TopicPartition::from_dir_name(name) {
        Some(TopicPartition { topic, partition }) => {
            format!("; the partition {topic}:{partition} is copied only with all of topic {topic}")
        }
        None => String::new(),
    }
}

/// How to copy a topic that has records from before Kafka 0.11.
pub fn old_format_remedy(topic: &TopicName, source: &TargetFlags, target: &TargetFlags) -> String {
    let consume = suggest!("consume {} --skip-damaged --no-schemas --json", topic).at(source);
    format!(
        "{} copies its records with new offsets, into one partition unless you create the topic first, and \
         '--exclude {topic}' leaves it out",
        consume.piped_into(suggest!("produce {} --json", topic).at(target))
    )
}

/// Why a topic that the user has named is not copied.
pub fn absent_topic(name: &str, source: &TargetFlags) -> String {
    format!(
        "the source does not have it{}; {} shows the existing topics",
        whole_topic_hint(name),
        suggest!("topics list").at(source)
    )
}
