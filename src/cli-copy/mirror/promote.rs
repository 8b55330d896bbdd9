//! `klamm mirror promote`: makes mirrors ordinary topics, after copying the rest or by force.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use klamm_cli_base::args::DryRun;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, in_one_line, usage};
use klamm_cli_base::output::{Output, Severity, Table, warn_directly};
use klamm_client::admin::concurrently;
use klamm_client::mirror::{MirrorState, MirrorTopic, MirrorTransaction, MirrorWrite, Mirrors};
use klamm_client::{ClientError, Cluster};
use klamm_copier::cluster_source::ClusterSource;
use klamm_copier::cluster_target::access::Scope;
use klamm_copier::cluster_target::groups::{self, Existing};
use klamm_copier::mirror_target::MirrorTarget;
use klamm_copier::{Notice, Report, Selection, SkippedKind, Source};
use klamm_types::{Collect as _, TopicName, TopicPartition, plural, print_duration, suggest};
use serde::Serialize;

use super::readiness::{groups_of_target, stranded_groups};
use super::starts::{later_starts, lost_starts};
use super::status::{bounds, cell, partitions_of, report_errors, statuses};
use super::{Clusters, copies, mirrors_in_source, unmirrored, warn_of_hidden_topics};
use crate::copying::{self, exit_of, parse_pattern};

/// How long the source has to go without a write before its producers are taken to have stopped.
const QUIET: Duration = Duration::from_secs(1);
/// How long a forced promotion tries to copy from a partition that fails.
const FORCED_PATIENCE: Duration = Duration::from_secs(5);

/// Make mirrors ordinary topics that accept producers.
///
/// A planned promotion needs --from, and the source's producers and consumers have to be stopped. It copies the
/// remaining records and group offsets itself, and waits until the lag is 0, nothing more arrives and no transaction is
/// open. It promotes nothing if a selected topic of the source has no mirror, or if a group's offsets cannot be copied.
/// With --force it does not wait, and lists the open transactions that it aborts.
///
/// A promotion raises the leader epochs and the next producer ID above those in the copy. If it is interrupted, run it
/// again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm mirror promote --from @main -b @standby              # shows what it would do
  klamm mirror promote --from @main -b @standby orders --execute
  klamm mirror promote -b @standby --force --execute         # the source is lost")]
pub(super) struct Args {
    /// Topics: orders, web*, ^regex [default: all mirrors, or with --from all of that source]
    #[arg(value_name = "TOPIC", value_parser = parse_pattern)]
    topics: Vec<String>,

    /// Leave out these topics: orders, web*, ^regex
    #[arg(long, value_name = "TOPIC", value_parser = parse_pattern, value_delimiter = ',')]
    exclude: Vec<String>,

    /// Promote even if records, topics or group offsets are missing or transactions are open; with --from, first copy what can be read
    #[arg(long)]
    force: bool,

    /// Exit with 4 and promote nothing if the source is still being written to after this time
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration, conflicts_with = "force")]
    wait: Duration,

    /// Where a partition is saved if it has to be copied again
    #[arg(long, value_name = "DIR", default_value = klamm_copier::SAVE_TO)]
    save_to: PathBuf,

    /// Promote; without this, only show what would be promoted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object for each topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    clusters: Clusters,
}

impl Args {
    fn selection(&self) -> Selection {
        Selection { topics: self.topics.clone(), exclude: self.exclude.clone() }
    }
}

type Topics = Vec<(TopicName, MirrorTopic)>;

#[derive(Debug, Serialize)]
struct Row {
    topic: String,
    state: &'static str,
    partitions: usize,
    /// The offsets that the source has and the target does not.
    lag: Option<i64>,
    /// Aborted by the promotion, or without `executed`, open now.
    transactions: Vec<Transaction>,
    executed: bool,
}

#[derive(Debug, Serialize)]
struct Transaction {
    partition: i32,
    producer_id: i64,
    first_offset: i64,
}

