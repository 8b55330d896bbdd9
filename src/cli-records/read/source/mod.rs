//! One interface for reading records from a cluster or from a log directory.

pub(crate) mod marks;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::denial;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::output::{Output, Severity, takes_hints};
use klamm_cli_base::partitions::{Partitions, no_such_topic};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_cli_base::topics::{did_you_mean, names_in};
use klamm_cli_base::transactions::hidden::HighWatermarks;
use klamm_client::admin::{EARLIEST, LATEST};
use klamm_client::{
    Assignment, ClientConfig, ClientError, Cluster, Consumer, ConsumerOptions, IsolationLevel,
};
use klamm_directory::{Directory, follow};
use klamm_log_reader::{LogReader, OtherTimes};
use klamm_protocol::ErrorCode;
use klamm_types::{Clock, Offset, SystemClock, TopicName, TopicPartition, Uuid};

use super::range::Range;

pub(crate) enum Source {
    Cluster {
        cluster: Cluster,
        options: ConsumerOptions,
    },
    Directory {
        directory: Arc<Directory>,
        is_committed_only: bool,
        skips_corrupt: bool,
        /// See [`Source::skip_other_times`].
        other_times: BTreeMap<TopicPartition, Arc<OtherTimes>>,
        clock: Arc<dyn Clock>,
    },
}

/// A partition's available offsets (`earliest..latest`) and the requested part of them.
#[derive(Clone)]
pub(crate) struct Span {
    pub(crate) partition: TopicPartition,
    /// Zero if unknown.
    pub(crate) topic_id: Uuid,
    pub(crate) earliest: i64,
    /// The offsets before this one are in remote storage, which a reader of a directory cannot reach.
    pub(crate) local_start: i64,
    pub(crate) latest: i64,
    /// Whether an open transaction hides records from `latest` on.
    pub(crate) has_hidden_records: bool,
    pub(crate) start: i64,
    pub(crate) end: Option<i64>,
}

impl Span {
    /// Checks a start that the user has given as an offset, and moves it past deleted records.
    pub(crate) fn check_start(&mut self, output: &mut Output) -> anyhow::Result<()> {
        let Self { partition, earliest, latest, start, .. } = self;
        if start < earliest {
            // Offset 0 is a common way to name the beginning.
            let severity = if *start == 0 { Severity::Warning } else { Severity::Damage };
            output.report(
                severity,
                format_args!("{partition}: offset {start} is already deleted: the log begins at {earliest}"),
            );
            *start = *earliest;
        } else if start > latest {
            anyhow::bail!("{partition}: offset {start} does not exist yet: the log ends at {latest}");
        }
        Ok(())
    }

    pub(crate) fn assignment(&self, start: i64, end: Option<i64>) -> Assignment {
        Assignment {
            partition: self.partition.clone(),
            topic_id: self.topic_id,
            start,
            start_epoch: None,
            end,
        }
    }
}

pub(crate) fn from_beginning(partition: TopicPartition, topic_id: Uuid) -> Assignment {
    Assignment { partition, topic_id, start: 0, start_epoch: None, end: None }
}

/// Whether a partition is in one of the inclusive `ranges`. An empty list selects all.
pub(crate) fn is_among(ranges: &[(i32, i32)], partition: i32) -> bool {
    ranges.is_empty() || ranges.iter().any(|(first, last)| (*first..=*last).contains(&partition))
}

/// Starts reading `topics` up to their current ends, including uncommitted records.
pub(crate) async fn read_to_end(
    connection: &Connection,
    topics: &TopicSelector,
    output: &mut Output,
) -> anyhow::Result<Consumer> {
    let isolation = IsolationLevel::ReadUncommitted;
    let source = match connection.target()? {
        Target::Cluster(_) => {
            let cluster = connection.cluster(output).await?;
            Source::Cluster { cluster, options: ConsumerOptions { isolation, ..Default::default() } }
        }
        Target::Dir(dir) => Source::directory(open_directory(&dir, output)?, isolation, SystemClock::new()),
    };
    let partitions = source.partitions(&source.topics_of(topics).await?, &[]).await?;
    let spans = source.spans(partitions, &Range::default()).await?;
    source.start(spans.iter().map(|span| span.assignment(span.earliest, Some(span.latest))).collect())
}

