//! Input other than a topic of a sound cluster or log directory: partition directories, segment files, and
//! `--skip-damaged`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{Location, ReadDisk};
use klamm_cli_base::args::Target;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_cli_base::selector;
use klamm_client::TopicPattern;
use klamm_directory::paths::split;
use klamm_directory::{Directory, is_log_path};
use klamm_log_reader::DirectoryReader;
use klamm_storage::DirKind;
use klamm_storage::log_files::parse_file_name;
use klamm_types::{Collect as _, METADATA_TOPIC, TopicName, suggest};

use super::Args;
use crate::read::topics;

#[derive(Default)]
pub(super) struct Input {
    /// Those that are read as they are now.
    pub(super) files: Option<Directory>,
    /// `-d`.
    dir: Option<Location>,
}

impl Input {
    /// `None` for a cluster.
    pub(super) fn directory(self, output: &Output) -> anyhow::Result<Option<Directory>> {
        let whole = || self.dir.map(|dir| Directory::open(&dir, output.findings()));
        self.files.map(Ok).or_else(whole).transpose()
    }
}

/// Opens what `args` name. If that is files, it rewrites them to name their topics.
pub(super) fn open(args: &mut Args, output: &mut Output) -> anyhow::Result<Input> {
    args.exit |= args.skip_damaged;
    let dir = match args.connection.target() {
        Ok(Target::Dir(dir)) => Some(dir),
        _ => None,
    };
    let named = dir.as_deref().into_iter().chain(args.topics.iter().map(Path::new));
    let disk = ReadDisk::open(named, &output.findings().bucket_listener());
    let dir = dir.map(|dir| disk.at(&dir));
    Ok(Input { files: open_files(args, &disk, dir.as_ref(), output)?, dir })
}

fn open_files(
    args: &mut Args,
    disk: &Arc<ReadDisk>,
    dir: Option<&Location>,
    output: &mut Output,
) -> anyhow::Result<Option<Directory>> {
    let (paths, topic) = match dir {
        Some(dir) if dir.path().is_file() || is_log_path(dir) => {
            (vec![dir.path().to_owned()], only_topic(&args.topics)?)
        }
        _ => (paths(args, disk, dir, output)?, None),
    };
    if args.skip_damaged {
        paths.iter().map(|path| disk.at(path)).chain(dir.cloned()).for_each(|it| it.skip_damage());
    }
    let Some(first) = paths.first() else {
        if dir.is_none() && may_name_paths(args) {
            for name in args.topics.iter().filter(|name| is_log_path(&disk.at(Path::new(name)))) {
                output.warn(format_args!(
                    "reading the topic {name}; to read the local log of that name, write ./{name}"
                ));
            }
        }
        return open_topics(args, dir, output);
    };
    if args.group.is_some() || args.connection.bootstrap.is_some() {
        let first = first.display();
        return Err(usage(format!(
            "{first} is read directly, so '-g' and '-b' cannot be used: omit them, or name a topic"
        )));
    }
    let (directory, topics) =
        Directory::of_paths(disk, &paths, topic.as_ref(), args.skip_damaged, output.findings())?;
    if let Some((requested, found)) =
        topic.zip(topics.first()).filter(|(requested, found)| requested != *found)
    {
        anyhow::bail!("{} belongs to topic {found}, not to {requested}", first.display());
    }
    args.topics = topics.iter().map(ToString::to_string).collect();
    args.connection.dir = Some(directory.path().to_owned());
    args.exit = true;
    Ok(Some(directory))
}

