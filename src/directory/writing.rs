//! The rules for a command that writes to a log directory. It does so as a client of the broker that holds the directory's lock.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use klamm_client::admin::TransactionFilter;
use klamm_client::{Acks, Bootstrap, ClientError, ClientOptions, Cluster, ProducerOptions};
use klamm_log_reader::DirectoryReader;
use klamm_storage::checkpoint::{META_PROPERTIES_FILE, is_entry_of_empty_directory};
use klamm_storage::disk::RunningWriter;
use klamm_storage::{RealDisk, rescue};
use klamm_types::shipping::{POSITIONS_TOPIC, is_shipper};
use klamm_types::{Backoff, Clock, METADATA_TOPIC};

use crate::paths::{reject_download, require_local, split};
use crate::reject_partition_directory;

/// Another process takes over a released directory within milliseconds.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(10), max: Duration::from_millis(200) };
/// It only has to be valid: the shipper sets its own.
const TIMEOUT_MS: i32 = 10_000;

/// Checks the directory that `-d` names before anything is written there. Returns a warning.
pub fn check_path(dir: &Path) -> anyhow::Result<Option<String>> {
    require_local(dir)?;
    reject_download(dir)?;
    reject_partition_directory(dir)?;
    ensure!(
        split(dir).len() == 1,
        "a command that writes takes one log directory; give all of a node to 'klamm serve' (-d FIRST -d SECOND …), and use \
         -b HOST:PORT"
    );
    Ok(list_warning(dir).or_else(|| other_files_warning(dir)))
}

/// Only its own Kafka knows the topics of such a broker. `dirs` are all of its directories: one has the metadata log.
pub fn reject_zookeeper_mode(dirs: &[PathBuf]) -> anyhow::Result<()> {
    let dirs = &Vec::from_iter(dirs.iter().flat_map(|list| split(list)));
    if dirs.iter().any(|dir| dir.join(format!("{METADATA_TOPIC}-0")).exists()) {
        return Ok(());
    }
    let meta = |dir: &PathBuf| DirectoryReader::open(RealDisk::new(), dir).ok()?.meta_properties().ok()?;
    ensure!(!dirs.iter().filter_map(meta).any(|it| it.is_from_zookeeper()), rescue::from_zookeeper(dirs));
    Ok(())
}

/// For a new log directory whose name looks like a list, as readers and Kafka's `log.dirs` take one.
fn list_warning(dir: &Path) -> Option<String> {
    let has_separator =
        |part: &Path| part.file_name().is_some_and(|name| name.to_string_lossy().contains(rescue::SEPARATOR));
    dir.ancestors().take_while(|part| !part.exists()).any(has_separator).then(|| {
        format!(
            "{} is created as one directory, with a comma in its name. For several disks, give 'klamm serve' a -d for each",
            dir.display()
        )
    })
}

/// For a log directory that is about to be created among unrelated files: `-d .` is easily typed.
fn other_files_warning(dir: &Path) -> Option<String> {
    let entries = dir.read_dir().ok()?;
    let mut others = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let other = others.find(|name| !is_entry_of_empty_directory(name))?;
    // Checked last, because another command may be formatting it just now.
    (!dir.join(META_PROPERTIES_FILE).exists()).then(|| {
        format!(
            "{} is not a log directory yet, and has other files such as {other}: topics will be stored among them. Give -d a \
             directory of its own",
            dir.display()
        )
    })
}

/// Connects to the broker of `dir`. Its `clock` stands still while the lock holder is suspended.
pub async fn connect(
    dir: &Path,
    bootstrap: Bootstrap,
    clock: Arc<dyn Clock>,
    mut options: ClientOptions,
) -> Result<Cluster, ClientError> {
    options.clock = clock;
    if options.backoff == Backoff::default() {
        options.backoff = BACKOFF;
    }
    let cluster = Cluster::connect(bootstrap, options).await?;
    // If this fails, such a transaction still times out, and the command meets the cause by itself.
    let _ = abort_abandoned(&cluster, dir).await;
    Ok(cluster)
}

/// Another process can take over the directory at any time, and only idempotent batches can be retried safely.
pub fn make_idempotent(producer: &mut ProducerOptions) {
    producer.acks = Acks::All;
    producer.idempotence = None;
}

/// Aborts the transactions of shippers that were killed.
///
/// A running shipper is a [`RunningWriter`] of `dir`. Aborting the transaction of one that is not, because it connects
/// over TCP, only makes it repeat that transaction.
async fn abort_abandoned(cluster: &Cluster, dir: &Path) -> Result<(), ClientError> {
    let Some(broker) = cluster.latest().brokers.keys().next().copied() else { return Ok(()) };
    if !dir.join(format!("{POSITIONS_TOPIC}-0")).exists() {
        return Ok(());
    }
    let filter = TransactionFilter { states: vec!["Ongoing".to_owned()], ..TransactionFilter::default() };
    for listed in cluster.list_transactions(broker, &filter).await? {
        let id = listed.transactional_id.as_str();
        if is_shipper(id) && !RunningWriter::exists(dir, id) {
            cluster.fence_producer(id, TIMEOUT_MS).await?;
        }
    }
    Ok(())
}