impl Source {
    pub(crate) async fn cluster(connection: &Connection, config: ClientConfig) -> anyhow::Result<Self> {
        let cluster = Cluster::connect(connection.servers()?, config.client).await?;
        Ok(Self::Cluster { cluster, options: config.consumer })
    }

    pub(crate) fn directory(directory: Directory, isolation: IsolationLevel, clock: Arc<dyn Clock>) -> Self {
        let is_committed_only = isolation == IsolationLevel::ReadCommitted;
        Self::Directory {
            directory: Arc::new(directory),
            is_committed_only,
            skips_corrupt: false,
            other_times: BTreeMap::new(),
            clock,
        }
    }

    pub(crate) fn with_isolation(mut self, isolation: IsolationLevel) -> Self {
        match &mut self {
            Self::Cluster { options, .. } => options.isolation = isolation,
            Self::Directory { is_committed_only, .. } => {
                *is_committed_only = isolation == IsolationLevel::ReadCommitted;
            }
        }
        self
    }

    /// Looks at a directory again. A log may have been truncated or replaced since it was opened.
    pub(super) fn refresh(&mut self) -> anyhow::Result<()> {
        let Self::Directory { directory, other_times, .. } = self else { return Ok(()) };
        other_times.clear();
        if !directory.is_salvage() {
            *directory = Arc::new(directory.reopen()?);
        }
        Ok(())
    }

    /// Makes consumers report a corrupt batch and continue after it.
    pub(crate) fn skip_corrupt(&mut self) {
        match self {
            Self::Cluster { options, .. } => options.skips_corrupt = true,
            Self::Directory { skips_corrupt, .. } => *skips_corrupt = true,
        }
    }

    /// Lets the consumers of a directory skip the parts of `spans` that have none of these timestamps. Skipping ends at an open
    /// transaction, where a read has to stop; `are_stable` spans have none.
    pub(super) fn skip_other_times(
        &mut self,
        spans: &[Span],
        are_stable: bool,
        times_ms: &std::ops::Range<i64>,
    ) -> anyhow::Result<()> {
        let Self::Directory { directory, is_committed_only, other_times, .. } = self else { return Ok(()) };
        for Span { partition, start, latest, .. } in spans.iter().filter(|span| span.start < span.latest) {
            let Some(log) = directory.log(partition)? else { continue };
            let mut offsets =
                log.other_times(Offset(*start), times_ms.start..=times_ms.end.saturating_sub(1))?;
            offsets.truncate(Offset(*latest));
            if *is_committed_only && !are_stable && !offsets.is_empty() {
                offsets.truncate(directory.last_stable_offset(partition, Offset(*latest))?);
            }
            other_times.insert(partition.clone(), Arc::new(offsets));
        }
        Ok(())
    }

    /// The end of the last offsets before `end` that [`Self::skip_other_times`] has left to be read.
    pub(super) fn skip_back(&self, partition: &TopicPartition, end: i64) -> i64 {
        let Self::Directory { other_times, .. } = self else { return end };
        other_times.get(partition).map_or(end, |offsets| offsets.skip_back(Offset(end)).0)
    }

    /// Fails if a pattern matches no topic.
    pub(crate) async fn topics_of(&self, selector: &TopicSelector) -> anyhow::Result<Vec<TopicName>> {
        let selectors = std::slice::from_ref(selector);
        let resolved = match self {
            Self::Cluster { cluster, .. } => selector::resolve_in_cluster(cluster, selectors).await?,
            Self::Directory { directory, .. } => selector::resolve_in_directory(directory, selectors)?,
        };
        Ok(resolved.into_iter().map(|named| named.topic).collect())
    }

    pub(crate) async fn no_such_topic(&self, topic: &TopicName) -> String {
        no_such_topic(topic.as_str()) + &self.did_you_mean(topic).await
    }

