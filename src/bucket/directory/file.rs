//! An open file. Reads go through the cache, and writes into a local file until they are published.

use std::fs;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_storage::disk::{DiskFile, Presence, ReadFile};

use super::content::{Piece, Source};
use super::{BucketDirectory, Folder, Node};
use crate::cache::Block;
use crate::error::BucketError;

/// The local file that collects the writes to all files.
#[derive(Debug, Default)]
pub(super) struct Staging {
    file: Option<Arc<fs::File>>,
    pub(super) bytes: u64,
}

impl Staging {
    /// Returns the file, and the position of `pieces` in it.
    fn append(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<(Arc<fs::File>, u64)> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(tempfile::tempfile()?)),
        };
        let start = self.bytes;
        for piece in pieces {
            file.write_all_at(piece, self.bytes)?;
            self.bytes += piece.len() as u64;
        }
        Ok((Arc::clone(file), start))
    }
}

#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) directory: Arc<BucketDirectory>,
    pub(super) folder: Arc<Folder>,
    pub(super) name: String,
    pub(super) node: Node,
    pub(super) lacks_object: AtomicBool,
}

impl OpenFile {
    fn read_piece(&self, piece: &Piece, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let from = piece.position + (position - piece.start);
        let count = buffer.len().min(usize::try_from(piece.end() - position).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..count];
        let bytes = match &piece.source {
            Source::Zeros => {
                buffer.fill(0);
                return Ok(count);
            }
            Source::Staged(file) => return file.read_exact_at(buffer, from).map(|()| count),
            Source::Inline(bytes) => bytes.slice(from as usize..),
            Source::Stored(object) => {
                let Self { directory, folder, name, .. } = self;
                directory.failures.check()?;
                let block = Block { object: Arc::clone(object), index: object.block_at(from) };
                let bytes = directory
                    .cache
                    .read(&block, |found| directory.read_ahead(folder, name, position, &block, found));
                let bytes = bytes.map(|bytes| bytes.slice((from - block.range().start) as usize..));
                let len = count.min((block.range().end - from) as usize);
                directory.failures.or_zeros(bytes, len, &self.lacks_object)?
            }
        };
        let count = count.min(bytes.len());
        buffer[..count].copy_from_slice(&bytes[..count]);
        Ok(count)
    }
}

impl ReadFile for OpenFile {
    fn len(&self) -> io::Result<u64> {
        self.directory.failures.check()?;
        Ok(self.node.lock().len())
    }

    fn lacks_object(&self) -> bool {
        self.lacks_object.load(Ordering::Relaxed)
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let content = self.node.lock();
        let piece = content.pieces.get(content.piece_at(position)).cloned();
        drop(content);
        piece.map_or(Ok(0), |piece| self.read_piece(&piece, buffer, position))
    }
}

impl DiskFile for OpenFile {
    fn presence(&self) -> io::Result<Option<Presence>> {
        let content = self.node.lock();
        Ok(Some(Presence { len: content.len(), has_name: !content.is_removed }))
    }

    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let (file, start) = self.directory.staging()?.lock().append(pieces).map_err(|error| {
            let dir = std::env::temp_dir();
            BucketError::Rejected(format!(
                "cannot keep records in {} until their upload: {error}; set TMPDIR",
                dir.display()
            ))
        })?;
        let mut content = self.node.lock();
        content.write(position, Source::Staged(file), start, pieces.iter().map(|it| it.len() as u64).sum());
        content.modified_ms = self.directory.store.clock.now_ms();
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.directory.staging()?;
        self.node.lock().set_len(len);
        Ok(())
    }

    /// Only publishing makes anything durable.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
