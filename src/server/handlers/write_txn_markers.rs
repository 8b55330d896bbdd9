//! WriteTxnMarkers (27), versions 1 and 2: a transaction coordinator commits or aborts a transaction in partitions that
//! this broker leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_net::Reply;
use klamm_protocol::messages::write_txn_markers_request::{WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use klamm_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::Operation;

use crate::core::Core;
use crate::groups::GroupCoordinator;
use crate::request::call::Call;
use crate::transactions::marker_writer::{self, Written};

/// Appends the markers, and responds once they are replicated.
pub fn write(core: &Arc<Core>, groups: &GroupCoordinator, mut call: Call) -> Result<Reply, DecodeError> {
    let request: WriteTxnMarkersRequest = call.decode()?;
    // ALTER or CLUSTER_ACTION on the cluster: administrators abort hanging transactions with this API.
    if !call.authorization.allows_on_cluster(Operation::Alter)
        && let Err(denied) = call.authorization.as_broker()
    {
        return Ok(call.reply(&rejected(&request, denied.into())));
    }
    let mut written: Vec<Written> =
        request.markers.iter().flat_map(|marker| marker_writer::write(core, groups, marker)).collect();
    drop(request);
    call.forget_frame();
    if !marker_writer::is_waiting(&written) {
        return Ok(call.reply(&respond(written)));
    }
    let core = Arc::clone(core);
    Ok(Reply::Later(Box::pin(async move {
        marker_writer::until_committed(&core, &mut written).await;
        call.respond(&respond(written))
    })))
}

fn rejected(request: &WriteTxnMarkersRequest, error: ErrorCode) -> WriteTxnMarkersResponse {
    let partition = |&partition_index: &i32| WritableTxnMarkerPartitionResult {
        partition_index,
        error_code: error.code(),
        ..WritableTxnMarkerPartitionResult::default()
    };
    let topic = |topic: &WritableTxnMarkerTopic| WritableTxnMarkerTopicResult {
        name: topic.name.clone(),
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        ..WritableTxnMarkerTopicResult::default()
    };
    let markers = request.markers.iter().map(|marker| WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: marker.topics.iter().map(topic).collect(),
        ..WritableTxnMarkerResult::default()
    });
    WriteTxnMarkersResponse { markers: markers.collect(), ..WriteTxnMarkersResponse::default() }
}

/// One result per producer, because the coordinator looks results up by producer id.
fn respond(written: Vec<Written>) -> WriteTxnMarkersResponse {
    let mut producers: BTreeMap<i64, BTreeMap<Str, Vec<WritableTxnMarkerPartitionResult>>> = BTreeMap::new();
    for written in written {
        let error_code = written.code().code();
        let topics = producers.entry(written.producer_id).or_default();
        topics.entry(written.topic).or_default().push(WritableTxnMarkerPartitionResult {
            partition_index: written.partition_index,
            error_code,
            ..WritableTxnMarkerPartitionResult::default()
        });
    }
    let topic = |(name, partitions)| WritableTxnMarkerTopicResult {
        name,
        partitions,
        ..WritableTxnMarkerTopicResult::default()
    };
    let markers = producers.into_iter().map(|(producer_id, topics)| WritableTxnMarkerResult {
        producer_id,
        topics: topics.into_iter().map(topic).collect(),
        ..WritableTxnMarkerResult::default()
    });
    WriteTxnMarkersResponse { markers: markers.collect(), ..WriteTxnMarkersResponse::default() }
}
