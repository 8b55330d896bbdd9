//! [`Call`]: one request in a handler, with its frame, its client, and the means to encode its response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_controller::Controller;
use klamm_controller::envelope::Client;
use klamm_metadata::{Authorization, BrokerEndpoint, BrokerRegistration, Image, Origin};
use klamm_net::{Peer, Piece, Reply, RequestOutcome};
use klamm_protocol::frame::{RequestHeader, encode_throttled};
use klamm_protocol::{AnyMessage, ApiKey, DecodeError, Decoder, EncodedPiece, ErrorCode, Request, Str};
use klamm_security::authorization::Authorizer;
use klamm_storage::Region;
use thiserror::Error;

use crate::access::client_quotas::Charge;

/// A protocol violation that closes the connection.
#[derive(Debug, Error)]
pub enum Rejection {
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    #[error("API key {0} is not supported on this listener")]
    UnknownApi(i16),
    #[error("unexpected request, expected {expected}")]
    OutOfTurn { expected: &'static str },
    #[error("{api} version {version} is not supported")]
    UnsupportedVersion { api: &'static str, version: i16 },
}

#[derive(Debug)]
pub struct Call {
    pub key: ApiKey,
    pub version: i16,
    correlation_id: i32,
    /// The frame, starting at the header.
    pub frame: Bytes,
    body_at: usize,
    /// Kafka's admin client may write to internal topics.
    pub from_admin_client: bool,
    pub peer: Arc<Peer>,
    /// Set if client quotas are configured.
    pub charge: Option<Charge>,
    /// Denies everything until [`Call::authorize_with`].
    pub authorization: Authorization,
}

const ADMIN_CLIENT_ID: &str = "__admin_client";

pub(crate) fn is_admin_client(header: &RequestHeader) -> bool {
    header.client_id.as_deref() == Some(ADMIN_CLIENT_ID)
}

impl Call {
    /// Parses the request header.
    pub fn parse(frame: Bytes, peer: &Arc<Peer>) -> Result<Self, Rejection> {
        let mut decoder = Decoder::new(frame.clone());
        let header = RequestHeader::decode(&mut decoder)?;
        let key = ApiKey::from_key(header.api_key).ok_or(Rejection::UnknownApi(header.api_key))?;
        Ok(Self {
            body_at: decoder.position(),
            frame,
            from_admin_client: is_admin_client(&header),
            ..Self::without_frame(key, header.api_version, header.correlation_id, peer)
        })
    }

    /// A call for a request that was decoded elsewhere.
    pub(crate) fn without_frame(key: ApiKey, version: i16, correlation_id: i32, peer: &Arc<Peer>) -> Self {
        Self {
            key,
            version,
            correlation_id,
            body_at: 0,
            frame: Bytes::new(),
            from_admin_client: false,
            peer: Arc::clone(peer),
            charge: None,
            authorization: Authorization::default(),
        }
    }

    /// Sets the client's permissions from the ACLs in `image`. Without an authorizer everything is allowed.
    pub(crate) fn authorize_with(
        &mut self,
        authorizer: Option<&Arc<Authorizer>>,
        image: impl FnOnce() -> Arc<Image>,
    ) {
        self.authorization = match authorizer {
            Some(authorizer) => Authorization::new(authorizer, image().acls().index(), &self.origin()),
            None => Authorization::ALL,
        };
    }

    fn origin(&self) -> Origin {
        Origin {
            principal: Arc::clone(&self.peer.principal),
            host: self.peer.ip.unwrap_or(Origin::LOCALHOST),
            api: self.key,
        }
    }

    /// A controller handle that authorizes and forwards requests on behalf of this client.
    pub fn controller(&self, controller: &Controller) -> Controller {
        controller.on_behalf_of(Client {
            origin: self.origin(),
            client_id: self.client_id(),
            version: self.version,
        })
    }

    /// Decodes the request body.
    pub fn decode<R: Request>(&self) -> Result<R, DecodeError> {
        R::decode(&mut self.body(), self.version)
    }

    fn body(&self) -> Decoder {
        Decoder::new(self.frame.slice(self.body_at..))
    }

    /// The client id, copied so that it does not keep the frame alive.
    pub fn client_id(&self) -> Str {
        let header = RequestHeader::decode(&mut Decoder::new(self.frame.clone()));
        header.ok().and_then(|header| header.client_id).map(|id| id.detached()).unwrap_or_default()
    }

    /// Releases the frame, which may be large. Call it before waiting.
    pub fn forget_frame(&mut self) {
        self.frame = Bytes::new();
    }

    /// Encodes a response in the request's version.
    pub fn respond(&self, response: &dyn AnyMessage) -> RequestOutcome {
        self.response_in_version(self.version, response, Vec::new())
    }

    /// Encodes a response in `version`, filling its gaps with `regions` in order.
    pub fn response_in_version(
        &self,
        version: i16,
        response: &dyn AnyMessage,
        regions: Vec<Region>,
    ) -> RequestOutcome {
        let least_ms = |bytes| self.charge.as_ref().map_or(0, |charge| charge.settle(self.key, bytes));
        match encode_throttled(self.correlation_id, self.key, version, response, least_ms) {
            Ok((pieces, hold_ms)) => hold(fill(pieces, regions), hold_ms),
            // A bug in the broker: log it and close this connection only.
            Err(error) => RequestOutcome::Close { reason: format!("cannot encode the response: {error}") },
        }
    }

    /// For a request that expects no response. The client may still be throttled.
    pub fn silence(&self) -> RequestOutcome {
        match self.charge.as_ref().map_or(0, |charge| charge.settle(self.key, 0)) {
            0 => RequestOutcome::Silence,
            hold_ms => hold(Vec::new(), hold_ms),
        }
    }

    /// The endpoint of `broker` on the listener that the request came in on, or else its first.
    pub fn endpoint_of<'a>(&self, broker: &'a BrokerRegistration) -> Option<&'a BrokerEndpoint> {
        let by_name = broker.endpoints.iter().find(|endpoint| *endpoint.name == *self.peer.listener);
        by_name.or_else(|| broker.endpoints.first())
    }

