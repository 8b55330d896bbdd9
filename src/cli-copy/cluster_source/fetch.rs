//! Fetches raw batches from one broker, and checks that its log has not been truncated below the copy's end.
//!
//! A partition is fetched only in the leader epoch in which OffsetForLeaderEpoch has confirmed the copy's last epoch. A new
//! epoch fences the fetch, so that the check is repeated.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use klamm_cli_base::denial::not_authorized_message;
use klamm_cli_base::queries::{self, EARLIEST, LATEST};
use klamm_client::{BrokerError, Channel, ClientError, Connection, Topics, is_remote};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use klamm_types::{BrokerId, TopicPartition};

use super::ClusterSource;
use crate::copier::{Bounds, Cursor, EpochEnd, PartitionError, Read, ReadLimits};

/// The last Fetch version that identifies topics by name.
const NAMES_UP_TO: i16 = 12;
/// A broker sends nothing for offsets that compaction has removed from the end of a log, but also if remote storage is
/// slow. This many empty responses in a row for a local offset are taken as a hole.
const EMPTY_FETCHES_MIN: u32 = 3;

#[derive(Debug, Clone, Copy)]
pub(super) struct Session {
    leader_epoch: i32,
    /// The bounds of the last response.
    bounds: Option<Bounds>,
    /// The consecutive empty responses below the high watermark, and that of the first of them.
    empty_fetches: u32,
    empty_up_to: i64,
}

type Outcome = Result<Read, PartitionError>;
/// The cursors that have no outcome yet, with their indexes and leader epochs.
type Open<'a> = Vec<(usize, &'a Cursor, i32)>;

impl ClusterSource {
    pub(super) async fn fetch(
        &self,
        broker: BrokerId,
        cursors: &[Cursor],
        limits: ReadLimits,
    ) -> Vec<Outcome> {
        let mut outcomes: Vec<Option<Outcome>> = vec![None; cursors.len()];
        let error = match self.fetch_into(broker, cursors, limits, &mut outcomes).await {
            Ok(()) => PartitionError::Transient(format!(
                "the source's broker {broker} does not return the partition"
            )),
            Err(error) => error.into(),
        };
        let outcomes: Vec<Outcome> =
            outcomes.into_iter().map(|one| one.unwrap_or_else(|| Err(error.clone()))).collect();
        let failed = cursors
            .iter()
            .zip(&outcomes)
            .filter(|(_, outcome)| matches!(outcome, Err(PartitionError::Transient(_))));
        let names: BTreeSet<&str> = failed.map(|(cursor, _)| cursor.partition.topic.as_str()).collect();
        let names: Vec<&str> = names.into_iter().collect();
        // The partitions come back by their new routes. If this fails, they fail again and it is repeated.
        if !names.is_empty()
            && let Ok(metadata) = self.cluster.metadata(Topics::Named { names: &names, create: false }).await
        {
            self.remember(&metadata);
        }
        outcomes
    }

    async fn fetch_into(
        &self,
        broker: BrokerId,
        cursors: &[Cursor],
        limits: ReadLimits,
        outcomes: &mut [Option<Outcome>],
    ) -> Result<(), ClientError> {
        let mut open = Open::new();
        for (at, cursor) in cursors.iter().enumerate() {
            match self.leader_epoch(cursor, broker) {
                Ok(epoch) => open.push((at, cursor, epoch)),
                Err(error) => outcomes[at] = Some(Err(error)),
            }
        }
        if open.is_empty() {
            return Ok(());
        }
        let connection = self.cluster.connection(broker, Channel::Fetch).await?;
        self.check_epochs(&connection, &open, outcomes).await?;
        open.retain(|(at, ..)| outcomes[*at].is_none());
        if open.is_empty() {
            return Ok(());
        }
        let has_ids = open.iter().all(|(_, cursor, _)| cursor.topic_id.is_some());
        let version = connection.version_of::<FetchRequest>(if has_ids { i16::MAX } else { NAMES_UP_TO })?;
        let timeout = self.cluster.options().request_timeout + limits.wait;
        let response = connection.start(&fetch_request(&open, limits), version, timeout)?.answer().await?;
        BrokerError::check(response.error_code, || format!("the source's broker {broker}"), None)?;
        self.take_response(&open, &response, version > NAMES_UP_TO, outcomes).await;
        Ok(())
    }