impl From<&MirrorTransaction> for Transaction {
    fn from(open: &MirrorTransaction) -> Self {
        Self { partition: open.partition, producer_id: open.producer_id.0, first_offset: open.first_offset.0 }
    }
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if args.clusters.from.is_none() && !args.force {
        return Err(usage(
            "give '--from SOURCE' for a planned promotion, which loses nothing, or '--force' if the source is lost",
        ));
    }
    copying::block_on(async {
        let target = args.clusters.target(output).await?;
        let source = match args.clusters.source(&target, output).await {
            // Without the source's cluster ID, the mirrors of other sources could be taken for its own.
            Err(error) if args.force && error.is::<ClientError>() => {
                ensure_one_source(&target, &args.selection())
                    .await
                    .map_err(|why| error.context(why).context(UNREACHABLE))?;
                output.warn("the source cannot be reached, so nothing more is copied");
                None
            }
            source => source?,
        };
        let topics = promotable(copies(&target, source.as_ref(), &args.selection()).await?, args)?;
        if let Some(source) = &source {
            warn_of_hidden_topics(source, &args.selection(), output).await;
        }
        if !args.execute {
            return plan(args, &target, source.as_ref(), &topics, output).await;
        }
        let promotion = Promotion::new(args, target, source, topics);
        promotion.execute(output).await
    })
}

const INCOMPLETE: &str =
    "nothing is promoted, because the copy is incomplete; '--force' promotes what the target has";
const UNREACHABLE: &str = "name the topics to promote";

async fn ensure_one_source(target: &Cluster, selection: &Selection) -> Result<(), String> {
    let topics = copies(target, None, selection).await.map_err(|error| in_one_line(&error))?;
    let mut sources =
        topics.iter().filter(|(_, it)| it.state == MirrorState::Mirror).map(|(_, it)| &it.source.cluster_id);
    let first = sources.next();
    if selection.topics.is_empty() && sources.any(|source| Some(source) != first) {
        Err("the target has mirrors of several clusters".to_owned())
    } else {
        Ok(())
    }
}

/// Topics that are promoted already are kept only if nothing else is left, so that the command can be repeated.
fn promotable(mut topics: Topics, args: &Args) -> anyhow::Result<Topics> {
    let is_restored = |(_, topic): &&(TopicName, MirrorTopic)| topic.state == MirrorState::Restore;
    if let Some((name, topic)) =
        topics.iter().filter(is_restored).find(|(_, topic)| args.topics.contains(&topic.name))
        && !args.force
    {
        bail!("topic {name} {}; '--force' keeps the part that has been restored", topic.state.remedy());
    }
    topics.retain(|one| !is_restored(&one) || args.topics.contains(&one.1.name));
    if topics.iter().any(|(_, topic)| topic.state.is_read_only()) {
        topics.retain(|(_, topic)| topic.state.is_read_only());
    }
    if topics.is_empty() {
        bail!(
            "the target has no such mirrors; {} lists its mirrors and their sources",
            suggest!("mirror status")
        );
    }
    Ok(topics)
}

/// The topics that are still mirrors, if there are any.
fn mirrors_of(topics: &Topics) -> Option<Selection> {
    let mirrors = topics.iter().filter(|(_, topic)| topic.state == MirrorState::Mirror);
    Some(Selection::exactly(mirrors.map(|(name, _)| name))).filter(|selection| !selection.topics.is_empty())
}

/// Prints the topics and the groups that would be left behind. Returns whether they prevent the promotion.
async fn report_left_behind(
    args: &Args,
    target: &Cluster,
    source: Option<&Cluster>,
    topics: &Topics,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let Some(source) = source else { return Ok(false) };
    let found = async {
        let mut messages = unmirrored(target, source, &args.selection()).await?;
        // A forced promotion does not wait for coordinators. Its copy lists the groups that it cannot store.
        if let Some(mirrors) = mirrors_of(topics).filter(|_| !args.force) {
            messages.extend(stranded_groups(target, source, &mirrors).await?);
        }
        anyhow::Ok(messages)
    };
    let messages = match found.await {
        Err(error) if args.force => vec![in_one_line(&error)],
        found => found?,
    };
    for message in &messages {
        if args.force {
            output.warn(message);
        } else {
            output.error(message);
        }
    }
    Ok(!args.force && !messages.is_empty())
}

