//! HTTP/1.1 on hyper: the client for identity providers, schema registries and buckets, and the server behind the metrics pages
//! and the schema registry.

mod answers;
mod body;
mod budget;
mod client;
mod connection;
pub mod pages;
mod pool;
mod proxies;
mod response_body;
pub mod server;
mod url;

pub use answers::{Answer, Class, Responder};
pub use client::{HttpRequest, HttpResponse};
pub use connection::HttpError;
pub use pool::HttpPool;
pub use url::Url;
