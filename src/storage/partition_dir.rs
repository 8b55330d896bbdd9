//! The names of partition directories.

use std::path::{Path, PathBuf};

use klamm_types::TopicPartition;

/// NAME_MAX, to which the names of deleted and stray directories are shortened.
pub const DIR_NAME_MAX: usize = 255;

/// The role of a partition directory, from its suffix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DirKind {
    Current,
    /// The target of a move between log directories (`-future`).
    Future,
    /// Pending deletion (`-delete`).
    Deleted,
    /// Belongs to no topic (`-stray`).
    Stray,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDir {
    pub partition: TopicPartition,
    pub path: PathBuf,
    pub kind: DirKind,
}

impl PartitionDir {
    /// Parses a name such as `t-0` or `t-0.<uuid>-delete`; `None` if it is not a partition directory.
    pub fn parse(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let kinds = [("-future", DirKind::Future), ("-delete", DirKind::Deleted), ("-stray", DirKind::Stray)];
        let suffixed = kinds.into_iter().find_map(|(suffix, kind)| {
            let (name, unique) = name.strip_suffix(suffix)?.rsplit_once('.')?;
            let is_unique = unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit());
            is_unique.then_some((name, kind))
        });
        let (name, kind) = suffixed.unwrap_or((name, DirKind::Current));
        let partition = TopicPartition::from_dir_name(name)?;
        Some(Self { partition, path: path.to_owned(), kind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_directories_are_classified_by_suffix() {
        let unique = "0123456789abcdef0123456789abcdef";
        let kind = |name: &str| {
            PartitionDir::parse(Path::new(name)).map(|dir| (dir.partition.to_string(), dir.kind))
        };
        assert_eq!(kind("/d/t-0"), Some(("t-0".into(), DirKind::Current)));
        assert_eq!(kind(&format!("/d/t.x-1.{unique}-delete")), Some(("t.x-1".into(), DirKind::Deleted)));
        assert_eq!(kind(&format!("/d/t-1.{unique}-future")), Some(("t-1".into(), DirKind::Future)));
        assert_eq!(kind(&format!("/d/t-1.{unique}-stray")), Some(("t-1".into(), DirKind::Stray)));
        assert_eq!(kind("/d/lost+found"), None);
    }
}
