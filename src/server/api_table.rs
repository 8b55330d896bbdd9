//! The APIs of a listener as a table: a row each, with the right that it needs and its handler. What has no row is neither
//! advertised nor served, and no handler sees a version that its API does not have.

use std::sync::Arc;

use bytes::Bytes;
use klamm_metadata::rights::Denied;
use klamm_net::{Answer, Reply};
use klamm_protocol::{Api, ApiKey, DecodeError};
use klamm_security::rights::Operation;

use crate::handlers::api_versions;
use crate::handlers::decided::{AsksController, Decided, decide};
use crate::request::call::{Call, Refusal};
use crate::request::refusals::{Refusable, refuse};
use crate::request::sasl::Taken;
use crate::request::session::Session;

/// Serves one API for `S`, which stands behind the listener.
type Handler<S> = fn(&Arc<S>, &mut Session, Call) -> Result<Reply, DecodeError>;

/// One API.
pub(crate) struct Row<S> {
    key: ApiKey,
    needs: Option<ClusterRight>,
    handle: Handler<S>,
}

/// A right to the cluster without which a request does not reach its handler, and how it is refused.
#[derive(Clone, Copy)]
struct ClusterRight {
    operation: Operation,
    refuse: fn(&Call, &Denied) -> Result<Reply, DecodeError>,
}

/// An API that anybody may use.
pub(crate) const fn anyone<S>(key: ApiKey, handle: Handler<S>) -> Row<S> {
    Row { key, needs: None, handle }
}

/// An API that needs rights to what its requests name: the handler asks [`Call::rights`] for them.
pub(crate) const fn named<S>(key: ApiKey, handle: Handler<S>) -> Row<S> {
    Row { key, needs: None, handle }
}

/// An API that needs a right to the cluster.
pub(crate) const fn needs<R: Refusable, S>(operation: Operation, handle: Handler<S>) -> Row<S> {
    Row { key: R::KEY, needs: Some(ClusterRight { operation, refuse: refuse::<R> }), handle }
}

/// An API that the controller decides, by the rights that it knows of.
pub(crate) const fn decided<R: Decided, S: AsksController>() -> Row<S> {
    Row { key: R::KEY, needs: None, handle: decide::<R, S> }
}

pub(crate) struct ApiTable<S: 'static>(&'static [Row<S>]);

impl<S: AsksController> ApiTable<S> {
    /// One row for each API, sorted by key: anything else does not compile.
    pub(crate) const fn new(rows: &'static [Row<S>]) -> Self {
        let mut next = 1;
        while next < rows.len() {
            assert!((rows[next - 1].key as i16) < (rows[next].key as i16), "rows are sorted by key");
            next += 1;
        }
        Self(rows)
    }

    /// The APIs that have a handler, by key.
    pub(crate) fn served(&self) -> impl Iterator<Item = &'static Api> {
        self.0.iter().map(|row| row.key.api())
    }

    /// Serves one frame. What cannot be served ends its connection.
    pub(crate) fn answer(&self, service: &Arc<S>, session: &mut Session, frame: Bytes) -> Reply {
        if let Some(login) = &mut session.login {
            match login.take(&session.peer, &frame) {
                Taken::Passed => {}
                Taken::Answered(reply) => return reply,
                Taken::Proved(peer, reply) => {
                    session.peer = peer;
                    return reply;
                }
            }
        }
        let call = Call::parse(frame, &session.peer).map(|call| session.charge(call));
        call.and_then(|call| self.serve(service, session, call))
            .unwrap_or_else(|refusal| Reply::Now(Answer::Close { reason: refusal.to_string() }))
    }

    /// Serves one request, if its client may ask it.
    pub(crate) fn serve(
        &self,
        service: &Arc<S>,
        session: &mut Session,
        mut call: Call,
    ) -> Result<Reply, Refusal> {
        let found = self.0.binary_search_by_key(&(call.key as i16), |row| row.key as i16);
        let row = &self.0[found.map_err(|_| Refusal::UnknownApi(call.key as i16))?];
        let api = row.key.api();
        if !api.versions().contains(&call.version) {
            if row.key == ApiKey::ApiVersions {
                return Ok(Reply::Now(api_versions::unsupported_version(&call)));
            }
            return Err(Refusal::UnsupportedVersion { api: api.name, version: call.version });
        }
        call.judge_by(service.authorizer(), || service.controller().image());
        if let Some(right) = &row.needs
            && let Err(denied) = call.rights.cluster(right.operation)
        {
            return Ok((right.refuse)(&call, &denied)?);
        }
        Ok((row.handle)(service, session, call)?)
    }
}
