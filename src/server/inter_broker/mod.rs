//! Requests that this broker sends to other brokers. Replica fetchers have their own connections.

pub(crate) mod channel;
pub(crate) mod end_offsets;
pub(crate) mod internal_producer;
