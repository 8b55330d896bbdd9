//! Backups, restores and mirrors.

mod backup;
mod buckets;
mod going_back;
mod keep;
mod mirror;
mod mirror_topics;
mod positions;
mod restore;
mod verify_against;
mod verify_records;
mod whole;
