//! Runs a membership [`Protocol`]: sends its requests, delivers its events to the application, and keeps its timers.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use klamm_protocol::messages::leave_group_request::LeaveGroupRequest;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::{ErrorCode, Request, Str};
use klamm_types::{Clock, Collect as _, TopicName, TopicPartition, Uuid};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::protocol::{Call, LeaveRequest, Notification, Protocol, Response, Step};
use super::renewal::Renewal;
use super::{ConsumerGroupMetadata, Group, MembershipEvent, Subscription};
use crate::assignor::{PartitionCounts, PartitionKey};
use crate::cluster::{Channel, Cluster};
use crate::error::ClientError;
use crate::metadata::{ClusterMetadata, Topics};

/// The timeout for leaving the group, and that for repeating the request.
const LEAVE_REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const LEAVE_RETRY_TIMEOUT: Duration = Duration::from_secs(1);
/// Added to the rebalance timeout to get the timeout of JoinGroup and SyncGroup.
const JOIN_GRACE: Duration = Duration::from_secs(5);
/// How often to check whether an application that exceeded `max.poll.interval.ms` has resumed.
const READER_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How often to check for a subscribed topic that does not exist yet.
const MISSING_TOPIC_INTERVAL: Duration = Duration::from_secs(1);
/// The first LeaveGroup version with a list of members.
const LEAVE_SEVERAL_FROM: i16 = 3;
/// The first ConsumerGroupHeartbeat version that takes a regex.
const REGEX_FROM: i16 = 1;

/// A command from the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    Released,
    RefreshTopics,
    Heartbeat,
    Leave,
}

type PendingCall = Pin<Box<dyn Future<Output = Result<Response, ClientError>> + Send>>;
type PendingRefresh = Pin<Box<dyn Future<Output = Option<(BTreeSet<Arc<str>>, PartitionCounts)>> + Send>>;

enum Wakeup {
    Response(Result<Response, ClientError>),
    Topics(Option<(BTreeSet<Arc<str>>, PartitionCounts)>),
    Command(Option<Command>),
    Time,
}

/// Tracks the application against `max.poll.interval.ms`.
pub(super) struct Reader {
    /// When processing began, in milliseconds plus one; 0 while the application is waiting.
    pub(super) busy_since: Arc<AtomicU64>,
    pub(super) poll_interval_max: Duration,
}

impl Reader {
    /// When the poll interval expires; `None` while the application is waiting.
    fn deadline(&self) -> Option<Duration> {
        let since = self.busy_since.load(Ordering::Relaxed).checked_sub(1)?;
        Some(Duration::from_millis(since).saturating_add(self.poll_interval_max))
    }
}

pub(super) struct Driver {
    group: Group,
    protocol: Box<dyn Protocol>,
    subscription: Subscription,
    identity: Arc<Mutex<ConsumerGroupMetadata>>,
    reader: Reader,
    renewal: Renewal,
    is_paused: bool,
    call: Option<PendingCall>,
    refresh: Option<PendingRefresh>,
    refresh_at: Duration,
    /// The number of revocations that the application has not confirmed yet.
    releasing: usize,
}

impl Driver {
    pub(super) fn new(
        group: Group,
        mut protocol: Box<dyn Protocol>,
        subscription: Subscription,
        identity: Arc<Mutex<ConsumerGroupMetadata>>,
        reader: Reader,
        renewal: Renewal,
    ) -> Self {
        if !group.retries_forever {
            protocol.common().timeout = Some(group.cluster().options().api_timeout);
        }
        Self {
            group,
            protocol,
            subscription,
            identity,
            reader,
            renewal,
            is_paused: false,
            call: None,
            refresh: None,
            refresh_at: Duration::ZERO,
            releasing: 0,
        }
    }

