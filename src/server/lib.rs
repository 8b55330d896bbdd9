//! The broker, and the listener of a controller. The `klamm-node` crate starts and stops them.
//!
//! A request comes from `klamm_net` and goes through the table in [`dispatch`] to the handler that is named after its API.
//! Each module below uses only those listed after it.
//!
//! | module | contents |
//! |---|---|
//! | [`running_broker`] | assembling, starting and stopping a broker; applying new metadata |
//! | [`dispatch`], [`quorum`], [`api_table`] | the APIs of a broker listener and of a controller listener |
//! | [`handlers`], [`metrics`] | one file per API or family of APIs; the Prometheus and health endpoints |
//! | [`broker`] | the struct that holds all parts |
//! | [`request`] | sessions, SASL exchanges, decoding of requests and encoding of responses |
//! | [`transactions`], [`groups`], [`share`] | the three coordinators, transaction markers, share partitions |
//! | [`coordinators`] | the runtime that they share |
//! | [`access`] | authentication, certificates, quotas, connection limits, audit log |
//! | [`tasks`] | retention, compaction, flushing, ISR changes, moves between log directories, tiering |
//! | [`telemetry`], [`schema_check`], [`crash_detector`] | client metrics; schema validation; detection of crashed brokers |
//! | [`inter_broker`] | requests to other brokers |
//! | [`core`](mod@core) | the state that every feature needs |

mod access;
mod api_table;
mod broker;
mod coordinators;
mod core;
pub mod crash_detector;
mod dispatch;
mod groups;
mod handlers;
mod inter_broker;
mod metrics;
mod quorum;
mod request;
mod running_broker;
mod schema_check;
mod share;
mod stored_state;
mod tasks;
mod telemetry;
mod transactions;

pub use klamm_replication::Opening;

pub use self::access::audit_log::{AuditFile, AuditLog, AuditTarget};
pub use self::access::authentication::{Authenticator, SaslConfig, SaslConfigError};
pub use self::access::certificates::{Certificates, ListenerTlsError, OutgoingOptions};
pub use self::access::connection_limits;
pub use self::core::Core;
pub use self::inter_broker::channel::inter_broker_address;
pub use self::metrics::{MetricsListener, MetricsSource, metric_definitions};
pub use self::quorum::ControllerService;
pub use self::quorum::listener::{ControllerListener, ControllerRuntime};
pub use self::request::call::Call;
pub use self::running_broker::{AbsentDirectory, BrokerError, BrokerOptions, RunningBroker, Stopped, Work};
pub use self::schema_check::{NamedSchema, SchemaValidator};
pub use self::tasks::housekeeping::Expiry;
pub use self::tasks::{leaderless, observer};
pub use self::transactions::verifier::{PendingVerification, VerifyTransactions};
