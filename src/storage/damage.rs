//! Describes records that are missing from a log or unreadable: their offsets, their location, and the remedy.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_types::Offset;

use crate::advice::{Loss, Place, Role, advice};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DamageKind {
    /// No file has the records.
    Missing,
    /// A segment other than the last ends inside a batch.
    Truncated,
    /// The bytes differ from what was written.
    Corrupt,
    /// A crash or compaction may explain it.
    Possible,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Damage {
    pub kind: DamageKind,
    /// A file of a partition, or the partition's directory.
    pub file: PathBuf,
    pub position: Option<u64>,
    /// The affected offsets; empty if unknown.
    pub offsets: Range<Offset>,
    pub why: String,
    /// These two choose the remedy.
    loss: Loss,
    place: Place,
}

impl Damage {
    /// Damage to a partition's log that is not tied to one file.
    pub fn new(kind: DamageKind, dir: &Path, offsets: Range<Offset>, why: impl Into<String>) -> Self {
        let loss = Loss::of_batches_in(dir);
        let place = Place::of_partition(dir, Role::default());
        Self { kind, file: dir.to_owned(), position: None, offsets, why: why.into(), loss, place }
    }

    pub fn of_missing_directory(dir: &Path, offsets: Range<Offset>) -> Self {
        let damage = Self::new(DamageKind::Missing, dir, offsets, "the partition directory is missing");
        Self { loss: Loss::Partitions, ..damage }
    }

    /// For a caller that knows more about the log directory than its path.
    #[must_use]
    pub fn in_place(self, place: Place) -> Self {
        Self { place, ..self }
    }

    #[must_use]
    pub fn in_file(self, file: PathBuf) -> Self {
        Self { file, ..self }
    }

    #[must_use]
    pub fn at(self, position: u64) -> Self {
        Self { position: Some(position), ..self }
    }

    /// The message without the remedy.
    pub fn description(&self) -> String {
        let position = self.position.map(|position| format!("position {position}: ")).unwrap_or_default();
        let state = if self.kind == DamageKind::Corrupt { "unreadable" } else { "missing" };
        let offsets = if self.offsets.is_empty() {
            String::new()
        } else {
            format!("; {} {state}", describe_offsets(&self.offsets))
        };
        format!("{}: {position}{}{offsets}", self.file.display(), self.why)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = if self.kind == DamageKind::Possible { Loss::Possible } else { self.loss };
        write!(f, "{}. {}", self.description(), advice(loss, &self.place))
    }
}

/// `offset 7 is`, `offsets 7 to 9 are`.
pub fn describe_offsets(offsets: &Range<Offset>) -> String {
    match offsets.end - offsets.start {
        1 => format!("offset {} is", offsets.start),
        _ => format!("offsets {} to {} are", offsets.start, offsets.end.previous()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_names_the_position_the_offsets_and_the_remedy() {
        let damage = Damage::new(DamageKind::Corrupt, Path::new("d/t-0"), Offset(5)..Offset(9), "bad bytes");
        assert_eq!(
            damage.in_file("d/t-0/0.log".into()).at(70).to_string(),
            "d/t-0/0.log: position 70: bad bytes; offsets 5 to 8 are unreadable. 'klamm verify --repair d --from COPY' \
            takes the lost records from COPY, a backup or another log directory. Without a copy, \
            'klamm verify --repair d' keeps every intact batch"
        );
    }

    #[test]
    fn remedy_for_the_metadata_log_asks_for_all_log_directories() {
        let dir = Path::new("d/__cluster_metadata-0");
        let message = Damage::new(DamageKind::Corrupt, dir, Offset(5)..Offset(9), "bad bytes").to_string();
        assert!(message.contains("klamm restore d -d d-restored"), "{message}");
        assert!(message.contains("give all of them, separated by commas"), "{message}");
    }
}
