//! Messages and batches against other implementations, and requests over sockets.
//!
//! Messages are compared with Kafka's vectors and a second codec. Malformed ones are decoded under a counting allocator.

mod admin;
mod batches;
mod bounds;
mod connections;
mod fetch_sessions;
mod fetches;
mod golden;
mod hostile_messages;
mod limits;
mod message_tables;
mod older_clients;
mod oracle;
mod phrases;
mod produces;
mod quotas;
