//! Fetches raw batches from one broker, and checks that its log has not been truncated below the copy's end.
//!
//! A partition is fetched only in the leader epoch in which OffsetForLeaderEpoch has confirmed the copy's last epoch. A new
//! epoch fences the fetch, so that the check is repeated.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use klamm_client::IsolationLevel::ReadUncommitted;
use klamm_client::admin::{EARLIEST, EpochQuery, LATEST, Offsets};
use klamm_client::denial::not_authorized_message;
use klamm_client::fetch::{FetchOptions, FetchPosition, FetchResults, RawBatches};
use klamm_client::{ClientError, EmptyFetch, EmptyFetches, Topics};
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Collect as _, TopicPartition, suggest};

use super::ClusterSource;
use crate::{Bounds, Cursor, EpochEnd, PartitionError, Read, ReadLimits};

#[derive(Debug, Clone)]
pub(super) struct Session {
    leader_epoch: i32,
    /// The bounds of the last response.
    bounds: Option<Bounds>,
    empty_fetches: EmptyFetches,
}

type Outcome = Result<Read, PartitionError>;

/// A cursor that has no outcome yet.
#[derive(Clone, Copy)]
struct Open<'a> {
    /// Its index among the cursors and the outcomes.
    at: usize,
    cursor: &'a Cursor,
    leader_epoch: i32,
}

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
        let mut outcomes: Vec<Outcome> =
            outcomes.into_iter().map(|one| one.unwrap_or_else(|| Err(error.clone()))).collect();
        for (cursor, outcome) in cursors.iter().zip(&mut outcomes) {
            if matches!(outcome, Ok(Read::Diverged(_) | Read::Recreated)) && !self.is_of_leader(cursor).await
            {
                let why = format!(
                    "the source's broker {broker} lacks records of the copy, and no other broker confirms that it leads"
                );
                *outcome = Err(PartitionError::Transient(why));
            }
        }
        let failed = cursors
            .iter()
            .zip(&outcomes)
            .filter(|(_, outcome)| matches!(outcome, Err(PartitionError::Transient(_))));
        let names: BTreeSet<&str> = failed.map(|(cursor, _)| cursor.partition.topic.as_str()).collect_set();
        let names: Vec<&str> = names.into_iter().collect();
        // The partitions come back by their new routes. If this fails, they fail again and it is repeated.
        if !names.is_empty()
            && let Ok(metadata) =
                self.cluster.briefly().metadata(Topics::Named { names: &names, create: false }).await
        {
            self.remember(&metadata);
        }
        outcomes
    }

    /// Whether the last response came from the partition's leader, and not from a broker that only believes so.
    async fn is_of_leader(&self, cursor: &Cursor) -> bool {
        let epoch = self.sessions.lock().get(&cursor.partition).map(|session| session.leader_epoch);
        let Some(epoch) = epoch else { return false };
        self.cluster.confirms_leader(&cursor.partition, epoch).await
    }

    async fn fetch_into(
        &self,
        broker: BrokerId,
        cursors: &[Cursor],
        limits: ReadLimits,
        outcomes: &mut [Option<Outcome>],
    ) -> Result<(), ClientError> {
        let mut open = Vec::new();
        for (at, cursor) in cursors.iter().enumerate() {
            match self.leader_epoch(cursor, broker) {
                Ok(leader_epoch) => open.push(Open { at, cursor, leader_epoch }),
                Err(error) => outcomes[at] = Some(Err(error)),
            }
        }
        self.check_epochs(broker, &open, outcomes).await?;
        open.retain(|one| outcomes[one.at].is_none());
        if open.is_empty() {
            return Ok(());
        }
        let bytes_max = i32::try_from(limits.bytes_max).unwrap_or(i32::MAX);
        let positions: Vec<_> = open
            .iter()
            .map(|&Open { cursor, leader_epoch, .. }| {
                let topic_id = cursor.topic_id.unwrap_or_default();
                FetchPosition {
                    leader_epoch,
                    ..FetchPosition::new(&cursor.partition, topic_id, cursor.offset, bytes_max)
                }
            })
            .collect();
        let options = FetchOptions { is_copier: true, ..FetchOptions::new(limits.wait, bytes_max) };
        let results = self.cluster.fetch(broker, &positions, options).await;
        let results = results.map_err(|error| error.about(format_args!("the source's broker {broker}")))?;
        self.take_results(&open, results, outcomes).await;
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
        let leader_epoch = found.leader_epoch.0;
        let session = Session { leader_epoch, bounds: None, empty_fetches: EmptyFetches::default() };
        self.sessions.lock().insert(cursor.partition.clone(), session);
        Ok(leader_epoch)
    }

    async fn check_epochs(
        &self,
        broker: BrokerId,
        open: &[Open<'_>],
        outcomes: &mut [Option<Outcome>],
    ) -> Result<(), ClientError> {
        let unchecked = open.iter().filter(|one| !one.cursor.is_continued);
        let unchecked: Vec<_> = unchecked
            .filter_map(|one| Some((*one, one.cursor.copied.filter(|copied| copied.epoch >= 0)?)))
            .collect();
        if unchecked.is_empty() {
            return Ok(());
        }
        let queries: Vec<_> = unchecked
            .iter()
            .map(|(one, copied)| EpochQuery {
                partition: &one.cursor.partition,
                epoch: copied.epoch,
                current_leader_epoch: one.leader_epoch,
            })
            .collect();
        let mut ends = match self.cluster.once().epoch_ends(broker, &queries).await {
            // As without epochs, the last batch that was copied is compared instead.
            Err(error) if error.is_unsupported() => return Ok(()),
            ends => ends?,
        };
        for (Open { at, cursor, leader_epoch }, copied) in unchecked {
            outcomes[at] = match ends.remove(&cursor.partition) {
                Some(Ok(found)) => {
                    // A log loses records only in an election, and its epochs never fall.
                    let is_shorter = (0..copied.end).contains(&found.end_offset);
                    let is_another = (0..copied.epoch).contains(&leader_epoch)
                        || (is_shorter && leader_epoch == copied.epoch);
                    if is_another && cursor.topic_id.is_none() {
                        Some(Ok(Read::Recreated))
                    } else {
                        is_shorter.then_some(Ok(Read::Diverged(EpochEnd {
                            epoch: found.epoch,
                            end: found.end_offset,
                        })))
                    }
                }
                Some(Err(error)) => {
                    Some(Err(error.code().map_or_else(|| error.into(), |code| self.error(cursor, code))))
                }
                None => None,
            };
        }
        Ok(())
    }

    async fn take_results(&self, open: &[Open<'_>], results: FetchResults, outcomes: &mut [Option<Outcome>]) {
        let mut has_room = true;
        let mut out_of_range = Vec::new();
        for (&Open { at, cursor, .. }, result) in open.iter().zip(results) {
            match result {
                Some(Ok(fetched)) => {
                    has_room &= fetched.bytes.is_empty();
                    outcomes[at] = Some(self.batches_or_hole(cursor, fetched, has_room).await);
                }
                Some(Err(ErrorCode::OffsetOutOfRange)) => out_of_range.push((at, cursor)),
                Some(Err(code)) => outcomes[at] = Some(Err(self.error(cursor, code))),
                // A broker that enforces a quota returns no partitions.
                None => {
                    let bounds =
                        self.sessions.lock().get(&cursor.partition).and_then(|session| session.bounds);
                    outcomes[at] = bounds.map(|bounds| Ok(Read::Batches { bytes: Bytes::new(), bounds }));
                }
            }
        }
        if !out_of_range.is_empty() {
            self.explain_out_of_range(&out_of_range, outcomes).await;
        }
    }

    /// `was_offered` is set if the response had room for this partition and still has nothing for it.
    async fn batches_or_hole(&self, cursor: &Cursor, fetched: RawBatches, was_offered: bool) -> Outcome {
        let RawBatches { bytes, log_start_offset, high_watermark, is_gap } = fetched;
        let bounds = Bounds { start: log_start_offset.max(0), end: high_watermark };
        let earlier = self.sessions.lock().get_mut(&cursor.partition).map(|session| {
            session.bounds = Some(bounds);
            std::mem::take(&mut session.empty_fetches)
        });
        let is_empty = (was_offered || is_gap) && cursor.offset < bounds.end;
        let (true, Some(mut earlier)) = (is_empty, earlier) else {
            return Ok(Read::Batches { bytes, bounds });
        };
        let offsets = cursor.offset..bounds.end;
        let judged = self.cluster.judge_empty_fetch(&mut earlier, &cursor.partition, offsets, is_gap).await?;
        if let Some(session) = self.sessions.lock().get_mut(&cursor.partition) {
            session.empty_fetches = earlier;
        }
        Ok(match judged {
            EmptyFetch::Gap(next) => Read::Hole { next, bounds },
            EmptyFetch::Inconclusive | EmptyFetch::Remote => Read::Batches { bytes, bounds },
        })
    }

    async fn explain_out_of_range(&self, cursors: &[(usize, &Cursor)], outcomes: &mut [Option<Outcome>]) {
        let partitions: Vec<TopicPartition> =
            cursors.iter().map(|(_, cursor)| cursor.partition.clone()).collect();
        let look_up = |time| self.cluster.offsets_within(&partitions, time, ReadUncommitted, Duration::ZERO);
        let starts = look_up(EARLIEST).await;
        let ends = look_up(LATEST).await;
        for &(at, cursor) in cursors {
            let offset = |all: &Offsets| Some(all.get(&cursor.partition)?.as_ref().ok()?.offset?.0);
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
            ErrorCode::CorruptMessage => PartitionError::Damaged(format!(
                "the source cannot read its batch at offset {} (CORRUPT_MESSAGE); check its log with {}",
                cursor.offset,
                suggest!("verify").at(&self.cluster.options().target_flags)
            )),
            code => ClientError::of_read(code, "the source".to_owned()).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::{Address, Bootstrap, ClientOptions, Cluster};
    use klamm_protocol::messages::offset_for_leader_epoch_response::{
        EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
    };
    use klamm_test_support::mock_broker::{self, SecondBroker};
    use klamm_types::TopicName;

    use super::*;
    use crate::Selection;

    /// The copy ends at offset 10, and the log of broker 1 at offset 3.
    async fn read_shorter_log(second: SecondBroker) -> Outcome {
        let directory = tempfile::tempdir().unwrap();
        let first = mock_broker::two_brokers(directory.path(), second, |_, request| {
            let partitions = vec![EpochEndOffset { leader_epoch: 0, end_offset: 3, ..Default::default() }];
            let topic = OffsetForLeaderTopicResult { topic: "t".into(), partitions, ..Default::default() };
            request.respond(&OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() })
        });
        let bootstrap = Bootstrap::Addresses(vec![Address::Unix(first)]);
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let source = ClusterSource::new(cluster.clone(), Selection::default());
        source.remember(&cluster.metadata(Topics::All).await.unwrap());
        let cursor = Cursor {
            partition: TopicPartition::new(TopicName::new("t").unwrap(), 0),
            topic_id: Some(mock_broker::TOPIC_ID),
            offset: 9,
            until: None,
            copied: Some(EpochEnd { epoch: 1, end: 10 }),
            is_continued: false,
        };
        let limits = ReadLimits { bytes_max: 1_000, wait: Duration::ZERO };
        source.fetch(BrokerId(1), &[cursor], limits).await.remove(0)
    }

    #[tokio::test]
    async fn a_shorter_log_has_diverged_only_if_its_broker_still_leads() {
        let diverged = Read::Diverged(EpochEnd { epoch: 0, end: 3 });
        assert_eq!(read_shorter_log(SecondBroker::Agrees).await, Ok(diverged));
        for second in [SecondBroker::TakesOver, SecondBroker::Dies] {
            let outcome = read_shorter_log(second).await;
            assert!(matches!(outcome, Err(PartitionError::Transient(_))), "{outcome:?}");
        }
    }
}
