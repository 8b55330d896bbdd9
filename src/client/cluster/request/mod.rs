//! Sends a request, and repeats it after a failure that may pass. Every request that is safe to repeat goes through here.
//!
//! A response fails the attempt if it has, at any depth, an error that concerns the broker and not the request. At the deadline,
//! the caller gets that response, with whatever else it has.

use std::borrow::Borrow;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Connection, ConnectionError, PendingFrame};
use klamm_protocol::{ApiKey, ErrorCode, ErrorCodes, Request};
use klamm_types::{Boxed, BrokerId};

use super::coordinator::Coordinator;
use super::{Channel, Cluster};
use crate::error::{BrokerError, ClientError};
use crate::metadata::Topics;
use crate::retry::Retry;

/// The errors with which any broker says that it cannot serve a request now.
const BUSY: [ErrorCode; 6] = [
    ErrorCode::RebootstrapRequired,
    ErrorCode::RequestTimedOut,
    ErrorCode::NetworkException,
    ErrorCode::NotController,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
];

/// The requests of admin commands that change something. A producer reports its own outcomes.
const CHANGES: [ApiKey; 22] = [
    ApiKey::AddRaftVoter,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterPartitionReassignments,
    ApiKey::AlterReplicaLogDirs,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateAcls,
    ApiKey::CreatePartitions,
    ApiKey::CreateTopics,
    ApiKey::DeleteAcls,
    ApiKey::DeleteGroups,
    ApiKey::DeleteRecords,
    ApiKey::DeleteShareGroupOffsets,
    ApiKey::DeleteTopics,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::OffsetCommit,
    ApiKey::OffsetDelete,
    ApiKey::RemoveRaftVoter,
    ApiKey::UnregisterBroker,
    ApiKey::UpdateFeatures,
    ApiKey::WriteTxnMarkers,
];

pub(crate) fn is_busy(code: ErrorCode) -> bool {
    BUSY.contains(&code)
}

#[derive(Clone, Copy)]
pub(crate) enum Destination<'a> {
    Any,
    Broker(BrokerId),
    /// The controller, or a broker that forwards to it.
    Controller,
    Coordinator(&'a Coordinator),
}

/// The result of all attempts of a request.
pub(crate) struct Attempts<T> {
    pub(crate) outcome: Result<T, ClientError>,
    /// An attempt may have been applied, although it has failed.
    pub(crate) is_in_doubt: bool,
}

impl<T> Attempts<T> {
    pub(crate) fn changed(self) -> Result<Changed<T>, ClientError> {
        Ok(Changed { response: self.outcome?, is_repeated: self.is_in_doubt })
    }
}

/// The response to a request that changes something.
pub(crate) struct Changed<T> {
    pub(crate) response: T,
    /// An earlier attempt may have made the change, so that this response calls it needless.
    pub(crate) is_repeated: bool,
}

impl<T> Changed<T> {
    /// Clears `code` if it is `is_made`, which says that the change is made already, and an earlier attempt explains that.
    pub(crate) fn code(&self, code: i16, is_made: ErrorCode) -> i16 {
        if self.is_repeated && code == is_made.code() { 0 } else { code }
    }
}

/// Sends a request in the given version, with a timeout.
type Start<'a> = dyn Fn(&Connection, i16, Duration) -> Result<PendingFrame, ConnectionError> + Sync + 'a;

/// Decodes a response of the given version, and keeps it for the caller.
type Read<'a> = dyn FnMut(&Connection, Bytes, i16) -> Result<Errors, ConnectionError> + Send + 'a;

/// The errors of a response.
struct Errors {
    all: ErrorCodes,
    /// The one that calls for another attempt.
    passing: Option<ErrorCode>,
}

/// A call without the type of its request, so that it is compiled once for all APIs.
struct Call<'a> {
    /// Makes one attempt of each lookup, so that the call has one deadline.
    lookups: Cluster,
    to: Destination<'a>,
    api: ApiKey,
    version_max: i16,
    retry: Retry<'a>,
    has_failed: bool,
    is_in_doubt: bool,
}

