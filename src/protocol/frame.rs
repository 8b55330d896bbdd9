//! Request and response frames: a 4-byte size, a header and a message.
//!
//! A request header has version 1, or 2 (with tagged fields) if the request is flexible; its client id is never
//! compact. A response header has version 0, or 1 if the response is flexible, except that ApiVersions always uses 0.

use bytes::Bytes;
use thiserror::Error;

use super::codec::{
    AnyMessage, DecodeError, Decoder, EncodeError, EncodeErrorKind, EncodedPiece, Encoder, Message,
    UnknownTags,
};
use super::messages::apis::{self, ApiKey, Request};
use super::messages::request_header::RequestHeader as WireRequestHeader;
use super::messages::response_header::ResponseHeader as WireResponseHeader;
use super::text::Str;

pub const SIZE_PREFIX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum InvalidFrameSize {
    #[error("invalid frame size: {0} bytes")]
    Negative(i32),
    #[error("a frame of {0} bytes is too short for a header")]
    TooShort(usize),
    /// The start of a TLS handshake on a plaintext listener.
    #[error("a TLS handshake on a plain listener")]
    TlsHello,
    #[error("a frame of {size} bytes; {max} are allowed")]
    TooLarge { size: usize, max: usize },
}

/// Validates the size prefix of a frame. After an error, the connection must be closed.
pub fn frame_size(prefix: [u8; SIZE_PREFIX], max: usize) -> Result<usize, InvalidFrameSize> {
    let claimed = i32::from_be_bytes(prefix);
    let size = usize::try_from(claimed).map_err(|_| InvalidFrameSize::Negative(claimed))?;
    if size > max {
        // 0x16: handshake; 0x03: every version of TLS.
        let is_tls = prefix[0] == 0x16 && prefix[1] == 0x03;
        return Err(if is_tls {
            InvalidFrameSize::TlsHello
        } else {
            InvalidFrameSize::TooLarge { size, max }
        });
    }
    // The shortest response is just a correlation id. Requests need more, which decoding checks.
    if size < 4 {
        return Err(InvalidFrameSize::TooShort(size));
    }
    Ok(size)
}

#[derive(Clone, Debug, PartialEq, Default)]
pub struct RequestHeader {
    /// May be an unknown key.
    pub api_key: i16,
    pub api_version: i16,
    /// Echoed in the response.
    pub correlation_id: i32,
    pub client_id: Option<Str>,
    pub unknown_tags: UnknownTags,
}

impl RequestHeader {
    /// Reads the header, and leaves the request in the decoder.
    ///
    /// The header version depends on the API and its version. ApiVersions must be handled in any version, so for an
    /// unknown version or API only the fields common to all header versions are read.
    pub fn decode(decoder: &mut Decoder) -> Result<Self, DecodeError> {
        let api_key = decoder.int16();
        let api_version = decoder.int16();
        let header_version = match apis::find(api_key) {
            Some(api) if api_version <= api.highest_unstable => api.request_header_version(api_version),
            _ => 1,
        };
        let correlation_id = decoder.int32();
        let client_id = decoder.string_opt(false, true, "clientId");
        let unknown_tags = decoder.unknown_tags(header_version >= 2);
        match decoder.take_error() {
            None => Ok(Self { api_key, api_version, correlation_id, client_id, unknown_tags }),
            Some((position, kind)) => {
                Err(DecodeError { message: WireRequestHeader::NAME, version: header_version, position, kind })
            }
        }
    }

    fn write(&self, encoder: &mut Encoder, header_version: i16) {
        let wire = WireRequestHeader {
            request_api_key: self.api_key,
            request_api_version: self.api_version,
            correlation_id: self.correlation_id,
            client_id: self.client_id.clone(),
            unknown_tags: self.unknown_tags.clone(),
        };
        wire.write(encoder, header_version);
    }
}

#[derive(Clone, Debug, PartialEq, Default)]
pub struct ResponseHeader {
    pub correlation_id: i32,
    pub unknown_tags: UnknownTags,
}

impl ResponseHeader {
    /// Reads the header for a request of this API and version, and leaves the response in the decoder.
    pub fn decode(decoder: &mut Decoder, key: ApiKey, version: i16) -> Result<Self, DecodeError> {
        let header_version = apis::response_header_version(key, version);
        let wire = WireResponseHeader::decode(decoder, header_version)?;
        Ok(Self { correlation_id: wire.correlation_id, unknown_tags: wire.unknown_tags })
    }
}

/// Encodes a complete request frame.
pub fn encode_request<R: Request>(
    correlation_id: i32,
    client_id: Option<&Str>,
    version: i16,
    request: &R,
) -> Result<Vec<EncodedPiece>, EncodeError> {
    encode_any_request(correlation_id, client_id, R::KEY, version, request)
}