    /// Runs until the member leaves, is dropped, or fails.
    pub(super) async fn run(
        mut self,
        events: mpsc::UnboundedSender<MembershipEvent>,
        mut commands: mpsc::UnboundedReceiver<Command>,
    ) {
        let clock = Arc::clone(&self.group.cluster().options().clock);
        let gives_up = self.group.cluster().options().unresponsive_timeout.is_some();
        if let Err(error) = self.begin(&clock).await {
            // The application may already be gone.
            let _ = events.send(MembershipEvent::Failed(error.into()));
            return;
        }
        loop {
            let now = clock.elapsed();
            self.refresh_topics(now);
            let until = match self.protocol.next(now) {
                Step::Send(next_call) => {
                    self.call =
                        Some(send_call(self.group.clone(), *next_call, self.reader.poll_interval_max));
                    continue;
                }
                Step::Notify(notification) => {
                    if events.send(self.announce(notification)).is_err() {
                        return;
                    }
                    continue;
                }
                Step::Fail(error) => {
                    // The application may already be gone.
                    let _ = events.send(MembershipEvent::Failed(error));
                    return self.leave().await;
                }
                Step::Wait(until) => until,
            };
            *self.identity.lock() = self.protocol.identity();
            match self.wait(&clock, until, &mut commands).await {
                // All attempts share the time after which a broker is given up.
                Wakeup::Response(Err(error @ ClientError::NoBroker { .. })) if gives_up => {
                    let _ = events.send(MembershipEvent::Failed(error.into()));
                    return;
                }
                Wakeup::Response(response) => {
                    self.call = None;
                    self.check_coordinator(&response);
                    self.protocol.on_response(clock.elapsed(), response);
                    self.report_failures();
                }
                Wakeup::Topics(found) => {
                    self.refresh = None;
                    self.update_topics(clock.elapsed(), found);
                }
                Wakeup::Command(Some(Command::Released)) => {
                    self.releasing = self.releasing.saturating_sub(1);
                    if self.releasing == 0 {
                        self.protocol.released(clock.elapsed());
                    }
                }
                Wakeup::Command(Some(Command::RefreshTopics)) => self.refresh_at = Duration::ZERO,
                Wakeup::Command(Some(Command::Heartbeat)) => self.protocol.heartbeat_now(clock.elapsed()),
                Wakeup::Command(Some(Command::Leave)) => {
                    self.renewal.finish(self.protocol.identity()).await;
                    return self.leave().await;
                }
                // Dropped without leaving: the session times out, as after a crash.
                Wakeup::Command(None) => return,
                Wakeup::Time => {}
            }
            self.check_poll_interval(clock.elapsed()).await;
        }
    }

    fn report_failures(&mut self) {
        if let Some(error) = self.protocol.common().unreported.take() {
            self.group.cluster().options().report_wait(format_args!("{error}; retrying"));
        }
    }

    /// Updates what must precede the application's handling of `notification`.
    fn announce(&mut self, notification: Notification) -> MembershipEvent {
        *self.identity.lock() = self.protocol.identity();
        self.releasing += usize::from(matches!(notification, Notification::Revoke(_)));
        let event = event(notification);
        self.renewal.follow(&event);
        event
    }

    /// `found` is `None` if the lookup has failed.
    fn update_topics(&mut self, now: Duration, found: Option<(BTreeSet<Arc<str>>, PartitionCounts)>) {
        let has_all =
            |layout: &PartitionCounts| self.subscription.topics.iter().all(|it| layout.contains_key(it));
        if found.as_ref().is_none_or(|(_, layout)| !has_all(layout)) {
            self.refresh_at = self.refresh_at.min(now + MISSING_TOPIC_INTERVAL);
        }
        if let Some((topics, layout)) = found {
            self.protocol.subscribed(now, &topics, &layout);
        }
    }

    /// Resolves the subscription before the first join, which would otherwise have no topics.
    async fn begin(&mut self, clock: &Arc<dyn Clock>) -> Result<(), ClientError> {
        let cluster = self.group.cluster();
        let timeout = self.protocol.common().timeout.unwrap_or(Duration::MAX);
        let found = fetch_topics(&cluster.retrying_for(timeout), &self.subscription, Vec::new()).await?;
        self.refresh_at = clock.elapsed() + self.refresh_interval();
        self.update_topics(clock.elapsed(), Some(found));
        Ok(())
    }

    async fn wait(
        &mut self,
        clock: &Arc<dyn Clock>,
        until: Option<Duration>,
        commands: &mut mpsc::UnboundedReceiver<Command>,
    ) -> Wakeup {
        self.renewal.start_if_due(self.protocol.identity());
        let watch = if self.is_paused {
            Some(clock.elapsed() + READER_CHECK_INTERVAL)
        } else {
            self.reader.deadline()
        };
        let until = [until, watch, Some(self.refresh_at)].into_iter().flatten().min();
        tokio::select! {
            biased;
            command = commands.recv() => Wakeup::Command(command),
            response = poll_slot(&mut self.call) => Wakeup::Response(response),
            found = poll_slot(&mut self.refresh) => Wakeup::Topics(found),
            () = self.renewal.complete(), if self.renewal.is_pending() => Wakeup::Time,
            () = clock.wait_until(until.unwrap_or(Duration::MAX)) => Wakeup::Time,
        }
    }

