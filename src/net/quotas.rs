//! Connection quotas: limits on the number and the creation rate of connections, per broker, listener and IP address.
//!
//! A listener that exceeds its own or the broker's limits stops accepting for a while, and new clients wait in the
//! kernel's backlog. An address that exceeds its limits is rejected and delays no others. If there are several
//! listeners, the inter-broker listener has only its own limits, so that clients cannot lock brokers out. While
//! the broker has more connections than its limit, those of the other listeners are closed, the least recently used first.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use klamm_security::quotas::AddressRates;
use klamm_types::{Clock, Order as _, Rate, RateWindow, duration_of_ms};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The limits of one listener or of the whole broker.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ConnectionLimit {
    /// `max.connections`
    pub max: usize,
    /// `max.connection.creation.rate`: how many a second; `None` is no limit.
    pub rate: Option<f64>,
}

impl ConnectionLimit {
    pub const NONE: Self = Self { max: usize::MAX, rate: None };
}

#[derive(Debug, Clone, PartialEq)]
pub struct ConnectionLimits {
    pub all: ConnectionLimit,
    /// By the listener's name.
    pub listeners: HashMap<String, ConnectionLimit>,
    /// The inter-broker listener, if it is exempt from `all`.
    pub protected: Option<String>,
    /// `max.connections.per.ip`
    pub per_ip_max: u32,
    /// `max.connections.per.ip.overrides`
    pub overrides: HashMap<IpAddr, u32>,
    /// `quota.window.num` and `quota.window.size.seconds`
    pub window: RateWindow,
}

impl ConnectionLimits {
    pub fn none() -> Self {
        Self {
            all: ConnectionLimit::NONE,
            listeners: HashMap::new(),
            protected: None,
            per_ip_max: u32::MAX,
            overrides: HashMap::new(),
            window: RateWindow { samples: 1, sample_ms: 1_000 },
        }
    }

    fn of(&self, listener: &str) -> ConnectionLimit {
        self.listeners.get(listener).copied().unwrap_or(ConnectionLimit::NONE)
    }

    fn protects(&self, listener: &str) -> bool {
        self.protected.as_deref() == Some(listener)
    }
}

/// The limits and their current usage. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ConnectionQuotas {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// Notified when a connection ends or the limits change.
    changed: Notify,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("state", &self.state).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct State {
    limits: ConnectionLimits,
    address_rates: AddressRates,
    all: Usage,
    listeners: HashMap<Arc<str>, Usage>,
    /// Connections per address.
    addresses: HashMap<IpAddr, u32>,
    /// The creation rate of each address that has a limit.
    made: HashMap<IpAddr, Rate>,
    swept_ms: i64,
    /// The connections that may be closed for the broker's limit, by id.
    evictable: HashMap<u64, Arc<Activity>>,
    /// The connections that were told to close, and are still counted.
    evicted_count: usize,
    next_id: u64,
}

#[derive(Debug)]
struct Activity {
    /// When the last request arrived.
    used_ms: AtomicI64,
    evicted: Notify,
}

/// The usage of one listener or of the whole broker.
#[derive(Debug, Default)]
struct Usage {
    count: usize,
    made: Rate,
}

/// One counted connection; released on drop.
#[derive(Debug)]
pub struct ConnectionSlot {
    listener: Arc<str>,
    /// `None` on the protected listener.
    id: Option<u64>,
    activity: Arc<Activity>,
    _address: Option<AddressSlot>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct AddressSlot {
    ip: IpAddr,
    shared: Arc<Shared>,
}

/// A connection's address exceeds its limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejected {
    TooMany {
        max: u32,
    },
    /// The connection is closed after `pause`, which slows down a client that reconnects.
    TooFast {
        pause: Duration,
    },
}

impl ConnectionQuotas {
    pub fn new(clock: Arc<dyn Clock>, limits: ConnectionLimits, address_rates: AddressRates) -> Self {
        let state = State {
            limits,
            address_rates,
            all: Usage::default(),
            listeners: HashMap::new(),
            addresses: HashMap::new(),
            made: HashMap::new(),
            swept_ms: 0,
            evictable: HashMap::new(),
            evicted_count: 0,
            next_id: 0,
        };
        Self { shared: Arc::new(Shared { clock, state: Mutex::new(state), changed: Notify::new() }) }
    }