/// [`encode_request`] for a type-erased request.
pub fn encode_any_request(
    correlation_id: i32,
    client_id: Option<&Str>,
    key: ApiKey,
    version: i16,
    request: &dyn AnyMessage,
) -> Result<Vec<EncodedPiece>, EncodeError> {
    let mut encoder = framed();
    let header = RequestHeader {
        api_key: key.key(),
        api_version: version,
        correlation_id,
        client_id: client_id.cloned(),
        unknown_tags: UnknownTags::default(),
    };
    header.write(&mut encoder, apis::request_header_version(key, version));
    request.encode_into(&mut encoder, version)?;
    finish(encoder, request, version)
}

/// Encodes a complete response frame.
pub fn encode_response(
    correlation_id: i32,
    key: ApiKey,
    version: i16,
    response: &dyn AnyMessage,
) -> Result<Vec<EncodedPiece>, EncodeError> {
    encode_throttled(correlation_id, key, version, response, |_| 0).map(|(pieces, _)| pieces)
}

/// Like [`encode_response`], for a client that may exceed its quota. `min_throttle_ms` receives the size of the
/// response and returns a throttle time. The response carries the larger of that and its own `throttle_time_ms`, which
/// is also returned.
pub fn encode_throttled(
    correlation_id: i32,
    key: ApiKey,
    version: i16,
    response: &dyn AnyMessage,
    min_throttle_ms: impl FnOnce(usize) -> i32,
) -> Result<(Vec<EncodedPiece>, i32), EncodeError> {
    let mut encoder = framed();
    let header = WireResponseHeader { correlation_id, ..WireResponseHeader::default() };
    header.write(&mut encoder, apis::response_header_version(key, version));
    response.encode_into(&mut encoder, version)?;
    let throttle_ms = min_throttle_ms(encoder.len());
    let throttle_ms = encoder.raise_throttle_time(throttle_ms);
    Ok((finish(encoder, response, version)?, throttle_ms))
}

/// An encoder with a placeholder for the size.
fn framed() -> Encoder {
    let mut encoder = Encoder::new();
    encoder.int32(0);
    encoder
}

fn finish(
    mut encoder: Encoder,
    message: &dyn AnyMessage,
    version: i16,
) -> Result<Vec<EncodedPiece>, EncodeError> {
    let length = encoder.len() - SIZE_PREFIX;
    let size = i32::try_from(length).map_err(|_| EncodeError {
        message: message.schema().name,
        version,
        kind: EncodeErrorKind::TooLong { length },
    })?;
    encoder.patch_int32(0, size);
    Ok(encoder.finish())
}

