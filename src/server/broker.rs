//! [`Broker`] holds every part of a broker. Only the dispatch table, handlers that span features, metrics and the code
//! that starts the broker use it; a feature holds the [`Core`] and its own state.

use std::sync::Arc;

use klamm_net::memory::Pools;
use klamm_replication::{SessionCache, Throttle};
use klamm_security::authorization::Authorizer;

use crate::access::authentication::Authenticator;
use crate::access::certificates::Certificates;
use crate::access::client_quotas::ClientQuotas;
use crate::core::Core;
use crate::groups::{GroupCoordinator, InternalTopics};
use crate::inter_broker::end_offsets::Leaders;
use crate::request::connection_counts::ConnectionCounts;
use crate::request::request_times::RequestTimes;
use crate::request::turns::Turns;
use crate::schema_check::SchemaCheck;
use crate::share::{ShareCoordinator, SharePartitionManager};
use crate::tasks::isr::IsrQueue;
use crate::tasks::mover::Mover;
use crate::telemetry::Telemetry;
use crate::transactions::TransactionCoordinator;
use crate::transactions::verifier::TransactionVerifier;

pub(crate) struct Broker {
    pub core: Arc<Core>,
    pub groups: Arc<GroupCoordinator>,
    pub streams_topics: Arc<InternalTopics>,
    pub transactions: Arc<TransactionCoordinator>,
    pub verifier: TransactionVerifier,
    pub share_states: Arc<ShareCoordinator>,
    pub shares: Arc<SharePartitionManager>,
    /// Incremental fetch sessions.
    pub sessions: SessionCache,
    /// Limits what is sent to throttled followers.
    pub leader_throttle: Throttle,
    pub isr: Arc<IsrQueue>,
    pub mover: Arc<Mover>,
    pub leaders: Arc<Leaders>,
    pub schemas: SchemaCheck,
    pub certificates: Arc<Certificates>,
    pub authenticator: Arc<Authenticator>,
    /// `None` if ACLs are not enforced.
    pub authorizer: Option<Arc<Authorizer>>,
    /// The memory of the connections.
    pub pools: Arc<Pools>,
    pub turns: Turns,
    pub quotas: Arc<ClientQuotas>,
    pub connection_counts: Arc<ConnectionCounts>,
    /// `None` without a metrics listener.
    pub request_times: Option<Arc<RequestTimes>>,
    pub telemetry: Telemetry,
}
