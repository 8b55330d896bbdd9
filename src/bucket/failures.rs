//! What the readers of one prefix have met. They get each error too, but may take it for a file that they can do without.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use klamm_storage::journal::JournalListener;

use crate::error::BucketError;
use crate::manifest::MANIFEST_KEY;

#[derive(Debug, Clone, Copy)]
pub struct Failure<'a> {
    /// The path that was opened.
    pub path: &'a Path,
    pub error: &'a BucketError,
    /// The reader has got zeros in place of the error.
    pub is_skipped: bool,
}

/// Is told of every failure in a prefix.
pub trait FailureListener: JournalListener {
    fn on_failure(&self, failure: Failure<'_>);
}

#[derive(Debug)]
pub(crate) struct Failures {
    path: PathBuf,
    listener: Arc<dyn FailureListener>,
    skips_damage: AtomicBool,
    /// The first error after which nothing can be read.
    final_error: OnceLock<BucketError>,
    /// Kept apart, because a salvage continues after it.
    damage: OnceLock<BucketError>,
}

impl Failures {
    pub(crate) fn new(path: &Path, listener: &Arc<dyn FailureListener>) -> Arc<Self> {
        Arc::new(Self {
            path: path.to_owned(),
            listener: Arc::clone(listener),
            skips_damage: AtomicBool::new(false),
            final_error: OnceLock::new(),
            damage: OnceLock::new(),
        })
    }

    pub(crate) fn skip_damage(&self) {
        self.skips_damage.store(true, Ordering::Relaxed);
    }

    pub(crate) fn skips_damage(&self) -> bool {
        self.skips_damage.load(Ordering::Relaxed)
    }

    pub(crate) fn damage(&self) -> Option<&BucketError> {
        self.damage.get()
    }

    /// Once the store has been given up, the files that are known may not be all.
    pub(crate) fn check(&self) -> Result<(), BucketError> {
        self.final_error.get().cloned().map_or(Ok(()), Err)
    }

    pub(crate) fn noted<T>(&self, result: Result<T, BucketError>) -> Result<T, BucketError> {
        result.inspect_err(|error| self.note(error, false))
    }

    /// A salvage gets `len` zeros in place of damage, which sets its file's `lacks_object`.
    pub(crate) fn or_zeros(
        &self,
        read: Result<Bytes, BucketError>,
        len: usize,
        lacks_object: &AtomicBool,
    ) -> Result<Bytes, BucketError> {
        match read {
            Err(error) if error.is_damage() && self.skips_damage() => {
                self.note(&error, true);
                lacks_object.store(true, Ordering::Relaxed);
                Ok(vec![0; len].into())
            }
            read => self.noted(read),
        }
    }

    fn note(&self, error: &BucketError, is_skipped: bool) {
        match error {
            BucketError::Damaged { key, .. } if key != MANIFEST_KEY => drop(self.damage.set(error.clone())),
            _ => drop(self.final_error.set(error.clone())),
        }
        self.listener.on_failure(Failure { path: &self.path, error, is_skipped });
    }
}
