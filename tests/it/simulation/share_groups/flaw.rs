//! The mistakes that can be planted.

/// A mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// A leader confirms acknowledgements that only its memory has.
    ConfirmsBeforeWriting,
    /// The share coordinator answers before its followers have the record.
    AnswersBeforeCommit,
    /// A leader's next write lacks what the failed one had.
    ForgetsFailedWrites,
    /// The share coordinator takes writes of any leader.
    FencesNoLeader,
    /// Writes have no sequence, as in Kafka, although there is a delay mark.
    NumbersNoWrites,
    /// An initialization that arrives again begins the state anew.
    InitializesTwice,
    /// The share coordinator's log is pruned by one record too many.
    PrunesTooFar,
    /// A new leader takes over the states of records without their delivery counts.
    ForgetsCounts,
    /// A new leader does not look for the records that waited under the last one.
    ForgetsWaiting,
    /// A record is archived although its dead letter could not be written.
    ArchivesWithoutLetter,
    /// A renewal is answered and not carried out.
    IgnoresRenewals,
    /// A leader rounds its clock up to hundredths of a second.
    RoundsTimeUp,
    /// A leader does not have its state confirmed when a new member comes.
    TrustsItsState,
}
