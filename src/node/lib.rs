//! A node from start to stop: it opens the log directories, runs the controller and the broker, and shuts them down in order.

pub mod registry;

pub use klamm_server::{
    AskedTopic, AskedTopicError, AskedUser, AuditFile, AuditLog, AuditTarget, ClientCertificate, ClientFiles,
    ClientFilesError, ClientLogin, ClientTls, KnowSchemas, NamedSchema, NodeOptions, OwnTls, OwnTlsError,
    OwnUsers, OwnUsersError, Reached, Ready, RunningNode, StartError, StopError, Work,
};
