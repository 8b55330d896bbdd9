//! What a prefix has for readers: a backup or a plain copy of a log directory, a tier, or both.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::Disk;

use crate::address::{Address, TIER_FOLDER};
use crate::directory::BucketDirectory;
use crate::error::BucketError;
use crate::failures::{FailureListener, Failures};
use crate::manifest;
use crate::store::Store;
use crate::tier_view::{TierFiles, TierView};

#[derive(Debug)]
pub(crate) struct Prefix {
    pub(crate) path: PathBuf,
    pub(crate) tier: Option<Arc<TierView>>,
    /// Beside a tier, which is read all the same.
    pub(crate) backup_damage: Option<BucketError>,
    /// The path is the folder of a backup, and stands for that without the tier.
    pub(crate) is_backup_alone: bool,
    pub(crate) failures: Arc<Failures>,
    /// `None` if there is only a tier.
    directory: Option<Arc<BucketDirectory>>,
    /// What is at `path`: the directory, or else the tier.
    root: Arc<dyn Disk>,
    /// What is in the folder of the tier.
    tier_files: Option<Arc<TierFiles>>,
}

impl Prefix {
    /// The prefix that `path` is, or that has `path` as a partition or a file.
    pub(crate) fn around(path: &Path, listener: &Arc<dyn FailureListener>) -> Result<Self, BucketError> {
        let mut prefix = Self::open(path, listener);
        if prefix.as_ref().is_ok_and(Self::is_empty) {
            let mut above = path.ancestors().skip(1).take(2).map(|root| Self::open(root, listener));
            // The user may not be allowed to read above the prefix.
            let has_path = |above: &Result<Self, BucketError>| match above {
                Ok(above) => !matches!(above.disk_of(path).stat(path), Ok(None)),
                Err(error) => error.is_damage(),
            };
            prefix = above.find(has_path).unwrap_or(prefix);
        }
        Failures::new(path, listener).noted(prefix)
    }

    fn open(path: &Path, listener: &Arc<dyn FailureListener>) -> Result<Self, BucketError> {
        let failures = Failures::new(path, listener);
        if let Some((prefix, address)) = Address::around(path, TIER_FOLDER)?
            && let Some(tier) = TierView::open(prefix, Store::open(address, None)?, &failures)?
        {
            return Ok(Self::of_tier(path, tier, failures));
        }
        let store = Store::open(Address::parse(path)?, None)?;
        // A backup leaves to the tier what that has already, so the tier is read last.
        let directory = match BucketDirectory::open(path, Arc::clone(&store), &failures) {
            Err(error) if !error.is_damage() => return Err(error),
            directory => directory,
        };
        let is_plain = directory.as_ref().is_ok_and(|it| !it.is_backup());
        if let Some((_, address)) = Address::around(path, manifest::BACKUP_FOLDER)?.filter(|_| is_plain)
            && let Ok(backup) = BucketDirectory::open(path, Store::open(address, None)?, &failures)
            && backup.is_backup()
        {
            return Ok(Self { is_backup_alone: true, ..Self::of_directory(backup, None, failures) });
        }
        Ok(match (directory, TierView::open(path, store, &failures)?) {
            (Err(damage), Some(tier)) => {
                Self { backup_damage: Some(damage), ..Self::of_tier(path, tier, failures) }
            }
            (Ok(_), Some(tier)) if is_plain => Self::of_tier(path, tier, failures),
            (directory, tier) => Self::of_directory(directory?, tier, failures),
        })
    }

    fn of_tier(path: &Path, tier: Arc<TierView>, failures: Arc<Failures>) -> Self {
        Self {
            path: path.to_owned(),
            root: TierFiles::at(path, &tier),
            tier_files: Some(TierFiles::at(&tier.path, &tier)),
            tier: Some(tier),
            backup_damage: None,
            is_backup_alone: false,
            failures,
            directory: None,
        }
    }

    fn of_directory(
        directory: Arc<BucketDirectory>,
        tier: Option<Arc<TierView>>,
        failures: Arc<Failures>,
    ) -> Self {
        Self {
            path: directory.path().to_owned(),
            root: directory.clone(),
            tier_files: tier.as_ref().map(|tier| TierFiles::at(&tier.path, tier)),
            tier,
            backup_damage: None,
            is_backup_alone: false,
            failures,
            directory: Some(directory),
        }
    }

    fn is_empty(&self) -> bool {
        self.tier.is_none() && self.directory.as_ref().is_none_or(|it| it.is_empty())
    }

    fn is_in_tier_folder(&self, path: &Path) -> bool {
        self.tier.as_ref().is_some_and(|tier| path.starts_with(&tier.path))
    }

    pub(crate) fn shows_tier(&self, path: &Path) -> bool {
        self.directory.is_none() || self.is_in_tier_folder(path)
    }

    pub(crate) fn disk_of(&self, path: &Path) -> &dyn Disk {
        match &self.tier_files {
            Some(files) if self.is_in_tier_folder(path) => &**files,
            _ => &*self.root,
        }
    }

    pub(crate) fn refresh(&self) {
        let has_changed = self.directory.as_ref().is_some_and(|it| it.refresh());
        if let Some(tier) = &self.tier {
            drop(self.failures.noted(tier.refresh(has_changed)));
        }
    }
}
