//! ShareFetch (78), versions 1 and 2: applies acknowledgements, then acquires records for the member.
//!
//! It waits up to `max_wait_ms`, without polling, for records that are new, released or due. Each request starts at
//! another of the session's partitions, so that a busy one does not starve the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_coordinator::share::{Acknowledgement, AcquireRequest, Acquired};
use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::messages::share_fetch_request::ShareFetchRequest;
use klamm_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use klamm_protocol::{ApiError, DecodeError, ErrorCode, Records};
use klamm_replication::Waiter;
use klamm_storage::Region;
use klamm_types::duration_of_ms;

use super::{Outcomes, PartitionAcknowledgements, code_and_message, find, hint, identify, invalid, settle};
use crate::access::client_quotas::Charge;
use crate::handlers::leader_hints::LeaderHints;
use crate::request::call::Call;
use crate::request::session::Session;
use crate::share::{
    CLOSING_EPOCH, OPENING_EPOCH, PartitionId, ResponseSpace, SessionRequest, SharePartitionManager,
    ShareSlot,
};

/// The acquire mode in which a member takes no more than `max_records` (KIP-1206).
const RECORD_LIMIT: i8 = 1;

pub fn fetch(
    shares: &Arc<SharePartitionManager>,
    session: &mut Session,
    mut call: Call,
) -> Result<Reply, DecodeError> {
    let request: ShareFetchRequest = call.decode()?;
    call.forget_frame();
    let shares = Arc::clone(shares);
    let deadline = shares.core.clock.elapsed() + duration_of_ms(request.max_wait_ms);
    let acknowledgements = acknowledgements_of(&request);
    let mut fetch = match Fetch::begin(&shares, session, &call, &request, !acknowledgements.is_empty()) {
        Ok(fetch) => fetch,
        Err(failure) => return Ok(Reply::Later(Box::pin(reject(shares, call, failure, deadline)))),
    };
    let settled = settle(&shares, &call, &fetch.turn, request.share_session_epoch, acknowledgements);
    Ok(Reply::Later(Box::pin(async move {
        let acknowledged = settled.await;
        fetch.wait_for_records(&shares, deadline).await;
        fetch.respond(&shares, &call, acknowledged)
    })))
}

async fn reject(
    shares: Arc<SharePartitionManager>,
    call: Call,
    failure: ApiError,
    deadline: Duration,
) -> RequestOutcome {
    if failure.code == ErrorCode::ShareSessionLimitReached {
        // Clients retry immediately, so delay the response.
        tokio::select! {
            () = shares.core.clock.wait_until(deadline) => {}
            () = shares.core.stopping() => {}
        }
    }
    let (error_code, error_message) = code_and_message(Some(failure));
    call.respond(&ShareFetchResponse { error_code, error_message, ..Default::default() })
}

fn acknowledgements_of(request: &ShareFetchRequest) -> Vec<PartitionAcknowledgements> {
    let mut acknowledgements = Vec::new();
    for topic in &request.topics {
        for partition in topic.partitions.iter().filter(|it| !it.acknowledgement_batches.is_empty()) {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            acknowledgements.push((
                (topic.topic_id, partition.partition_index),
                Acknowledgement::parse(batches, request.is_renew_ack),
            ));
        }
    }
    acknowledgements
}

/// One request whose partitions have been looked up.
struct Fetch {
    turn: SessionRequest,
    /// The share partitions that may have records, in the order to try them.
    slots: Vec<(PartitionId, Arc<ShareSlot>)>,
    /// The partitions to include in the response.
    parts: BTreeMap<PartitionId, Part>,
    room: ResponseSpace,
    min_bytes: usize,
    records_max: i64,
    batch_size: i64,
    is_strict: bool,
}

#[derive(Default)]
struct Part {
    acquired: Vec<Acquired>,
    batches: Option<Region>,
    failure: Option<ApiError>,
    acknowledge_failure: Option<ApiError>,
}

