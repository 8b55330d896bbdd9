//! `transactions terminate` and `transactions abort`: abort transactions that their producers have left open.

use std::path::Path;
use std::str::FromStr;

use anyhow::{Context as _, bail};
use klamm_cli_base::args::{Connection, DryRun, Target};
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, expand_in_cluster};
use klamm_directory::transactions::producers;
use klamm_directory::{Directory, Findings, Severity};
use klamm_types::{Offset, TopicName, TopicPartition, suggest};

use super::hanging::{is_tracked, known};
use super::requests::ActiveProducer;
use super::show::{active_table, described_table, no_such_id};
use super::source::{Source, with_source};

/// Abort the open transactions of transactional ids, and fence their producers.
///
/// The coordinator aborts them as if they had timed out. A fenced producer cannot use its transactional id until it
/// initializes again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions terminate import -d data    # shows what it would abort
  klamm transactions terminate import --execute")]
pub(super) struct TerminateArgs {
    /// Transactional ids
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,

    /// Abort the transactions; without this, only show what would be aborted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line, with the fields of 'klamm transactions describe'
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn terminate(args: &TerminateArgs, output: &mut Output) -> anyhow::Result<Exit> {
    with_source(&args.connection, args.execute, output, async |source, output| {
        let mut selected = Vec::new();
        let mut failed = false;
        for id in &args.ids {
            match source.describe(id).await? {
                Some(one) => selected.push(one),
                None => {
                    failed = true;
                    output.error(no_such_id(id));
                }
            }
        }
        for one in selected.iter().filter(|one| one.partitions.is_empty()) {
            output.info(format_args!(
                "{} has no open transaction; {} finds those that no coordinator tracks",
                one.id,
                suggest!("transactions find-hanging --longer-than 1ms")
            ));
        }
        if let Some(cluster) = source.cluster().filter(|_| args.execute) {
            for one in &mut selected {
                match cluster.fence_producer(&one.id, one.timeout_ms).await {
                    Err(error) if !error.is_refusal() => {
                        return Err(error).context(format!("it is unknown whether {} is terminated", one.id));
                    }
                    fenced => fenced?,
                }
                let described = source.describe(&one.id).await;
                if let Some(now) = described
                    .with_context(|| format!("{} is terminated, but its state is unknown", one.id))?
                {
                    *one = now;
                }
            }
        }
        if args.json {
            selected.iter().try_for_each(|one| output.json(one))?;
        } else {
            output.table(&described_table(&selected))?;
        }
        if !args.execute && !selected.is_empty() {
            output.info("nothing was aborted: add --execute to abort");
        }
        Ok(Exit::failed_if(failed))
    })
}

/// Abort a hanging transaction in one partition.
///
/// The partition leader writes the abort marker that the coordinator never sent. The transaction's records in this
/// partition are not committed.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions find-hanging -d data    # shows their start offsets
  klamm transactions abort orders:0=1200     # shows what it would abort
  klamm transactions abort orders:0=1200 --execute")]
pub(super) struct AbortArgs {
    /// Partition and start offset of each transaction
    #[arg(required = true, value_name = "TOPIC:PARTITION=OFFSET")]
    transactions: Vec<TransactionStart>,

    /// Abort the transactions; without this, only show what would be aborted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Abort even if the coordinator still tracks the transaction; it can then no longer complete it in this partition
    #[arg(long)]
    force: bool,

