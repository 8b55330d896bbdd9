//! One request on its way through a handler: its content, its client, and its answer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_controller::Controller;
use klamm_controller::envelope::Client;
use klamm_metadata::{BrokerEndpoint, BrokerRegistration, Image, Origin, Rights};
use klamm_net::{Answer, Peer, Piece, Reply};
use klamm_protocol::frame::{RequestHeader, encode_throttled};
use klamm_protocol::{AnyMessage, ApiKey, DecodeError, Decoder, EncodedPiece, ErrorCode, Request, Str};
use klamm_security::rights::Authorizer;
use klamm_storage::Region;
use thiserror::Error;

use crate::access::client_quotas::Charge;

/// Why a request cannot be served at all: its connection ends.
#[derive(Debug, Error)]
pub enum Refusal {
    /// The bytes are not the request that the header announces.
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    /// No such API, or none that is served here.
    #[error("API key {0} is not supported on this listener")]
    UnknownApi(i16),
    /// Another request has to come first.
    #[error("unexpected request, expected {expected}")]
    OutOfTurn {
        /// The API's name.
        expected: &'static str,
    },
    /// The API has no such version.
    #[error("{api} version {version} is not supported")]
    UnsupportedVersion {
        /// The API's name.
        api: &'static str,
        /// The version asked for.
        version: i16,
    },
}

/// One request.
#[derive(Debug)]
pub struct Call {
    pub key: ApiKey,
    /// The request's version.
    pub version: i16,
    correlation_id: i32,
    /// The frame from the header on. Whoever owns it alone may write into it.
    pub frame: Bytes,
    body_at: usize,
    /// Whether the client is Kafka's admin client, which may write to internal topics.
    pub from_admin_client: bool,
    pub peer: Arc<Peer>,
    /// What its client pays for it, where it has a quota.
    pub charge: Option<Charge>,
    /// What the client may do.
    pub rights: Rights,
}

/// What Kafka's admin client calls itself.
const ADMIN_CLIENT_ID: &str = "__admin_client";

impl Call {
    /// Reads the header of a frame.
    ///
    /// # Errors
    /// [`Refusal`]: the header is none, or names no API.
    pub fn parse(frame: Bytes, peer: &Arc<Peer>) -> Result<Self, Refusal> {
        let mut decoder = Decoder::new(frame.clone());
        let header = RequestHeader::decode(&mut decoder)?;
        let key = ApiKey::from_key(header.api_key).ok_or(Refusal::UnknownApi(header.api_key))?;
        Ok(Self {
            body_at: decoder.position(),
            frame,
            from_admin_client: header.client_id.as_deref() == Some(ADMIN_CLIENT_ID),
            ..Self::without_frame(key, header.api_version, header.correlation_id, peer)
        })
    }

    /// A request whose frame somebody else has read.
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
            rights: Rights::ALL,
        }
    }

    /// Has `authorizer` decide what the client may do, by the entries of `image`. Without one that is everything.
    pub(crate) fn judge_by(
        &mut self,
        authorizer: Option<&Arc<Authorizer>>,
        image: impl FnOnce() -> Arc<Image>,
    ) {
        if let Some(authorizer) = authorizer {
            self.rights = Rights::new(authorizer, image().acls().index(), &self.origin());
        }
    }

    fn origin(&self) -> Origin {
        Origin {
            principal: Arc::clone(&self.peer.principal),
            host: self.peer.ip.unwrap_or(Origin::HERE),
            api: self.key,
        }
    }

    /// The controller as it decides for this client.
    #[must_use]
    pub fn controller(&self, controller: &Controller) -> Controller {
        controller.on_behalf_of(Client {
            origin: self.origin(),
            client_id: self.client_id(),
            version: self.version,
        })
    }

    /// The request behind the header.
    ///
    /// # Errors
    /// [`DecodeError`]: the bytes are not a request of this API and version.
    pub fn decode<R: Request>(&self) -> Result<R, DecodeError> {
        R::decode(&mut self.body(), self.version)
    }

    fn body(&self) -> Decoder {
        Decoder::new(self.frame.slice(self.body_at..))
    }

    /// What the client calls itself, in a buffer of its own.
    #[must_use]
    pub fn client_id(&self) -> Str {
        let header = RequestHeader::decode(&mut Decoder::new(self.frame.clone()));
        header.ok().and_then(|header| header.client_id).map(|id| id.detached()).unwrap_or_default()
    }

    /// Lets go of the frame, which may be large, before waiting.
    pub fn forget_frame(&mut self) {
        self.frame = Bytes::new();
    }

    /// The answer, in the request's own version.
    pub fn answer(&self, response: &dyn AnyMessage) -> Answer {
        self.answer_in_version(self.version, response, Vec::new())
    }

    /// The answer in a given version, its gaps filled with `regions` in order.
    pub fn answer_in_version(&self, version: i16, response: &dyn AnyMessage, regions: Vec<Region>) -> Answer {
        let least_ms = |bytes| self.charge.as_ref().map_or(0, |charge| charge.settle(self.key, bytes));
        match encode_throttled(self.correlation_id, self.key, version, response, least_ms) {
            Ok((pieces, hold_ms)) => hold(fill(pieces, regions), hold_ms),
            // Our own mistake: say so in the log and end this connection, not the broker.
            Err(error) => Answer::Close { reason: format!("cannot encode the response: {error}") },
        }
    }

    /// What a request gets that asks for no answer.
    #[must_use]
    pub fn silence(&self) -> Answer {
        match self.charge.as_ref().map_or(0, |charge| charge.settle(self.key, 0)) {
            0 => Answer::Silence,
            hold_ms => hold(Vec::new(), hold_ms),
        }
    }

    /// Where the client reaches `broker` through the listener that it asked.
    #[must_use]
    pub fn endpoint_of<'a>(&self, broker: &'a BrokerRegistration) -> Option<&'a BrokerEndpoint> {
        let by_name = broker.endpoints.iter().find(|endpoint| *endpoint.name == *self.peer.listener);
        by_name.or_else(|| broker.endpoints.first())
    }

    /// The answer, ready at once.
    pub fn reply(&self, response: &dyn AnyMessage) -> Reply {
        Reply::Now(self.answer(response))
    }
}

/// An answer to a client that is held back for so long.
fn hold(pieces: Vec<Piece>, hold_ms: i32) -> Answer {
    match u64::try_from(hold_ms) {
        Ok(0) | Err(_) => Answer::Send(pieces),
        Ok(hold_ms) => Answer::Hold { pieces, pause: Duration::from_millis(hold_ms) },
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

/// An error code as messages carry it.
#[must_use]
pub fn code(error: ErrorCode) -> i16 {
    error.code()
}

/// An error message as messages carry it.
#[must_use]
pub fn text(message: impl Into<String>) -> Option<Str> {
    Some(Str::from(message.into()))
}
