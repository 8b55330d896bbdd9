//! What `klamm serve` creates on request so that a new node is usable at once: certificates, users and topics, and the
//! properties files with which clients connect.

pub(crate) mod certificates;
pub(crate) mod client_files;
mod files;
pub(crate) mod secret;
pub(crate) mod topics;
pub(crate) mod users;
