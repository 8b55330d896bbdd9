//! Sends transaction markers: directly to partitions that this broker leads, and with WriteTxnMarkers to other leaders.
//! Results go back to the coordinator, which decides what to retry. If a broker stops leading all partitions of a
//! request, the new leaders get the marker immediately.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use klamm_coordinator::transactions::{Marker, MarkerResponse, MarkerResult, Partition, Shard};
use klamm_metadata::Image;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use klamm_protocol::messages::write_txn_markers_response::WriteTxnMarkersResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::task;

use super::marker_writer::{self, Written};
use crate::coordinators::Slot;
use crate::groups::GroupCoordinator;
use crate::inter_broker::channel::{Batched, BrokerChannels};

pub struct MarkerSender {
    groups: Arc<GroupCoordinator>,
    others: BrokerChannels<WritableTxnMarker>,
}

impl MarkerSender {
    pub fn new(groups: Arc<GroupCoordinator>) -> Self {
        Self { groups, others: BrokerChannels::default() }
    }

    /// Sends the markers of `slot`, and reports the result for each partition to it.
    pub fn send(&self, slot: &Arc<Slot<Shard>>, markers: Vec<Marker>) {
        let image = slot.core.image();
        let mut known = Vec::new();
        for marker in markers {
            let mut by_leader: BTreeMap<i32, Vec<Partition>> = BTreeMap::new();
            for (topic, index) in &marker.partitions {
                let leader = image.partition(topic, *index).map_or(-1, |partition| partition.leader);
                by_leader.entry(leader).or_default().push((topic.clone(), *index));
            }
            for (leader, partitions) in by_leader {
                if leader == slot.core.id.0 {
                    known.extend(write_here(slot, &marker, &partitions));
                } else if image.broker(leader).is_some_and(|broker| !broker.fenced) {
                    task::spawn(send_there(Arc::clone(slot), marker.clone(), leader, partitions));
                } else {
                    known.push(all(&marker, partitions, MarkerResult::Retry));
                }
            }
        }
        if !known.is_empty() {
            slot.hear(known);
        }
    }
}

/// Writes a marker to local partitions. Returns `None` if the result is reported later, after replication.
fn write_here(slot: &Arc<Slot<Shard>>, marker: &Marker, partitions: &[Partition]) -> Option<MarkerResponse> {
    let mut written =
        marker_writer::write(&slot.core, &slot.services.markers.groups, &writable(marker, partitions));
    if super::is_synced(&marker.transactional_id, &slot.core.config()) {
        written.iter_mut().for_each(Written::require_flush);
    }
    if !marker_writer::is_waiting(&written) {
        return Some(marked(marker, written.into_iter().map(result_of)));
    }
    let slot = Arc::clone(slot);
    let marker = marker.clone();
    task::spawn(async move {
        marker_writer::until_committed(&slot.core, &mut written).await;
        let results = written.into_iter().map(result_of);
        slot.hear(vec![marked(&marker, results)]);
    });
    None
}

async fn send_there(slot: Arc<Slot<Shard>>, marker: Marker, leader: i32, partitions: Vec<Partition>) {
    let image = slot.core.image();
    let query = writable(&marker, &partitions);
    let pending = async {
        let broker = image.broker(leader).ok_or(ErrorCode::NotLeaderOrFollower)?;
        slot.services.markers.others.call(&slot.core, broker, query).await
    };
    let leads_none = |image: &Arc<Image>| {
        partitions.iter().all(|(topic, index)| {
            image.partition(topic, *index).is_none_or(|partition| partition.leader != leader)
        })
    };
    let mut changes = slot.core.controller.changes();
    let pending = tokio::select! {
        biased;
        () = slot.core.stopping() => return,
        Ok(_) = changes.wait_for(leads_none) => {
            // A duplicate marker is harmless.
            return slot.services.markers.send(&slot, vec![Marker { partitions, ..marker }]);
        }
        pending = pending => pending,
    };
    let marked = match pending {
        Ok(mut codes) => {
            // A partition that is missing from the response was not written.
            let code = |partition: Partition| {
                let code = codes.remove(&partition).unwrap_or(ErrorCode::NetworkException);
                (partition, code)
            };
            marked(&marker, partitions.into_iter().map(code))
        }
        Err(code) => all(&marker, partitions, MarkerResult::of(code)),
    };
    slot.hear(vec![marked]);
}

fn result_of(written: Written) -> (Partition, ErrorCode) {
    let code = written.code();
    ((written.topic, written.partition_index), code)
}

fn marked(marker: &Marker, codes: impl Iterator<Item = (Partition, ErrorCode)>) -> MarkerResponse {
    MarkerResponse {
        id: marker.id,
        transactional_id: marker.transactional_id.clone(),
        results: codes.map(|(partition, code)| (partition, MarkerResult::of(code))).collect(),
    }
}

fn all(marker: &Marker, partitions: Vec<Partition>, result: MarkerResult) -> MarkerResponse {
    MarkerResponse {
        id: marker.id,
        transactional_id: marker.transactional_id.clone(),
        results: partitions.into_iter().map(|partition| (partition, result)).collect(),
    }
}

/// The wire form of a marker. `partitions` must be grouped by topic.
fn writable(marker: &Marker, partitions: &[Partition]) -> WritableTxnMarker {
    let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
    for (name, index) in partitions {
        match topics.last_mut().filter(|topic| topic.name == *name) {
            Some(topic) => topic.partition_indexes.push(*index),
            None => topics.push(WritableTxnMarkerTopic {
                name: name.clone(),
                partition_indexes: vec![*index],
                ..WritableTxnMarkerTopic::default()
            }),
        }
    }
    WritableTxnMarker {
        producer_id: marker.producer_id.0,
        producer_epoch: marker.producer_epoch.0,
        transaction_result: marker.commits,
        topics,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: i8::try_from(marker.transaction_version).unwrap_or_default(),
        ..WritableTxnMarker::default()
    }
}

impl Batched for WritableTxnMarker {
    type Key = i64;
    type Response = HashMap<(Str, i32), ErrorCode>;
    type Request = WriteTxnMarkersRequest;
    const PURPOSE: &'static str = "transaction-markers";
    const VERSION_MIN: i16 = 1;

    /// A producer has one transaction at a time.
    fn key(&self) -> i64 {
        self.producer_id
    }

    fn request(markers: Vec<Self>) -> WriteTxnMarkersRequest {
        WriteTxnMarkersRequest { markers, ..WriteTxnMarkersRequest::default() }
    }

    fn split(response: WriteTxnMarkersResponse) -> Result<HashMap<i64, Self::Response>, ErrorCode> {
        let markers = response.markers.into_iter().map(|marker| {
            let partitions = marker.topics.into_iter().flat_map(|topic| {
                let name = topic.name;
                topic.partitions.into_iter().map(move |partition| {
                    ((name.clone(), partition.partition_index), ErrorCode::from_wire(partition.error_code))
                })
            });
            (marker.producer_id, partitions.collect())
        });
        Ok(markers.collect())
    }
}
