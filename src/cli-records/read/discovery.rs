//! Finds the topics and partitions that appear while a command follows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::selector::TopicSelector;
use klamm_client::{Cluster, Topics};
use klamm_directory::follow::Watch;
use klamm_directory::{Directory, has_segments};
use klamm_log_reader::DirectoryReader;
use klamm_protocol::ErrorCode;
use klamm_storage::DirKind;
use klamm_types::{Clock, Collect as _, TopicName, TopicPartition, Uuid, task};
use tokio::sync::{Notify, watch};

use super::source::{Source, is_among};

/// The pause between two Metadata requests grows with the size of the response, to spare large clusters.
const METADATA_INTERVAL_PER_PARTITION: Duration = Duration::from_millis(1);
const METADATA_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// A writer creates a topic's directories and files one by one; this pause lets one listing see most of them.
const CREATION_PAUSE: Duration = Duration::from_millis(20);

/// Inclusive ranges of partitions; none means all.
pub(crate) type Ranges = Vec<(i32, i32)>;

/// The partitions that a command line selects, whether or not they exist.
#[derive(Clone)]
pub(crate) struct Requested {
    /// A topic can be named several times.
    pub(crate) named: BTreeMap<TopicName, Vec<Ranges>>,
    pub(crate) patterns: Vec<TopicSelector>,
    /// The partitions of the topics that match a pattern.
    pub(crate) pattern_ranges: Ranges,
}

impl Requested {
    pub(crate) fn has_pattern(&self) -> bool {
        !self.patterns.is_empty()
    }

    pub(crate) fn may_have_several_topics(&self) -> bool {
        self.has_pattern() || self.named.len() > 1
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        self.named.keys().map(TopicName::as_str).collect()
    }

    pub(crate) fn includes(&self, TopicPartition { topic, partition }: &TopicPartition) -> bool {
        self.named.get(topic).is_some_and(|all| all.iter().any(|ranges| is_among(ranges, *partition)))
            || (self.matches(topic) && is_among(&self.pattern_ranges, *partition))
    }

    /// Internal topics must be named.
    pub(crate) fn matches(&self, topic: &TopicName) -> bool {
        self.patterns.iter().any(|pattern| pattern.has_topic(topic.as_str()))
    }
}

/// The requested partitions that exist, each with its topic's id. That is zero in a directory, and before Kafka 2.8.
pub(super) type Listing = BTreeMap<TopicPartition, Uuid>;

/// A task that lists the partitions again and again, until this is dropped.
pub(crate) struct Discovery {
    listings: watch::Receiver<Listing>,
    refresh: Arc<Notify>,
}

impl Discovery {
    /// Starts on the current runtime. A cluster is polled every `interval`; a directory is listed now, and whenever it
    /// changes.
    pub(crate) fn start(source: &Source, requested: Requested, interval: Duration) -> Self {
        let (sender, listings) = watch::channel(Listing::new());
        let refresh = Arc::new(Notify::new());
        match source {
            Source::Cluster { cluster, .. } => {
                task::spawn(in_cluster(cluster.clone(), requested, interval, Arc::clone(&refresh), sender))
            }
            Source::Directory { directory, clock, .. } => {
                task::spawn(in_directory(Arc::clone(directory), requested, Arc::clone(clock), sender))
            }
        };
        Self { listings, refresh }
    }

    /// Polls a cluster now.
    pub(crate) fn refresh(&self) {
        self.refresh.notify_one();
    }

    /// The latest listing, unless it has been taken.
    pub(super) fn take_listing(&mut self) -> Option<Listing> {
        self.listings.has_changed().unwrap_or(false).then(|| self.listings.borrow_and_update().clone())
    }

    /// Resolves when there is a listing to take.
    pub(super) async fn changed(discovery: Option<&Self>) {
        // A clone waits, so that the listing stays unseen.
        if let Some(discovery) = discovery
            && discovery.listings.clone().changed().await.is_ok()
        {
            return;
        }
        std::future::pending::<()>().await;
    }
}

/// A request that fails is repeated without a message: the consumer reports an unavailable cluster.
async fn in_cluster(
    cluster: Cluster,
    requested: Requested,
    interval: Duration,
    refresh: Arc<Notify>,
    sender: watch::Sender<Listing>,
) {
    let names = requested.names();
    let which =
        if requested.has_pattern() { Topics::All } else { Topics::Named { names: &names, create: false } };
    let mut pause = interval;
    loop {
        tokio::select! {
            () = cluster.clock().wait(pause.min(METADATA_INTERVAL_MAX)) => {}
            () = refresh.notified() => {}
            () = sender.closed() => return,
        }
        pause = interval;
        // The consumer reports an outage.
        let Ok(metadata) = cluster.once().metadata(which).await else { continue };
        let mut listing = Listing::new();
        for topic in metadata.topics.values().filter(|topic| topic.error == ErrorCode::None) {
            let Ok(name) = TopicName::new(&topic.name) else { continue };
            for partition in &topic.partitions {
                listing.insert(TopicPartition::new(name.clone(), partition.partition), topic.id);
                pause += METADATA_INTERVAL_PER_PARTITION;
            }
        }
        listing.retain(|partition, _| requested.includes(partition));
        sender.send_replace(listing);
    }
}

async fn in_directory(
    directory: Arc<Directory>,
    requested: Requested,
    clock: Arc<dyn Clock>,
    sender: watch::Sender<Listing>,
) {
    let location = directory.location();
    let mut watch = Watch::new(location.clone(), Arc::clone(&clock));
    watch.add_log_dir(location.path());
    let tiered = directory
        .tiered_topics()
        .flat_map(|it| (0..it.partitions).map(|number| TopicPartition::new(it.name.clone(), number)));
    let tiered: Listing = tiered.filter(|it| requested.includes(it)).map(|it| (it, Uuid::ZERO)).collect_map();
    while !sender.is_closed() {
        let dirs = DirectoryReader::open(location.disk(), location.path()).and_then(|reader| reader.dirs());
        let mut listing = tiered.clone();
        for dir in dirs.unwrap_or_default() {
            if dir.kind == DirKind::Current
                && requested.includes(&dir.partition)
                && (sender.borrow().contains_key(&dir.partition) || has_segments(&location.at(&dir.path)))
            {
                listing.insert(dir.partition, Uuid::ZERO);
            }
        }
        sender.send_replace(listing);
        watch.changes(BTreeSet::new()).await;
        clock.wait(CREATION_PAUSE).await;
    }
}