impl Fetch {
    fn begin(
        shares: &Arc<SharePartitionManager>,
        session: &mut Session,
        call: &Call,
        request: &ShareFetchRequest,
        acknowledges: bool,
    ) -> Result<Self, ApiError> {
        let (group, member) =
            identify(shares, call, request.group_id.as_deref(), request.member_id.as_deref())?;
        let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
        if request.is_renew_ack && limits != [0; 4] {
            return Err(invalid(
                "a renew acknowledgement cannot fetch: MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0",
            ));
        }
        let epoch = request.share_session_epoch;
        if epoch == OPENING_EPOCH {
            if acknowledges {
                return Err(invalid("the request that opens a share session cannot carry acknowledgements"));
            }
            shares.open(group, member, &mut session.shares)?;
        }
        let quota_bytes = call.charge.as_ref().map_or(usize::MAX, Charge::fetch_bytes_max);
        let bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let bytes = bytes.min(shares.core.config().fetch_max_bytes as usize).min(quota_bytes);
        let mut fetch = Self {
            turn: shares.turn(group, member, epoch)?,
            slots: Vec::new(),
            parts: BTreeMap::new(),
            room: ResponseSpace { bytes, is_empty: true },
            min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(bytes),
            // Unlike a small limit, which the first batch may exceed, a limit of 0 acquires nothing.
            records_max: if request.max_bytes == 0 { 0 } else { request.max_records.into() },
            batch_size: request.batch_size.into(),
            is_strict: request.share_acquire_mode == RECORD_LIMIT,
        };
        if epoch != CLOSING_EPOCH {
            fetch.find_partitions(shares, call, request)?;
        }
        Ok(fetch)
    }

