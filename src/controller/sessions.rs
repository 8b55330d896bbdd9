//! Broker sessions: each broker's last heartbeat and metadata offset. They are not stored in the log; a new active
//! controller starts a fresh session for every broker.
//!
//! Times are monotonic milliseconds, so that a wall-clock jump cannot fence a broker.

use std::collections::BTreeMap;

use klamm_metadata::Image;

use super::leaderless::LeaderlessPartitions;

/// DNS caches may give the earlier address of a restarted broker for about half of this.
const NEW_BROKER_MS: i64 = 60_000;

/// The soft state of the active controller.
#[derive(Clone, Debug, Default)]
pub struct BrokerSessions {
    timeout_ms: i64,
    colocated: Option<i32>,
    contacts: BTreeMap<i32, BrokerSession>,
    /// When each broker was unfenced or, if this controller does not know that, when it became active.
    unfenced_ms: BTreeMap<i32, i64>,
    /// When the periodic leader elections run next.
    pub(super) next_election_check_ms: Option<i64>,
    pub(super) leaderless: LeaderlessPartitions,
}

#[derive(Clone, Copy, Debug)]
struct BrokerSession {
    /// `None` if its connection was lost and its port refuses connections.
    last_ms: Option<i64>,
    /// The offset of the last metadata record that it has applied.
    metadata_offset: i64,
    /// The offset of the last record that moved its leaderships in a controlled shutdown.
    shutdown_offset: Option<i64>,
}

impl BrokerSessions {
    /// The sessions of a controller that becomes active at `now_ms`. `colocated` is the broker of a standalone node,
    /// which needs no heartbeats.
    pub fn new(image: &Image, timeout_ms: i64, colocated: Option<i32>, now_ms: i64) -> Self {
        let contact = BrokerSession { last_ms: Some(now_ms), metadata_offset: -1, shutdown_offset: None };
        let contacts = image.brokers().keys().map(|broker| (*broker, contact)).collect();
        let unfenced_ms = image.brokers().keys().map(|broker| (*broker, now_ms)).collect();
        Self { timeout_ms, colocated, contacts, unfenced_ms, ..Self::default() }
    }

    pub(super) fn note_unfenced(&mut self, broker: i32, now_ms: i64) {
        self.unfenced_ms.insert(broker, now_ms);
    }

    /// Whether clients may not be able to reach the broker yet.
    pub(super) fn is_new(&self, broker: i32, now_ms: i64) -> bool {
        self.unfenced_ms.get(&broker).is_some_and(|since_ms| now_ms < since_ms + NEW_BROKER_MS)
    }

    /// Whether this is a standalone node's own broker, which needs no heartbeats.
    pub fn is_colocated(&self, broker: i32) -> bool {
        self.colocated == Some(broker)
    }

    /// Renews a session and records the broker's metadata offset.
    pub(super) fn touch(&mut self, broker: i32, metadata_offset: i64, now_ms: i64) {
        let shutdown_offset = self.contacts.get(&broker).and_then(|contact| contact.shutdown_offset);
        self.contacts
            .insert(broker, BrokerSession { last_ms: Some(now_ms), metadata_offset, shutdown_offset });
    }

    /// Starts a fresh session for a new incarnation.
    pub(super) fn begin(&mut self, broker: i32, now_ms: i64) {
        let contact = BrokerSession { last_ms: Some(now_ms), metadata_offset: -1, shutdown_offset: None };
        self.contacts.insert(broker, contact);
    }

    /// Removes the session of an unregistered broker.
    pub(super) fn forget(&mut self, broker: i32) {
        self.contacts.remove(&broker);
        self.unfenced_ms.remove(&broker);
    }

    /// Expires a session immediately.
    pub(super) fn lose(&mut self, broker: i32) {
        if let Some(contact) = self.contacts.get_mut(&broker) {
            contact.last_ms = None;
        }
    }

    /// Whether the broker has a valid session.
    pub fn is_alive(&self, broker: i32, now_ms: i64) -> bool {
        self.is_colocated(broker) || self.deadline_ms(broker).is_some_and(|deadline_ms| now_ms < deadline_ms)
    }

    /// When the session expires; `None` if there is none.
    fn deadline_ms(&self, broker: i32) -> Option<i64> {
        self.contacts.get(&broker)?.last_ms.map(|last_ms| last_ms.saturating_add(self.timeout_ms))
    }

