//! Raft requests between quorum nodes: Vote (52), BeginQuorumEpoch (53), EndQuorumEpoch (54), Fetch (1) of the metadata
//! log, FetchSnapshot (59), UpdateRaftVoter (82). A request from another cluster or for another topic is rejected and
//! logged.

use std::sync::Arc;

use klamm_controller::quorum::wire::{self, begin, end, fetch as fetched, snapshot, update, vote as voted};
use klamm_controller::quorum::{Request, Response};
use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use klamm_protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use klamm_protocol::messages::update_raft_voter_request::UpdateRaftVoterRequest;
use klamm_protocol::messages::vote_request::VoteRequest;
use klamm_protocol::{DecodeError, ErrorCode, Message};
use klamm_security::authorization::Operation;
use tracing::warn;

use super::ControllerService;
use crate::request::call::Call;
use crate::request::rejections::reject;
use crate::request::session::Session;

/// The first Fetch version with LastFetchedEpoch.
const FETCH_WITH_EPOCHS_FROM: i16 = 12;

/// Passes a valid request to the quorum, and rejects an invalid one.
fn respond<M: Message + 'static>(
    service: &Arc<ControllerService>,
    mut call: Call,
    decoded: Result<Request, ErrorCode>,
    rejected: fn(ErrorCode) -> M,
    response: fn(Response) -> Option<M>,
) -> Reply {
    call.forget_frame();
    match decoded {
        Err(code) => {
            let peer = &*call.peer.address;
            let api = call.key.name();
            warn!(peer, api, code = code.name(), "rejected a quorum request");
            call.reply(&rejected(code))
        }
        Ok(request) => {
            let controller = service.controller.clone();
            Reply::Later(Box::pin(async move {
                match controller
                    .quorum_request(request, Arc::clone(&call.peer.listener))
                    .await
                    .and_then(response)
                {
                    Some(response) => call.respond(&response),
                    None => {
                        RequestOutcome::Close { reason: "this node is not part of the quorum".to_owned() }
                    }
                }
            }))
        }
    }
}

/// Vote, versions 0 to 2. It requires CLUSTER_ACTION. A request with this cluster's id and no partitions gets
/// INVALID_REQUEST from any sender, so that a new node can confirm the cluster id that it derived from the voter list
/// before it is authorized.
pub(super) fn vote(
    service: &Arc<ControllerService>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: VoteRequest = call.decode()?;
    if let Err(denied) = call.authorization.cluster(Operation::ClusterAction) {
        let is_probe =
            request.topics.is_empty() && request.cluster_id.is_some_and(|id| *id == *service.cluster_id);
        return if is_probe {
            Ok(call.reply(&voted::rejected(ErrorCode::InvalidRequest)))
        } else {
            reject::<VoteRequest>(&call, &denied)
        };
    }
    let decoded = wire::check_cluster(request.cluster_id.as_ref(), &service.cluster_id)
        .and_then(|()| voted::from_request(&request).map(Request::Vote));
    Ok(respond(service, call, decoded, voted::rejected, |response| match response {
        Response::Vote { error, leadership, granted } => Some(voted::response(error, &leadership, granted)),
        _ => None,
    }))
}

/// BeginQuorumEpoch, versions 0 and 1.
pub(super) fn begin_epoch(
    service: &Arc<ControllerService>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: BeginQuorumEpochRequest = call.decode()?;
    let decoded = wire::check_cluster(request.cluster_id.as_ref(), &service.cluster_id)
        .and_then(|()| begin::from_request(&request).map(Request::BeginEpoch));
    Ok(respond(service, call, decoded, begin::rejected, |response| match response {
        Response::BeginEpoch { error, leadership } => Some(begin::response(error, &leadership)),
        _ => None,
    }))
}

/// EndQuorumEpoch, versions 0 and 1.
pub(super) fn end_epoch(
    service: &Arc<ControllerService>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: EndQuorumEpochRequest = call.decode()?;
    let decoded = wire::check_cluster(request.cluster_id.as_ref(), &service.cluster_id)
        .and_then(|()| end::from_request(&request).map(Request::EndEpoch));
    Ok(respond(service, call, decoded, end::rejected, |response| match response {
        Response::EndEpoch { error, leadership } => Some(end::response(error, &leadership)),
        _ => None,
    }))
}

/// Fetch of the metadata log, versions 12 and later.
pub(super) fn fetch(
    service: &Arc<ControllerService>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: FetchRequest = call.decode()?;
    let decoded = match call.version {
        FETCH_WITH_EPOCHS_FROM.. => wire::check_cluster(request.cluster_id.as_ref(), &service.cluster_id)
            .and_then(|()| fetched::from_request(&request, call.version).map(Request::Fetch)),
        _ => Err(ErrorCode::InvalidRequest),
    };
    Ok(respond(service, call, decoded, fetched::rejected, |response| match response {
        Response::Fetch(content) => Some(fetched::response(content)),
        _ => None,
    }))
}

/// FetchSnapshot, versions 0 and 1.
pub(super) fn fetch_snapshot(
    service: &Arc<ControllerService>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: FetchSnapshotRequest = call.decode()?;
    let decoded = wire::check_cluster(request.cluster_id.as_ref(), &service.cluster_id)
        .and_then(|()| snapshot::from_request(&request).map(Request::FetchSnapshot));
    Ok(respond(service, call, decoded, snapshot::rejected, |response| match response {
        Response::FetchSnapshot { error, leadership, snapshot: id, size, position, bytes } => {
            Some(snapshot::response(error, &leadership, id, size, position, bytes))
        }
        _ => None,
    }))
}

/// UpdateRaftVoter, version 0.
pub(super) fn update_voter(
    service: &Arc<ControllerService>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: UpdateRaftVoterRequest = call.decode()?;
    let decoded = wire::check_cluster(request.cluster_id.as_ref(), &service.cluster_id)
        .map(|()| Request::UpdateVoter(update::from_request(&request)));
    let rejected = |code| update::response(code, &Default::default());
    Ok(respond(service, call, decoded, rejected, |response| match response {
        Response::UpdateVoter { error, leadership } => Some(update::response(error, &leadership)),
        _ => None,
    }))
}
