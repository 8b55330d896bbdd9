//! What `klamm serve` creates on request so that a new node is usable at once: certificates, users and topics, and the
//! properties files with which clients connect.

pub(crate) mod certificates;
mod endpoints;
pub(crate) mod secret;
pub(crate) mod topics;
pub(crate) mod users;