impl Cluster {
    /// Sends `request` to any broker. If others could serve it, an attempt has only [`crate::ClientOptions::liveness_timeout`].
    pub async fn any<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.request::<R, _>(Destination::Any, i16::MAX, |_| request).await.outcome
    }

    pub async fn send<R: Request>(&self, broker: BrokerId, request: &R) -> Result<R::Response, ClientError> {
        self.request::<R, _>(Destination::Broker(broker), i16::MAX, |_| request).await.outcome
    }

    /// Sends the controller a request that changes nothing.
    pub async fn controller<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.request::<R, _>(Destination::Controller, i16::MAX, |_| request).await.outcome
    }

    /// Has the controller make a change. Making it twice must be harmless.
    pub(crate) async fn change<R: Request>(&self, request: &R) -> Result<Changed<R::Response>, ClientError> {
        self.request::<R, _>(Destination::Controller, i16::MAX, |_| request).await.changed()
    }

    /// For a request that has failed, and may have been applied.
    pub(crate) fn warn_if_change(&self, api: ApiKey) {
        if CHANGES.contains(&api) {
            let name = api.name();
            (self.options().warn)(&format!(
                "the outcome of the {name} request is unknown: it may have been applied"
            ));
        }
    }

    /// For what a command can do without, such as a hint. Warns that `what` is unknown after a failure, unless the cluster
    /// [refuses](ClientError::is_refusal) the request or lacks the topic.
    pub fn or_warn<T>(&self, what: &str, result: Result<T, ClientError>) -> Option<T> {
        if let Err(error) = &result
            && !error.is_refusal()
            && !error.code().is_some_and(ErrorCode::is_unknown_topic)
        {
            (self.options().warn)(&format!("cannot look up {what}: {error}"));
        }
        result.ok()
    }

    /// `request` makes the request for a version up to `version_max`.
    pub(crate) async fn request<R: Request, B: Borrow<R>>(
        &self,
        to: Destination<'_>,
        version_max: i16,
        request: impl Fn(i16) -> B + Sync,
    ) -> Attempts<R::Response> {
        let busy = |_: &R::Response, codes: ErrorCodes| BUSY.into_iter().find(|code| codes.contains(*code));
        self.request_until::<R, B>(to, version_max, request, busy).await
    }

    /// Like [`Self::request`], but `passing_error` chooses the error of a response that calls for another attempt.
    pub(crate) async fn request_until<R: Request, B: Borrow<R>>(
        &self,
        to: Destination<'_>,
        version_max: i16,
        request: impl Fn(i16) -> B + Sync,
        passing_error: impl Fn(&R::Response, ErrorCodes) -> Option<ErrorCode> + Sync,
    ) -> Attempts<R::Response> {
        let start = |connection: &Connection, version, timeout| {
            Ok(connection.start(request(version).borrow(), version, timeout)?.frame())
        };
        let mut latest = R::Response::default();
        let mut read = |connection: &Connection, frame, version| {
            let (response, all) = connection.decode_with_codes::<R>(frame, version)?;
            latest = response;
            Ok(Errors { all, passing: passing_error(&latest, all) })
        };
        let call = Call::new(self, to, R::KEY, version_max);
        let Attempts { outcome, is_in_doubt } = call.repeat(self, &start, &mut read).await;
        Attempts { outcome: outcome.map(|()| latest), is_in_doubt }
    }
}

impl<'a> Call<'a> {
    fn new(cluster: &'a Cluster, to: Destination<'a>, api: ApiKey, version_max: i16) -> Self {
        let (lookups, retry) = (cluster.once(), cluster.retry());
        Self { lookups, to, api, version_max, retry, has_failed: false, is_in_doubt: false }
    }

