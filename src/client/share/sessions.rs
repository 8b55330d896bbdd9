//! The share sessions with the leaders: how many records each is asked for, and how its responses are handled.
//!
//! With a record limit, the leaders share the caller's capacity and take turns if it is too small for all. A leader
//! without records must not hold capacity that another could fill. While other leaders have records, it is polled
//! rarely and without waiting; while none has, each fetch waits one [`TICK`].

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_types::BrokerId;

use super::exchange::{CLOSE, Exchange, Fetch, OPEN, Response};
use super::locks::{AcknowledgeType, OffsetRange, PartitionId};
use super::{AcquireMode, Acquired, Done, ShareConsumer, ShareEvent, TICK, has_moved};
use crate::{BrokerError, ClientError};

/// The number of renewals within one lock duration.
const RENEWALS: u32 = 3;

/// The share session with one leader.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The epoch of the next request.
    pub(super) epoch: i32,
    /// The assigned partitions that the broker leads, and those that are in its session.
    pub(super) led: BTreeSet<PartitionId>,
    known: BTreeSet<PartitionId>,
    /// The number of records requested, while a request is in flight.
    pub(super) requested: Option<usize>,
    /// When the last fetch completed, and whether it returned records.
    pub(super) fetched_at: Duration,
    has_records: bool,
    /// Consecutive failed fetches.
    failures: u32,
    /// When the last request was sent. Its locks began no earlier.
    sent_at: Duration,
    /// A further limit on a fetch, after a response has taken much of the time of its locks.
    bytes_max: Option<i32>,
}

impl ShareConsumer {
    /// Starts a request in every idle session that has acknowledgements to send or records to fetch.
    pub(super) fn send_requests(&mut self, requested: usize, now: Duration) {
        let is_exact = self.mode == AcquireMode::RecordLimit;
        let leading = || self.sessions.values().filter(|session| !session.led.is_empty());
        let take_turns = is_exact && leading().count() > 1;
        let skips_wait = take_turns && leading().any(|session| session.has_records);
        let mut room =
            requested.saturating_sub(self.sessions.values().filter_map(|session| session.requested).sum());
        let ready = self.ready(skips_wait, now);
        let mut fetching = ready.iter().filter(|(.., may_fetch)| *may_fetch).count();
        for (_, leader, may_fetch) in ready {
            let Some(session) = self.sessions.get_mut(&leader) else { continue };
            let due = self.locks.due(leader, now);
            // A ShareFetch cannot carry renewals, and would fetch from every partition that it names.
            let fits_fetch = |(span, kind): &(OffsetRange, _)| {
                *kind != AcknowledgeType::Renew && session.led.contains(&span.partition)
            };
            let share = if is_exact { room.div_ceil(fetching.max(1)) } else { requested };
            let records_max = if may_fetch && due.iter().all(fits_fetch) { share } else { 0 };
            room = room.saturating_sub(records_max);
            fetching -= usize::from(may_fetch);
            let fetch = (records_max > 0).then(|| Fetch {
                partitions: session.led.clone(),
                forgotten: session.known.difference(&session.led).copied().collect(),
                records_max,
                is_exact,
                bytes_max: self.options.fetch_bytes_max.min(session.bytes_max.unwrap_or(i32::MAX)),
                wait: if skips_wait {
                    Duration::ZERO
                } else if take_turns || self.locks.has_unacknowledged(leader) {
                    TICK
                } else {
                    self.options.fetch_wait_max
                },
            });
            if fetch.is_some() || !due.is_empty() {
                session.requested = Some(records_max);
                session.sent_at = now;
                let epoch = session.epoch;
                self.start(leader, epoch, due, fetch);
            }
        }
    }

    /// The leaders without a request in flight, ordered by their last fetch, and whether each may fetch now.
    fn ready(&self, skips_wait: bool, now: Duration) -> BTreeSet<(Duration, BrokerId, bool)> {
        let mut ready = BTreeSet::new();
        for (&leader, session) in self.sessions.iter().filter(|(_, session)| session.requested.is_none()) {
            let rest = match session.failures {
                0 if skips_wait && !session.has_records => TICK,
                0 => Duration::ZERO,
                failures => self.member.group.cluster().options().backoff.after(failures),
            };
            ready.insert((
                session.fetched_at,
                leader,
                !session.led.is_empty() && now >= session.fetched_at + rest,
            ));
        }
        ready
    }

    pub(super) fn start(
        &mut self,
        leader: BrokerId,
        epoch: i32,
        acknowledgements: Vec<(OffsetRange, AcknowledgeType)>,
        fetch: Option<Fetch>,
    ) {
        let group = self.member.group.id().into();
        let member = self.member.id.clone();
        let is_uncounted = epoch == CLOSE && self.leaves_uncounted;
        let exchange = Exchange { leader, group, member, epoch, acknowledgements, fetch, is_uncounted };
        let cluster = self.member.group.cluster().clone();
        self.running.spawn(async move {
            let response = exchange.send(&cluster).await;
            Done::Exchange(exchange, response)
        });
    }