    pub fn reply(&self, response: &dyn AnyMessage) -> Reply {
        Reply::Now(self.respond(response))
    }
}

/// A response after which the client is throttled for `hold_ms`.
fn hold(pieces: Vec<Piece>, hold_ms: i32) -> RequestOutcome {
    match u64::try_from(hold_ms) {
        Ok(0) | Err(_) => RequestOutcome::Send(pieces),
        Ok(hold_ms) => RequestOutcome::Hold { pieces, pause: Duration::from_millis(hold_ms) },
    }
}

/// Puts each region where the message left a gap for it.
fn fill(pieces: Vec<EncodedPiece>, regions: Vec<Region>) -> Vec<Piece> {
    let mut regions = regions.into_iter();
    let mut filled = Vec::with_capacity(pieces.len());
    for piece in pieces {
        filled.push(match piece {
            EncodedPiece::Bytes(bytes) => Piece::Bytes(bytes),
            EncodedPiece::Gap { len } => {
                let region = regions.next().map(piece_of);
                assert!(region.as_ref().is_some_and(|piece| piece.len() == len), "each gap has its region");
                let Some(piece) = region else { continue };
                piece
            }
        });
    }
    assert!(regions.next().is_none(), "each region has its gap");
    filled
}

fn piece_of(region: Region) -> Piece {
    match region {
        Region::File { file, position, len } => Piece::File { file, position, len },
        Region::Bytes(bytes) => Piece::Bytes(bytes),
    }
}

pub fn code(error: ErrorCode) -> i16 {
    error.code()
}

pub fn text(message: impl Into<String>) -> Option<Str> {
    Some(Str::from(message.into()))
}
