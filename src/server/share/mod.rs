//! Share groups at work in a broker.

pub mod persister;
