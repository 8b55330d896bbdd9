//! Backups, restores and mirrors.

mod backup;
mod buckets;
mod mirror;
mod mirror_topics;
mod restore;
mod verify_against;
mod whole;