    /// Only the broker's `max.connections` closes existing connections.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        let mut state = self.shared.state.lock();
        state.limits = limits;
        state.evict_excess();
        drop(state);
        self.shared.changed.notify_waiters();
    }

    /// The open connections of all listeners.
    pub(crate) fn count(&self) -> usize {
        self.shared.state.lock().all.count
    }

    /// Resolves when a connection closes or a limit changes after this call.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> {
        self.shared.changed.notified()
    }

    /// The current [`ConnectionLimits::overrides`].
    pub fn overrides(&self) -> HashMap<IpAddr, u32> {
        self.shared.state.lock().limits.overrides.clone()
    }

    /// Whether `listener` is the protected one, or a controller's, which has no limit.
    pub(crate) fn is_between_nodes(&self, listener: &str) -> bool {
        let limits = &self.shared.state.lock().limits;
        limits.protects(listener) || limits.all == ConnectionLimit::NONE
    }

    pub fn set_address_rates(&self, rates: AddressRates) {
        self.shared.state.lock().address_rates = rates;
    }

    /// Waits until a new connection on `listener` may be served, and counts it.
    pub async fn admit(&self, listener: &Arc<str>, ip: Option<IpAddr>) -> Result<ConnectionSlot, Rejected> {
        let address = match ip {
            Some(ip) => Some(self.admit_address(ip)?),
            None => None,
        };
        let pause = {
            let now_ms = self.shared.clock.elapsed_ms();
            self.shared.state.lock().record_arrival(listener, now_ms)
        };
        if !pause.is_zero() {
            self.shared.clock.wait(pause).await;
        }
        loop {
            // Created before the check, so that no change is missed.
            let changed = self.shared.changed.notified();
            if self.shared.state.lock().enter(listener) {
                return Ok(self.slot(listener, address));
            }
            changed.await;
        }
    }

    /// The slot of a connection that has been counted.
    fn slot(&self, listener: &Arc<str>, address: Option<AddressSlot>) -> ConnectionSlot {
        let used_ms = self.shared.clock.elapsed_ms().into();
        let activity = Arc::new(Activity { used_ms, evicted: Notify::new() });
        let mut state = self.shared.state.lock();
        let id = (!state.limits.protects(listener)).then_some(state.next_id);
        state.next_id += 1;
        state.evictable.extend(id.map(|id| (id, Arc::clone(&activity))));
        state.evict_excess();
        let shared = Arc::clone(&self.shared);
        ConnectionSlot { listener: Arc::clone(listener), id, activity, _address: address, shared }
    }

    fn admit_address(&self, ip: IpAddr) -> Result<AddressSlot, Rejected> {
        let now_ms = self.shared.clock.elapsed_ms();
        let mut state = self.shared.state.lock();
        let pause = state.record_from(ip, now_ms);
        if !pause.is_zero() {
            return Err(Rejected::TooFast { pause });
        }
        let max = *state.limits.overrides.get(&ip).unwrap_or(&state.limits.per_ip_max);
        let count = state.addresses.entry(ip).or_default();
        if *count >= max {
            if *count == 0 {
                state.addresses.remove(&ip);
            }
            return Err(Rejected::TooMany { max });
        }
        *count += 1;
        Ok(AddressSlot { ip, shared: Arc::clone(&self.shared) })
    }
}

impl State {
    /// Records a connection on `listener`, and returns its throttle time.
    fn record_arrival(&mut self, listener: &Arc<str>, now_ms: i64) -> Duration {
        let window = self.limits.window;
        let own = self.listeners.entry(Arc::clone(listener)).or_default();
        let pause = own.made.record_connection(self.limits.of(listener).rate, window, now_ms);
        if self.limits.protects(listener) {
            return pause;
        }
        pause.max(self.all.made.record_connection(self.limits.all.rate, window, now_ms))
    }

    /// Counts a connection on `listener`, unless a limit is reached.
    fn enter(&mut self, listener: &Arc<str>) -> bool {
        let is_full = self.all.count >= self.limits.all.max && !self.limits.protects(listener);
        let own = self.listeners.entry(Arc::clone(listener)).or_default();
        if is_full || own.count >= self.limits.of(listener).max {
            return false;
        }
        own.count += 1;
        self.all.count += 1;
        true
    }

    /// Tells as many connections to close as the broker has too many.
    fn evict_excess(&mut self) {
        let excess = (self.all.count - self.evicted_count).saturating_sub(self.limits.all.max);
        if excess == 0 {
            return;
        }
        let mut by_use: Vec<_> =
            self.evictable.iter().map(|(id, it)| (it.used_ms.load(Ordering::Relaxed), *id)).collect();
        by_use.order();
        for activity in by_use.iter().take(excess).filter_map(|(_, id)| self.evictable.remove(id)) {
            activity.evicted.notify_one();
            self.evicted_count += 1;
        }
    }

