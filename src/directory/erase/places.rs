//! The places in a node's directories, besides its logs, that may have records of a topic.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use klamm_config::DEAD_LETTER_TOPIC;
use klamm_copier::SAVE_TO;
use klamm_storage::erasure::is_discarded_segment;
use klamm_storage::journal::is_kept_journal;
use klamm_storage::log_files::parse_file_name;
use klamm_storage::{DIR_NAME_MAX, DirKind, PartitionDir};
use klamm_types::{Collect as _, Order as _, TopicName};

use super::node::Node;

#[derive(Debug, Default)]
pub struct Places {
    /// The directories of deleted logs, which the next start would remove.
    pub deleted: Vec<PathBuf>,
    /// Files and folders, each with what it is. They may have records that exist nowhere else, so the user decides.
    pub files: Vec<(PathBuf, &'static str)>,
    /// Other topics that may have copies.
    pub topics: Vec<(TopicName, OtherTopic)>,
    /// The number of the node's log directories that were not given.
    pub unseen_disks: usize,
}

/// Why another topic may have copies of the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherTopic {
    /// An earlier topic of the same name, in a backup.
    Superseded,
    DeadLetters,
}

impl Node {
    pub fn places_of(&self, topic: &TopicName) -> anyhow::Result<Places> {
        let mut places = Places::default();
        for directory in &self.directories {
            for path in self.entries(directory.reader.path())? {
                self.add_entry(&path, topic, &mut places)?;
            }
        }
        self.add_topics(topic, &mut places)?;
        let image = self.image()?;
        let registered = self.first.node().and_then(|node| image.broker(node.0));
        let is_given = |id| self.directories.iter().any(|it| it.meta.directory_id == Some(id));
        places.unseen_disks =
            registered.map_or(0, |it| it.log_dirs.iter().filter(|id| !is_given(**id)).count());
        Ok(places)
    }

    /// Durably removes [`Places::deleted`].
    pub fn remove_deleted(&self, places: &Places) -> anyhow::Result<()> {
        for dir in &places.deleted {
            self.disk.remove_dir(dir).with_context(|| format!("cannot remove {}", dir.display()))?;
        }
        for path in self.directories.iter().map(|it| it.reader.path()) {
            self.disk.sync_dir(path).with_context(|| format!("cannot sync {}", path.display()))?;
        }
        Ok(())
    }

    fn entries(&self, dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
        let entries = self.disk.list(dir).with_context(|| dir.display().to_string())?;
        let mut paths: Vec<PathBuf> = entries.iter().map(|entry| dir.join(&entry.name)).collect();
        paths.order();
        Ok(paths)
    }

    fn add_entry(&self, path: &Path, topic: &TopicName, places: &mut Places) -> anyhow::Result<()> {
        let name = name_of(path);
        let mut add = |path: &Path, what| places.files.push((path.to_owned(), what));
        let Some(dir) = PartitionDir::parse(path) else {
            if name == SAVE_TO {
                add(path, "a mirror has saved records there");
            } else if is_kept_journal(name) {
                add(path, "it has the damaged bytes of a journal, which may be of any topic");
            } else if number_in(name, topic).is_some() {
                add(path, "it is named like a partition");
            }
            return Ok(());
        };
        let is_shortened =
            name.len() == DIR_NAME_MAX && matches!(dir.kind, DirKind::Deleted | DirKind::Stray);
        let named = dir.partition.topic.as_str();
        if named != topic.as_str() && !(is_shortened && topic.as_str().starts_with(named)) {
            return Ok(());
        }
        match dir.kind {
            DirKind::Deleted => places.deleted.push(path.to_owned()),
            DirKind::Stray => add(path, "a broker has set it aside"),
            DirKind::Current | DirKind::Future => {
                for file in self.entries(path)? {
                    if let Some(what) = describe_other_file(name_of(&file)) {
                        add(&file, what);
                    }
                }
            }
        }
        Ok(())
    }

    fn add_topics(&self, topic: &TopicName, places: &mut Places) -> anyhow::Result<()> {
        let image = self.image()?;
        let dead_letters: BTreeSet<String> = image
            .config_resources()
            .filter_map(|it| image.configs(it).get(DEAD_LETTER_TOPIC).cloned())
            .collect_set();
        let names: BTreeSet<&TopicName> = image.topics().iter().map(|it| &it.name).collect_set();
        for name in names.into_iter().filter(|name| *name != topic) {
            if name.is_superseded(topic) {
                places.topics.push((name.clone(), OtherTopic::Superseded));
            } else if dead_letters.contains(name.as_str()) {
                places.topics.push((name.clone(), OtherTopic::DeadLetters));
            }
        }
        Ok(())
    }
}

/// What a file of a partition is, if it may have records and is not a segment.
fn describe_other_file(name: &str) -> Option<&'static str> {
    if name.starts_with(".nfs") || name.starts_with(".fuse_hidden") {
        Some("the file system keeps it until its readers have ended")
    } else if !name.contains(".log") || parse_file_name(name).is_some() || is_discarded_segment(name) {
        None
    } else if name.ends_with(klamm_storage::kept::KEPT_SUFFIX) {
        Some("recovery or a repair has saved it")
    } else {
        Some("it is no segment")
    }
}

/// The partition in a name that begins like those of the topic's folders.
pub(super) fn number_in(name: &str, topic: &TopicName) -> Option<i32> {
    let rest = name.strip_prefix(topic.as_str())?.strip_prefix('-')?;
    rest.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok()
}

pub(super) fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