    /// Empty unless a person reads the messages.
    pub(crate) async fn did_you_mean(&self, topic: &TopicName) -> String {
        let known = match self {
            _ if !takes_hints() => Vec::new(),
            Self::Cluster { cluster, .. } => names_in(cluster).await,
            Self::Directory { directory, .. } => {
                directory.topics().into_iter().flatten().map(|view| view.topic).collect()
            }
        };
        did_you_mean(topic.as_str(), &known)
    }

    /// The partitions of `topics` in the inclusive `ranges`, or all if there are no ranges.
    pub(crate) async fn partitions(
        &self,
        topics: &[TopicName],
        ranges: &[(i32, i32)],
    ) -> anyhow::Result<Vec<TopicPartition>> {
        let mut requested = Vec::new();
        for topic in topics {
            let existing: Vec<i32> = match self {
                Self::Cluster { cluster, .. } => {
                    let metadata = cluster.topic(topic.as_str(), false).await;
                    if metadata
                        .as_ref()
                        .is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition))
                    {
                        anyhow::bail!(self.no_such_topic(topic).await);
                    }
                    let metadata = metadata.map_err(|error| {
                        denial::explain(error, cluster.options(), "read", &format!("topic:{topic}"))
                    })?;
                    metadata.partitions.iter().map(|partition| partition.partition).collect()
                }
                Self::Directory { directory, .. } => {
                    if ranges.is_empty() {
                        directory.report_partitions_elsewhere(topic.as_str());
                    }
                    match directory.partitions_of(topic.as_str()) {
                        Some(partitions) => partitions,
                        None => anyhow::bail!(self.no_such_topic(topic).await),
                    }
                }
            };
            let named = Partitions { topic: topic.clone(), ranges: ranges.to_vec() };
            if let Some(missing) = named.missing_among(&existing) {
                anyhow::bail!(missing);
            }
            let selected = existing.into_iter().filter(|partition| is_among(ranges, *partition));
            requested.extend(selected.map(|partition| TopicPartition::new(topic.clone(), partition)));
        }
        Ok(requested)
    }

    /// Those of `partitions` whose log directories are offline, each with its error.
    pub(crate) async fn offline(
        &self,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, ClientError> {
        let mut offline = BTreeMap::new();
        let Self::Cluster { cluster, .. } = self else { return offline };
        let cluster = cluster.briefly();
        for partition in partitions {
            match cluster.leader_now(partition).await {
                Err(error @ ClientError::Offline { .. }) => drop(offline.insert(partition.clone(), error)),
                // The offset lookup that follows reports this error.
                Err(ClientError::NoBroker { .. }) => break,
                _ => {}
            }
        }
        offline
    }

    /// Looks up each partition's offsets and resolves `range` against them. In a directory, an open transaction shows
    /// only when the read reaches it.
    pub(crate) async fn spans(
        &self,
        partitions: Vec<TopicPartition>,
        range: &Range,
    ) -> anyhow::Result<Vec<Span>> {
        let mut topic_ids = BTreeMap::new();
        let mut high_watermarks = HighWatermarks::default();
        if let Self::Cluster { cluster, options } = self {
            for TopicPartition { topic, .. } in &partitions {
                topic_ids.insert(topic.clone(), cluster.topic(topic.as_str(), false).await?.id);
            }
            high_watermarks = HighWatermarks::of(cluster, &partitions, options.isolation).await;
        }
        let earliest = self.offsets(&partitions, EARLIEST).await?;
        let latest = self.offsets(&partitions, LATEST).await?;
        let hidden = BTreeMap::from_iter(high_watermarks.hidden(&latest));
        let mut times = BTreeMap::new();
        if let Some(time) = range.time() {
            times.insert(time, self.offsets(&partitions, time).await?);
        }
        let span = |partition: TopicPartition| {
            let local_start = earliest.get(&partition).copied().unwrap_or(0);
            let latest = latest.get(&partition).copied().unwrap_or(0);
            let log = match self {
                Self::Cluster { .. } => None,
                Self::Directory { directory, .. } => directory.log(&partition)?,
            };
            let remote = log.as_ref().map(LogReader::remote_offsets).transpose()?;
            let earliest = remote.filter(|it| !it.is_empty()).map_or(local_start, |remote| remote.start.0);
            let first_at =
                |time: i64| Ok::<_, anyhow::Error>(times.get(&time).and_then(|o| o.get(&partition).copied()));
            let (start, end) = range.resolve(earliest, latest, first_at)?;
            let topic_id = match log {
                Some(log) => log.topic_id().ok().flatten(),
                None => topic_ids.get(&partition.topic).copied(),
            };
            let topic_id = topic_id.unwrap_or_default();
            let has_hidden_records = hidden.contains_key(&partition);
            Ok(Span { partition, topic_id, earliest, local_start, latest, has_hidden_records, start, end })
        };
        partitions.into_iter().map(span).collect()
    }

    pub(crate) fn start(&self, assignments: Vec<Assignment>) -> anyhow::Result<Consumer> {
        self.start_limited(assignments, None)
    }

    /// Like [`Self::start`], but reads at most `share` bytes of a partition at a time, or one batch.
    pub(crate) fn start_limited(
        &self,
        assignments: Vec<Assignment>,
        share: Option<i32>,
    ) -> anyhow::Result<Consumer> {
        match self {
            Self::Cluster { cluster, options } => {
                let partition_bytes_max = options.partition_bytes_max.min(share.unwrap_or(i32::MAX));
                Ok(Consumer::start(
                    cluster,
                    &ConsumerOptions { partition_bytes_max, ..options.clone() },
                    assignments,
                ))
            }
            Self::Directory { directory, is_committed_only, skips_corrupt, other_times, clock } => {
                follow::start(
                    directory,
                    assignments,
                    share.map(usize::try_from).transpose()?,
                    *is_committed_only,
                    *skips_corrupt,
                    other_times,
                    Arc::clone(clock),
                )
            }
        }
    }

    /// Like [`Self::spans`], for reading that does not begin at the start: in a directory too, each span ends at the
    /// last stable offset.
    pub(crate) async fn stable_spans(
        &self,
        partitions: Vec<TopicPartition>,
        range: &Range,
    ) -> anyhow::Result<Vec<Span>> {
        let mut spans = self.spans(partitions, range).await?;
        let Self::Directory { directory, is_committed_only, .. } = self else { return Ok(spans) };
        for span in &mut spans {
            if *is_committed_only {
                let stable = directory.last_stable_offset(&span.partition, Offset(span.latest));
                let stable = stable.with_context(|| span.partition.to_string())?.0;
                span.has_hidden_records = stable < span.latest;
                // An offset beyond the log is left for `Span::check_start`.
                if span.start <= span.latest || range.time().is_some() {
                    span.start = span.start.min(stable);
                }
                span.latest = stable;
            }
            // A read checks the ends of a log only if it reaches them.
            if span.local_start == span.latest {
                directory.report_damage_at(&span.partition, EARLIEST);
            }
            if span.has_hidden_records || span.start == span.latest {
                directory.report_damage_at(&span.partition, LATEST);
            }
        }
        Ok(spans)
    }

    /// A partition without a record at or after `timestamp` is left out.
    pub(crate) async fn offsets(
        &self,
        partitions: &[TopicPartition],
        timestamp: i64,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let mut found = BTreeMap::new();
        match self {
            Self::Cluster { cluster, options } => {
                // The read that follows reports a log that cannot be read.
                let (offsets, _) = cluster.records_at(partitions, timestamp, options.isolation).await;
                for (partition, outcome) in offsets {
                    let found_here = outcome.map_err(|error| anyhow!(error.naming(&partition)))?;
                    found.extend(found_here.offset.map(|offset| (partition, offset.0)));
                }
            }
            Self::Directory { directory, .. } => {
                for partition in partitions {
                    let offset = directory.position_at(partition, timestamp);
                    let offset = offset.with_context(|| partition.to_string())?;
                    found.extend(offset.map(|offset| (partition.clone(), offset.0)));
                }
            }
        }
        Ok(found)
    }
}
