//! HTTP/1.1 on hyper: a client for identity providers and schema registries, and the server behind the metrics pages and the
//! schema registry.

mod body;
mod client;
pub mod pages;
pub mod server;
mod url;

pub use client::{HttpError, HttpRequest, HttpResponse};
pub use url::Url;
