//! The administrative commands: topics, configurations, groups, transactions, ACLs, users, schemas, reassignments and the cluster.

pub mod acls;
pub mod check;
pub mod cluster;
pub mod configs;
mod disks;
mod due_records;
pub mod groups;
pub mod log_dirs;
pub mod offsets;
pub mod quotas;
pub mod reassign;
pub mod schemas;
pub mod topics;
pub mod transactions;
pub mod users;
