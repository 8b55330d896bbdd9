//! BrokerHeartbeat (63), versions 0 to 2, on the controller listener.

use klamm_controller::Controller;
use klamm_net::Reply;
use klamm_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use klamm_protocol::{DecodeError, ErrorCode};
use tracing::info;

use crate::crash_detector::CrashDetector;
use crate::request::call::Call;
use crate::request::session::Session;

pub(super) fn broker_heartbeat(
    controller: &Controller,
    session: &mut Session,
    mut call: Call,
) -> Result<Reply, DecodeError> {
    let request: BrokerHeartbeatRequest = call.decode()?;
    call.forget_frame();
    let broker = request.broker_id;
    CrashDetector::track(&mut session.crash_detector, controller, broker, request.broker_epoch);
    let controller = controller.clone();
    Ok(Reply::Later(Box::pin(async move {
        let response = controller.heartbeat(request).await;
        if response.should_shut_down && response.error_code == ErrorCode::None.code() {
            info!(broker, "controlled shutdown complete: other brokers now lead its partitions");
        }
        call.respond(&response)
    })))
}