/// Concatenates the pieces, for tests and small clients; `None` if there is a gap.
pub fn join(pieces: &[EncodedPiece]) -> Option<Bytes> {
    let mut whole = Vec::with_capacity(pieces.iter().map(EncodedPiece::len).sum());
    for piece in pieces {
        match piece {
            EncodedPiece::Bytes(bytes) => whole.extend_from_slice(bytes),
            EncodedPiece::Gap { .. } => return None,
        }
    }
    Some(Bytes::from(whole))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{DecodeErrorKind, Records, decode_whole};
    use crate::messages::api_versions_request::ApiVersionsRequest;
    use crate::messages::api_versions_response::ApiVersionsResponse;
    use crate::messages::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};
    use crate::messages::metadata_request::MetadataRequest;
    use crate::messages::produce_response::ProduceResponse;

    /// The response that a client reads when it is throttled for `min_throttle_ms`.
    fn throttled<M: Message>(key: ApiKey, version: i16, response: &M, min_throttle_ms: i32) -> (M, i32) {
        let mut announced_bytes = 0;
        let min_throttle_ms = |bytes| {
            announced_bytes = bytes;
            min_throttle_ms
        };
        let (pieces, throttle_ms) = encode_throttled(1, key, version, response, min_throttle_ms).unwrap();
        let whole = join(&pieces).unwrap();
        assert_eq!(announced_bytes, whole.len());
        let mut decoder = Decoder::new(whole.slice(SIZE_PREFIX..));
        ResponseHeader::decode(&mut decoder, key, version).unwrap();
        (decode_whole(&mut decoder, version).unwrap(), throttle_ms)
    }

    #[test]
    fn a_response_carries_the_longer_throttle_time() {
        for (own, least, longer) in [(0, 0, 0), (0, 7, 7), (9, 7, 9), (5, 0, 5)] {
            for version in ApiKey::Produce.api().versions() {
                let response = ProduceResponse { throttle_time_ms: own, ..Default::default() };
                let (read, throttle_ms) = throttled(ApiKey::Produce, version, &response, least);
                assert_eq!((read.throttle_time_ms, throttle_ms), (longer, longer));
            }
            for version in ApiKey::Fetch.api().versions() {
                let response = FetchResponse { throttle_time_ms: own, ..Default::default() };
                let (read, throttle_ms) = throttled(ApiKey::Fetch, version, &response, least);
                assert_eq!((read.throttle_time_ms, throttle_ms), (longer, longer));
            }
        }
        let (_, throttle_ms) = throttled(ApiKey::ApiVersions, 0, &ApiVersionsResponse::default(), 7);
        assert_eq!(throttle_ms, 7, "this version cannot say it");
    }

    #[test]
    fn a_request_round_trips_with_its_header() {
        let client = Str::from("klamm");
        for version in MetadataRequest::VERSIONS {
            let request = MetadataRequest::default();
            let bytes = join(&encode_request(7, Some(&client), version, &request).unwrap()).unwrap();
            assert_eq!(frame_size(bytes[..4].try_into().unwrap(), 1 << 20), Ok(bytes.len() - 4));
            let mut decoder = Decoder::new(bytes.slice(4..));
            let header = RequestHeader::decode(&mut decoder).unwrap();
            assert_eq!((header.api_key, header.api_version, header.correlation_id), (3, version, 7));
            assert_eq!(header.client_id.as_deref(), Some("klamm"));
            assert_eq!(decode_whole::<MetadataRequest>(&mut decoder, version).unwrap(), request);
        }
    }

    #[test]
    fn the_client_id_is_not_compact_in_header_version_2() {
        let bytes =
            join(&encode_request(1, Some(&"ab".into()), 3, &ApiVersionsRequest::default()).unwrap()).unwrap();
        assert_eq!(&bytes[4..], b"\0\x12\0\x03\0\0\0\x01\0\x02ab\0\x01\x01\0");
    }

    #[test]
    fn an_api_versions_response_always_has_header_version_0() {
        let bytes =
            join(&encode_response(9, ApiKey::ApiVersions, 3, &ApiVersionsResponse::default()).unwrap())
                .unwrap();
        let error_code_at = 8;
        assert_eq!(&bytes[4..error_code_at], 9i32.to_be_bytes());
        let mut decoder = Decoder::new(bytes.slice(error_code_at..));
        assert!(decode_whole::<ApiVersionsResponse>(&mut decoder, 3).is_ok());
    }

    #[test]
    fn an_api_versions_request_of_an_unknown_version_still_has_a_header() {
        let frame = Bytes::from_static(b"\0\x12\0\x63\0\0\0\x05\0\x02ab\x09\x09\x09");
        let header = RequestHeader::decode(&mut Decoder::new(frame)).unwrap();
        assert_eq!((header.api_version, header.correlation_id), (99, 5));
        assert_eq!(header.client_id.as_deref(), Some("ab"));
    }

    #[test]
    fn sizes_that_no_frame_has_are_rejected() {
        let max = 100;
        assert_eq!(frame_size((-1i32).to_be_bytes(), max), Err(InvalidFrameSize::Negative(-1)));
        assert_eq!(frame_size(i32::MIN.to_be_bytes(), max), Err(InvalidFrameSize::Negative(i32::MIN)));
        assert_eq!(frame_size(0i32.to_be_bytes(), max), Err(InvalidFrameSize::TooShort(0)));
        let size = i32::MAX as usize;
        assert_eq!(frame_size(i32::MAX.to_be_bytes(), max), Err(InvalidFrameSize::TooLarge { size, max }));
        assert_eq!(frame_size(100i32.to_be_bytes(), max), Ok(100));
    }

    #[test]
    fn kafka_4090_a_tls_hello_is_named_after_four_bytes() {
        assert_eq!(frame_size([0x16, 0x03, 0x01, 0x02], 104_857_600), Err(InvalidFrameSize::TlsHello));
    }

    #[test]
    fn records_outside_leave_a_gap_that_the_size_counts() {
        let partition = PartitionData { records: Some(Records::Outside { len: 5000 }), ..Default::default() };
        let topic =
            FetchableTopicResponse { partitions: vec![partition.clone(), partition], ..Default::default() };
        let response = FetchResponse { responses: vec![topic], ..Default::default() };
        let pieces = encode_response(1, ApiKey::Fetch, 12, &response).unwrap();
        assert_eq!(pieces.iter().filter(|piece| matches!(piece, EncodedPiece::Gap { len: 5000 })).count(), 2);
        let EncodedPiece::Bytes(first) = &pieces[0] else { panic!("a frame begins with its size") };
        let total: usize = pieces.iter().map(EncodedPiece::len).sum();
        assert_eq!(frame_size(first[..4].try_into().unwrap(), 1 << 20), Ok(total - 4));
    }

    #[test]
    fn bytes_after_a_request_are_an_error() {
        let mut decoder = Decoder::new(Bytes::from_static(b"\x01\x01\0\0"));
        let error = decode_whole::<ApiVersionsRequest>(&mut decoder, 3).unwrap_err();
        assert_eq!(error.kind, DecodeErrorKind::TrailingBytes { left: 1 });
    }
}
