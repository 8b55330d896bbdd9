//! The interface to the output formats. [`Lines`] is implemented for the text of `kafka-dump-log` (`text.rs`), JSON
//! (`json.rs`), `--batches` (`table.rs`), `--format` (`format.rs`) and `--next-intact` (`next_intact.rs`).

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::output::Output;
use klamm_cli_base::schemas::Decoded;
use klamm_log_reader::inspect::{Content, Unreadable};
use klamm_log_reader::is_preallocated;
use klamm_record::{BatchRef, LegacyMessage, RecordRef};
use klamm_storage::disk::{Access, Disk, ReadFile};
use klamm_storage::listing::Listing;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_types::{Offset, TopicPartition};

use crate::dump_segment::decode::RecordDecoder;
use crate::dump_segment::folder::Folder;

/// What is said of a file for which [`Target::was_deleted`] holds.
pub(super) const WAS_DELETED: &str = "it was deleted during the dump";

/// The file that is being dumped.
#[derive(Debug, Clone)]
pub(super) struct Target {
    /// As the user gave it, or inside the directory that the user gave.
    pub(super) path: PathBuf,
    pub(super) content: Content,
    /// Parsed from the directory name, if it is a partition directory.
    pub(super) partition: Option<TopicPartition>,
    /// The file does not have Kafka's name for its content, so neighboring files may be unrelated.
    pub(super) is_renamed: bool,
    /// The file if it is open already; for a pipe, a temporary copy of its data.
    pub(super) copy: Option<Arc<dyn ReadFile>>,
    /// The directory in which it was found, unless the user named the file.
    pub(super) folder: Option<Arc<Folder>>,
}

impl Target {
    /// A file that has its original name.
    pub(super) fn new(path: PathBuf, content: Content, partition: Option<TopicPartition>) -> Self {
        Self { path, content, partition, is_renamed: false, copy: None, folder: None }
    }

    pub(super) fn open(&self, disk: &dyn Disk) -> io::Result<Arc<dyn ReadFile>> {
        match &self.copy {
            Some(copy) => Ok(Arc::clone(copy)),
            None => Ok(disk.open(&self.path, Access::Read)?),
        }
    }

    /// Opens another file of its log.
    pub(super) fn open_sibling(
        &self,
        disk: &dyn Disk,
        base: Offset,
        suffix: Suffix,
    ) -> io::Result<Arc<dyn ReadFile>> {
        match self.folder.as_ref().and_then(|folder| folder.file(base, suffix)) {
            Some(file) => Ok(file),
            None => Ok(disk.open(&self.dir().join(file_name(base, suffix)), Access::Read)?),
        }
    }

    /// Whether `error` only means that the file has left its log since the listing. A segment does so only at the log's start;
    /// elsewhere its records may be in another file now.
    pub(super) fn was_deleted(&self, disk: &dyn Disk, error: &io::Error) -> bool {
        if self.folder.is_none() || error.kind() != io::ErrorKind::NotFound {
            return false;
        }
        let Ok(now) = Listing::read(disk, self.dir()) else { return false };
        match self.content {
            Content::Log(base) => now.bases(Suffix::Log).first() > Some(&base),
            _ => !now.entries.iter().any(|entry| self.path.ends_with(&entry.name)),
        }
    }

    /// Whether `bytes` of its open `file` are the unused space at the end of a preallocated segment.
    pub(super) fn is_preallocated(
        &self,
        disk: &Arc<dyn Disk>,
        file: &dyn ReadFile,
        bytes: &Unreadable,
    ) -> bool {
        let is_unused = |next| is_preallocated(disk, &self.path, file, bytes.position, next);
        bytes.is_tail && bytes.next_offset.is_some_and(is_unused)
    }

    /// The base offset, if this is a log with its original name.
    pub(super) fn segment(&self) -> Option<Offset> {
        match self.content {
            Content::Log(base) if !self.is_renamed => Some(base),
            _ => None,
        }
    }

    /// An empty topic and -1, if the name of the directory does not give them.
    pub(super) fn topic_and_partition(&self) -> (&str, i32) {
        self.partition.as_ref().map_or(("", -1), |it| (it.topic.as_str(), it.partition))
    }

    /// The path that stands for its log: the directory of a segment, or else the file.
    pub(super) fn log(&self) -> &Path {
        if self.segment().is_some() { self.dir() } else { &self.path }
    }

    /// Empty for the working directory.
    pub(super) fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new(""))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(f)
    }
}

/// A batch and its position in the file.
#[derive(Clone, Copy)]
pub(super) struct BatchLine<'a> {
    pub(super) position: u64,
    pub(super) batch: BatchRef<'a>,
    pub(super) is_valid: bool,
}

/// What is shown of a record.
#[derive(Debug, Clone, Copy)]
pub(super) struct RecordOptions {
    /// Print keys and values: `--print-data-log`, or any decoder.
    pub(super) contents: bool,
    /// `--skip-record-metadata`.
    pub(super) skip_metadata: bool,
    pub(super) decoder: RecordDecoder,
    /// Control characters are escaped: stdout is a terminal, and there is no `--raw`.
    pub(super) escapes: bool,
}

/// A value of an [`Entry`].
#[derive(Debug, Clone)]
pub(super) enum Field {
    Number(i64),
    Optional(Option<i64>),
    Text(String),
}

/// An entry of an index, a snapshot or a checkpoint: names as Kafka prints them, and values.
pub(super) type Entry<'a> = &'a [(&'a str, Field)];

/// An output format. By default, a part is not printed.
pub(super) trait Lines {
    /// Prints the heading of a file.
    fn begin(&mut self, _out: &mut Output, _target: &Target) -> io::Result<()> {
        Ok(())
    }
    /// A batch of magic 2.
    fn batch(&mut self, _out: &mut Output, _target: &Target, _line: &BatchLine<'_>) -> io::Result<()> {
        Ok(())
    }
    /// A record of that batch, with the parts that a schema has decoded.
    fn record(
        &mut self,
        _out: &mut Output,
        _target: &Target,
        _line: &BatchLine<'_>,
        _record: &RecordRef<'_>,
        _decoded: &Decoded,
    ) -> io::Result<()> {
        Ok(())
    }
    /// A top-level message of magic 0 or 1.
    fn legacy_batch(
        &mut self,
        _out: &mut Output,
        _target: &Target,
        _position: u64,
        _message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        Ok(())
    }
    /// A record of such a message: the message itself, or one inside a compressed wrapper.
    fn legacy_record(
        &mut self,
        _out: &mut Output,
        _target: &Target,
        _message: &LegacyMessage<'_>,
    ) -> io::Result<()> {
        Ok(())
    }
    /// An entry of an index, snapshot or checkpoint.
    fn entry(&mut self, _out: &mut Output, _target: &Target, _entry: Entry<'_>) -> io::Result<()> {
        Ok(())
    }
    /// A sentence about the whole file: "is empty", "passed sanity check".
    fn remark(&mut self, _out: &mut Output, _target: &Target, _remark: &str) -> io::Result<()> {
        Ok(())
    }
    /// Reports bytes after the last complete batch.
    fn trailing(&mut self, _out: &mut Output, _target: &Target, _count: u64) -> io::Result<()> {
        Ok(())
    }
    /// Bytes that are not a batch.
    fn unreadable(&mut self, _out: &mut Output, _target: &Target, _bytes: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Follows the last batch of a file.
    fn end(&mut self, _out: &mut Output, _target: &Target) -> io::Result<()> {
        Ok(())
    }
}