    /// Records a connection from `ip`, and returns its throttle time.
    fn record_from(&mut self, ip: IpAddr, now_ms: i64) -> Duration {
        let Some(limit) = self.address_rates.find(ip) else { return Duration::ZERO };
        let window = self.limits.window;
        if now_ms - self.swept_ms >= window.length_ms() {
            self.swept_ms = now_ms;
            self.made.retain(|_, made| made.recent(window, now_ms).is_some());
            self.made.shrink_to_fit();
        }
        let made = self.made.entry(ip).or_default();
        let pause = made.record_connection(Some(limit), window, now_ms);
        if !pause.is_zero() {
            // A rejected connection does not count.
            made.record(window, now_ms, -1.0);
        }
        pause
    }
}

trait CreationRate {
    /// Records a connection, and returns its throttle time: at most one sample, as in Kafka.
    fn record_connection(&mut self, limit: Option<f64>, window: RateWindow, now_ms: i64) -> Duration;
}

impl CreationRate for Rate {
    fn record_connection(&mut self, limit: Option<f64>, window: RateWindow, now_ms: i64) -> Duration {
        let Some(limit) = limit else { return Duration::ZERO };
        self.record(window, now_ms, 1.0);
        let excess_ms = self.excess_ms(window, now_ms, limit).min(window.sample_ms);
        duration_of_ms(excess_ms)
    }
}

impl ConnectionSlot {
    /// Notes that a request has arrived.
    pub(super) fn touch(&self) {
        self.activity.used_ms.store(self.shared.clock.elapsed_ms(), Ordering::Relaxed);
    }

    /// Resolves when the connection must close because the broker has too many.
    pub(super) async fn evicted(&self) {
        self.activity.evicted.notified().await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.all.count -= 1;
        if self.id.is_some_and(|id| state.evictable.remove(&id).is_none()) {
            state.evicted_count -= 1;
        }
        if let Some(own) = state.listeners.get_mut(&self.listener) {
            own.count -= 1;
        }
        drop(state);
        self.shared.changed.notify_waiters();
    }
}

impl Drop for AddressSlot {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        if let Some(count) = state.addresses.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                state.addresses.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use klamm_types::ManualClock;

    use super::*;

    const WINDOW: RateWindow = RateWindow { samples: 3, sample_ms: 1_000 };

    struct World {
        clock: Arc<ManualClock>,
        quotas: ConnectionQuotas,
        clients: Arc<str>,
        brokers: Arc<str>,
    }

    fn limits(all: ConnectionLimit) -> ConnectionLimits {
        ConnectionLimits { all, window: WINDOW, ..ConnectionLimits::none() }
    }

    fn max(max: usize) -> ConnectionLimit {
        ConnectionLimit { max, rate: None }
    }

    fn rate(rate: f64) -> ConnectionLimit {
        ConnectionLimit { rate: Some(rate), ..ConnectionLimit::NONE }
    }

    impl World {
        fn new(limits: ConnectionLimits) -> Self {
            let clock = ManualClock::new(0);
            let handle: Arc<dyn Clock> = Arc::<ManualClock>::clone(&clock);
            let quotas = ConnectionQuotas::new(handle, limits, AddressRates::default());
            Self { clock, quotas, clients: "CLIENTS".into(), brokers: "BROKERS".into() }
        }

        /// What becomes of a connection right now.
        fn try_admit(
            &self,
            listener: &Arc<str>,
            ip: Option<IpAddr>,
        ) -> Option<Result<ConnectionSlot, Rejected>> {
            look(pin!(self.quotas.admit(listener, ip)))
        }

        fn pass(&self, ms: u64) {
            self.clock.advance(Duration::from_millis(ms));
        }
    }