async fn plan(
    args: &Args,
    target: &Cluster,
    source: Option<&Cluster>,
    topics: &Topics,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let statuses = statuses(target, source, topics).await?;
    let mut open = open_transactions(target, topics).await?;
    let rows = statuses.iter().map(|status| Row {
        topic: status.topic.clone(),
        state: status.state,
        partitions: status.partitions.len(),
        lag: status.lag,
        transactions: open.remove(status.topic.as_str()).unwrap_or_default(),
        executed: false,
    });
    print(&rows.collect::<Vec<_>>(), args, output)?;
    let has_errors = report_errors(&statuses, output);
    if report_left_behind(args, target, source, topics, output).await? {
        bail!(INCOMPLETE);
    }
    output.info(if topics.iter().any(|(_, topic)| topic.state.is_read_only()) {
        "nothing was changed: add --execute to promote these topics"
    } else {
        "these topics are promoted already; --execute checks that the source has no further records"
    });
    Ok(Exit::failed_if(has_errors && !args.force))
}

async fn open_transactions(
    target: &Cluster,
    topics: &Topics,
) -> Result<BTreeMap<TopicName, Vec<Transaction>>, ClientError> {
    let mut writes = Vec::new();
    for (name, topic) in topics.iter().filter(|(_, topic)| topic.state.is_copying()) {
        writes
            .extend(partitions_of(name, topic.partitions.len()).map(|it| MirrorWrite::nothing(it, topic.id)));
    }
    let names: Vec<TopicName> = writes.iter().map(|write| write.partition.topic.clone()).collect();
    let mut open: BTreeMap<TopicName, Vec<Transaction>> = BTreeMap::new();
    for (name, log) in names.into_iter().zip(Mirrors::new(target.clone()).write(writes).await) {
        for transaction in &log?.open_transactions {
            open.entry(name.clone()).or_default().push(transaction.into());
        }
    }
    Ok(open)
}

fn print(rows: &[Row], args: &Args, output: &mut Output) -> std::io::Result<()> {
    if args.json {
        return rows.iter().try_for_each(|row| output.json(row));
    }
    let heading = if args.execute { ">ABORTED" } else { ">OPEN-TRANSACTIONS" };
    let mut topics = Table::new(["TOPIC", "STATE", ">PARTITIONS", ">LAG", heading]);
    let mut transactions = Table::new(["TOPIC", ">PARTITION", ">PRODUCER-ID", ">FIRST-OFFSET"]);
    for Row { topic, state, partitions, lag, transactions: open, .. } in rows {
        topics.row([
            topic.clone(),
            (*state).to_owned(),
            partitions.to_string(),
            cell(*lag),
            open.len().to_string(),
        ]);
        for one in open {
            let numbers =
                [one.partition.into(), one.producer_id, one.first_offset].map(|number| number.to_string());
            transactions.row([topic.clone()].into_iter().chain(numbers));
        }
    }
    output.table(&topics)?;
    if rows.iter().any(|row| !row.transactions.is_empty()) {
        output.line("")?;
        output.table(&transactions)?;
    }
    Ok(())
}

struct Promotion<'a> {
    args: &'a Args,
    target: Cluster,
    source_cluster: Option<Cluster>,
    /// Limited to the topics that are still mirrors; `None` if there are none.
    source: Option<Arc<ClusterSource>>,
    topics: Topics,
}

impl<'a> Promotion<'a> {
    fn new(args: &'a Args, target: Cluster, source: Option<Cluster>, topics: Topics) -> Self {
        let source_cluster = source.clone();
        let source = source.zip(mirrors_of(&topics));
        let source =
            source.map(|(source, mirrors)| Arc::new(ClusterSource::new(source, mirrors).without_access()));
        Self { args, target, source_cluster, source, topics }
    }

    async fn ensure_nothing_is_left(&self, output: &mut Output) -> anyhow::Result<()> {
        if report_left_behind(self.args, &self.target, self.source_cluster.as_ref(), &self.topics, output)
            .await?
        {
            bail!(INCOMPLETE);
        }
        Ok(())
    }

