//! Every message of the protocol, to be decoded and encoded by whoever has only its table.

use std::sync::LazyLock;

use bytes::Bytes;
use klamm_protocol::messages::{self, Visitor};
use klamm_protocol::schema::Schema;
use klamm_protocol::{DecodeError, Decoder, EncodeError, Message, decode_whole, encode_to_bytes};

/// In the order of the tables.
pub static ALL: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let mut entries = Entries(Vec::new());
    messages::visit(&mut entries);
    entries.0
});

pub struct Entry {
    pub schema: &'static Schema,
    /// Decodes the bytes, all of them, as this version, and encodes what came out.
    pub recode: fn(&Bytes, i16) -> Result<Bytes, RecodeError>,
}

#[derive(Debug)]
pub enum RecodeError {
    /// The bytes are no such message.
    Decode(DecodeError),
    /// What was decoded cannot be encoded: never, if `protocol` keeps its promise.
    Encode(EncodeError),
}

struct Entries(Vec<Entry>);

impl Visitor for Entries {
    fn message<M: Message>(&mut self) {
        self.0.push(Entry { schema: M::SCHEMA, recode: recode::<M> });
    }
}

fn recode<M: Message>(bytes: &Bytes, version: i16) -> Result<Bytes, RecodeError> {
    let message: M = decode_whole(&mut Decoder::new(bytes.clone()), version).map_err(RecodeError::Decode)?;
    encode_to_bytes(&message, version).map_err(RecodeError::Encode)
}