    fn look<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending => None,
        }
    }

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn an_address_has_its_own_limit_and_gives_places_back() {
        let overrides = HashMap::from([(ip(2), 0)]);
        let world = World::new(ConnectionLimits { per_ip_max: 2, overrides, ..limits(max(10)) });
        let admit = |ip| world.try_admit(&world.clients, ip).unwrap();
        let first = admit(Some(ip(1))).unwrap();
        let _second = admit(Some(ip(1))).unwrap();
        assert_eq!(admit(Some(ip(1))).unwrap_err(), Rejected::TooMany { max: 2 });
        assert_eq!(admit(Some(ip(2))).unwrap_err(), Rejected::TooMany { max: 0 });
        assert!(admit(None).is_ok(), "a Unix socket has no address");
        drop(first);
        assert!(admit(Some(ip(1))).is_ok());
        assert_eq!(world.quotas.shared.state.lock().addresses, HashMap::from([(ip(1), 1)]));
    }

    #[test]
    fn a_waiting_connection_gets_the_next_free_or_added_slot() {
        let world = World::new(limits(max(1)));
        let first = world.try_admit(&world.clients, None).unwrap().unwrap();
        let mut second = pin!(world.quotas.admit(&world.clients, None));
        assert!(look(second.as_mut()).is_none());
        drop(first);
        let second = look(second.as_mut()).unwrap().unwrap();
        let mut third = pin!(world.quotas.admit(&world.clients, None));
        assert!(look(third.as_mut()).is_none());
        world.quotas.set_limits(limits(max(2)));
        let third = look(third.as_mut()).unwrap().unwrap();
        world.quotas.set_limits(limits(max(1)));
        assert_eq!([&second, &third].map(is_evicted), [true, false]);
    }

    fn is_evicted(slot: &ConnectionSlot) -> bool {
        look(pin!(slot.evicted())).is_some()
    }

    #[test]
    fn each_broker_beyond_the_limit_evicts_the_least_recently_used_client() {
        let protected = Some("BROKERS".to_owned());
        let world = World::new(ConnectionLimits { protected, ..limits(max(4)) });
        let admit = |listener| world.try_admit(listener, None).unwrap().unwrap();
        let oldest = admit(&world.brokers);
        let [busy, idle, late] = [(); 3].map(|()| admit(&world.clients));
        world.pass(1);
        busy.touch();
        let _first = admit(&world.brokers);
        assert_eq!([&oldest, &busy, &idle, &late].map(is_evicted), [false, false, true, false]);
        let second = admit(&world.brokers);
        assert_eq!([&oldest, &busy, &late].map(is_evicted), [false, false, true]);
        drop((idle, late));
        assert!(world.try_admit(&world.clients, None).is_none(), "the broker is full");
        drop(second);
        let _third = admit(&world.brokers);
        assert!(!is_evicted(&busy));
    }

    #[test]
    fn clients_cannot_shut_brokers_out() {
        let listeners = HashMap::from([("BROKERS".to_owned(), max(1))]);
        let protected = Some("BROKERS".to_owned());
        let all = ConnectionLimit { max: 1, rate: Some(1.0) };
        let world = World::new(ConnectionLimits { listeners, protected, ..limits(all) });
        let _client = world.try_admit(&world.clients, None).unwrap().unwrap();
        assert!(world.try_admit(&world.clients, None).is_none());
        let broker = world.try_admit(&world.brokers, None).unwrap().unwrap();
        assert!(world.try_admit(&world.brokers, None).is_none(), "it has a limit of its own");
        drop(broker);
        assert!(world.try_admit(&world.brokers, None).is_some());
    }

    #[test]
    fn a_listener_that_is_too_fast_waits_and_then_goes_on() {
        // Four a second, eight at once.
        let world = World::new(limits(rate(4.0)));
        for _ in 0..8 {
            assert!(world.try_admit(&world.clients, None).is_some());
        }
        let mut ninth = pin!(world.quotas.admit(&world.clients, None));
        assert!(look(ninth.as_mut()).is_none());
        world.pass(249);
        assert!(look(ninth.as_mut()).is_none());
        world.pass(1);
        assert!(look(ninth.as_mut()).is_some());
    }

    #[test]
    fn an_address_over_its_rate_is_rejected_and_delays_no_other() {
        let world = World::new(limits(rate(100.0)));
        let quota = std::collections::BTreeMap::from([("connection_creation_rate".to_owned(), 2.0)]);
        let settings = std::collections::BTreeMap::from([(vec![("ip".to_owned(), None)], quota)]);
        world.quotas.set_address_rates(AddressRates::of(&settings));
        let admit = |last| world.try_admit(&world.clients, Some(ip(last))).unwrap();
        for _ in 0..4 {
            assert!(admit(1).is_ok());
        }
        for _ in 0..1_000 {
            let pause = Duration::from_millis(500);
            assert_eq!(admit(1).unwrap_err(), Rejected::TooFast { pause }, "the refused do not count");
        }
        assert!(admit(2).is_ok());
        world.pass(500);
        assert!(admit(1).is_ok() && admit(1).is_err());
        world.quotas.set_address_rates(AddressRates::default());
        assert!(admit(1).is_ok());
    }
}
