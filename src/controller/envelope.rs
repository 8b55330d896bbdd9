//! Envelope (58): a broker forwards a client's request to the active controller with the client's principal. The
//! controller authorizes the inner request as that client; the forwarding broker needs ClusterAction.

use core::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use klamm_metadata::Origin;
use klamm_protocol::frame::{SIZE_PREFIX, encode_any_request, join};
use klamm_protocol::messages::default_principal::DefaultPrincipal;
use klamm_protocol::messages::envelope_request::EnvelopeRequest;
use klamm_protocol::{AnyMessage, ApiKey, Decoder, EncodeError, ErrorCode, Message, Str, encode_to_bytes};
use klamm_security::Principal;

/// A serialized principal starts with its version.
const VERSION_BYTES: usize = 2;

/// The sender of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Client {
    pub origin: Origin,
    pub client_id: Str,
    /// The version of its request.
    pub version: i16,
}

impl Client {
    /// The highest version in which to forward an API. For the client's own request this is its version, so that the
    /// controller knows what the client understands. Requests that the broker makes on its behalf have no limit.
    pub(super) fn version_max(&self, key: ApiKey) -> i16 {
        if self.origin.api == key { self.version } else { i16::MAX }
    }
}

pub(super) fn wrap_in_envelope(
    client: &Client,
    key: ApiKey,
    version: i16,
    request: &dyn AnyMessage,
) -> Result<EnvelopeRequest, EncodeError> {
    let pieces = encode_any_request(0, Some(&client.client_id), key, version, request)?;
    let frame = join(&pieces).unwrap_or_default();
    let address = match client.origin.host {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    Ok(EnvelopeRequest {
        request_data: frame.slice(frame.len().min(SIZE_PREFIX)..),
        request_principal: Some(write_principal(&client.origin.principal)?),
        client_host_address: address,
        ..EnvelopeRequest::default()
    })
}

/// The principal and address of the client whose request is in the envelope. Fails with
/// PRINCIPAL_DESERIALIZATION_FAILURE or INVALID_REQUEST, as Kafka does.
pub fn client_of(request: &EnvelopeRequest) -> Result<(Arc<Principal>, IpAddr), ErrorCode> {
    let principal = request.request_principal.as_ref().and_then(read_principal);
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let address = &*request.client_host_address;
    let host = <[u8; 4]>::try_from(address).map(IpAddr::from);
    let host = host.or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
    Ok((Arc::new(principal), host.map_err(|_| ErrorCode::InvalidRequest)?.to_canonical()))
}

fn write_principal(principal: &Principal) -> Result<Bytes, EncodeError> {
    let data = DefaultPrincipal {
        type_: principal.kind.as_str().into(),
        name: principal.name.as_str().into(),
        token_authenticated: principal.by_token,
        ..DefaultPrincipal::default()
    };
    let version = *DefaultPrincipal::VERSIONS.end();
    let body = encode_to_bytes(&data, version)?;
    Ok([&version.to_be_bytes()[..], &body].concat().into())
}

fn read_principal(bytes: &Bytes) -> Option<Principal> {
    let version = i16::from_be_bytes(bytes.get(..VERSION_BYTES)?.try_into().ok()?);
    let data = DefaultPrincipal::decode(&mut Decoder::new(bytes.slice(VERSION_BYTES..)), version).ok()?;
    let kind = data.type_.to_string();
    let name = data.name.to_string();
    Some(Principal { kind, name, by_token: data.token_authenticated })
}

#[cfg(test)]
mod tests {
    use klamm_protocol::frame::RequestHeader;
    use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;

    use super::*;

    fn client(host: &str) -> Client {
        let principal = Arc::new(Principal { by_token: true, ..Principal::user("anna:x") });
        let origin = Origin { principal, host: host.parse().unwrap(), api: ApiKey::CreateTopics };
        Client { origin, client_id: "c".into(), version: 7 }
    }

    #[test]
    fn an_envelope_carries_the_sender_and_the_request() {
        for host in ["10.1.2.3", "2001:db8::1"] {
            let client = client(host);
            let sealed =
                wrap_in_envelope(&client, ApiKey::CreateTopics, 7, &CreateTopicsRequest::default()).unwrap();
            let (principal, host) = client_of(&sealed).unwrap();
            assert_eq!((principal, host), (client.origin.principal, client.origin.host));
            let mut decoder = Decoder::new(sealed.request_data);
            let header = RequestHeader::decode(&mut decoder).unwrap();
            assert_eq!((header.api_key, header.api_version), (19, 7));
            assert_eq!(header.client_id.as_deref(), Some("c"));
            assert_eq!(CreateTopicsRequest::decode(&mut decoder, 7).unwrap(), CreateTopicsRequest::default());
        }
    }

    #[test]
    fn a_principal_is_written_as_kafka_writes_it() {
        // A version, two compact strings, a boolean, no tags.
        let bytes = write_principal(&Principal::user("anna")).unwrap();
        assert_eq!(&bytes[..], b"\0\0\x05User\x05anna\0\0");
    }

    #[test]
    fn an_envelope_without_a_sender_is_rejected() {
        let sealed =
            wrap_in_envelope(&client("10.1.2.3"), ApiKey::CreateTopics, 7, &CreateTopicsRequest::default())
                .unwrap();
        for request_principal in
            [None, Some(Bytes::from_static(b"\0")), Some(Bytes::from_static(b"\0\x09ab"))]
        {
            let request = EnvelopeRequest { request_principal, ..sealed.clone() };
            assert_eq!(client_of(&request), Err(ErrorCode::PrincipalDeserializationFailure));
        }
        let client_host_address = Bytes::from_static(b"abc");
        let request = EnvelopeRequest { client_host_address, ..sealed };
        assert_eq!(client_of(&request), Err(ErrorCode::InvalidRequest));
    }
}
