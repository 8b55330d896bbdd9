//! Finds the topics and partitions that appear while `tail` runs, and waits for a log directory to be created.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::directory::require_log_directory;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_client::{Cluster, Topics};
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_protocol::ErrorCode;
use klamm_storage::{DirKind, RealDisk};
use klamm_types::{Clock, SystemClock, TopicName, TopicPartition, Uuid, task};
use tokio::sync::watch;

use super::topics::Wanted;
use crate::read::source::Source;
use crate::read::source::watch::Watch;

/// The pause between two Metadata requests. It grows with the size of the response, to spare large clusters.
const METADATA_INTERVAL: Duration = Duration::from_secs(1);
const METADATA_INTERVAL_PER_PARTITION: Duration = Duration::from_millis(1);
const METADATA_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// A writer creates a topic's directories and files one by one; this pause lets one listing see most of them.
const CREATION_PAUSE: Duration = Duration::from_millis(20);
const LOG_DIRECTORY_INTERVAL: Duration = Duration::from_millis(100);

/// The wanted partitions that exist, each with its topic's id. That is zero in a directory, and before Kafka 2.8.
pub(super) type Listing = BTreeMap<TopicPartition, Uuid>;

/// Lists the partitions again and again, on the current runtime.
pub(super) fn start(source: &Source, wanted: &Arc<Wanted>) -> watch::Receiver<Listing> {
    let ((tell, listings), wanted) = (watch::channel(Listing::new()), Arc::clone(wanted));
    match source {
        Source::Cluster { cluster, .. } => task::spawn(in_cluster(cluster.clone(), wanted, tell)),
        Source::Directory { directory, clock, .. } => {
            task::spawn(in_directory(directory.path().to_owned(), wanted, Arc::clone(clock), tell))
        }
    };
    listings
}

/// A request that fails is repeated without a message: the consumer reports an unavailable cluster.
async fn in_cluster(cluster: Cluster, wanted: Arc<Wanted>, tell: watch::Sender<Listing>) {
    let names = wanted.names();
    let which =
        if wanted.has_pattern() { Topics::All } else { Topics::Named { names: &names, create: false } };
    while !tell.is_closed() {
        let mut pause = METADATA_INTERVAL;
        if let Ok(metadata) = cluster.metadata(which).await {
            let mut listing = Listing::new();
            for topic in metadata.topics.values().filter(|topic| topic.error == ErrorCode::None) {
                let Ok(name) = TopicName::new(&topic.name) else { continue };
                for partition in &topic.partitions {
                    listing.insert(TopicPartition::new(name.clone(), partition.partition), topic.id);
                    pause += METADATA_INTERVAL_PER_PARTITION;
                }
            }
            listing.retain(|partition, _| wanted.includes(partition));
            tell.send_replace(listing);
        }
        cluster.clock().wait(pause.min(METADATA_INTERVAL_MAX)).await;
    }
}

async fn in_directory(
    path: PathBuf,
    wanted: Arc<Wanted>,
    clock: Arc<dyn Clock>,
    tell: watch::Sender<Listing>,
) {
    let mut watch = Watch::new(Arc::clone(&clock));
    watch.add_log_dir(&path);
    while !tell.is_closed() {
        let folders = DirectoryReader::open(RealDisk::new(), &path).and_then(|reader| reader.dirs());
        let mut listing = Listing::new();
        for folder in folders.unwrap_or_default() {
            let has_segments = || {
                LogReader::in_dir(RealDisk::new(), &folder.path).segments().is_ok_and(|all| !all.is_empty())
            };
            if folder.kind == DirKind::Current
                && wanted.includes(&folder.partition)
                && (tell.borrow().contains_key(&folder.partition) || has_segments())
            {
                listing.insert(folder.partition, Uuid::ZERO);
            }
        }
        tell.send_replace(listing);
        watch.changes(BTreeSet::new()).await;
        clock.wait(CREATION_PAUSE).await;
    }
}

/// Whether `dir` is missing or empty, so that a writer can still make it a log directory.
pub(super) fn is_unformatted(dir: &Path) -> bool {
    match dir.read_dir() {
        Ok(entries) => entries.flatten().all(|entry| {
            let name = entry.file_name();
            name.as_encoded_bytes().starts_with(b".") || name == "lost+found" || name == "meta.properties.tmp"
        }),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// Waits until `dir` is a log directory. Returns the exit code if the command ends first.
pub(super) fn wait_for_log_directory(
    dir: &Path,
    idle: Option<Duration>,
    output: &mut Output,
) -> anyhow::Result<Option<Exit>> {
    output.warn(format_args!("{} is not a log directory yet; waiting for it", dir.display()));
    let (clock, mut exists) = (SystemClock::new(), false);
    let deadline = idle.map_or(Duration::MAX, |idle| clock.elapsed().saturating_add(idle));
    let exit = block_on(0, async {
        while !exists && clock.elapsed() < deadline {
            tokio::select! {
                () = clock.wait(LOG_DIRECTORY_INTERVAL) => exists = require_log_directory(dir).is_ok(),
                closed = output.closed() => return Err(closed.into()),
            }
        }
        Ok(Exit::Done)
    })?;
    Ok((!exists).then_some(exit))
}
