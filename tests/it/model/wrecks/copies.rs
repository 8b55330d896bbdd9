//! The copies that the user made before the damage.

use super::super::check::Violation;
use super::super::shell::Shell;
use super::harms::{Harm, live_copy};
use super::original::{Original, Records};
use super::plan::{Wreck, one_of};
use super::tally::{Effect, Tally};
use crate::support::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopyKind {
    Backup,
    BackupInBucket,
    /// Of the node's files at one moment.
    Files,
    /// Of its files while it ran.
    LiveFiles,
}

impl CopyKind {
    pub const ALL: [Self; 4] = [Self::Backup, Self::BackupInBucket, Self::Files, Self::LiveFiles];

    pub fn is_backup(self) -> bool {
        matches!(self, Self::Backup | Self::BackupInBucket)
    }
}

pub struct UserCopy {
    pub kind: CopyKind,
    /// Its path or URL.
    pub name: String,
    /// The records that were intact in it before the rescue.
    pub records: Records,
}

impl UserCopy {
    pub fn records_now(&self, shell: &Shell, original: &Original) -> Records {
        match self.name.strip_prefix("s3://b/") {
            Some(prefix) => original.in_bucket(prefix),
            None => original.intact_in(&shell.path(&self.name)),
        }
    }
}

pub fn make(
    shell: &mut Shell,
    original: &Original,
    wreck: &Wreck,
    random: &mut Random,
    tally: &mut Tally,
) -> Result<Vec<UserCopy>, Violation> {
    let mut copies = Vec::new();
    for (number, &kind) in wreck.copies.iter().enumerate() {
        let is_in_bucket = kind == CopyKind::BackupInBucket;
        let name = format!("{}copy{number}", if is_in_bucket { "s3://b/" } else { "" });
        let source = one_of(random, &["earlier", "busy", "whole", "clean"]);
        let line = match kind {
            CopyKind::Backup | CopyKind::BackupInBucket => format!("klamm backup {name} -d {source}"),
            CopyKind::Files => format!("cp -a {source} {name}"),
            CopyKind::LiveFiles => live_copy(shell, &name, random),
        };
        shell.must(&line)?;
        let mut copy = UserCopy { kind, name, records: Records::new() };
        let undamaged = copy.records_now(shell, original);
        if !is_in_bucket
            && random.one_in(3)
            && let Some(line) = Harm::CorruptBatch.line(shell, &copy.name, wreck, random)
        {
            shell.must(&line)?;
        }
        copy.records = copy.records_now(shell, original);
        tally.count_if(Effect::DamagedCopy, copy.records != undamaged);
        copies.push(copy);
    }
    Ok(copies)
}