    /// As in Kafka's clients, an application that exceeds `max.poll.interval.ms` loses its partitions.
    async fn check_poll_interval(&mut self, now: Duration) {
        let is_away = self.reader.deadline().is_some_and(|deadline| now >= deadline);
        if is_away && !self.is_paused {
            self.is_paused = true;
            self.call = None;
            self.releasing = 0;
            if let Some(leave_request) = self.protocol.pause() {
                send_leave(&self.group, leave_request).await;
            }
        } else if !is_away && self.is_paused {
            self.is_paused = false;
            self.protocol.resume(now);
        }
    }

    /// Triggers coordinator discovery if the coordinator has moved or is unreachable.
    fn check_coordinator(&self, outcome: &Result<Response, ClientError>) {
        let code = match outcome {
            Ok(Response::Join(response)) => response.error_code,
            Ok(Response::Sync(response)) => response.error_code,
            Ok(Response::Heartbeat(response)) => response.error_code,
            Ok(Response::Reconcile(response)) => response.error_code,
            Ok(Response::PartitionCounts(_) | Response::Names(_)) => 0,
            Err(_) => return self.group.forget_coordinator(),
        };
        let code = ErrorCode::from_wire(code);
        if matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
            self.group.forget_coordinator();
        }
    }

    /// Periodically refreshes the topics that match the pattern, and their partition counts.
    fn refresh_topics(&mut self, now: Duration) {
        if self.refresh.is_some() || now < self.refresh_at {
            return;
        }
        self.refresh_at = now + self.refresh_interval();
        let cluster = self.group.cluster().retrying_for(MISSING_TOPIC_INTERVAL);
        let subscription = self.subscription.clone();
        let watched = self.protocol.watched();
        self.refresh =
            Some(Box::pin(async move { fetch_topics(&cluster, &subscription, watched).await.ok() }));
    }

    fn refresh_interval(&self) -> Duration {
        self.group.cluster().options().metadata_age_max.max(Duration::from_millis(100))
    }

    async fn leave(self) {
        if let Some(leave_request) = self.protocol.leave_request().filter(|_| !self.is_paused) {
            send_leave(&self.group, leave_request).await;
        }
    }
}

