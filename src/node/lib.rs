//! A node from start to stop: it opens the log directories, runs the controller and the broker, and shuts them down in order.
//!
//! | module | contents |
//! |---|---|
//! | [`embedded`] | the broker behind `-d DIR`, which commands share through a socket in the directory |
//! | [`registry`] | the schema registry as a supervised child process |
//! | [`bootstrap`] | what `serve --tls`, `--user` and `--topic` create, and the properties files for clients |
//! | [`start`] | the checks and steps of a start |
//! | [`running`] | a running node and its shutdown |
//! | [`controller_only`] | a node with `process.roles=controller` |
//! | [`lifecycle`] | a broker's registration, heartbeats and controlled shutdown in a cluster |

mod bootstrap;
mod controller_only;
pub mod embedded;
mod error;
mod lifecycle;
pub mod registry;
mod running;
mod shutdown;
mod start;

pub use bootstrap::certificates::{BootstrapCertificates, BootstrapCertificatesError};
pub use bootstrap::secret::{PasswordSecrets, SecretError};
pub use bootstrap::topics::{BootstrapTopic, BootstrapTopicError};
pub use bootstrap::users::{BootstrapUser, BootstrapUserError, BootstrapUsers};
pub use error::{StartError, StopError};
pub use klamm_controller::supported_features;
pub use klamm_server::{AuditFile, AuditLog, AuditTarget, NamedSchema, Opening, SchemaValidator};
pub use running::{Ready, RunningNode};
pub use start::{ListenerSource, NodeOptions, SecurityFlag, SecurityFlags, StartReview, WeakerStart};