    async fn ensure_starts_are_kept(&self, output: &mut Output) -> anyhow::Result<()> {
        let Some(source) = &self.source_cluster else { return Ok(()) };
        let mirrors = self.topics.iter().filter(|(_, topic)| topic.state == MirrorState::Mirror);
        let partitions: Vec<_> =
            mirrors.flat_map(|(name, topic)| partitions_of(name, topic.partitions.len())).collect();
        // A forced promotion does not wait for a source that has lost its leaders.
        if self.args.force || partitions.is_empty() {
            return Ok(());
        }
        let copied = bounds(&self.target, &partitions).await;
        let available = bounds(source, &partitions).await;
        let lost = lost_starts(&self.target, &copied, source, &available).await;
        lost.iter().for_each(|(_, message)| output.error(message));
        anyhow::ensure!(lost.is_empty(), INCOMPLETE);
        // The source may be a served backup, which applies no retention.
        let expired: Vec<_> = later_starts(&copied, &available).collect();
        for partitions in expired.chunk_by(|one, other| one.0.topic == other.0.topic) {
            let count: i64 = partitions.iter().map(|(_, offsets)| offsets.end - offsets.start).sum();
            output.warn(format_args!(
                "the retention of topic {} has deleted {} that the source still has",
                partitions[0].0.topic,
                plural(count, "record")
            ));
        }
        Ok(())
    }

    async fn execute(mut self, output: &mut Output) -> anyhow::Result<Exit> {
        let mut exit = Exit::Done;
        self.ensure_nothing_is_left(output).await?;
        match self.source.clone() {
            Some(source) if self.args.force => match self.copy(&source, FORCED_PATIENCE, output).await {
                Ok(report) if report.interrupted => return Ok(Exit::Interrupted),
                Ok(_) => {}
                Err(error) => output.warn(format_args!("nothing more is copied: {}", in_one_line(&error))),
            },
            Some(source) => {
                exit = self.catch_up(&source, output).await?;
                // Topics and members may have appeared during the wait.
                self.ensure_nothing_is_left(output).await?;
                if let Some((source, mirrors)) = self.source_cluster.as_ref().zip(mirrors_of(&self.topics)) {
                    groups_of_target(&self.target, source, &mirrors)
                        .await?
                        .iter()
                        .for_each(|it| output.warn(it));
                }
            }
            None => {}
        }
        self.copy_positions(output).await?;
        if self.args.force {
            self.renew_offsets(output).await;
        }
        self.ensure_starts_are_kept(output).await?;
        let mirrors = Mirrors::new(self.target.clone());
        let outcomes = concurrently(&self.topics, |(name, topic)| {
            let mirrors = mirrors.clone();
            let name = name.clone();
            let id = topic.id;
            async move { mirrors.promote(&name, id).await }
        });
        let mut promoted = Vec::new();
        for (outcome, (name, _)) in outcomes.await.into_iter().zip(&self.topics) {
            match outcome {
                Ok(one) => promoted.push(one),
                Err(error) => {
                    output
                        .error(format_args!("topic {name} is not promoted: {error}; run the command again"));
                    exit = Exit::Failed;
                }
            }
        }
        let lags = self.look_back(promoted.iter().map(|one| &one.topic).collect(), output).await;
        let rows = promoted.iter().map(|one| Row {
            topic: one.topic.name.clone(),
            state: one.topic.state.name(),
            partitions: one.topic.partitions.len(),
            lag: lags.get(&one.topic.name).copied(),
            transactions: one.aborted.iter().map(Transaction::from).collect(),
            executed: true,
        });
        print(&rows.collect::<Vec<_>>(), self.args, output)?;
        for (name, lag) in lags.iter().filter(|(_, lag)| **lag > 0 && !self.args.force) {
            output.error(format_args!(
                "topic {name}: the source has {} that the target did not get before the promotion; 'klamm mirror run \
                 --fail-back --once' with the same clusters resumes the mirror",
                plural(lag, "record")
            ));
            exit = Exit::Failed;
        }
        Ok(exit)
    }

    /// Gives consumers the whole retention of their offsets to arrive, unless those have expired since the source was lost.
    async fn renew_offsets(&self, output: &mut Output) {
        let Some(mirrors) = mirrors_of(&self.topics) else { return };
        let why = tokio::select! {
            renewed = groups::renew_present(&self.target, mirrors, true) => renewed.err().map(|it| it.to_string()),
            () = self.target.clock().wait(FORCED_PATIENCE) => Some("the coordinators take too long".to_owned()),
        };
        if let Some(why) = why {
            output.warn(Notice::OffsetsNotRenewed(why));
        }
    }

