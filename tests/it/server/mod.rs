//! `klamm serve`: its configuration, its metrics, and how it starts and ends.

mod config_describe;
mod config_table;
mod connection_limits;
mod crashes;
mod effects;
mod internal_topics;
mod kill;
mod local_settings;
pub mod metrics;
mod service;
mod settings_in_force;
mod topics_at_start;
