//! What happens on the small disks, and the generator of histories. A step that does not apply does nothing.

use proptest::prelude::*;
use proptest::sample::select;
use proptest_state_machine::ReferenceStateMachine;

/// Each has one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Plain,
    /// Compaction leaves next to nothing of it.
    FewKeys,
    /// Compacted, and keys repeat only after 6 MiB.
    ManyKeys,
}

impl Topic {
    pub const ALL: [Self; 3] = [Self::Plain, Self::FewKeys, Self::ManyKeys];

    pub fn keys(self) -> u64 {
        match self {
            Self::Plain => 1 << 30,
            Self::FewKeys => 50,
            Self::ManyKeys => 6_000,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Size,
    /// Also of [`INODES`] inodes.
    SizeAndInodes,
    /// `statvfs` shows a larger disk that is empty.
    Quota,
    /// Also of [`INODES`] inodes. A node reserves none under it, so only a command can be sure to find some.
    QuotaAndInodes,
}

pub const INODES: u64 = 300;

#[derive(Clone, Debug)]
pub enum Step {
    /// A node with two disks is written only while it is served.
    Mount {
        mib: u64,
        second_mib: Option<u64>,
        segment_mib: u64,
        limit: Limit,
    },
    /// Another program takes all free inodes of the first disk, or gives them back.
    TakeInodes,
    FreeInodes,
    /// Creates a topic that is only written once.
    AddTopic {
        partitions: u32,
    },
    /// Only for a history in which there is room for those topics.
    WriteAddedTopics,
    DeleteAddedTopics,
    Verify,
    Produce {
        topic: Topic,
        mib: u64,
    },
    Serve,
    Stop(&'static str),
    /// Only for a history in which the broker is sure to compact.
    AwaitCompaction,
    /// To the other disk.
    Move(Topic),
    Erase(Topic),
    /// A byte of the first batch changes. If the repair does not fit, the byte is put back.
    Repair {
        topic: Topic,
        has_copy: bool,
    },
    /// A backup to the first disk, which is removed afterwards.
    Backup,
    Delete(Topic),
}

/// Whether the disks are mounted.
#[derive(Clone, Debug)]
pub struct Plan(bool);

impl ReferenceStateMachine for Plan {
    type State = Self;
    type Transition = Step;

    fn init_state() -> BoxedStrategy<Self> {
        Just(Self(false)).boxed()
    }

    fn transitions(plan: &Self) -> BoxedStrategy<Step> {
        if !plan.0 {
            let limit = select(vec![Limit::Size, Limit::SizeAndInodes, Limit::Quota]);
            let parts = (8..32_u64, proptest::option::of(6..24_u64), select(vec![1, 4, 8]), limit);
            return parts
                .prop_map(|(mib, second_mib, segment_mib, limit)| Step::Mount {
                    mib,
                    second_mib,
                    segment_mib,
                    limit,
                })
                .boxed();
        }
        let topic = || select(Topic::ALL.to_vec());
        prop_oneof![
            10 => (topic(), 1..10_u64).prop_map(|(topic, mib)| Step::Produce { topic, mib }),
            2 => Just(Step::Serve),
            2 => select(vec!["TERM", "KILL"]).prop_map(Step::Stop),
            5 => topic().prop_map(Step::Move),
            3 => topic().prop_map(Step::Erase),
            3 => (topic(), any::<bool>()).prop_map(|(topic, has_copy)| Step::Repair { topic, has_copy }),
            1 => Just(Step::Backup),
            2 => select(vec![Step::TakeInodes, Step::FreeInodes]),
            2 => select(vec![1, 80]).prop_map(|partitions| Step::AddTopic { partitions }),
            1 => Just(Step::Verify),
            1 => topic().prop_map(Step::Delete),
        ]
        .boxed()
    }

    fn apply(plan: Self, step: &Step) -> Self {
        Self(plan.0 || matches!(step, Step::Mount { .. }))
    }
}
