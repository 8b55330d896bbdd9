//! A quota of bytes and of inodes, which the reported size does not show.

use std::io;
use std::path::Path;

use nix::libc::EDQUOT;

use super::FaultyDisk;
use super::tree::{Tree, errno};

#[derive(Debug, Clone, Copy, Default)]
pub struct Quota {
    /// Indexes are sparse, and do not count.
    pub bytes: Option<u64>,
    pub inodes: Option<u64>,
    /// As on NFS, a write succeeds, and the sync fails.
    pub refuses_at_sync: bool,
}

impl FaultyDisk {
    pub fn set_quota(&self, quota: Quota) {
        self.state.lock().quota = quota;
    }

    /// What counts towards [`Quota::bytes`].
    pub fn used_bytes(&self) -> u64 {
        Usage::of(&self.state.lock().tree).bytes
    }

    pub fn used_inodes(&self) -> u64 {
        Usage::of(&self.state.lock().tree).inodes
    }
}

impl Quota {
    pub(super) fn admit_inode(&self, tree: &Tree) -> io::Result<()> {
        if self.inodes.is_some_and(|limit| Usage::of(tree).inodes >= limit) {
            Err(errno(EDQUOT))
        } else {
            Ok(())
        }
    }

    pub(super) fn admit_write(&self, tree: &Tree, added_bytes: u64) -> io::Result<()> {
        if added_bytes > 0 && !self.refuses_at_sync && self.is_exceeded_by(tree, added_bytes) {
            return Err(errno(EDQUOT));
        }
        Ok(())
    }

    pub(super) fn admit_sync(&self, tree: &Tree) -> Result<(), i32> {
        if self.refuses_at_sync && self.is_exceeded_by(tree, 0) { Err(EDQUOT) } else { Ok(()) }
    }

    fn is_exceeded_by(&self, tree: &Tree, added_bytes: u64) -> bool {
        self.bytes.is_some_and(|limit| Usage::of(tree).bytes + added_bytes > limit)
    }
}

#[derive(Default)]
struct Usage {
    bytes: u64,
    inodes: u64,
}

impl Usage {
    fn of(tree: &Tree) -> Self {
        let mut usage = Self::default();
        usage.add(tree, Path::new("/"));
        usage
    }

    fn add(&mut self, tree: &Tree, dir: &Path) {
        for (name, is_dir) in tree.list(dir).unwrap_or_default() {
            self.inodes += 1;
            let path = dir.join(&name);
            if is_dir {
                self.add(tree, &path);
            } else if !name.contains("index")
                && let Ok(Some(id)) = tree.find(&path)
            {
                self.bytes += tree.file(id).map_or(0, |file| file.contents.len());
            }
        }
    }
}
