//! The file in which a replica of a mirror topic records the cuts and the promotion that it has applied.

use klamm_types::{LeaderEpoch, Offset};

use crate::disk::read_small;
use crate::error::StorageError;
use crate::log_files::LogLocation;

pub const MIRROR_FILE: &str = "mirror-checkpoint";

/// The content of [`MIRROR_FILE`]: a version line, and a line with the three numbers. -1 stands for none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MirrorCheckpoint {
    /// The ID of the last cut that was applied.
    pub cut: i64,
    /// The first leader epoch of the promotion in force.
    pub promotion_epoch: LeaderEpoch,
    /// The producers of the batches below this offset are forgotten.
    pub producers_from: Offset,
}

impl MirrorCheckpoint {
    pub const NONE: Self =
        Self { cut: -1, promotion_epoch: LeaderEpoch::UNKNOWN, producers_from: Offset::UNKNOWN };

    /// Only the file of a log that was never flushed can be torn, and counts as missing.
    pub(crate) fn load(location: &LogLocation) -> Result<Self, StorageError> {
        let path = location.named(MIRROR_FILE);
        let bytes = read_small(&*location.disk, &path).map_err(StorageError::io("read", &path))?;
        let parsed = bytes.and_then(|bytes| Self::parse(str::from_utf8(&bytes).ok()?));
        if parsed.is_none() {
            tracing::warn!(path = %path.display(), "ignoring a malformed mirror checkpoint");
        }
        Ok(parsed.unwrap_or(Self::NONE))
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.strip_prefix("0\n")?.strip_suffix('\n')?.split(' ');
        Some(Self {
            cut: fields.next()?.parse().ok()?,
            promotion_epoch: LeaderEpoch(fields.next()?.parse().ok()?),
            producers_from: Offset(fields.next()?.parse().ok()?),
        })
    }

    pub(crate) fn render(&self) -> String {
        format!("0\n{} {} {}\n", self.cut, self.promotion_epoch.0, self.producers_from.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_is_read_as_written_and_not_if_torn() {
        let checkpoint =
            MirrorCheckpoint { cut: 77, promotion_epoch: LeaderEpoch(12), producers_from: Offset(345) };
        let text = checkpoint.render();
        assert_eq!(MirrorCheckpoint::parse(&text), Some(checkpoint));
        assert!((0..text.len()).all(|len| MirrorCheckpoint::parse(&text[..len]).is_none()));
    }
}
