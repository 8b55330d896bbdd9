//! The APIs of a listener as a table: one row per API, with its authorization and its handler. An API without a row is
//! neither advertised nor served, and a handler never sees an unsupported version.

use std::sync::Arc;

use bytes::Bytes;
use klamm_metadata::authorization::AuthorizationError;
use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::{Api, ApiKey, DecodeError};
use klamm_security::authorization::Operation;

use crate::handlers::api_versions;
use crate::handlers::decided::{ControllerAccess, ControllerRequest, decide};
use crate::request::call::{Call, Rejection};
use crate::request::rejections::{Rejectable, reject};
use crate::request::sasl::SaslOutcome;
use crate::request::session::Session;

/// `S` is the state behind the listener.
type Handler<S> = fn(&Arc<S>, &mut Session, Call) -> Result<Reply, DecodeError>;

pub(crate) struct Row<S> {
    key: ApiKey,
    needs: Option<ClusterRight>,
    handle: Handler<S>,
}

/// A cluster operation that is authorized before the handler runs, and how to respond if it is denied.
#[derive(Clone, Copy)]
struct ClusterRight {
    operation: Operation,
    reject: fn(&Call, &AuthorizationError) -> Result<Reply, DecodeError>,
}

/// An API that requires no authorization.
pub(crate) const fn anyone<S>(key: ApiKey, handle: Handler<S>) -> Row<S> {
    Row { key, needs: None, handle }
}

/// An API whose handler authorizes the resources in the request through [`Call::authorization`].
pub(crate) const fn named<S>(key: ApiKey, handle: Handler<S>) -> Row<S> {
    Row { key, needs: None, handle }
}

/// An API that requires an operation on the cluster resource.
pub(crate) const fn needs<R: Rejectable, S>(operation: Operation, handle: Handler<S>) -> Row<S> {
    Row { key: R::KEY, needs: Some(ClusterRight { operation, reject: reject::<R> }), handle }
}

/// An API that the active controller handles and authorizes.
pub(crate) const fn decided<R: ControllerRequest, S: ControllerAccess>() -> Row<S> {
    Row { key: R::KEY, needs: None, handle: decide::<R, S> }
}

pub(crate) struct ApiTable<S: 'static>(&'static [Row<S>]);

impl<S: ControllerAccess> ApiTable<S> {
    /// Fails to compile unless the rows are sorted by API key and unique.
    pub(crate) const fn new(rows: &'static [Row<S>]) -> Self {
        let mut next = 1;
        while next < rows.len() {
            assert!((rows[next - 1].key as i16) < (rows[next].key as i16), "rows are sorted by key");
            next += 1;
        }
        Self(rows)
    }

    /// The APIs that have a handler, in key order.
    pub(crate) fn served(&self) -> impl Iterator<Item = &'static Api> {
        self.0.iter().map(|row| row.key.api())
    }

    /// Handles one frame. A request that cannot be handled closes its connection.
    pub(crate) fn dispatch(&self, service: &Arc<S>, session: &mut Session, frame: Bytes) -> Reply {
        if let Some(login) = &mut session.login {
            match login.take(&session.peer, &frame) {
                SaslOutcome::Passed => {}
                SaslOutcome::Responded(reply) => return reply,
                SaslOutcome::Authenticated(peer, reply) => {
                    session.peer = peer;
                    return reply;
                }
            }
        }
        let call = Call::parse(frame, &session.peer).map(|call| session.charge(call));
        call.and_then(|call| self.serve(service, session, call))
            .unwrap_or_else(|rejection| Reply::Now(RequestOutcome::Close { reason: rejection.to_string() }))
    }

    /// Checks the version and cluster-level authorization, then calls the handler.
    pub(crate) fn serve(
        &self,
        service: &Arc<S>,
        session: &mut Session,
        mut call: Call,
    ) -> Result<Reply, Rejection> {
        let found = self.0.binary_search_by_key(&(call.key as i16), |row| row.key as i16);
        let row = &self.0[found.map_err(|_| Rejection::UnknownApi(call.key as i16))?];
        let api = row.key.api();
        if !api.versions().contains(&call.version) {
            if row.key == ApiKey::ApiVersions {
                return Ok(Reply::Now(api_versions::unsupported_version(&call)));
            }
            return Err(Rejection::UnsupportedVersion { api: api.name, version: call.version });
        }
        call.authorize_with(service.authorizer(), || service.controller().image());
        if let Some(right) = &row.needs
            && let Err(denied) = call.authorization.cluster(right.operation)
        {
            return Ok((right.reject)(&call, &denied)?);
        }
        Ok((row.handle)(service, session, call)?)
    }
}

/// Whether the peer has the permission of a broker. A denial is not logged, since the handler authorizes the request.
pub(crate) fn may_be_broker(service: &impl ControllerAccess, session: &Session, key: ApiKey) -> bool {
    let mut call = Call::without_frame(key, 0, 0, &session.peer);
    call.authorize_with(service.authorizer(), || service.controller().image());
    call.authorization.allows_on_cluster(Operation::ClusterAction)
}