fn open_topics(
    args: &mut Args,
    dir: Option<&Location>,
    output: &Output,
) -> anyhow::Result<Option<Directory>> {
    match dir {
        Some(dir) if args.topics.is_empty() => Err(usage(format!(
            "name a topic; {} lists them",
            suggest!("topics list -d {}", dir.path().display())
        ))),
        Some(dir) if args.skip_damaged => {
            let (requested, _) = topics::parse_with_position(&args.topics, args.partitions.as_deref())?;
            let mut names: BTreeSet<TopicName> = requested.named.keys().cloned().collect_set();
            if requested.has_pattern() {
                // The metadata log may be among what is damaged.
                let mut dirs = Vec::new();
                for path in split(dir.path()) {
                    dirs.extend(DirectoryReader::open(dir.disk(), &path)?.dirs()?);
                }
                let current = dirs.iter().filter(|it| it.kind == DirKind::Current);
                let mut existing = Vec::from_iter(current.map(|it| it.partition.topic.to_string()));
                let listed = Directory::open(dir, Output::discard().findings())
                    .and_then(|it| selector::topics_of_directory(&it));
                existing.extend(listed.unwrap_or_default());
                let matching = BTreeSet::from_iter(
                    selector::resolve(&requested.patterns, &existing)?.into_iter().map(|it| it.topic),
                );
                args.topics.retain(|topic| !TopicPattern::is_pattern(topic));
                args.topics.extend(matching.iter().map(ToString::to_string));
                names.extend(matching);
            }
            let names = Vec::from_iter(names);
            Directory::for_salvage(dir, &names, |partition| requested.includes(partition), output.findings())
                .map(Some)
        }
        None if super::topic_names(args).iter().any(|topic| topic == METADATA_TOPIC) => {
            anyhow::bail!(
                "brokers do not serve {METADATA_TOPIC}: read it from a node's first log directory with '-d DIR'"
            )
        }
        _ => Ok(None),
    }
}

fn only_topic(names: &[String]) -> anyhow::Result<Option<TopicName>> {
    match names {
        [] => Ok(None),
        [name] => TopicName::new(name).map(Some).map_err(|error| usage(error.to_string())),
        _ => Err(usage("'-d' names a single partition, so only one topic can be given")),
    }
}

/// The arguments as paths; none if they are topics.
fn paths(
    args: &Args,
    disk: &Arc<ReadDisk>,
    dir: Option<&Location>,
    output: &Output,
) -> anyhow::Result<Vec<PathBuf>> {
    let found: Vec<Option<PathBuf>> =
        args.topics.iter().map(|name| path(name, args, disk, dir, output)).collect();
    let Some(first) = found.iter().flatten().next() else { return Ok(Vec::new()) };
    let first = first.display().to_string();
    let path = |(found, name): (Option<PathBuf>, &String)| {
        found.or_else(|| Path::new(name).exists().then(|| name.into())).ok_or_else(|| {
            usage(format!("{first} is a path, but there is no file {name}: name either topics or paths"))
        })
    };
    found.into_iter().zip(&args.topics).map(path).collect()
}

fn may_name_paths(args: &Args) -> bool {
    args.connection.bootstrap.is_none() && args.group.is_none()
}

/// A valid topic name stays a topic if the target may have it: in a cluster, unless it is `-` or the name that Kafka
/// gives a segment, and in the directory `dir` if that has the topic.
fn path(
    name: &str,
    args: &Args,
    disk: &Arc<ReadDisk>,
    dir: Option<&Location>,
    output: &Output,
) -> Option<PathBuf> {
    if disk.at(Path::new(name)).is_bucket() {
        return Some(name.into());
    }
    let inside = dir.map(|dir| dir.path().join(name));
    let candidates = || inside.clone().into_iter().chain([PathBuf::from(name)]);
    if TopicName::new(name).is_err() {
        return candidates().find(|path| !name.is_empty() && disk.at(path).exists());
    }
    let may_be_in_cluster = dir.is_none() && name != "-" && parse_file_name(name).is_none();
    if may_be_in_cluster || !may_name_paths(args) {
        return None;
    }
    let path = candidates().find(|path| path.as_os_str() == "-" || is_log_path(&disk.at(path)))?;
    let is_topic = dir.is_some_and(|dir| {
        Directory::open(dir, output.findings()).is_ok_and(|it| it.partitions_of(name).is_some())
    });
    (!is_topic).then_some(path)
}
