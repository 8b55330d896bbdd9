//! When root creates files in another user's log directory, they are chowned to that user, whose broker could not write
//! them otherwise.
//!
//! Only a newly created file is chowned, and through its descriptor: the directory's owner could have planted a link to
//! one of root's files under the same name.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use nix::libc;
use nix::unistd::geteuid;

/// The user and the group of a log directory.
#[derive(Debug, Clone, Copy)]
pub(super) struct Owner {
    uid: u32,
    gid: u32,
}

impl Owner {
    /// The owner of `directory`, if this process runs as root and root does not own it.
    pub(super) fn to_keep(directory: &Path) -> Option<Self> {
        let found = fs::metadata(directory).ok().filter(|_| geteuid().is_root())?;
        ((found.uid(), found.gid()) != (0, 0)).then(|| Self { uid: found.uid(), gid: found.gid() })
    }

    fn give(self, file: &fs::File, path: &Path) {
        if let Err(error) = fchown(file, Some(self.uid), Some(self.gid)) {
            // Some file systems have no owners, and some do not let root change them.
            tracing::debug!(path = %path.display(), %error, "cannot chown the new file to the directory's owner");
        }
    }
}

/// Opens a file. If it is missing, creates it for the owner of its directory.
pub fn open_keeping_owner(options: fs::OpenOptions, path: &Path) -> io::Result<fs::File> {
    open_or_create(options, path, path.parent().and_then(Owner::to_keep))
}

/// Opens a file. If it is missing, creates it for `owner`.
pub(super) fn open_or_create(
    mut options: fs::OpenOptions,
    path: &Path,
    owner: Option<Owner>,
) -> io::Result<fs::File> {
    let Some(owner) = owner else { return options.create(true).open(path) };
    match options.clone().create_new(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => options.open(path),
        created => created.inspect(|file| owner.give(file, path)),
    }
}

/// Creates a directory and its parents for `owner`. Succeeds if it exists.
pub(super) fn create_dir(path: &Path, owner: Option<Owner>) -> io::Result<()> {
    let Some(owner) = owner else { return fs::create_dir_all(path) };
    let missing: Vec<&Path> =
        path.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists()).collect();
    fs::create_dir_all(path)?;
    for dir in missing {
        let opened =
            fs::OpenOptions::new().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(dir)?;
        owner.give(&opened, dir);
    }
    Ok(())
}