    /// A forced promotion does not wait long for the source.
    async fn copy_positions(&self, output: &mut Output) -> anyhow::Result<()> {
        let Some((source, mirrors)) = self.source_cluster.as_ref().zip(mirrors_of(&self.topics)) else {
            return Ok(());
        };
        let mut mirror = klamm_copier::positions::Mirror::new(source, &self.target, mirrors);
        let copied = tokio::select! {
            copied = mirror.copy() => copied,
            () = self.target.clock().wait(FORCED_PATIENCE), if self.args.force => Ok(()),
        };
        let Err(error) = copied else { return Ok(()) };
        let item = error.skipped();
        if item.is_failure && !self.args.force {
            output.error(item);
            bail!(INCOMPLETE);
        }
        output.warn(item);
        Ok(())
    }

    async fn copy(
        &self,
        source: &Arc<ClusterSource>,
        patience: Duration,
        output: &mut Output,
    ) -> anyhow::Result<Report> {
        let options = super::run::target_options(&self.target, source.cluster(), None, Scope::Nothing).await;
        let mut target =
            MirrorTarget::new(self.target.clone(), options, self.args.save_to.clone(), warn_directly).await?;
        let source = Arc::clone(source) as Arc<dyn Source>;
        let options = super::run::options(patience);
        if self.args.force {
            copying::copy_what_is_reachable(source, &mut target, &options, output).await
        } else {
            copying::copy(source, &mut target, &options, false, None, output).await
        }
    }

    /// Copies until two rounds end at the same offsets with no transaction open. Any other result is an error.
    async fn catch_up(&mut self, source: &Arc<ClusterSource>, output: &mut Output) -> anyhow::Result<Exit> {
        let clock = Arc::clone(self.target.clock());
        let mut exit = Exit::Done;
        let mut previous = None;
        let mut deadline = None;
        let mut reported = None;
        loop {
            let report = self.copy(source, self.target.options().api_timeout, output).await?;
            // A mirror that follows only warns of a group that has members in the target.
            let lacks_group =
                report.skipped.iter().any(|it| it.kind == SkippedKind::Group && !it.name.is_empty());
            match exit_of(&report, false) {
                _ if report.interrupted => return Err(Exit::Interrupted.into()),
                Exit::Done if !lacks_group => {}
                Exit::Damage if !lacks_group && report.has_failed() => {
                    output.damage(INCOMPLETE);
                    return Err(Exit::Damage.into());
                }
                Exit::Damage if !lacks_group => exit = Exit::Damage,
                _ => bail!(INCOMPLETE),
            }
            let ends = report.partitions.iter().map(|one| (one.topic_partition(), one.source_end_offset));
            let ends: BTreeMap<TopicPartition, Option<i64>> = ends.collect_map();
            let deadline = *deadline.get_or_insert(clock.elapsed() + self.args.wait);
            if let Some(previous) = &previous {
                let Some(why) = self.reason_to_wait(previous, &ends).await? else { return Ok(exit) };
                if clock.elapsed() >= deadline {
                    let waited = print_duration(self.args.wait);
                    output.error(format_args!("nothing is promoted after {waited}: {why}, or use '--force'"));
                    return Err(Exit::Condition.into());
                }
                if reported.replace(why.clone()).as_ref() != Some(&why) {
                    output.info(format_args!("waiting: {why}"));
                }
            }
            previous = Some(ends);
            clock.wait(QUIET).await;
        }
    }

