//! Reads transactions and producers from either a cluster or a log directory, through one interface.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{expand, expand_in_cluster};
use klamm_cli_base::preview::is_preview;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::Cluster;
use klamm_client::admin::TransactionFilter;
use klamm_coordinator::transactions::Transaction;
use klamm_directory::Directory;
use klamm_directory::transactions::{self as stored, StoredTransactions};
use klamm_storage::producer_snapshot::SnapshotEntry;
use klamm_types::{BrokerId, Clock, SystemClock, TopicPartition};

use super::requests::{self, ActiveProducer, TransactionDescription, TransactionListing};

pub(crate) enum Source {
    Cluster(Cluster),
    Directory(Files),
}

/// A log directory, whose transactions are loaded when they are first needed.
pub(crate) struct Files {
    pub(crate) directory: Arc<Directory>,
    transactions: OnceCell<StoredTransactions>,
}

/// A result, and the errors of the brokers or partitions that it lacks.
pub(crate) type Partial<T> = (Vec<T>, Vec<anyhow::Error>);

/// Runs a subcommand. One that `writes` always gets a cluster; the others read a directory's files without a lock.
pub(super) fn with_source<F>(
    connection: &Connection,
    writes: bool,
    output: &mut Output,
    work: F,
) -> anyhow::Result<Exit>
where
    F: AsyncFnOnce(Source, &mut Output) -> anyhow::Result<Exit>,
{
    let target = connection.target()?;
    if writes {
        return connection
            .for_changing(output, async |cluster, output| work(Source::Cluster(cluster), output).await);
    }
    let exit = block_on(0, async {
        let source = match target {
            Target::Cluster(_) => Source::Cluster(connection.cluster(output).await?),
            Target::Dir(dir) => Source::of_directory(Arc::new(open_directory(&dir, output)?)),
        };
        work(source, output).await
    })?;
    if is_preview() { connection.confirm_preview(exit, output) } else { Ok(exit) }
}

impl Source {
    pub(crate) fn of_directory(directory: Arc<Directory>) -> Self {
        Self::Directory(Files { directory, transactions: OnceCell::new() })
    }

    /// The cluster, for requests that write.
    pub(super) fn cluster(&self) -> Option<&Cluster> {
        match self {
            Self::Cluster(cluster) => Some(cluster),
            Self::Directory(_) => None,
        }
    }

    /// The selected partitions, and whether all of them exist.
    pub(super) async fn expand(
        &self,
        selection: &[TopicSelector],
        output: &mut Output,
    ) -> anyhow::Result<(Vec<TopicPartition>, bool)> {
        match self {
            Self::Cluster(cluster) => {
                expand_in_cluster(cluster, &selector::resolve_in_cluster(cluster, selection).await?, output)
                    .await
            }
            Self::Directory(files) => {
                let named = selector::resolve_in_directory(&files.directory, selection)?;
                Ok(expand(&named, |topic| files.directory.partitions_of(topic), output))
            }
        }
    }

    pub(crate) async fn list(
        &self,
        filter: &TransactionFilter,
    ) -> anyhow::Result<Partial<TransactionListing>> {
        match self {
            Self::Cluster(cluster) => {
                let (listed, errors) = requests::list(cluster, filter).await;
                Ok((listed, errors.into_iter().map(Into::into).collect()))
            }
            Self::Directory(files) => files.list(filter),
        }
    }

    /// `None` if the id does not exist.
    pub(crate) async fn describe(&self, id: &str) -> anyhow::Result<Option<TransactionDescription>> {
        match self {
            Self::Cluster(cluster) => Ok(requests::describe(cluster, id).await?),
            Self::Directory(files) => {
                Ok(files.transactions()?.by_id.get(id).map(|it| files.description(id, it)))
            }
        }
    }

    /// The active producers of `partitions`, from their leaders or from `broker`.
    pub(crate) async fn producers(
        &self,
        partitions: &[TopicPartition],
        broker: Option<BrokerId>,
    ) -> anyhow::Result<Partial<ActiveProducer>> {
        match self {
            Self::Cluster(cluster) => {
                let (active, errors) = requests::producers(cluster, partitions, broker).await?;
                Ok((active, errors.into_iter().map(Into::into).collect()))
            }
            Self::Directory(files) => files.producers(partitions, broker),
        }
    }
}

impl Files {
    fn transactions(&self) -> anyhow::Result<&StoredTransactions> {
        if let Some(loaded) = self.transactions.get() {
            return Ok(loaded);
        }
        let loaded = StoredTransactions::read(&self.directory)?;
        Ok(self.transactions.get_or_init(|| loaded))
    }

    fn coordinator(&self) -> i32 {
        self.directory.node().map_or(-1, |node| node.0)
    }

    fn list(&self, filter: &TransactionFilter) -> anyhow::Result<Partial<TransactionListing>> {
        let stored = self.transactions()?;
        let now_ms = SystemClock::new().now_ms();
        let matching = stored.by_id.iter().filter(|(_, it)| {
            (filter.states.is_empty() || filter.states.iter().any(|state| state == it.status.name()))
                && (filter.producer_ids.is_empty() || filter.producer_ids.contains(&it.producer_id))
                && filter.longer_than_ms.is_none_or(|least| now_ms.saturating_sub(it.start_ms) > least)
        });
        let listed = matching.map(|(id, transaction)| TransactionListing {
            id: id.clone(),
            state: transaction.status.name().to_owned(),
            producer_id: transaction.producer_id,
            coordinator: self.coordinator(),
        });
        let dir = self.directory.path().display();
        let error = (!stored.is_complete).then(|| {
            anyhow!("{dir} has only some of the cluster's transactions: connect to a broker with -b")
        });
        Ok((listed.collect(), Vec::from_iter(error)))
    }

    fn description(&self, id: &str, transaction: &Transaction) -> TransactionDescription {
        let mut partitions: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for (topic, partition) in &transaction.partitions {
            partitions.entry(topic.to_string()).or_default().push(*partition);
        }
        TransactionDescription {
            id: id.to_owned(),
            state: transaction.status.name().to_owned(),
            producer_id: transaction.producer_id,
            producer_epoch: transaction.producer_epoch,
            coordinator: self.coordinator(),
            timeout_ms: transaction.timeout_ms,
            started: (transaction.start_ms >= 0).then_some(transaction.start_ms),
            partitions,
        }
    }

    fn producers(
        &self,
        partitions: &[TopicPartition],
        broker: Option<BrokerId>,
    ) -> anyhow::Result<Partial<ActiveProducer>> {
        if let Some(broker) = broker {
            let dir = self.directory.path().display();
            ensure!(self.directory.node() == Some(broker), "{dir} is not a log directory of broker {broker}");
        }
        let mut active = Vec::new();
        let mut errors = Vec::new();
        for partition in partitions {
            match stored::producers(&self.directory, partition).with_context(|| partition.to_string()) {
                Ok(entries) => active.extend(entries.iter().map(|entry| active_producer(partition, entry))),
                Err(error) => errors.push(error),
            }
        }
        Ok((active, errors))
    }
}

fn active_producer(partition: &TopicPartition, entry: &SnapshotEntry) -> ActiveProducer {
    ActiveProducer {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        producer_id: entry.producer_id.0,
        producer_epoch: entry.epoch.0.into(),
        coordinator_epoch: entry.coordinator_epoch,
        last_sequence: entry.last_sequence,
        last_timestamp: entry.timestamp_ms,
        start_offset: entry.transaction_first_offset.map(|offset| offset.0),
    }
}