    /// The epoch in which to read, from the partition's session or a new one.
    fn leader_epoch(&self, cursor: &Cursor, broker: BrokerId) -> Result<i32, PartitionError> {
        if cursor.is_continued {
            let epoch = self.sessions.lock().get(&cursor.partition).map(|session| session.leader_epoch);
            return epoch
                .ok_or_else(|| PartitionError::Transient("the source no longer has the topic".to_owned()));
        }
        let transient = |why: &str| Err(PartitionError::Transient(why.to_owned()));
        let Some(topic) = self.topic(&cursor.partition).filter(|topic| !topic.partitions.is_empty()) else {
            return transient("the source no longer has the topic");
        };
        if cursor.topic_id.is_some_and(|id| !topic.id.is_zero() && id != topic.id) {
            return transient("the source's topic was deleted and created again during the copy");
        }
        let Some(found) =
            topic.partition(cursor.partition.partition).filter(|found| found.leader == Some(broker))
        else {
            return transient("the source's partition has no leader");
        };
        let session =
            Session { leader_epoch: found.leader_epoch.0, bounds: None, empty_fetches: 0, empty_up_to: 0 };
        self.sessions.lock().insert(cursor.partition.clone(), session);
        Ok(session.leader_epoch)
    }

    async fn check_epochs(
        &self,
        connection: &Connection,
        open: &Open<'_>,
        outcomes: &mut [Option<Outcome>],
    ) -> Result<(), ClientError> {
        let mut requested = HashMap::new();
        let mut topics = HashMap::<&str, Vec<OffsetForLeaderPartition>>::new();
        for &(at, cursor, current_leader_epoch) in open.iter().filter(|(_, cursor, _)| !cursor.is_continued) {
            let Some(copied) = cursor.copied.filter(|copied| copied.epoch >= 0) else { continue };
            let topic = cursor.partition.topic.as_str();
            let partition = cursor.partition.partition;
            requested.insert((topic, partition), (at, cursor, copied, current_leader_epoch));
            let leader_epoch = copied.epoch;
            let one = OffsetForLeaderPartition {
                partition,
                current_leader_epoch,
                leader_epoch,
                ..Default::default()
            };
            topics.entry(topic).or_default().push(one);
        }
        if requested.is_empty() {
            return Ok(());
        }
        let topic = |(name, partitions): (&str, _)| OffsetForLeaderTopic {
            topic: name.into(),
            partitions,
            ..Default::default()
        };
        let topics = topics.into_iter().map(topic).collect();
        let response = connection
            .call(&OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() })
            .await?;
        for topic in &response.topics {
            for found in &topic.partitions {
                let Some(&(at, cursor, copied, current)) = requested.get(&(&*topic.topic, found.partition))
                else {
                    continue;
                };
                // A log loses records only in an election, and its epochs never fall.
                let is_shorter = (0..copied.end).contains(&found.end_offset);
                let is_another =
                    (0..copied.epoch).contains(&current) || (is_shorter && current == copied.epoch);
                outcomes[at] = match ErrorCode::from_wire(found.error_code) {
                    ErrorCode::None if is_another && cursor.topic_id.is_none() => Some(Ok(Read::Recreated)),
                    ErrorCode::None if is_shorter => Some(Ok(Read::Diverged(EpochEnd {
                        epoch: found.leader_epoch,
                        end: found.end_offset,
                    }))),
                    ErrorCode::None => None,
                    code => Some(Err(self.error(cursor, code))),
                };
            }
        }
        Ok(())
    }

    async fn take_response(
        &self,
        open: &Open<'_>,
        response: &FetchResponse,
        has_ids: bool,
        outcomes: &mut [Option<Outcome>],
    ) {
        let mut by_partition: HashMap<(&[u8], i32), &PartitionData> = HashMap::with_capacity(open.len());
        for topic in &response.responses {
            let key = if has_ids { &topic.topic_id.0[..] } else { topic.topic.as_bytes() };
            by_partition.extend(topic.partitions.iter().map(|data| ((key, data.partition_index), data)));
        }
        let mut has_room = true;
        let mut out_of_range = Vec::new();
        for &(at, cursor, _) in open {
            let id = cursor.topic_id.unwrap_or_default();
            let key = if has_ids { &id.0[..] } else { cursor.partition.topic.as_str().as_bytes() };
            let Some(data) = by_partition.get(&(key, cursor.partition.partition)) else {
                // A broker that enforces a quota returns no partitions.
                let bounds = self.sessions.lock().get(&cursor.partition).and_then(|session| session.bounds);
                outcomes[at] = bounds.map(|bounds| Ok(Read::Batches { bytes: Bytes::new(), bounds }));
                continue;
            };
            match ErrorCode::from_wire(data.error_code) {
                ErrorCode::None => {
                    let bytes = data
                        .records
                        .as_ref()
                        .and_then(|records| records.inline())
                        .cloned()
                        .unwrap_or_default();
                    has_room &= bytes.is_empty();
                    let bounds = Bounds { start: data.log_start_offset.max(0), end: data.high_watermark };
                    outcomes[at] = Some(self.batches_or_hole(cursor, bytes, bounds, has_room).await);
                }
                ErrorCode::OffsetOutOfRange => out_of_range.push((at, cursor)),
                code => outcomes[at] = Some(Err(self.error(cursor, code))),
            }
        }
        if !out_of_range.is_empty() {
            self.explain_out_of_range(&out_of_range, outcomes).await;
        }
    }

    /// `was_offered` is set if the response had room for this partition and still has nothing for it.
    async fn batches_or_hole(
        &self,
        cursor: &Cursor,
        bytes: Bytes,
        bounds: Bounds,
        was_offered: bool,
    ) -> Outcome {
        let hole = self.sessions.lock().get_mut(&cursor.partition).and_then(|session| {
            session.bounds = Some(bounds);
            session.empty_fetches =
                if was_offered && cursor.offset < bounds.end { session.empty_fetches + 1 } else { 0 };
            if session.empty_fetches == 1 {
                session.empty_up_to = bounds.end;
            }
            let is_hole = session.empty_fetches >= EMPTY_FETCHES_MIN;
            session.empty_fetches %= EMPTY_FETCHES_MIN;
            is_hole.then_some(session.empty_up_to)
        });
        Ok(match hole {
            Some(next) if !is_remote(&self.cluster, &cursor.partition, cursor.offset).await? => {
                Read::Hole { next, bounds }
            }
            _ => Read::Batches { bytes, bounds },
        })
    }

    async fn explain_out_of_range(&self, cursors: &[(usize, &Cursor)], outcomes: &mut [Option<Outcome>]) {
        let partitions: Vec<TopicPartition> =
            cursors.iter().map(|(_, cursor)| cursor.partition.clone()).collect();
        let look_up =
            |time| queries::offsets_within(&self.cluster, &partitions, (time, 0), std::time::Duration::ZERO);
        let starts = look_up(EARLIEST).await;
        let ends = look_up(LATEST).await;
        for &(at, cursor) in cursors {
            let offset = |all: &queries::Offsets| Some(all.get(&cursor.partition)?.as_ref().ok()?.offset?.0);
            outcomes[at] = Some(match offset(&starts).zip(offset(&ends)) {
                Some((start, _)) if cursor.offset < start => Ok(Read::Deleted { next: start }),
                // A topic that was replaced between two fetches is recognized when the partition is read anew.
                Some((_, end)) if cursor.offset > end && !cursor.is_continued => {
                    Ok(Read::Diverged(EpochEnd { epoch: -1, end }))
                }
                _ => Err(PartitionError::Transient(format!(
                    "the source does not have offset {}",
                    cursor.offset
                ))),
            });
        }
    }

    fn error(&self, cursor: &Cursor, code: ErrorCode) -> PartitionError {
        match code {
            ErrorCode::TopicAuthorizationFailed => {
                let topic = format!("topic:{}", cursor.partition.topic);
                PartitionError::Permanent(format!(
                    "in the source, {}",
                    not_authorized_message(self.cluster.options(), "read", &topic)
                ))
            }
            ErrorCode::CorruptMessage => PartitionError::Permanent(format!(
                "the source cannot read its batch at offset {} (CORRUPT_MESSAGE); check its log with 'klamm verify'",
                cursor.offset
            )),
            code => {
                ClientError::from(BrokerError { code, about: "the source".to_owned(), message: None }).into()
            }
        }
    }
}

fn fetch_request(open: &Open<'_>, limits: ReadLimits) -> FetchRequest {
    let max_bytes = i32::try_from(limits.bytes_max).unwrap_or(i32::MAX);
    // A broker fills its response in the order of the request, so only adjacent partitions are grouped by topic.
    let topics =
        open.chunk_by(|one, other| one.1.partition.topic == other.1.partition.topic).map(|own| FetchTopic {
            topic: own[0].1.partition.topic.as_str().into(),
            topic_id: own[0].1.topic_id.unwrap_or_default(),
            partitions: (own.iter())
                .map(|&(_, cursor, current_leader_epoch)| FetchPartition {
                    partition: cursor.partition.partition,
                    current_leader_epoch,
                    fetch_offset: cursor.offset,
                    partition_max_bytes: max_bytes,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
    FetchRequest {
        max_wait_ms: i32::try_from(limits.wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes,
        topics: topics.collect(),
        ..Default::default()
    }
}
