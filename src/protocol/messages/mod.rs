//! Kafka's messages, one module each: [`produce_request::ProduceRequest`], [`topic_record::TopicRecord`]. The
//! structs are made by `build.rs` from the tables beside this file, one table a family.
//!
//! Names are Kafka's in Rust's spelling (`TimeoutMs` is `timeout_ms`; a keyword gets an underscore: `type_`).
//! `Default` gives Kafka's defaults: a nullable field is null only where Kafka says so, else empty. Construct
//! with `..Default::default()`. Flexible messages keep tagged fields that they do not know.

use super::codec::Message;
use super::schema::{Kind, Schema};

/// What the generated modules need.
mod prelude {
    pub(super) use std::ops::RangeInclusive;

    pub(super) use bytes::Bytes;
    pub(super) use klamm_types::Uuid;

    pub(super) use crate::apis::ApiKey;
    pub(super) use crate::codec::{Decoder, Encoder, Message, Records, Request, UnknownTags};
    pub(super) use crate::schema::{Field, Kind, Schema, Type};
    pub(super) use crate::text::Str;
}

/// What does something with the type of each message.
pub trait Visitor {
    /// Called once a message.
    fn message<M: Message>(&mut self);
}

/// The table of the message of this kind, type and family (its file's name, without `.txt`): a coordinator's record
/// types are numbered per topic, so they need the family.
#[must_use]
pub fn find(kind: Kind, type_key: i16, family: Option<&str>) -> Option<&'static Schema> {
    ALL.iter().copied().find(|schema| {
        schema.kind == kind
            && schema.type_key == type_key
            && family.is_none_or(|family| family == schema.family)
    })
}

#[allow(missing_docs, reason = "the tables say what a field is")]
#[allow(
    unused_imports,
    unused_variables,
    unused_qualifications,
    clippy::all,
    clippy::pedantic,
    reason = "generated"
)]
mod generated {
    use super::{Message, Schema, Visitor, prelude};

    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}

pub use generated::*;
