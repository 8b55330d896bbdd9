//! Who has the records of a partition.

/// What the cluster's metadata says about a partition's replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Assignment {
    /// No readable metadata lists the partition.
    #[default]
    Unknown,
    /// One broker has it, and nothing else is known to have its records.
    OnlyReplica,
    /// One broker has it, and a mirror or a restore is writing it. The source has what it loses.
    Mirror,
    /// Several nodes have it.
    Replicated,
}

impl Assignment {
    pub fn is_replicated(self) -> bool {
        self == Self::Replicated
    }
}
