//! Kafka's wire protocol: the table of APIs ([`apis`]), the table of error codes ([`errors`]), the messages (generated
//! from `messages/*.txt` by the build script), a bounded codec, and framing.
//!
//! Every length is checked against the remaining bytes before anything is allocated, and the memory of decoded
//! collections is bounded by the frame size. Decoded strings and bytes share the frame's buffer. There are no sockets
//! or files here: records stored elsewhere are a gap in the encoded message ([`Records::Outside`],
//! [`EncodedPiece::Gap`]), which the caller fills.

mod api_error;
pub mod codec;
pub mod errors;
pub mod frame;
pub mod gap;
pub mod in_flight;
pub mod lazy_configs;
pub mod log_ends;
pub mod messages;
pub mod mirror;
pub mod phrases;
pub mod programs;
pub mod synced;
mod text;
pub mod tier;
pub mod uncounted;

pub use api_error::ApiError;
pub use codec::{
    AnyMessage, DecodeError, DecodeErrorKind, Decoder, EncodeError, EncodeErrorKind, EncodedPiece, Encoder,
    Message, Records, UnknownTags, decode_whole, encode_to_bytes, schema,
};
pub use errors::{ErrorCode, ErrorCodes};
pub use messages::apis::{self, Api, ApiKey, Request};
pub use text::Str;
