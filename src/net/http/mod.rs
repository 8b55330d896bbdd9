//! HTTP/1.1 on hyper: clients for identity providers, schema registries and buckets, and the server behind the metrics pages
//! and the schema registry.

mod answers;
mod body;
mod budget;
mod client;
pub mod pages;
mod pool;
mod proxies;
mod response_body;
pub mod server;
mod url;

pub use answers::{Answer, Class, Responder};
pub use client::{HttpError, HttpRequest, HttpResponse};
pub use pool::HttpPool;
pub(crate) use url::{FORM_ESCAPED, form_encoded_with};
pub use url::{Url, form_encoded};
