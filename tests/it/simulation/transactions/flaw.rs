//! The mistakes that can be put back, by the name of what they were in Kafka.

/// A mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// A partition takes the first batch of a transaction without asking its coordinator (KAFKA-14402).
    AsksNobody,
    /// A marker ends a transaction, and what was verified before it still counts (KIP-890).
    KeepsGuards,
    /// What became of a marker of the last transaction counts for this one (KAFKA-9777).
    MixesMarkers,
    /// A marker is answered before the group has the offsets that it commits (KAFKA-17507).
    AnswersBeforeOffsets,
    /// A partition is added while the last transaction is being completed, and forgotten with it (KAFKA-18575).
    AddsWhileCompleting,
    /// An empty transaction is aborted, and its producer told the epoch that is over (KAFKA-18464).
    TellsOldEpoch,
    /// Readers of committed records are given those of open transactions, too.
    ReadsWhatIsOpen,
    /// A marker that is written twice is refused, and its coordinator gives the transaction up (KAFKA-19999).
    RejectsRepeats,
}