    /// The unfenced brokers whose sessions have expired.
    pub(super) fn expired(&self, image: &Image, now_ms: i64) -> Vec<i32> {
        let unfenced = image.brokers().values().filter(|broker| !broker.fenced).map(|broker| broker.id);
        unfenced.filter(|broker| !self.is_alive(*broker, now_ms)).collect()
    }

    /// The monotonic time of the next session expiry or check for elections, which may be in the past. `None` if nothing
    /// is scheduled.
    pub fn next_deadline_ms(&self, image: &Image) -> Option<i64> {
        let watched =
            image.brokers().values().filter(|broker| !broker.fenced && !self.is_colocated(broker.id));
        let sessions = watched.map(|broker| self.deadline_ms(broker.id).unwrap_or(i64::MIN)).min();
        // If the elections are not scheduled yet in this term, wake up now to schedule them.
        let leaders = (image.brokers().len() > 1).then(|| self.next_election_check_ms.unwrap_or(i64::MIN));
        [sessions, leaders, self.leaderless.next_check_ms()].into_iter().flatten().min()
    }

    /// Sets the offset that the other brokers must reach before this one may shut down. The first value is kept.
    pub(super) fn begin_shutdown(&mut self, broker: i32, end_offset: i64) {
        if let Some(contact) = self.contacts.get_mut(&broker) {
            contact.shutdown_offset.get_or_insert(end_offset);
        }
    }

    /// See [`BrokerSessions::begin_shutdown`].
    pub(super) fn shutdown_offset(&self, broker: i32) -> Option<i64> {
        self.contacts.get(&broker)?.shutdown_offset
    }

    /// The lowest metadata offset among the active brokers.
    pub(super) fn lowest_active_offset(&self, image: &Image) -> i64 {
        let active = image.brokers().values().filter(|it| !it.fenced && !it.in_controlled_shutdown);
        let followed = active.filter(|it| !self.is_colocated(it.id));
        let offset = |broker: i32| self.contacts.get(&broker).map_or(-1, |contact| contact.metadata_offset);
        followed.map(|broker| offset(broker.id)).min().unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::register_broker_record::RegisterBrokerRecord;
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    fn image(brokers: &[(i32, bool)]) -> Image {
        let mut builder = Image::default().builder();
        for &(broker_id, fenced) in brokers {
            let record = RegisterBrokerRecord { broker_id, fenced, ..Default::default() };
            builder.apply(record.into()).unwrap();
        }
        builder.finish(Offset(3), LeaderEpoch(1))
    }

    #[test]
    fn a_broker_that_is_silent_for_the_timeout_has_no_session() {
        let image = image(&[(1, false), (2, false), (3, true)]);
        let mut sessions = BrokerSessions::new(&image, 9_000, None, 100);
        assert_eq!(sessions.next_deadline_ms(&image), Some(i64::MIN), "leaders were not looked at yet");
        sessions.next_election_check_ms = Some(300_000);
        assert_eq!(sessions.next_deadline_ms(&image), Some(9_100));
        sessions.touch(1, 7, 5_000);
        assert!(sessions.expired(&image, 9_099).is_empty());
        assert_eq!(sessions.expired(&image, 9_100), [2], "a fenced broker has nothing to lose");
        assert_eq!(sessions.next_deadline_ms(&image), Some(9_100));
        sessions.lose(1);
        assert_eq!(sessions.expired(&image, 5_001), [1]);
        assert_eq!(sessions.next_deadline_ms(&image), Some(i64::MIN), "it is due at once");
    }

    #[test]
    fn a_colocated_broker_never_expires() {
        let image = image(&[(1, false)]);
        let sessions = BrokerSessions::new(&image, 9_000, Some(1), 0);
        assert_eq!(sessions.next_deadline_ms(&image), None);
        assert!(sessions.is_alive(1, i64::MAX) && sessions.expired(&image, i64::MAX).is_empty());
    }

    #[test]
    fn a_shutdown_waits_for_the_slowest_broker_that_serves() {
        let image = image(&[(1, false), (2, false), (3, true)]);
        let mut sessions = BrokerSessions::new(&image, 9_000, None, 0);
        sessions.touch(1, 40, 1);
        assert_eq!(sessions.lowest_active_offset(&image), -1, "2 has not said how far it is");
        sessions.touch(2, 30, 1);
        assert_eq!(sessions.lowest_active_offset(&image), 30);
        sessions.begin_shutdown(2, 50);
        sessions.begin_shutdown(2, 60);
        sessions.touch(2, 31, 2);
        assert_eq!(sessions.shutdown_offset(2), Some(50));
        sessions.begin(2, 3);
        assert_eq!(sessions.shutdown_offset(2), None);
    }
}
