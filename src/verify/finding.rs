//! The findings of a verification: what is wrong, where, how severe it is, and its remedy.

use std::fmt;
use std::path::PathBuf;

use klamm_storage::Situation;
use klamm_storage::checkpoint::MetaProperties;
use klamm_storage::journal::JournalDamage;
use klamm_types::{LeaderEpoch, Offset, Uuid};

/// The most findings that are reported per log, which bounds the memory for a thoroughly corrupt log.
pub const FINDINGS_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// The normal result of an unclean shutdown or a running broker, which the next startup repairs silently.
    Note,
    /// Anything that startup does not repair silently. In a directory marked clean, every inconsistency.
    Damage,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Damage => "damage",
        }
    }
}

/// What recovery or `--repair` does about a finding.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Remedy {
    Nothing,
    /// Recovery would truncate intact batches here, so the operator must decide.
    NeedsOperator,
    /// Another finding in the partition needs the operator, so the whole partition is left unchanged.
    DirectorySkipped,
    FixedAtStartup,
    /// Not an error: the data is in a place that is not checked.
    Unread,
    /// The log is truncated here, because no batch follows.
    Truncate,
    /// Intact batches follow the invalid bytes, and recovery would truncate them too. The bytes up to `end` are
    /// removed, and an empty batch covers their offsets.
    RemoveRange {
        /// The position of the next intact batch, or the end of the file.
        end: u64,
        /// The first lost offset.
        first: Offset,
        /// The last lost offset; below `first` if none is lost.
        last: Offset,
    },
    /// Neither a file nor another replica has these offsets. A segment of empty batches covers them.
    Fill {
        first: Offset,
        last: Offset,
    },
    /// No batch has these offsets, and a repair writes no empty ones for them.
    Missing {
        first: Offset,
        last: Offset,
        /// A new segment could have them.
        fits_a_segment: bool,
    },
    /// Other replicas may have these offsets. An empty batch would hide their records whenever this one leads.
    LostByReplica {
        first: Offset,
        last: Offset,
    },
    /// A segment is a dangling symbolic link. Its records may be on a disk that is not mounted.
    BrokenLink,
    /// A segment has the records of another log.
    ForeignSegment,
    /// The batches have leader epochs that the partition has not reached, so the next batch would be out of order.
    LaterEpochs,
    /// The log is from before Kafka 0.11, which cannot read the empty batches that a repair writes.
    OldFormat,
    /// Both adjacent batches agree on the base offset.
    SetBaseOffset(Offset),
    /// Both adjacent batches and the checkpoint agree on the epoch.
    SetLeaderEpoch(LeaderEpoch),
    RebuildIndex,
    FinishRepair,
    /// A repair writes the journal back before it verifies anything.
    WriteBackJournal,
    /// An only replica has lost its folder. The new one is repaired like a log that has lost all segments.
    CreateFolder,
    /// That needs no recovery of the partition, so it does not count as repairable.
    RebuildTimeRanges,
    RebuildEpochs,
    /// The producer state is rebuilt from the log.
    DropSnapshot,
    WriteCheckpoint,
    /// The topic id comes from the cluster metadata.
    WriteTopicId(Uuid),
    /// The clean shutdown file is rewritten with this broker epoch.
    WriteMark(i64),
    /// The file is not needed, for the given reason.
    RenameToKept(&'static str),
    /// Reconstructed from the rest of the file and the metadata log.
    WriteProperties(Box<MetaProperties>),
    /// No automatic repair; the text advises the operator.
    Manual(&'static str),
    /// The file is left for the user.
    Kept,
    /// Lost metadata records that no snapshot covers.
    LostMetadata {
        first: Offset,
        last: Offset,
    },
    /// The metadata log has lost its end. Nothing of the node is repaired by what is left of it.
    LostMetadataEnd,
    /// Only the metadata log, which is on another disk, shows whether a partition is lost.
    NeedsMetadata,
}

impl Remedy {
    /// The remedy for offsets that no segment has. A replica must not get empty batches where other replicas have
    /// records.
    pub(super) fn of_lost(offsets: std::ops::Range<Offset>, situation: Situation) -> Self {
        let fits_a_segment = offsets.end - offsets.start <= i64::from(i32::MAX);
        let (first, last) = (offsets.start, offsets.end.previous());
        if situation.has_no_other_replica() && fits_a_segment {
            Self::Fill { first, last }
        } else {
            Self::Missing { first, last, fits_a_segment }
        }
    }

    /// The remedy for a gap that only the batches of a copy can fill.
    pub(super) fn of_gap(offsets: &std::ops::Range<Offset>) -> Self {
        Self::Missing { first: offsets.start, last: offsets.end.previous(), fits_a_segment: false }
    }

    /// The offsets that a repair would give up.
    pub fn lost_offsets(&self) -> Option<std::ops::Range<Offset>> {
        match *self {
            Self::RemoveRange { first, last, .. } | Self::Fill { first, last } if first <= last => {
                Some(first..last.next())
            }
            _ => None,
        }
    }

    pub fn is_repairable(&self) -> bool {
        let is_left = matches!(
            self,
            Self::Nothing
                | Self::Kept
                | Self::NeedsOperator
                | Self::DirectorySkipped
                | Self::FixedAtStartup
                | Self::Unread
                | Self::NeedsMetadata
                | Self::Missing { .. }
                | Self::RebuildTimeRanges
        );
        !is_left && !matches!(self, Self::Manual(_)) && !self.blocks_repair()
    }

    /// Whether the whole partition must be left unchanged, because recovery would truncate data that the operator has
    /// to decide about.
    pub(super) fn blocks_repair(&self) -> bool {
        matches!(
            self,
            Self::NeedsOperator
                | Self::LostMetadata { .. }
                | Self::LostMetadataEnd
                | Self::LostByReplica { .. }
                | Self::BrokenLink
                | Self::ForeignSegment
                | Self::LaterEpochs
                | Self::OldFormat
        )
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("--repair cannot fix it"),
            Self::WriteBackJournal => {
                f.write_str("the next start or --repair saves the bytes in a .kept file, and keeps all other records")
            }
            Self::Kept => f.write_str("remove it when you no longer need it"),
            Self::NeedsOperator => f.write_str("recovery would truncate the log here; --repair does not change it"),
            Self::DirectorySkipped => f.write_str("--repair does not change this folder, because of its other damage"),
            Self::FixedAtStartup => f.write_str("the next start fixes it"),
            Self::NeedsMetadata => f.write_str("--repair needs the directory with the metadata log too"),
            Self::Unread => f.write_str("it was not read"),
            Self::Truncate => f.write_str("recovery truncates the log here"),
            Self::RemoveRange { end, first, last } if last < first => {
                write!(f, "recovery would truncate the log here; --repair removes the bytes up to {end}")
            }
            Self::RemoveRange { end, first, last } => write!(
                f,
                "recovery would truncate the log here; --repair removes the bytes up to {end}, losing offsets \
                {first} to {last} unless --from names a copy that has them"
            ),
            Self::Fill { .. } => f.write_str("--repair gives them an empty batch, unless --from names a copy that has them"),
            Self::Missing { .. } => f.write_str("--repair cannot fix it, unless --from names a copy that has them"),
            Self::LostByReplica { first, last } => write!(
                f,
                "other replicas may have offsets {first} to {last}, so --repair changes this folder only with --from or \
                --last-replica"
            ),
            Self::BrokenLink => f.write_str(
                "--repair does not change this folder: bring back the file that it points to, or remove the link",
            ),
            Self::ForeignSegment => f.write_str(
                "--repair does not change this folder: move this file out of it, and run --repair again"
            ),
            Self::LaterEpochs => f.write_str("--repair cannot fix it: 'klamm restore' gives these records a new topic"),
            Self::OldFormat => f.write_str(
                "--repair does not change this folder, because a Kafka before 0.11 could not read the result",
            ),
            Self::SetBaseOffset(offset) => write!(f, "--repair sets it to {offset}"),
            Self::SetLeaderEpoch(epoch) => write!(f, "--repair sets it to {epoch}"),
            Self::RebuildIndex => f.write_str("recovery and --repair rebuild it from the log"),
            Self::RebuildEpochs | Self::RebuildTimeRanges => f.write_str("--repair rebuilds it from the batches"),
            Self::DropSnapshot => f.write_str("recovery and --repair rebuild it from the log"),
            Self::CreateFolder => f.write_str("--repair creates it without its records, unless --from names a copy that has them"),
            Self::FinishRepair => f.write_str("repeat that repair"),
            Self::WriteCheckpoint => f.write_str("--repair rewrites it"),
            Self::WriteTopicId(id) => write!(f, "--repair writes {id}, the topic's id in the metadata log"),
            Self::WriteMark(epoch) => write!(f, "--repair writes broker epoch {epoch}"),
            Self::RenameToKept(why) => write!(f, "--repair renames it: {why}"),
            Self::WriteProperties(properties) => {
                let text = String::from_utf8_lossy(&properties.render()).trim_end().replace('\n', " ");
                write!(f, "--repair writes {text}")
            }
            Self::Manual(advice) => write!(f, "--repair cannot fix it: {advice}"),
            Self::LostMetadataEnd => f.write_str(
                "--repair changes nothing on this node: put the lost files back, or replace the node if it is \
                in a cluster. For a standalone node, 'klamm restore' continues without them",
            ),
            Self::LostMetadata { first, last } => write!(
                f,
                "--repair cannot fix it: what the cluster decided at offsets {first} to {last} is lost, no snapshot \
                holds it, and recovery would cut off all that came later too"
            ),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Finding {
    pub severity: Severity,
    /// A file or a directory.
    pub file: PathBuf,
    pub position: Option<u64>,
    pub offset: Option<Offset>,
    pub what: String,
    pub remedy: Remedy,
}

impl Finding {
    pub fn damage(file: impl Into<PathBuf>, what: impl Into<String>, remedy: Remedy) -> Self {
        let file = file.into();
        let what = what.into();
        Self { severity: Severity::Damage, file, position: None, offset: None, what, remedy }
    }

    pub fn of_journal(damage: JournalDamage, remedy: Remedy) -> Self {
        Self::damage(damage.file, damage.why, remedy).at(damage.position)
    }

    /// A directory or special file where a regular file is expected.
    pub(super) fn no_file(path: PathBuf, is_dir: bool) -> Self {
        let what = if is_dir { "a folder where a file is expected" } else { "not a regular file" };
        Self::damage(path, what, Remedy::RenameToKept("no broker can read it"))
    }

    #[must_use]
    pub fn with_severity(mut self, severity: Severity) -> Self {
        self.severity = severity;
        self
    }

    #[must_use]
    pub fn at(mut self, position: u64) -> Self {
        self.position = Some(position);
        self
    }

    #[must_use]
    pub fn of(mut self, offset: Offset) -> Self {
        self.offset = Some(offset);
        self
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if let Some(position) = self.position {
            write!(f, ": position {position}")?;
        }
        if let Some(offset) = self.offset {
            let separator = if self.position.is_some() { ", " } else { ": " };
            write!(f, "{separator}offset {offset}")?;
        }
        write!(f, ": {}; {}", self.what, self.remedy)
    }
}

/// The findings of one log. Those after the first [`FINDINGS_MAX`] are only counted, unless a repair needs them.
#[derive(Debug, Default, Clone)]
pub struct Findings {
    list: Vec<Finding>,
    hidden: u64,
    damage: u64,
}

impl Findings {
    pub fn push(&mut self, finding: Finding) {
        self.damage += u64::from(finding.severity == Severity::Damage);
        if self.list.len() < FINDINGS_MAX || finding.remedy.is_repairable() || finding.remedy.blocks_repair()
        {
            self.list.push(finding);
        } else {
            self.hidden += 1;
        }
    }

    pub fn append(&mut self, other: Self) {
        let counted = other.list.iter().filter(|one| one.severity == Severity::Damage).count() as u64;
        other.list.into_iter().for_each(|finding| self.push(finding));
        self.hidden += other.hidden;
        self.damage += other.damage - counted;
    }

    /// Leaves what a report lists.
    pub(super) fn shorten(&mut self) {
        self.hidden += self.list.len().saturating_sub(FINDINGS_MAX) as u64;
        self.list.truncate(FINDINGS_MAX);
    }

    pub fn list(&self) -> &[Finding] {
        &self.list
    }

    /// Callers must not change the severity.
    pub(super) fn list_mut(&mut self) -> &mut [Finding] {
        &mut self.list
    }

    pub(super) fn turn_into_notes(&mut self, is_harmless: impl Fn(&Finding) -> bool) {
        for finding in self.list.iter_mut().filter(|finding| is_harmless(finding)) {
            self.damage -= u64::from(finding.severity == Severity::Damage);
            finding.severity = Severity::Note;
        }
    }

    pub fn into_list(self) -> Vec<Finding> {
        self.list
    }

    /// The number of findings that were not stored.
    pub fn hidden(&self) -> u64 {
        self.hidden
    }

    /// The number of findings with the severity `Damage`.
    pub fn damage(&self) -> u64 {
        self.damage
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Findings that were not stored remain counted.
    pub fn retain(&mut self, keep: impl Fn(&Finding) -> bool) {
        let dropped = |one: &Finding| one.severity == Severity::Damage && !keep(one);
        self.damage -= self.list.iter().filter(|one| dropped(one)).count() as u64;
        self.list.retain(keep);
    }
}
