//! Builds the response to a fetch from its last read.

use bytes::Bytes;
use klamm_net::RequestOutcome;
use klamm_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use klamm_protocol::{ErrorCode, Records, gap};
use klamm_replication::{Outcome, ReadOutcome, TopicKey};
use klamm_storage::Region;

use super::{Attempt, Fetch, Read};
use crate::broker::Broker;
use crate::handlers::leader_hints::{LeaderHint, LeaderHints};

/// The first version whose response names the current leader.
const HINTS_FROM: i16 = 16;

impl Fetch {
    /// Updates the metrics once per response, however often the partitions were read.
    fn count(&self, attempt: &Attempt) {
        for (found, read) in self.found.iter().zip(&attempt.reads) {
            let Ok(partition) = found else { continue };
            match read {
                Ok(Some(read)) if self.replica.is_none() => partition.traffic().fetched(read.len()),
                // Errors from a client's stale metadata are not failed fetches.
                Err(
                    ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError,
                ) => {
                    partition.traffic().record_failed_fetch();
                }
                Ok(_) | Err(_) => partition.traffic().fetched(0),
            }
        }
    }

    pub(super) fn respond(self, broker: &Broker, attempt: Attempt) -> RequestOutcome {
        self.count(&attempt);
        let reader = self.reader();
        let Self { call, context, .. } = self;
        let items = context.items.clone();
        let (session_id, reported) =
            match broker.sessions.finish(context, &attempt.outcomes(), reader, broker.core.clock.now_ms()) {
                Ok(finished) => finished,
                Err(error) => return call.respond(&rejected(error)),
            };
        let mut response = FetchResponse { session_id, ..FetchResponse::default() };
        let mut regions = Vec::new();
        let mut hints = LeaderHints::default();
        for ((item, read), reported) in items.into_iter().zip(attempt.reads).zip(reported) {
            if reported && let Some(read) = read.transpose() {
                let is_gap = read.as_ref().is_ok_and(|read| read.is_gap);
                let mut data = partition_data(item.partition, read, &mut regions);
                if is_gap && call.version >= gap::FETCH_VERSION_MIN {
                    data.unknown_tags = gap::tags();
                }
                if call.version >= HINTS_FROM && data.error_code != 0 {
                    data.current_leader = hints
                        .look_up_by_id(&broker.core, (item.topic.id, item.partition), data.error_code)
                        .into();
                }
                push(&mut response.responses, item.topic, data);
            }
        }
        response.node_endpoints = hints.endpoints(&broker.core, &call, |id, endpoint, rack| NodeEndpoint {
            node_id: id,
            host: endpoint.host.as_str().into(),
            port: i32::from(endpoint.port),
            rack,
            ..NodeEndpoint::default()
        });
        call.response_in_version(call.version, &response, regions)
    }
}

impl From<LeaderHint> for LeaderIdAndEpoch {
    fn from(hint: LeaderHint) -> Self {
        Self { leader_id: hint.leader, leader_epoch: hint.epoch, ..Self::default() }
    }
}

impl Attempt {
    pub(super) fn outcomes(&self) -> Vec<Outcome> {
        self.reads.iter().map(outcome_of).collect()
    }
}

fn outcome_of(read: &Read) -> Outcome {
    let unread = Outcome {
        error_code: 0,
        high_watermark: -1,
        log_start_offset: -1,
        records_len: 0,
        diverges: false,
        is_behind: true,
    };
    match read {
        Ok(Some(read)) => Outcome {
            error_code: 0,
            high_watermark: read.high_watermark.0,
            log_start_offset: read.log_start_offset.0,
            records_len: read.len(),
            diverges: read.diverging.is_some() || read.preferred_replica.is_some(),
            is_behind: read.is_behind,
        },
        Ok(None) => unread,
        Err(code) => Outcome { error_code: code.code(), ..unread },
    }
}

fn partition_data(
    partition_index: i32,
    read: Result<ReadOutcome, ErrorCode>,
    regions: &mut Vec<Region>,
) -> PartitionData {
    let empty = || Some(Records::Inline(Bytes::new()));
    let mut data = PartitionData { partition_index, records: empty(), ..PartitionData::default() };
    let read = match read {
        Ok(read) => read,
        Err(code) => {
            data.error_code = code.code();
            data.high_watermark = -1;
            return data;
        }
    };
    data.high_watermark = read.high_watermark.0;
    data.last_stable_offset = read.last_stable_offset.0;
    data.log_start_offset = read.log_start_offset.0;
    data.preferred_read_replica = read.preferred_replica.unwrap_or(-1);
    if let Some((epoch, end_offset)) = read.diverging {
        data.diverging_epoch =
            EpochEndOffset { epoch: epoch.0, end_offset: end_offset.0, ..EpochEndOffset::default() };
    }
    data.aborted_transactions = read.aborted.map(|aborted| {
        let aborted = aborted.into_iter().map(|(producer_id, first_offset)| AbortedTransaction {
            producer_id: producer_id.0,
            first_offset: first_offset.0,
            ..AbortedTransaction::default()
        });
        aborted.collect()
    });
    if let Some(region) = read.region {
        data.records = Some(Records::Outside { len: region.len() });
        regions.push(region);
    }
    data
}

/// Consecutive partitions of one topic share an entry.
fn push(responses: &mut Vec<FetchableTopicResponse>, topic: TopicKey, data: PartitionData) {
    match responses.last_mut() {
        Some(last) if last.topic == topic.name && last.topic_id == topic.id => last.partitions.push(data),
        _ => responses.push(FetchableTopicResponse {
            topic: topic.name,
            topic_id: topic.id,
            partitions: vec![data],
            ..FetchableTopicResponse::default()
        }),
    }
}

pub(super) fn rejected(error: ErrorCode) -> FetchResponse {
    FetchResponse { error_code: error.code(), ..FetchResponse::default() }
}
