//! What happens to files, and to which.

use std::fs;
use std::path::Path;

use klamm_record::batches;

use super::fixture::segment;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Its last bytes are gone.
    Cut,
    /// Its last batch or entry is gone.
    CutAtBoundary,
    Emptied,
    Missing,
    /// To a name that means nothing.
    Renamed,
    /// To the name of another offset.
    Renumbered,
    /// Under the name of another offset.
    Duplicated,
    /// Its second quarter.
    Zeroed,
    /// Its last quarter.
    ZeroedTail,
    /// One bit of it.
    Flipped,
}

impl Fault {
    pub const ALL: [Self; 10] = [
        Self::Cut,
        Self::CutAtBoundary,
        Self::Emptied,
        Self::Missing,
        Self::Renamed,
        Self::Renumbered,
        Self::Duplicated,
        Self::Zeroed,
        Self::ZeroedTail,
        Self::Flipped,
    ];

    /// Whether it is worth doing to that file.
    pub fn applies_to(self, file: &str) -> bool {
        match self {
            Self::Missing => true,
            Self::Renamed => file.ends_with(".log") || file == "t-0",
            _ if file == "t-0" => false,
            Self::Renumbered | Self::Duplicated | Self::ZeroedTail => file.ends_with(".log"),
            Self::CutAtBoundary => file.ends_with(".log") || file.ends_with("index"),
            Self::Cut | Self::Emptied | Self::Zeroed | Self::Flipped => true,
        }
    }

    /// `chance` chooses the bit, and the other offset.
    pub fn apply(self, path: &Path, chance: u64) {
        let mut bytes = fs::read(path).unwrap_or_default();
        let len = bytes.len();
        let renumbered = || {
            let base: u64 = path.file_stem().unwrap().to_str().unwrap().parse().unwrap();
            path.with_file_name(format!("{:020}.log", base + [5, 1_000][chance as usize % 2]))
        };
        match self {
            Self::Missing if path.is_dir() => return fs::remove_dir_all(path).unwrap(),
            Self::Missing => return fs::remove_file(path).unwrap(),
            Self::Renamed => return fs::rename(path, format!("{}.bak", path.display())).unwrap(),
            Self::Renumbered => return fs::rename(path, renumbered()).unwrap(),
            Self::Duplicated => return fs::write(renumbered(), bytes).unwrap(),
            Self::Cut => bytes.truncate(len.saturating_sub(5)),
            Self::CutAtBoundary => bytes.truncate(len - last_entry_bytes(path, &bytes)),
            Self::Emptied => bytes.clear(),
            Self::Zeroed => bytes[len / 4..len / 2].fill(0),
            Self::ZeroedTail => bytes[len - len / 4..].fill(0),
            Self::Flipped => bytes[(chance / 8) as usize % len] ^= 1 << (chance % 8),
        }
        fs::write(path, bytes).unwrap();
    }
}

fn last_entry_bytes(path: &Path, bytes: &[u8]) -> usize {
    match path.extension().unwrap().to_str().unwrap() {
        "index" => 8,
        "timeindex" => 12,
        "txnindex" => 34,
        _ => batches(bytes).last().unwrap().unwrap().bytes.len(),
    }
}

/// One file of each kind, and the partition's directory.
pub fn targets() -> Vec<String> {
    let of_segments = [
        (0, "log"),
        (1, "log"),
        (3, "log"),
        (1, "index"),
        (3, "index"),
        (1, "timeindex"),
        (1, "txnindex"),
        (3, "txnindex"),
        (4, "snapshot"),
    ];
    let others = [
        "t-0",
        "t-0/leader-epoch-checkpoint",
        "t-0/partition.metadata",
        "__consumer_offsets-0/00000000000000000000.log",
        "__cluster_metadata-0/00000000000000000000.log",
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
        "log-start-offset-checkpoint",
        "meta.properties",
    ];
    of_segments
        .into_iter()
        .map(|(number, ending)| segment(number, ending))
        .chain(others.map(String::from))
        .collect()
}