    pub(super) fn on_leader_response(
        &mut self,
        exchange: &Exchange,
        response: &Response,
    ) -> Result<(), ClientError> {
        let now = self.clock.elapsed();
        let sent_at = self.sessions.get(&exchange.leader).map_or(now, |session| session.sent_at);
        let renew_after = response.lock.map_or(Duration::MAX, |lock| lock / RENEWALS);
        let renew_at = sent_at.saturating_add(renew_after).max(now + TICK);
        // Handle acknowledgements first, since a record released by this request may be in the response again.
        self.on_acknowledgements(exchange, response, renew_at);
        let mut acquired = Vec::new();
        let mut errors = Vec::new();
        for (&partition, data) in &response.partitions {
            let about = || self.name_of(partition);
            errors.extend(BrokerError::check(data.error_code, about, data.error_message.as_deref()).err());
            let topic = self.names.get(&partition.0).cloned().unwrap_or_default();
            acquired.extend(Acquired::new(topic, partition, data));
        }
        let session = self.sessions.entry(exchange.leader).or_default();
        session.requested = None;
        session.epoch = exchange.epoch.checked_add(1).unwrap_or(1);
        if let Some(fetch) = &exchange.fetch {
            session.known.clone_from(&fetch.partitions);
            session.fetched_at = now;
            session.has_records = !acquired.is_empty();
            let transfer = now.saturating_sub(sent_at + fetch.wait);
            if transfer > renew_after {
                session.bytes_max =
                    Some((fetch.bytes_max / 2).clamp(1, self.options.partition_bytes_max.max(1)));
            } else if session.has_records && transfer < renew_after / 2 {
                session.bytes_max = session.bytes_max.and_then(|bytes| bytes.checked_mul(2));
            }
            session.failures =
                if session.has_records || errors.is_empty() { 0 } else { session.failures + 1 };
        }
        if !acquired.is_empty() {
            self.drained_since = now;
            for (span, _) in acquired.iter().flat_map(|one| &one.spans) {
                self.locks.acquire(*span, exchange.leader, renew_at);
            }
            if errors.is_empty() && self.sessions.values().all(|one| one.failures == 0 || one.led.is_empty())
            {
                self.reported.clear();
            }
            self.events.push_back(ShareEvent::Acquired(acquired));
        }
        errors.into_iter().try_for_each(|error| self.tolerate(error.into()))
    }

    fn on_acknowledgements(&mut self, exchange: &Exchange, response: &Response, renew_at: Duration) {
        let now = self.clock.elapsed();
        for &(span, kind) in &exchange.acknowledgements {
            let data = response.partitions.get(&span.partition);
            let code = ErrorCode::from_wire(data.map_or(0, |data| data.acknowledge_error_code));
            match code {
                ErrorCode::None if kind == AcknowledgeType::Renew => {
                    self.locks.repeat(span, kind, renew_at, false);
                }
                ErrorCode::None => self.locks.remove(span, exchange.leader),
                ErrorCode::InvalidRecordState if exchange.acknowledgements.len() > 1 => {
                    self.locks.repeat(span, kind, now, true);
                }
                code if code.is_retriable() && !has_moved(code) => {
                    self.locks.repeat(span, kind, now + TICK, false);
                }
                code => {
                    self.is_stale |= has_moved(code);
                    match kind {
                        // The group may only have renewals disabled, so the final acknowledgement is still attempted.
                        AcknowledgeType::Renew => self.locks.repeat(span, kind, Duration::MAX, true),
                        _ => self.locks.remove(span, exchange.leader),
                    }
                    let message =
                        data.and_then(|data| data.acknowledge_error_message.as_deref()).map(str::to_owned);
                    self.report_failed_acknowledgement(
                        span,
                        kind,
                        &BrokerError { code, about: String::new(), message }.to_string(),
                    );
                }
            }
        }
    }

    /// Resets a failed session. The leader releases its records when the connection closes.
    pub(super) fn lose_session(&mut self, leader: BrokerId, error: ClientError) -> Result<(), ClientError> {
        let session = self.sessions.entry(leader).or_default();
        *session = Session {
            epoch: OPEN,
            led: std::mem::take(&mut session.led),
            fetched_at: self.clock.elapsed(),
            failures: session.failures + 1,
            ..Default::default()
        };
        self.lose_locks(leader, Some(&error));
        self.tolerate(error)
    }

    pub(super) fn lose_locks(&mut self, leader: BrokerId, cause: Option<&ClientError>) {
        let unconfirmed_count = self.locks.lose(leader, &mut self.unconfirmed);
        if unconfirmed_count > 0 {
            let why = match unconfirmed_count {
                1 => format!(
                    "broker {leader} did not confirm the acknowledgement of a record: it may be redelivered"
                ),
                _ => format!(
                    "broker {leader} did not confirm the acknowledgement of {unconfirmed_count} records: they may be redelivered"
                ),
            };
            let cause = cause.map(|error| format!(": {error}")).unwrap_or_default();
            self.events.push_back(ShareEvent::Unconfirmed(format!("{why}{cause}")));
        }
    }

    /// Reports an acknowledgement that failed. A failed release is ignored, as the record is redelivered anyway.
    pub(super) fn report_failed_acknowledgement(
        &mut self,
        span: OffsetRange,
        kind: AcknowledgeType,
        why: &str,
    ) {
        self.unconfirmed.add(span, kind);
        let to = if span.last > span.first { format!(" to {}", span.last) } else { String::new() };
        let location = format!("{}, offset {}{to}", self.name_of(span.partition), span.first);
        self.events.push_back(match kind {
            AcknowledgeType::Gap | AcknowledgeType::Release => return,
            AcknowledgeType::Renew => {
                ShareEvent::Warning(format!("{location}: failed to renew the acquisition lock: {why}"))
            }
            _ => ShareEvent::Unconfirmed(format!(
                "{location}: the acknowledgement failed, so the record may be redelivered: {why}"
            )),
        });
    }

    fn name_of(&self, (id, number): PartitionId) -> String {
        format!("{}-{number}", self.names.get(&id).map_or("", |name| name))
    }
}
