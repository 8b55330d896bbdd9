//! Messages and batches against other implementations, and requests over sockets.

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