    fn find_partitions(
        &mut self,
        shares: &Arc<SharePartitionManager>,
        call: &Call,
        request: &ShareFetchRequest,
    ) -> Result<(), ApiError> {
        let mut added = Vec::new();
        let mut forgotten = Vec::new();
        for topic in &request.topics {
            added
                .extend(topic.partitions.iter().map(|partition| (topic.topic_id, partition.partition_index)));
        }
        for topic in &request.forgotten_topics_data {
            forgotten.extend(topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        }
        let Some(all) = shares.update(&self.turn, &added, &forgotten)? else {
            // Respond at once. The errors make the member refresh its metadata.
            let errors = added.into_iter().map(|id| (id, find(shares, call, &self.turn, id).err()));
            self.parts.extend(errors.map(|(id, failure)| (id, Part { failure, ..Part::default() })));
            return Ok(());
        };
        if request.is_renew_ack {
            return Ok(());
        }
        // As in Kafka, the response to a request for no records has only the partitions with an error.
        let named = added.into_iter().filter(|id| self.records_max != 0 && all.binary_search(id).is_ok());
        self.parts.extend(named.map(|id| (id, Part::default())));
        for id in all {
            match find(shares, call, &self.turn, id) {
                Ok(slot) => self.slots.push((id, slot)),
                Err(failure) => self.parts.entry(id).or_default().failure = Some(failure),
            }
        }
        // Rotate by the fetch count, not the epoch: a member that sends separate ShareAcknowledge requests fetches at
        // every second epoch.
        let first = self.turn.fetches.checked_rem(self.slots.len()).unwrap_or(0);
        self.slots.rotate_left(first);
        Ok(())
    }

    async fn wait_for_records(&mut self, shares: &SharePartitionManager, deadline: Duration) {
        let mut waiter = None;
        while !self.slots.is_empty() && self.records_max > 0 {
            let now = shares.core.clock.elapsed();
            let is_last = now >= deadline;
            let again_after = if is_last || self.has_min_bytes() { self.acquire() } else { None };
            if is_last || !self.room.is_empty || self.slots.is_empty() {
                return;
            }
            if again_after == Some(Duration::ZERO) {
                tokio::task::yield_now().await;
                continue;
            }
            let Some(registered) = waiter.take() else {
                // Register first and then try again, so that no change is missed in between.
                let waiter = waiter.insert(Waiter::new(1));
                self.slots.iter().for_each(|(_, slot)| slot.wait_for_records(waiter));
                continue;
            };
            let until = again_after.map_or(deadline, |after| deadline.min(now.saturating_add(after)));
            tokio::select! {
                biased;
                () = self.turn.over() => return,
                () = registered => {}
                () = shares.core.clock.wait_until(until) => {}
                () = shares.core.stopping() => return,
            }
        }
    }

    fn has_min_bytes(&self) -> bool {
        let ahead = self.slots.iter().map(|(_, slot)| slot.bytes_ahead(&self.turn, self.min_bytes));
        self.min_bytes <= 1 || ahead.fold(0, usize::saturating_add) >= self.min_bytes
    }

    /// Tries each share partition once. Returns the time after which one may have more records without being woken.
    fn acquire(&mut self) -> Option<Duration> {
        let member = &self.turn.member;
        let batch_size = self.batch_size;
        let is_strict = self.is_strict;
        let mut again_after_ms = None;
        self.slots.retain(|(id, slot)| {
            if self.records_max <= 0 {
                return true;
            }
            let requested = AcquireRequest { member, records_max: self.records_max, batch_size, is_strict };
            match slot.acquire(&self.turn, requested, self.room) {
                Ok((acquisition, _)) if acquisition.records.is_empty() => {
                    again_after_ms = again_after_ms.into_iter().chain(acquisition.again_after_ms).min();
                }
                Ok((acquisition, batches)) => {
                    self.records_max -= acquisition.records.iter().map(Acquired::count).sum::<i64>();
                    self.room = self.room.after(&batches);
                    let part = self.parts.entry(*id).or_default();
                    part.acquired = acquisition.records;
                    part.batches = Some(batches);
                }
                Err(failure) => {
                    self.parts.entry(*id).or_default().failure = Some(failure);
                    return false;
                }
            }
            true
        });
        again_after_ms.map(|after_ms| Duration::from_millis(after_ms.unsigned_abs()))
    }

    fn respond(
        mut self,
        shares: &SharePartitionManager,
        call: &Call,
        acknowledged: Outcomes,
    ) -> RequestOutcome {
        for (id, outcome) in acknowledged {
            self.parts.entry(id).or_default().acknowledge_failure = outcome.err();
        }
        let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
        let mut regions = Vec::new();
        let mut hints = LeaderHints::default();
        for (id @ (topic_id, index), part) in self.parts {
            let mut data = part.into_data(index, &mut regions);
            let hint = hint(shares, &mut hints, id, &[data.error_code, data.acknowledge_error_code]);
            data.current_leader =
                LeaderIdAndEpoch { leader_id: hint.leader, leader_epoch: hint.epoch, ..Default::default() };
            match responses.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(data),
                _ => responses.push(ShareFetchableTopicResponse {
                    topic_id,
                    partitions: vec![data],
                    ..Default::default()
                }),
            }
        }
        let node_endpoints = hints.endpoints(&shares.core, call, |node_id, endpoint, rack| {
            let host = endpoint.host.as_str().into();
            let port = endpoint.port.into();
            NodeEndpoint { node_id, host, port, rack, ..Default::default() }
        });
        let acquisition_lock_timeout_ms = self.turn.settings.lock_duration_ms;
        let response = ShareFetchResponse {
            acquisition_lock_timeout_ms,
            responses,
            node_endpoints,
            ..Default::default()
        };
        call.response_in_version(call.version, &response, regions)
    }
}

impl Part {
    fn into_data(self, partition_index: i32, regions: &mut Vec<Region>) -> PartitionData {
        let mut data = PartitionData { partition_index, ..Default::default() };
        (data.error_code, data.error_message) = code_and_message(self.failure);
        (data.acknowledge_error_code, data.acknowledge_error_message) =
            code_and_message(self.acknowledge_failure);
        data.acquired_records.extend(self.acquired.iter().map(|records| AcquiredRecords {
            first_offset: records.first,
            last_offset: records.last,
            delivery_count: records.delivery_count,
            ..Default::default()
        }));
        let records = self.batches.as_ref().map(|batches| Records::Outside { len: batches.len() });
        data.records = records.unwrap_or(Records::Inline(Bytes::new())).into();
        regions.extend(self.batches);
        data
    }
}
