//! Expands paths to the files to dump. Files in a directory are identified by name. A file or pipe given explicitly is
//! identified by its content if its name is not one of Kafka's.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::output::Output;
use klamm_directory::copy_of_stream;
use klamm_log_reader::inspect::{Content, first_intact};
use klamm_record::{BatchFrame, FRAME_SIZE, MAGIC};
use klamm_storage::disk::{Access, Disk, ReadFile};
use klamm_storage::listing::Role;
use klamm_storage::log_files::file_name;
use klamm_storage::{checkpoint, producer_snapshot};
use klamm_types::{Offset, Order as _, TopicPartition};

use crate::dump_segment::folder::{Folder, LogDirectories};
use crate::dump_segment::lines::Target;

/// A larger file is not tested for being a checkpoint or snapshot.
const SMALL_PROBE_BYTES: u64 = 16 << 20;
/// The signature and decompression command of each compression format.
const PACKED: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "zcat"),
    (b"\x28\xb5\x2f\xfd", "zstdcat"),
    (b"\xfd7zXZ", "xzcat"),
    (b"BZh", "bzcat"),
    (b"\x04\x22\x4d\x18", "lz4cat"),
];

/// The result of expanding paths.
#[derive(Debug, Default)]
pub(super) struct Discovered {
    /// In dump order.
    pub(super) targets: Vec<Target>,
    /// The directories that were listed.
    pub(super) dirs: Vec<PathBuf>,
    /// Files in them with unrecognized names.
    pub(super) ignored: Vec<PathBuf>,
    /// Whether an error was reported for some path.
    pub(super) has_failed: bool,
    log_directories: LogDirectories,
}

impl Discovered {
    /// Expands `paths`. With `only_batches`, directories are expanded to their logs only.
    pub(super) fn at(
        disk: &Arc<dyn Disk>,
        paths: &[PathBuf],
        only_batches: bool,
        output: &mut Output,
    ) -> Self {
        let mut found = Self::default();
        for path in paths {
            let before = found.targets.len();
            // Only a directory has a list of files that a bucket can fail to give.
            let is_listed =
                || disk.list(path).map_or_else(|error| error.kind() == io::ErrorKind::Other, |_| true);
            let is_dir = path.as_os_str() != "-" && (path.is_dir() || is_listed());
            if is_dir {
                found.dir(disk, path, output);
            } else {
                match named(&**disk, path) {
                    Ok(target) => found.targets.push(target),
                    Err(why) => found.fail(why, output),
                }
                continue;
            }
            let mut added = found.targets.split_off(before);
            if added.is_empty() {
                found.fail(format!("{}: no Kafka log files found", path.display()), output);
            }
            added.retain(|target| !only_batches || target.content.holds_batches());
            found.targets.append(&mut added);
        }
        found
    }

    /// Reports and removes the files that hold no batches. Named among logs, as by `orders-0/*`, they are no error.
    pub(super) fn keep_logs(&mut self, output: &mut Output) {
        let (logs, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.targets).into_iter().partition(|target| target.content.holds_batches());
        for other in others.iter().filter(|_| logs.is_empty()) {
            self.fail(format!("{other} has no record batches: name a .log file, or its directory"), output);
        }
        self.targets = logs;
    }

    /// Files that belong to no partition stay.
    pub(super) fn keep_partitions(&mut self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.targets.retain(|target| target.partition.as_ref().is_none_or(&is_kept));
        self.dirs.retain(|dir| partition_of(dir).as_ref().is_none_or(&is_kept));
    }

    fn dir(&mut self, disk: &Arc<dyn Disk>, dir: &Path, output: &mut Output) {
        let partition = partition_of(dir);
        let may_be_cleaned = || match (&partition, self.log_directories.around(disk, dir)) {
            (Some(partition), Some(directory)) => directory.may_clean(partition),
            _ => false,
        };
        let folder = match Folder::read(&**disk, dir, may_be_cleaned) {
            Ok(folder) => Arc::new(folder),
            Err(error) => return self.fail(format!("{}: {error}", dir.display()), output),
        };
        let mut entries = folder.listing.entries.clone();
        entries.order_by(|a, b| a.name.cmp(&b.name));
        self.dirs.push(dir.to_owned());
        let mut files = Vec::new();
        let mut dirs = Vec::new();
        for entry in entries {
            let path = dir.join(&entry.name);
            let (content, copy) = match entry.role {
                Role::Current(base, suffix) => {
                    (Content::of(&file_name(base, suffix)), folder.file(base, suffix))
                }
                Role::Other => (Content::of(&entry.name), None),
                Role::Replaced => {
                    output.info(format_args!("Ignoring {}, which compaction has replaced", path.display()));
                    continue;
                }
            };
            match content {
                Some(Content::Lock) => {}
                Some(_) if disk.is_special(&path).unwrap_or(false) => {
                    self.fail(format!("{}: not a regular file", path.display()), output);
                }
                Some(content) => {
                    let folder = Some(Arc::clone(&folder));
                    files.push(Target { copy, folder, ..Target::new(path, content, partition.clone()) });
                }
                None if entry.is_dir => dirs.push(path),
                None if Content::is_socket(&entry.name) || Content::is_for_next_start(&entry.name) => {}
                None if entry.name == checkpoint::FORMATS_FILE => {}
                None => self.ignored.push(path),
            }
        }
        files.order_by_key(|target| target.content.sort_key());
        self.targets.append(&mut files);
        for dir in dirs {
            self.dir(disk, &dir, output);
        }
    }

