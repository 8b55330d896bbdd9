//! What `produce` and the shipper share. A [`source`] reads bytes, a [`parser`] finds the records in them, and a [`sender`] sends
//! those within a [`session`].

pub(crate) mod decompress;
pub(crate) mod encoding;
pub(crate) mod error;
pub(crate) mod interrupt;
pub(crate) mod line_time;
pub(crate) mod parser;
pub(crate) mod rotation;
pub(crate) mod sender;
pub(crate) mod session;
pub(crate) mod signatures;
pub(crate) mod source;
pub(crate) mod waker;
