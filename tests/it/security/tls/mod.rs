//! Listeners with TLS, with rustls as the client.

mod authority;
mod chains;
mod commands;
mod dates;
mod listeners;
pub mod own;
mod renewed;
mod rotation;