    fn fail(&mut self, why: String, output: &mut Output) {
        self.has_failed = true;
        output.error(why);
    }
}

fn partition_of(dir: &Path) -> Option<TopicPartition> {
    TopicPartition::from_dir_name(klamm_bucket::absolute(dir).ok()?.file_name()?.to_str()?)
}

/// Identifies a file or pipe that was given explicitly.
fn named(disk: &dyn Disk, path: &Path) -> Result<Target, String> {
    let is_stdin = path.as_os_str() == "-";
    let shown = if is_stdin { "standard input".into() } else { path.to_string_lossy() };
    let failed = |error: io::Error| format!("{shown}: {error}");
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let by_name = Content::of(&name);
    let partition = klamm_bucket::absolute(path).ok().and_then(|path| partition_of(path.parent()?));
    let partition = partition.filter(|_| !is_stdin);
    let is_stream = is_stdin || disk.is_special(path).map_err(failed)?;
    if !is_stream && let Some(content) = by_name.filter(|content| content.holds_batches()) {
        return Ok(Target::new(path.to_owned(), content, partition));
    }
    let file: Arc<dyn ReadFile> = if is_stream {
        copy_of_stream(disk, path).map_err(failed)?
    } else {
        disk.open(path, Access::Read).map_err(failed)?
    };
    // Indexes are opened by path, and a pipe can be read only once.
    let hint = Content::of_renamed(&name).filter(|content| !is_stream || content.holds_batches());
    match identify(&file, hint).map_err(failed)? {
        Ok(content) => Ok(Target {
            is_renamed: is_stream || Some(content) != by_name,
            copy: is_stream.then_some(file),
            ..Target::new(path.to_owned(), content, partition)
        }),
        Err(why) if is_stream => Err(format!("{shown}: {why}")),
        Err(why) => Err(format!("Ignoring unknown file {shown}: {why}")),
    }
}

/// Identifies a file by its content, or explains why it is not a Kafka file. `hint` comes from its name.
fn identify(file: &Arc<dyn ReadFile>, hint: Option<Content>) -> io::Result<Result<Content, String>> {
    let len = file.len()?;
    let mut head = vec![0; if len <= SMALL_PROBE_BYTES { len as usize } else { FRAME_SIZE }];
    let filled = file.read_at(&mut head, 0)?;
    head.truncate(filled);
    if let Some((_, tool)) = PACKED.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Ok(Err(format!("it is compressed; try '{tool} FILE | klamm dump-segment -'")));
    }
    let content = match hint {
        Some(content) if content.holds_batches() => Some(content),
        Some(content) => Some(first_intact(&**file, 1)?.map_or(content, Content::Log)),
        None => match first_intact(&**file, u64::MAX)? {
            Some(base) => Some(Content::Log(base)),
            None => small_content(&head).or_else(|| damaged_log(&head)),
        },
    };
    Ok(content.ok_or_else(|| match len {
        0 => "it is empty".to_owned(),
        _ => "it has no record batches, and is not a checkpoint or snapshot; an index must keep its original name, \
             which gives its base offset"
            .to_owned(),
    }))
}

/// Recognizes a log whose only batch is corrupt or truncated by its header.
fn damaged_log(head: &[u8]) -> Option<Content> {
    let frame = BatchFrame::parse(head).ok()?;
    (frame.magic == MAGIC && frame.base_offset >= Offset::ZERO).then_some(Content::Log(frame.base_offset))
}

fn small_content(bytes: &[u8]) -> Option<Content> {
    let is_properties = checkpoint::MetaProperties::parse(bytes).is_ok_and(|meta| meta.cluster_id.is_some());
    let kinds = [
        (producer_snapshot::parse(bytes).is_ok(), Content::ProducerSnapshot(Offset::ZERO)),
        (checkpoint::parse_epochs(bytes).is_ok(), Content::LeaderEpochs),
        (checkpoint::parse_offsets(bytes).is_ok(), Content::Offsets),
        (checkpoint::parse_partition_metadata(bytes).is_ok(), Content::PartitionMetadata),
        (is_properties, Content::MetaProperties),
    ];
    kinds.into_iter().find_map(|(fits, content)| (fits && !bytes.is_empty()).then_some(content))
}
