//! Client metrics (KIP-714): GetTelemetrySubscriptions (71) and PushTelemetry (72).

use klamm_net::Reply;
use klamm_protocol::messages::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use klamm_protocol::messages::get_telemetry_subscriptions_response::GetTelemetrySubscriptionsResponse;
use klamm_protocol::messages::push_telemetry_request::PushTelemetryRequest;
use klamm_protocol::messages::push_telemetry_response::PushTelemetryResponse;
use klamm_protocol::{DecodeError, ErrorCode, Str};

use crate::core::Core;
use crate::request::call::{Call, code};
use crate::request::session::Session;
use crate::telemetry::{CODECS, ClientFacts, Push, Telemetry};

/// These APIs are advertised only if there is a metrics listener to expose the results.
pub fn is_served(core: &Core) -> bool {
    core.config().metrics_listener.is_some()
}

/// Tells a client which metrics to push. It requests cumulative values, so that a lost push loses nothing.
pub fn subscriptions(
    core: &Core,
    telemetry: &Telemetry,
    session: &Session,
    call: &Call,
) -> Result<Reply, DecodeError> {
    let request: GetTelemetrySubscriptionsRequest = call.decode()?;
    if !is_served(core) {
        let error_code = code(ErrorCode::UnsupportedVersion);
        return Ok(call.reply(&GetTelemetrySubscriptionsResponse { error_code, ..Default::default() }));
    }
    let facts = facts(session, call);
    let granted =
        telemetry.subscribe(&core.image(), request.client_instance_id, &facts, core.clock.elapsed_ms());
    let mut response = GetTelemetrySubscriptionsResponse::default();
    match granted {
        Ok(granted) => {
            response.client_instance_id = granted.instance_id;
            response.subscription_id = granted.subscription_id;
            response.accepted_compression_types = CODECS.map(|codec| codec.id().cast_signed()).into();
            response.push_interval_ms = granted.requested.interval_ms;
            response.telemetry_max_bytes = core.config().telemetry_max_bytes;
            response.requested_metrics = granted.requested.metrics.into_iter().map(Str::from).collect();
        }
        Err(error) => response.error_code = code(error),
    }
    Ok(call.reply(&response))
}

pub fn push(
    core: &Core,
    telemetry: &Telemetry,
    session: &Session,
    call: &Call,
) -> Result<Reply, DecodeError> {
    let request: PushTelemetryRequest = call.decode()?;
    if !is_served(core) {
        let error_code = code(ErrorCode::UnsupportedVersion);
        return Ok(call.reply(&PushTelemetryResponse { error_code, ..Default::default() }));
    }
    let push = Push {
        instance_id: request.client_instance_id,
        subscription_id: request.subscription_id,
        is_last: request.terminating,
        codec: request.compression_type,
        metrics: &request.metrics,
    };
    let bytes_max = usize::try_from(core.config().telemetry_max_bytes).unwrap_or(usize::MAX);
    let facts = facts(session, call);
    let taken = telemetry.push(&core.image(), &push, &facts, bytes_max, core.clock.elapsed_ms());
    let error_code = taken.err().map_or(0, code);
    Ok(call.reply(&PushTelemetryResponse { error_code, ..PushTelemetryResponse::default() }))
}

/// The client properties that a subscription can match.
fn facts(session: &Session, call: &Call) -> ClientFacts {
    let software = session.software();
    let peer = &session.peer;
    ClientFacts {
        client_id: call.client_id().to_string(),
        software_name: software.map(|(name, _)| name.to_owned()),
        software_version: software.map(|(_, version)| version.to_owned()),
        address: peer.ip.map(|ip| ip.to_string()),
        port: peer.ip.and_then(|_| peer.address.rsplit_once(':')).map(|(_, port)| port.to_owned()),
    }
}
