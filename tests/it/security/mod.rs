//! TLS, authentication and authorization.

mod access_matrix;
pub mod acl_commands;
pub mod authentication;
mod authorization;
mod missing_flags;
mod tls;
