//! Authorization: ACLs and the authorizer that checks them.

pub mod acl;
mod authorizer;
mod hosts;
mod index;
#[cfg(test)]
mod tests;

pub use acl::{Acl, AclFilter, Operation, ResourceType};
pub use authorizer::{Authorizer, Requester, Rule};
pub use hosts::{InvalidRange, check_range};
pub use index::AclIndex;
