//! The files whose lines the open transaction has. They are synced together before it commits, because a power failure must not take
//! lines from a file that the topic keeps: they would look like a truncation.

use std::fs::File;

use klamm_storage::disk::{RealDisk, concurrent_syncs_max, for_each_overlapped};

const FILES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct UnsyncedFiles(Vec<File>);

impl UnsyncedFiles {
    pub(super) fn add(&mut self, file: &File) {
        match file.try_clone() {
            Ok(file) => self.0.push(file),
            Err(_) => sync(file),
        }
        if self.0.len() >= concurrent_syncs_max(FILES_MAX) {
            self.sync();
        }
    }

    pub(super) fn sync(&mut self) {
        if !self.0.is_empty() {
            for_each_overlapped(&*RealDisk::new(), std::mem::take(&mut self.0), |file| sync(&file));
        }
    }
}

fn sync(file: &File) {
    // A file system that cannot sync has nothing to lose.
    let _ = file.sync_data();
}