    /// Print one JSON object per line, with the fields of 'klamm transactions producers'
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct TransactionStart {
    partition: TopicPartition,
    start_offset: i64,
}

impl FromStr for TransactionStart {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('=').and_then(|(partition, offset)| {
            let (topic, partition) = partition.rsplit_once(':')?;
            let partition: i32 = partition.parse().ok()?;
            let start_offset: i64 = offset.parse().ok()?;
            (partition >= 0 && start_offset >= 0).then_some((topic, partition, start_offset))
        });
        let (topic, partition, start_offset) =
            parts.ok_or("TOPIC:PARTITION=OFFSET is expected, like orders:0=1200")?;
        let topic = TopicName::new(topic).map_err(|error| error.to_string())?;
        Ok(Self { partition: TopicPartition::new(topic, partition), start_offset })
    }
}

pub(super) fn abort(args: &AbortArgs, output: &mut Output) -> anyhow::Result<Exit> {
    // The start of a directory's broker ends the transactions whose outcomes are proven.
    let were_open = match args.connection.target()? {
        Target::Dir(dir) if args.execute => open_in_files(&dir, &args.transactions),
        _ => Vec::new(),
    };
    with_source(&args.connection, args.execute, output, async |source, output| {
        let mut selected = Vec::new();
        let mut failed = false;
        for start in &args.transactions {
            if !check_partition(&source, &start.partition, output).await? {
                failed = true;
                continue;
            }
            if were_open.contains(&start) && has_ended(&source, start).await? {
                output.info(format_args!(
                    "{}: the transaction from offset {} needs no abort: it ends as the transaction log says",
                    start.partition, start.start_offset
                ));
                continue;
            }
            match find(args, &source, start).await {
                Ok(active) => selected.push((start, active)),
                Err(error) => {
                    failed = true;
                    output.error(in_one_line(&error));
                }
            }
        }
        if let Some(cluster) = source.cluster().filter(|_| args.execute) {
            for (start, active) in &selected {
                let epoch = i16::try_from(active.producer_epoch)?;
                cluster
                    .abort_transaction(&start.partition, active.producer_id, epoch, active.coordinator_epoch)
                    .await?;
            }
        }
        let active: Vec<ActiveProducer> = selected.into_iter().map(|(_, active)| active).collect();
        if args.json {
            active.iter().try_for_each(|one| output.json(one))?;
        } else {
            output.table(&active_table(&active))?;
        }
        if !args.execute && !active.is_empty() {
            output.info("nothing was aborted: add --execute to abort");
        }
        Ok(Exit::failed_if(failed))
    })
}

/// Those of `starts` that are open in the files of `dir`. Its broker reports what cannot be read.
fn open_in_files<'a>(dir: &Path, starts: &'a [TransactionStart]) -> Vec<&'a TransactionStart> {
    let findings = Findings::ignored();
    let Ok(directory) = Directory::open(&findings.locate(dir), &findings) else { return Vec::new() };
    let is_open = |start: &&TransactionStart| {
        let active = producers(&directory, &start.partition).unwrap_or_default();
        active.iter().any(|one| one.transaction_first_offset == Some(Offset(start.start_offset)))
    };
    let open = starts.iter().filter(is_open).collect();
    // Recovery also closes a transaction that damage has interrupted, but only a repair ends that.
    directory.report_damage(&Vec::from_iter(starts.iter().map(|start| start.partition.clone())));
    if findings.worst() >= Some(Severity::Damage) { Vec::new() } else { open }
}

/// Reports a partition that the cluster lacks. Requests for it would be retried until the timeout.
async fn check_partition(
    source: &Source,
    partition: &TopicPartition,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let Some(cluster) = source.cluster() else { return Ok(true) };
    let selection = Partitions {
        topic: partition.topic.clone(),
        ranges: vec![(partition.partition, partition.partition)],
    };
    let (_, exists) = expand_in_cluster(cluster, [&selection], output).await?;
    Ok(exists)
}

async fn has_ended(source: &Source, start: &TransactionStart) -> anyhow::Result<bool> {
    let (active, errors) = source.producers(std::slice::from_ref(&start.partition), None).await?;
    Ok(errors.is_empty() && active.iter().all(|one| one.start_offset != Some(start.start_offset)))
}

/// The producer whose open transaction starts at the given offset.
async fn find(args: &AbortArgs, source: &Source, start: &TransactionStart) -> anyhow::Result<ActiveProducer> {
    let TransactionStart { partition, start_offset } = start;
    let (active, errors) = source.producers(std::slice::from_ref(partition), None).await?;
    if let Some(error) = errors.into_iter().next() {
        return Err(error);
    }
    let open: Vec<ActiveProducer> = active.into_iter().filter(|one| one.start_offset.is_some()).collect();
    let Some(found) = open.iter().find(|one| one.start_offset == Some(*start_offset)) else {
        let starts: Vec<String> =
            open.iter().filter_map(|one| one.start_offset).map(|start| start.to_string()).collect();
        let others = if starts.is_empty() {
            "the partition has no open transactions".to_owned()
        } else {
            format!("open transactions start at {}", starts.join(", "))
        };
        bail!("{partition}: no open transaction starts at offset {start_offset}; {others}");
    };
    let (known, _) = known(source, std::slice::from_ref(found)).await?;
    if let Some(known) = known.get(&found.producer_id).filter(|known| is_tracked(found, Some(known)))
        && !args.force
    {
        bail!(
            "{partition}: the transaction belongs to {} and is not hanging: its coordinator will complete \
             it; {} aborts it now, in all partitions",
            known.id,
            suggest!("transactions terminate {} --execute", known.id)
        );
    }
    Ok(found.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_start_is_a_partition_and_an_offset() {
        let start: TransactionStart = "orders:3=1200".parse().unwrap();
        assert_eq!((start.partition.to_string().as_str(), start.start_offset), ("orders-3", 1200));
        for wrong in ["orders", "orders:3", "orders=5", "orders:x=5", "orders:3=-1", "a/b:3=5"] {
            assert!(wrong.parse::<TransactionStart>().is_err(), "{wrong}");
        }
    }
}
