//! Finds the file that a path means. Paths below a directory that this process writes are resolved from the directory's
//! descriptor, so a writer keeps to it when it is renamed, and never touches another that takes its name.

use std::ffi::{CString, OsStr};
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use klamm_types::{Clock as _, SystemClock};
use parking_lot::{Mutex, RwLock};
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, RawDir, Stat, fchmod, fstat, linkat, mkdirat, renameat, statat,
    unlinkat,
};
use rustix::io::Errno;

use super::links::{self, Entry, LastLink, Link, User};
use super::owner::{NewEntry, Ownership, copy_acl, has_other_writers, is_shared_mode};
use super::privacy;
use super::read_only::check_write;
use super::templates::{DRAFTS, TemplateNames, Templates, has_extension, identifying_file, is_file};

/// The buffer for one read of a directory.
const LISTING_BYTES: usize = 64 << 10;
/// How long root may take to give a new file its owner and mode.
const CREATION_MS_MAX: u64 = 250;

/// By the path that each was opened with. Like the working directory, they apply to the whole process.
static KEPT: RwLock<Vec<(PathBuf, Weak<OpenDirectory>)>> = RwLock::new(Vec::new());

/// A directory, whatever its name has become. Its descriptor can only be used to find files (`O_PATH`).
#[derive(Debug)]
pub struct OpenDirectory {
    descriptor: OwnedFd,
    /// The user whose links root must distrust there.
    owner: Option<User>,
    /// The link by which a user has led root to a directory of somebody else.
    foreign_link: Option<Link>,
    /// It is a log directory or a backup, and not just the parent of some file.
    is_kept: bool,
    pub(super) template_names: Mutex<TemplateNames>,
}

impl OpenDirectory {
    /// Until the last reference is dropped, `path` means this directory to every [`super::RealDisk`].
    pub fn keep(path: &Path) -> io::Result<Arc<Self>> {
        let path = or_dot(path);
        let find = |kept: &[(PathBuf, Weak<Self>)]| {
            kept.iter().find_map(|(known, directory)| (known == path).then(|| directory.upgrade())?)
        };
        if let Some(directory) = find(&KEPT.read()) {
            return Ok(directory);
        }
        let opened = Arc::new(Self { is_kept: true, ..Self::open(path)?.with_user_of_sticky_directory()? });
        let mut kept = KEPT.write();
        kept.retain(|(_, directory)| directory.strong_count() > 0);
        Ok(find(&kept).unwrap_or_else(|| {
            kept.push((path.to_owned(), Arc::downgrade(&opened)));
            opened
        }))
    }

    fn open(path: &Path) -> io::Result<Self> {
        links::resolve(CWD, or_dot(path), LastLink::Target, None, |entry| {
            let descriptor = entry.open(OFlags::PATH | OFlags::DIRECTORY, 0)?;
            let found = fstat(&descriptor)?;
            Ok(Self {
                descriptor,
                owner: User::owning(&found).filter(|_| links::is_root()),
                foreign_link: entry.link.filter(|link| link.user.uid != found.st_uid).cloned(),
                is_kept: false,
                template_names: Mutex::default(),
            })
        })
    }

    /// In a sticky directory of root, the user who gets the new files is distrusted like an owner.
    fn with_user_of_sticky_directory(mut self) -> io::Result<Self> {
        if links::is_root() && self.owner.is_none() {
            let mode = fstat(&self)?.st_mode;
            if has_other_writers(mode) && !is_shared_mode(mode) {
                let file = identifying_file(|name| statat(&self, name, AtFlags::SYMLINK_NOFOLLOW).ok());
                self.owner = file.as_ref().and_then(User::owning);
            }
        }
        Ok(self)
    }

    /// The metadata of an entry, or of the directory itself for `.`. Follows links.
    pub fn metadata(&self, name: impl AsRef<Path>) -> io::Result<fs::Metadata> {
        fs::File::from(Entry::unchecked(self.as_fd(), name.as_ref()).open(OFlags::PATH, 0)?).metadata()
    }
}

impl AsFd for OpenDirectory {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

/// A path, relative to an open directory or else to the working directory.
#[derive(Clone)]
pub(super) struct Location<'a> {
    directory: Option<Arc<OpenDirectory>>,
    path: &'a Path,
    /// False where root only reads, and so hands nothing to another user.
    checks_links: bool,
}