/// Awaits the future in `slot`. Never resolves if the slot is empty.
async fn poll_slot<T>(slot: &mut Option<Pin<Box<dyn Future<Output = T> + Send>>>) -> T {
    match slot {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

fn event(notification: Notification) -> MembershipEvent {
    let partitions = |parts: Vec<PartitionKey>| {
        // An invalid topic name cannot belong to a readable log.
        let partition = |(topic, partition): PartitionKey| {
            Some(TopicPartition::new(TopicName::new(&topic).ok()?, partition))
        };
        parts.into_iter().filter_map(partition).collect()
    };
    match notification {
        Notification::Assigned(parts) => MembershipEvent::Assigned(partitions(parts)),
        Notification::Revoke(parts) => MembershipEvent::Revoked(partitions(parts)),
        Notification::Lost(parts) => MembershipEvent::Lost(partitions(parts)),
    }
}

fn send_call(group: Group, next_call: Call, poll_interval_max: Duration) -> PendingCall {
    Box::pin(async move {
        let request_timeout = group.cluster().options().request_timeout;
        // Joining and syncing wait for other members.
        let long = request_timeout.max(poll_interval_max.saturating_add(JOIN_GRACE));
        Ok(match next_call {
            Call::Join(request) => Response::Join(at_coordinator(&group, |_| request, long).await?),
            Call::Sync(request) => Response::Sync(at_coordinator(&group, |_| request, long).await?),
            Call::Heartbeat(request) => {
                Response::Heartbeat(at_coordinator(&group, |_| request, request_timeout).await?)
            }
            Call::Reconcile(mut request) => {
                let in_version = |version| {
                    // An older coordinator uses only the topic names, which this member keeps up to date.
                    request.subscribed_topic_regex.take_if(|_| version < REGEX_FROM);
                    request
                };
                Response::Reconcile(at_coordinator(&group, in_version, request_timeout).await?)
            }
            Call::PartitionCounts(topics) => {
                // A failure here would cost the whole group another rebalance.
                let cluster = group.cluster().retrying_for(group.cluster().options().liveness_timeout);
                Response::PartitionCounts(layout_of(&cluster, &topics).await?)
            }
            Call::Names(ids) => Response::Names(names_of(&group, ids).await?),
        })
    })
}

async fn at_coordinator<R: Request>(
    group: &Group,
    request: impl FnOnce(i16) -> R,
    timeout: Duration,
) -> Result<R::Response, ClientError> {
    let (broker, connection) = group.connection(Channel::Group).await?;
    let version = connection.version_of::<R>(i16::MAX)?;
    let cluster = group.cluster();
    let response = cluster.response(&connection, connection.start(&request(version), version, timeout)?);
    Ok(cluster.await_response(broker, &connection, response).await?)
}

async fn layout_of(cluster: &Cluster, topics: &[Arc<str>]) -> Result<PartitionCounts, ClientError> {
    if topics.is_empty() {
        return Ok(PartitionCounts::new());
    }
    let names: Vec<&str> = topics.iter().map(|topic| &**topic).collect();
    let metadata = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
    Ok(partition_counts(&metadata, |topic| topics.iter().any(|requested| **requested == *topic)))
}

/// The partition counts of the selected topics that have no error.
fn partition_counts(metadata: &ClusterMetadata, is_meant: impl Fn(&str) -> bool) -> PartitionCounts {
    let usable =
        metadata.topics.iter().filter(|(name, topic)| topic.error == ErrorCode::None && is_meant(name));
    usable
        .map(|(name, topic)| {
            (name.as_str().into(), i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
        })
        .collect_map()
}

async fn names_of(group: &Group, ids: Vec<Uuid>) -> Result<BTreeMap<Uuid, Arc<str>>, ClientError> {
    let topics = ids.iter().map(|&topic_id| MetadataRequestTopic { topic_id, ..Default::default() });
    let request = MetadataRequest { topics: Some(topics.collect()), ..Default::default() };
    let response = group.cluster().any_metadata(&request).await?;
    let named = response.topics.iter().filter(|topic| topic.error_code == 0);
    Ok(named.filter_map(|topic| Some((topic.topic_id, (&**topic.name.as_ref()?).into()))).collect_map())
}

/// The currently subscribed topics and their partition counts.
async fn fetch_topics(
    cluster: &Cluster,
    subscription: &Subscription,
    watched: Vec<Arc<str>>,
) -> Result<(BTreeSet<Arc<str>>, PartitionCounts), ClientError> {
    let mut topics = subscription.topics.clone();
    if let Some(pattern) = &subscription.pattern {
        let metadata = cluster.metadata(Topics::All).await?;
        let is_meant = |name: &str| {
            let is_internal = metadata.topics.get(name).is_some_and(|topic| topic.is_internal);
            !(is_internal && subscription.excludes_internal) && pattern.is_match(name)
        };
        topics.extend(partition_counts(&metadata, is_meant).into_keys());
        let layout =
            partition_counts(&metadata, |name| topics.contains(name) || watched.iter().any(|w| **w == *name));
        return Ok((topics, layout));
    }
    let all: Vec<Arc<str>> = topics.iter().cloned().chain(watched).collect();
    let layout = layout_of(cluster, &all).await?;
    Ok((topics, layout))
}

/// Leaves the group, on a different connection from the one where a JoinGroup may be pending. If this fails, the session
/// expires instead.
async fn send_leave(group: &Group, leave_request: LeaveRequest) {
    let cluster = group.cluster();
    let group = group.through(cluster.retrying_for(LEAVE_RETRY_TIMEOUT));
    let leave = async {
        match leave_request {
            LeaveRequest::Classic(request) => {
                let request = |version| in_version(request.clone(), version);
                group.call(request, i16::MAX, |response| response.error_code).await.map(drop)
            }
            LeaveRequest::Reconciling(request) => {
                group.call(|_| request.clone(), i16::MAX, |response| response.error_code).await.map(drop)
            }
        }
    };
    let why = tokio::select! {
        left = leave => match left {
            Ok(()) => return,
            Err(error) => error.to_string(),
        },
        () = cluster.clock().wait(LEAVE_REQUEST_TIMEOUT) => "its coordinator does not respond".to_owned(),
    };
    let id = group.id();
    (cluster.options().warn)(&format!(
        "cannot leave group {id}, which waits for this member's session to end: {why}"
    ));
}

fn in_version(mut request: LeaveGroupRequest, version: i16) -> LeaveGroupRequest {
    if version >= LEAVE_SEVERAL_FROM {
        request.member_id = Str::empty();
    } else {
        request.members.clear();
    }
    request
}