    /// The outcome is `Ok` if the last attempt had a response.
    fn repeat(
        mut self,
        cluster: &'a Cluster,
        start: &'a Start<'a>,
        read: &'a mut Read<'a>,
    ) -> Boxed<'a, Attempts<()>> {
        Box::pin(async move {
            loop {
                let (outcome, error) = match self.attempt(start, read).await {
                    Ok((connection, Errors { passing: Some(code), .. })) => {
                        (Ok(()), self.on_passing_error(&connection, code))
                    }
                    Ok((_, Errors { all, passing: None })) => {
                        if all.contains(ErrorCode::UnknownServerError) {
                            cluster.warn_if_change(self.api);
                        }
                        return Attempts { outcome: Ok(()), is_in_doubt: self.is_in_doubt };
                    }
                    Err(error) => (Err(error.clone()), error),
                };
                if !self.continues_after(&error).await {
                    // A caller with a loop of its own goes on.
                    if self.is_in_doubt && !cluster.timeout.is_zero() {
                        cluster.warn_if_change(self.api);
                    }
                    return Attempts { outcome, is_in_doubt: self.is_in_doubt };
                }
            }
        })
    }

    async fn attempt(
        &mut self,
        start: &Start<'_>,
        read: &mut Read<'_>,
    ) -> Result<(Connection, Errors), ClientError> {
        let (broker, connection) = self.connect().await?;
        let version = connection.version_of_any(self.api, self.version_max)?;
        let cluster = &self.lookups;
        let timeout = match self.to {
            Destination::Any => cluster.any_broker_timeout(self.api),
            _ => cluster.options().request_timeout,
        };
        let frame = cluster.watch_frame(&connection, self.api, start(&connection, version, timeout)?);
        let frame = match broker {
            Some(broker) => cluster.await_response(broker, &connection, frame).await,
            None => frame.await,
        };
        let errors = frame.and_then(|frame| read(&connection, frame, version));
        self.is_in_doubt |= errors.is_err();
        Ok((connection, errors?))
    }

    /// Also returns the broker, if another takes its role once it is fenced.
    async fn connect(&self) -> Result<(Option<BrokerId>, Connection), ClientError> {
        let cluster = &self.lookups;
        match self.to {
            Destination::Any => Ok((None, cluster.any_connection().await?)),
            Destination::Broker(broker) => Ok((None, cluster.connection(broker, Channel::Requests).await?)),
            Destination::Controller => Ok((None, self.connect_to_controller().await?)),
            Destination::Coordinator(coordinator) => {
                let (broker, connection) = coordinator.connection(Channel::Requests).await?;
                Ok((Some(broker), connection))
            }
        }
    }

    async fn connect_to_controller(&self) -> Result<Connection, ClientError> {
        let cluster = &self.lookups;
        if self.has_failed {
            cluster.metadata(Topics::None).await?;
        }
        let Some(controller) = cluster.latest().controller else { return cluster.any_connection().await };
        match cluster.connection(controller, Channel::Requests).await {
            Err(ClientError::NoSuchBroker(_)) => Err(self.error(ErrorCode::NotController)),
            connection => connection,
        }
    }

    fn on_passing_error(&mut self, connection: &Connection, code: ErrorCode) -> ClientError {
        // A controller or a coordinator that loses its role gives the other errors after it has appended the change.
        self.is_in_doubt |= !matches!(
            code,
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::ConcurrentTransactions
                | ErrorCode::UnstableOffsetCommit
        );
        // The next attempt then prefers another broker.
        if matches!(code, ErrorCode::RebootstrapRequired | ErrorCode::BrokerNotAvailable)
            || self.api == ApiKey::ApiVersions
        {
            connection.close(code.message());
            return ConnectionError::Rejected { peer: connection.peer().into(), code }.into();
        }
        self.error(code)
    }

    fn error(&self, code: ErrorCode) -> ClientError {
        let about = match self.to {
            Destination::Any => self.api.name().to_owned(),
            Destination::Broker(broker) => format!("broker {broker}"),
            Destination::Controller => "the controller".to_owned(),
            Destination::Coordinator(coordinator) => coordinator.about(),
        };
        BrokerError { code, about, message: None }.into()
    }

    async fn continues_after(&mut self, error: &ClientError) -> bool {
        self.has_failed = true;
        if let Destination::Coordinator(coordinator) = self.to
            && error.is_retriable()
            && error.code() != Some(ErrorCode::ConcurrentTransactions)
        {
            coordinator.forget();
        }
        self.retry.continues_after(error).await
    }
}

#[cfg(test)]
mod tests;