impl<'a> Location<'a> {
    pub(super) fn to_read(path: &'a Path) -> Self {
        let kept = KEPT.read();
        let below =
            kept.iter().filter_map(|(known, it)| Some((path.strip_prefix(known).ok()?, it.upgrade()?)));
        match below.min_by_key(|(rest, _)| rest.as_os_str().len()) {
            Some((rest, directory)) => {
                Self { directory: Some(directory), path: or_dot(rest), checks_links: true }
            }
            None => Self { directory: None, path, checks_links: false },
        }
    }

    /// Outside the kept directories, the parent of `path` stands in for one.
    pub(super) fn to_write(path: &'a Path) -> io::Result<Self> {
        check_write()?;
        Self::to_prove_access(path)
    }

    /// Like [`Self::to_write`], for a file that is opened only to show that this user may write it.
    pub(super) fn to_prove_access(path: &'a Path) -> io::Result<Self> {
        let location = Self { checks_links: true, ..Self::to_read(path) };
        if location.directory.is_some() {
            return Ok(location);
        }
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(location) };
        Ok(Self {
            directory: Some(Arc::new(OpenDirectory::open(parent)?)),
            path: Path::new(name),
            ..location
        })
    }

    /// For a directory, whose parent may be missing. Outside the kept directories, it inherits nothing.
    pub(super) fn to_create(path: &'a Path) -> io::Result<Self> {
        check_write()?;
        Ok(Self { checks_links: true, ..Self::to_read(path) })
    }

    pub(super) fn path(&self) -> &Path {
        self.path
    }

    /// Another path that is relative to the same directory.
    pub(super) fn with_path<'b>(&self, path: &'b Path) -> Location<'b> {
        Location { directory: self.directory.clone(), path: or_dot(path), checks_links: self.checks_links }
    }

    pub(super) fn templates(&self) -> Option<Templates<'_>> {
        Templates::new(self, self.directory.as_deref()?).ok()
    }

    /// Repeats an operation that was denied between root's creation of a file or folder and the change of its owner.
    fn after_creation<T>(&self, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        for _ in 0..CREATION_MS_MAX {
            match operation() {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !links::is_root() => {}
                outcome => return outcome,
            }
            let nearest = self.path.ancestors().find_map(|path| self.with_path(path).stat_itself());
            if !nearest.is_some_and(|found| is_new_of_root(&found)) {
                break;
            }
            std::thread::park_timeout(Duration::from_millis(1));
        }
        operation()
    }

    fn resolve<T>(
        &self,
        last_link: LastLink,
        operation: impl FnOnce(Entry<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.directory.as_deref() {
            Some(OpenDirectory { descriptor, foreign_link: Some(link), .. }) => {
                link.follow(descriptor.as_fd(), self.path, operation)
            }
            Some(directory) => {
                links::resolve(directory.as_fd(), self.path, last_link, directory.owner, operation)
            }
            None if self.checks_links => links::resolve(CWD, self.path, last_link, None, operation),
            None => operation(Entry::unchecked(CWD, self.path)),
        }
    }

    /// The directory, if this process is root and no user owns it or has led root to it.
    fn own_directory_of_root(&self) -> Option<BorrowedFd<'_>> {
        let directory = self.directory.as_deref().filter(|_| links::is_root())?;
        (directory.owner.is_none() && directory.foreign_link.is_none()).then(|| directory.as_fd())
    }

    /// Opens an existing file.
    pub(super) fn open(&self, flags: OFlags) -> io::Result<fs::File> {
        if let Some(start) = self.own_directory_of_root()
            && let Some(opened) = links::open_without_links(start, self.path, flags)
        {
            return Ok(opened?.into());
        }
        self.after_creation(|| self.resolve(LastLink::Target, |entry| self.open_existing(entry, flags)))
    }

    /// Where `fs.protected_hardlinks` is off, the directory's owner can give any file a second name there.
    fn open_existing(&self, entry: Entry<'_>, flags: OFlags) -> io::Result<fs::File> {
        let owner = self.directory.as_ref().and_then(|directory| directory.owner);
        let Some(user) = owner.filter(|_| entry.is_checked) else { return Ok(entry.open(flags, 0)?.into()) };
        let file = fs::File::from(entry.open(flags - OFlags::TRUNC, 0)?);
        let found = fstat(&file)?;
        if found.st_nlink > 1 && found.st_uid != user.uid && !is_directory(&found) {
            let link = Link { name: entry.name.to_owned(), user };
            return link.follow(entry.parent, entry.name, |entry| Ok(entry.open(flags, 0)?.into()));
        }
        if flags.contains(OFlags::TRUNC) {
            file.set_len(0)?;
        }
        Ok(file)
    }

    /// Opens a file, and creates it if it is missing. With `OFlags::EXCL` it must be.
    pub(super) fn create(&self, flags: OFlags, entry: NewEntry) -> io::Result<fs::File> {
        let is_new_draft = flags.contains(OFlags::TRUNC) && has_extension(self.path, &["tmp"]);
        if is_new_draft && self.stat_itself().is_some_and(|found| is_file(&found)) {
            // The draft of a killed process may have another owner and mode. If it stays, it is truncated.
            let _ = self.remove_file();
        }
        let mode = entry.creation_mode();
        let template = self.templates().and_then(|templates| templates.for_new(entry, mode));
        let denied = self.denied()?;
        let mode = template.map_or(mode & !denied, Ownership::creation_mode);
        self.resolve(LastLink::Target, |resolved| {
            match resolved.open(flags | OFlags::CREATE | OFlags::EXCL, mode) {
                Ok(created) => {
                    let file = fs::File::from(created);
                    self.inherit(&file, entry, template, denied)?;
                    if template.is_some() && has_extension(self.path, &DRAFTS) {
                        self.copy_acl_to_draft(&file);
                    }
                    Ok(file)
                }
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
                Err(error) if flags.contains(OFlags::EXCL) => Err(error),
                Err(_) if resolved.is_checked => self.open_existing(resolved, flags),
                // A link may lead to a file that does not exist yet.
                Err(_) => Ok(resolved.open(flags | OFlags::CREATE, mode)?.into()),
            }
        })
    }

    fn copy_acl_to_draft(&self, draft: &fs::File) {
        let path = self.path.with_extension("");
        let open = |entry: Entry<'_>| entry.open(OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK, 0);
        if let Ok(original) = self.with_path(&path).resolve(LastLink::Itself, open) {
            copy_acl(&original.into(), draft);
        }
    }

    /// The mode bits that a new entry without a template does not get.
    fn denied(&self) -> io::Result<u32> {
        match &self.directory {
            Some(directory) if directory.is_kept => privacy::denied_in(directory.as_fd()),
            _ => Ok(0),
        }
    }

    fn inherit(
        &self,
        file: &fs::File,
        entry: NewEntry,
        template: Option<Ownership>,
        denied: u32,
    ) -> io::Result<()> {
        if let Some(template) = template {
            template.give_to(file);
        } else if let Some(directory) = &self.directory {
            entry.inherit(file, &fstat(directory)?, denied);
        }
        Ok(())
    }

    /// Does not follow a link at the end of the path. `None` after any error.
    pub(super) fn stat_itself(&self) -> Option<Stat> {
        let stat = |entry: Entry<'_>| Ok(statat(entry.parent, entry.name, AtFlags::SYMLINK_NOFOLLOW)?);
        self.resolve(LastLink::Itself, stat).ok()
    }

    /// `None` if the file does not exist. Follows links.
    pub(super) fn stat(&self) -> io::Result<Option<Stat>> {
        let stat = |entry: Entry<'_>| Ok(statat(entry.parent, entry.name, AtFlags::empty())?);
        let found = match self.own_directory_of_root() {
            // A size and a time give a user nothing. Links are checked when the file is opened.
            Some(start) => stat(Entry::unchecked(start, self.path)),
            None => self.after_creation(|| self.resolve(LastLink::Target, stat)),
        };
        match found {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Creates a directory with `mode`, and its parents with the usual one. Succeeds if it exists.
    pub(super) fn create_dir(&self, mode: u32) -> io::Result<()> {
        let template = self.templates().and_then(|templates| templates.for_new(NewEntry::Directory, mode));
        let denied = self.denied()?;
        let mode = template.map_or(mode & !denied, Ownership::creation_mode);
        let create = || {
            self.resolve(LastLink::Itself, |entry| {
                mkdirat(entry.parent, entry.name, Mode::from_raw_mode(mode))?;
                if self.directory.is_none() {
                    return Ok(());
                }
                let created = entry.open(OFlags::DIRECTORY | OFlags::NOFOLLOW, 0)?;
                self.inherit(&created.into(), NewEntry::Directory, template, denied)
            })
        };
        let mut outcome = create();
        if outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
            && let Some(path) = self.path.parent().filter(|parent| !parent.as_os_str().is_empty())
        {
            Self { path, ..self.clone() }.create_dir(NewEntry::Directory.creation_mode())?;
            outcome = create();
        }
        match outcome {
            Err(_) if self.stat()?.is_some_and(|found| is_directory(&found)) => Ok(()),
            outcome => outcome,
        }
    }

    /// Creates a directory that is private until it has `ownership`. Fails if it exists.
    pub(super) fn create_dir_for(&self, ownership: Ownership) -> io::Result<()> {
        self.resolve(LastLink::Itself, |entry| {
            mkdirat(entry.parent, entry.name, Mode::RWXU)?;
            ownership.give_to(&entry.open(OFlags::DIRECTORY | OFlags::NOFOLLOW, 0)?.into());
            Ok(())
        })
    }

    pub(super) fn set_dir_mode(&self, mode: u32) -> io::Result<()> {
        self.resolve(LastLink::Target, |entry| {
            Ok(fchmod(entry.open(OFlags::DIRECTORY, 0)?, Mode::from_raw_mode(mode))?)
        })
    }

    pub(super) fn rename(&self, to: &Self) -> io::Result<()> {
        self.resolve(LastLink::Itself, |from| {
            to.resolve(LastLink::Itself, |to| Ok(renameat(from.parent, from.name, to.parent, to.name)?))
        })
    }

    /// Gives the file a second name, which must not exist.
    pub(super) fn link(&self, to: &Self) -> io::Result<()> {
        self.resolve(LastLink::Itself, |from| {
            to.resolve(LastLink::Itself, |to| {
                Ok(linkat(from.parent, from.name, to.parent, to.name, AtFlags::empty())?)
            })
        })
    }

    pub(super) fn remove_file(&self) -> io::Result<()> {
        self.resolve(LastLink::Itself, |entry| Ok(unlinkat(entry.parent, entry.name, AtFlags::empty())?))
    }

    /// Removes links, not their targets.
    pub(super) fn remove_tree(&self) -> io::Result<()> {
        self.resolve(LastLink::Itself, |entry| remove_tree(entry.parent, entry.name))
    }

    /// The names in a directory, each with whether it leads to a directory.
    pub(super) fn list(&self) -> io::Result<Vec<(CString, bool)>> {
        let directory = self.open(OFlags::DIRECTORY)?;
        let leads_to_directory = |name: &CString, kind| match kind {
            FileType::Symlink | FileType::Unknown => {
                statat(&directory, name, AtFlags::empty()).is_ok_and(|found| is_directory(&found))
            }
            kind => kind == FileType::Directory,
        };
        let classified = entries(directory.as_fd())?.into_iter().map(|(name, kind)| {
            let is_dir = leads_to_directory(&name, kind);
            (name, is_dir)
        });
        Ok(classified.collect())
    }
}

pub(super) fn or_dot(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

fn is_new_of_root(file: &Stat) -> bool {
    let changed_ms =
        file.st_ctime.saturating_mul(1_000).saturating_add((file.st_ctime_nsec / 1_000_000) as i64);
    file.st_uid == 0 && SystemClock::new().now_ms().abs_diff(changed_ms) < CREATION_MS_MAX
}

pub(super) fn is_directory(file: &Stat) -> bool {
    FileType::from_raw_mode(file.st_mode) == FileType::Directory
}

fn entries(directory: BorrowedFd<'_>) -> io::Result<Vec<(CString, FileType)>> {
    let mut found = Vec::new();
    let mut buffer = Vec::with_capacity(LISTING_BYTES);
    let mut entries = RawDir::new(directory, buffer.spare_capacity_mut());
    while let Some(entry) = entries.next() {
        let entry = match entry {
            Err(Errno::INTR) => continue,
            // The directory has been removed.
            Err(Errno::NOENT) => break,
            entry => entry?,
        };
        if ![c".", c".."].contains(&entry.file_name()) {
            found.push((entry.file_name().to_owned(), entry.file_type()));
        }
    }
    Ok(found)
}

fn remove_tree(parent: BorrowedFd<'_>, name: &Path) -> io::Result<()> {
    match unlinkat(parent, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => return Ok(()),
        Err(Errno::ISDIR) => {}
        Err(error) => return Err(error.into()),
    }
    let directory = Entry::unchecked(parent, name).open(OFlags::DIRECTORY | OFlags::NOFOLLOW, 0)?;
    for (entry, _) in entries(directory.as_fd())? {
        remove_tree(directory.as_fd(), Path::new(OsStr::from_bytes(entry.as_bytes())))?;
    }
    Ok(unlinkat(parent, name, AtFlags::REMOVEDIR)?)
}
