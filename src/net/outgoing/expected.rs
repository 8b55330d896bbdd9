//! Notices that an address leads to the wrong node, as a stale DNS name does once its address is reused.
//!
//! A peer that knows KIP-1242 compares the IDs in ApiVersions with its own. Any other shows it only by its errors. Stale
//! metadata causes the same errors, so they prove nothing, and only make the owner resolve the name and connect again.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;

/// A connection is replaced after so many responses with role errors, over at least this time.
const ROLE_ERRORS_MIN: u32 = 3;
const PATIENCE: Duration = Duration::from_secs(2);
/// The wrong node also sends responses without errors, such as an empty fetch while the partitions back off.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// The node that a connection is meant for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedNode {
    /// `None` if the peer is not to compare the IDs.
    pub cluster_id: Option<Arc<str>>,
    /// Negative if it is unknown.
    pub node_id: i32,
}

impl ExpectedNode {
    pub fn new(cluster_id: &str, node_id: i32) -> Self {
        Self { cluster_id: Some(cluster_id.into()), node_id }
    }
}

/// Another node than `expected` responds to this request with REBOOTSTRAP_REQUIRED, if it can tell.
pub fn api_versions_request(expected: Option<&ExpectedNode>) -> ApiVersionsRequest {
    let mut request = ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    if let Some(ExpectedNode { cluster_id: Some(cluster_id), node_id: node_id @ 0.. }) = expected {
        request.cluster_id = Some((&**cluster_id).into());
        request.node_id = *node_id;
    }
    request
}

/// The current series of responses with a [role error](klamm_protocol::ErrorCode::is_role_error).
#[derive(Debug, Default)]
pub(super) struct RoleErrors {
    count: u32,
    first_at: Duration,
    last_at: Duration,
}

impl RoleErrors {
    pub(super) fn record(&mut self, has_role_error: bool, now: Duration) {
        if has_role_error {
            if self.count == 0 {
                self.first_at = now;
            }
            self.count = self.count.saturating_add(1);
            self.last_at = now;
        } else if now > self.last_at + QUIET_TIME {
            self.count = 0;
        }
    }

    /// Whether they have lasted longer than the metadata takes to spread.
    pub(super) fn persist(&self) -> bool {
        self.count >= ROLE_ERRORS_MIN && self.last_at >= self.first_at + PATIENCE
    }
}