    async fn reason_to_wait(
        &mut self,
        previous: &BTreeMap<TopicPartition, Option<i64>>,
        ends: &BTreeMap<TopicPartition, Option<i64>>,
    ) -> Result<Option<String>, ClientError> {
        if let Some((moved, _)) = ends.iter().find(|(partition, end)| previous.get(partition) != Some(end)) {
            return Ok(Some(format!(
                "topic {} is still written to in the source; stop its producers",
                moved.topic
            )));
        }
        // The copy may have added partitions.
        let names: Vec<&str> = self.topics.iter().map(|(name, _)| name.as_str()).collect();
        let described = Mirrors::new(self.target.clone()).describe(Some(&names)).await?.into_iter();
        self.topics =
            described.filter_map(|topic| Some((TopicName::new(&topic.name).ok()?, topic))).collect();
        let open = open_transactions(&self.target, &self.topics).await?;
        Ok(open.iter().find_map(|(topic, open)| Some((topic, open.first()?))).map(|(topic, open)| {
            let Transaction { partition, producer_id, first_offset } = open;
            format!(
                "producer {producer_id} has an open transaction in {topic}-{partition} from offset {first_offset}; end it \
                 in the source"
            )
        }))
    }

    /// Those of `promoted` that the source has not begun to mirror from the target.
    async fn not_failed_back(&self, source: &Cluster, promoted: &[&MirrorTopic]) -> Selection {
        let failed_back = mirrors_in_source(&self.target, source).await;
        let names = promoted.iter().filter(|it| !failed_back.contains(&it.name));
        Selection::exactly(names.filter_map(|it| TopicName::new(&it.name).ok()).collect::<Vec<_>>().iter())
    }

    /// Returns the offsets that each topic has left behind in the source. Also advances the groups once more, since a
    /// running mirror may have stored older offsets just before the promotion.
    async fn look_back(&self, promoted: Vec<&MirrorTopic>, output: &mut Output) -> BTreeMap<String, i64> {
        let Some(source) = &self.source_cluster else { return BTreeMap::new() };
        let topics = self.not_failed_back(source, &promoted).await;
        if topics.topics.is_empty() {
            return BTreeMap::new();
        }
        let mut description =
            match ClusterSource::new(source.clone(), topics).without_access().describe().await {
                Ok(description) => description,
                Err(error) => {
                    let severity = if self.args.force { Severity::Warning } else { Severity::Failure };
                    output.report(
                        severity,
                        format_args!("cannot tell whether the source has more records: {error}"),
                    );
                    return BTreeMap::new();
                }
            };
        let is_same = |it: &&&MirrorTopic| {
            let id = description.topic(&it.name).map(|topic| topic.id.unwrap_or_default());
            id.is_some_and(|id| it.source.topic_id.is_zero() || id == it.source.topic_id)
        };
        for topic in promoted.iter().filter(|it| description.topic(&it.name).is_some() && !is_same(it)) {
            output.warn(format_args!(
                "the source has recreated topic {}, and the target has none of its new records",
                topic.name
            ));
        }
        let promoted: BTreeMap<&str, &MirrorTopic> =
            promoted.iter().filter(is_same).map(|it| (it.name.as_str(), *it)).collect_map();
        let end = |partition: &TopicPartition| {
            let found = promoted
                .get(partition.topic.as_str())?
                .partitions
                .get(usize::try_from(partition.partition).ok()?)?;
            Some(found.promotions.last()?.offset.0)
        };
        let mut lags = BTreeMap::new();
        for topic in description.topics.iter().filter(|topic| promoted.contains_key(topic.name.as_str())) {
            let lag = |(it, bounds): (TopicPartition, Option<klamm_copier::Bounds>)| {
                Some((bounds?.end - end(&it).unwrap_or(0).max(bounds?.start)).max(0))
            };
            lags.extend(
                topic
                    .topic_partitions()
                    .map(lag)
                    .sum::<Option<i64>>()
                    .map(|lag| (topic.name.to_string(), lag)),
            );
        }
        // A forced promotion may include partitions that have diverged, and an earlier one's groups are in use.
        if !self.args.force && self.source.is_some() {
            for group in &mut description.groups {
                group.offsets.retain(|it| end(&it.topic_partition()).is_some_and(|end| it.offset <= end));
            }
            description.groups.retain(|group| !group.offsets.is_empty());
            let skipped = groups::commit(&self.target, description.groups, Existing::Advance).await;
            for item in skipped.iter().filter(|item| item.kind == SkippedKind::Group) {
                output.error(format_args!(
                    "group {} could not be given the source's latest offsets, and may repeat records: {}",
                    item.name, item.reason
                ));
            }
        }
        lags
    }
}
