//! The broker: owns the parts, serves requests, starts and stops in order.
//!
//! A request goes from `net` through one table ([`dispatch`]) to one handler, which answers at once or with a
//! future. Handlers decide little: what layers below call an error becomes a Kafka code in [`error_map`], what
//! the cluster has to agree on is asked of the controller.
//!
//! - [`handlers`]: one file a family of requests
//! - [`coordinators`]: the state machines of groups at work, each with its log
//! - [`login`]: who a connection is, where its listener asks for that
//! - [`tasks`]: what a broker does by itself
//! - [`quorum`]: the controller's listener
//! - beside this file: a request on its way, and a node from its start to its end

mod acknowledgement;
mod api_table;
mod audit_log;
mod call;
mod certificates;
mod client_files;
mod client_quotas;
mod connection_limits;
mod coordinators;
mod dispatch;
mod end_markers;
mod ends;
mod error_map;
mod handlers;
mod intake;
mod lifecycle;
mod lifeline;
mod local_commands;
mod login;
mod lone_controller;
mod metrics;
mod node;
mod own_producer;
mod own_tls;
mod own_topics;
mod own_users;
mod producer_ids;
mod quorum;
mod refusals;
mod running_node;
mod said_once;
mod schema_check;
mod session;
mod share;
mod share_offsets;
mod start;
mod tasks;
mod telemetry;

pub use audit_log::{AuditFile, AuditLog, AuditTarget};
pub use client_files::{ClientCertificate, ClientFiles, ClientFilesError, ClientLogin, ClientTls, Reached};
pub use local_commands::Work;
pub use own_tls::{OwnTls, OwnTlsError};
pub use own_topics::{AskedTopic, AskedTopicError};
pub use own_users::{AskedUser, OwnUsers, OwnUsersError};
pub use running_node::{Ready, RunningNode, StopError};
pub use schema_check::{KnowSchemas, NamedSchema};
pub use start::{NodeOptions, StartError};
pub use tasks::transaction_verifier::{Answering, VerifyTransactions};
