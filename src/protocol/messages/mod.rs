//! Kafka's messages, one module each: [`produce_request::ProduceRequest`], [`topic_record::TopicRecord`]. The build
//! script generates them from the tables in this directory, one table per family.
//!
//! Names are Kafka's in Rust's spelling (`TimeoutMs` is `timeout_ms`; a keyword gets an underscore: `type_`). `Default`
//! gives Kafka's defaults, so a nullable field is empty unless Kafka specifies null. Construct messages with
//! `..Default::default()`. Flexible messages preserve unknown tagged fields.

pub mod apis;

use super::codec::Message;
use super::codec::schema::{Kind, Schema};

/// What the generated modules need.
mod prelude {
    pub(super) use std::ops::RangeInclusive;

    pub(super) use bytes::Bytes;
    pub(super) use klamm_types::Uuid;

    pub(super) use super::apis::{ApiKey, Request};
    pub(super) use crate::codec::schema::{Field, Kind, Schema, Type};
    pub(super) use crate::codec::{Decoder, Encoder, Message, Records, UnknownTags};
    pub(super) use crate::text::Str;
}

/// Visits the type of each message.
pub trait Visitor {
    fn message<M: Message>(&mut self);
}

/// Looks up a message's schema. Coordinator record types are numbered per topic, so they also need the family: the
/// table's file name without `.txt`.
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
