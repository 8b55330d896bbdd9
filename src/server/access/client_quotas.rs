//! Client quotas, and the recent usage that is measured against them.
//!
//! The response carries the throttle time, and the connection is not read for that long (KIP-219). Produced bytes are charged
//! when they arrive, because thousands of further requests can be read while a response waits for the disk. Everything else is
//! charged when the response is encoded. Without any quotas nothing is measured.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use klamm_protocol::{ApiKey, Str};
use klamm_security::Principal;
use klamm_security::quotas::{Limits, Quota, QuotaUsage, ResolvedQuota, Settings};
use klamm_types::{Clock, Rate, RateWindow};
use parking_lot::Mutex;
use tracing::debug;

pub struct ClientQuotas {
    clock: Arc<dyn Clock>,
    window: RateWindow,
    /// `None` if no quotas are configured.
    limits: ArcSwapOption<Limits>,
    limits_time: AtomicBool,
    /// The metadata that `limits` was built from.
    settings: Mutex<Arc<Settings>>,
    /// Recent usage.
    used: Mutex<QuotaUsage<Rate>>,
}

impl fmt::Debug for ClientQuotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientQuotas").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl ClientQuotas {
    pub fn new(clock: Arc<dyn Clock>, window: RateWindow, settings: &Arc<Settings>) -> Arc<Self> {
        let quotas = Self {
            clock,
            window,
            limits: ArcSwapOption::empty(),
            limits_time: AtomicBool::new(false),
            settings: Mutex::default(),
            used: Mutex::default(),
        };
        quotas.follow(settings);
        Arc::new(quotas)
    }

    /// Applies the quotas from the metadata, and returns whether they changed. Recorded usage is kept.
    pub fn follow(&self, settings: &Arc<Settings>) -> bool {
        let mut known = self.settings.lock();
        if Arc::ptr_eq(&known, settings) {
            return false;
        }
        let limits = Limits::of(settings);
        self.limits_time.store(limits.has(Quota::RequestPercentage), Ordering::Relaxed);
        if limits.is_empty() {
            self.limits.store(None);
            *self.used.lock() = QuotaUsage::default();
        } else {
            self.limits.store(Some(Arc::new(limits)));
        }
        *known = Arc::clone(settings);
        true
    }

    /// Whether any `request_percentage` quota is set.
    fn limits_time(&self) -> bool {
        self.limits_time.load(Ordering::Relaxed)
    }

    /// Records usage, and returns the throttle time in milliseconds.
    fn charge(&self, limits: &Limits, client: &Client, quota: Quota, amount: f64) -> i64 {
        let Some(share) = client.share(limits, quota) else { return 0 };
        let now_ms = self.clock.elapsed_ms();
        let mut used = self.used.lock();
        used.sweep(now_ms, self.window.length_ms(), |rate| rate.recent(self.window, now_ms).is_some());
        let rate = used.of(quota, &share, Rate::default);
        rate.record(self.window, now_ms, amount);
        let excess_ms = rate.excess_ms(self.window, now_ms, share.rate);
        if excess_ms > 0 {
            debug!(
                user = share.user,
                client_id = share.client_id,
                quota = quota.name(),
                excess_ms,
                "throttled"
            );
        }
        excess_ms
    }
}

/// The quota entity of a request: user and client id.
#[derive(Debug)]
struct Client {
    principal: Arc<Principal>,
    id: Str,
}

impl Client {
    fn share(&self, limits: &Limits, quota: Quota) -> Option<ResolvedQuota<'_>> {
        limits.find(quota, &self.principal.name, &self.id)
    }
}

/// Charges the requests of one connection.
#[derive(Debug)]
pub struct Account {
    quotas: Arc<ClientQuotas>,
    /// The entity of the last request, cached because a connection rarely changes its client id.
    client: Option<Arc<Client>>,
    /// The throttle time of the last Produce request, until the connection has taken it.
    pause_ms: i64,
}

impl Account {
    pub fn new(quotas: &Arc<ClientQuotas>) -> Self {
        Self { quotas: Arc::clone(quotas), client: None, pause_ms: 0 }
    }

    /// The charge for one request of the client `id`.
    pub fn charge(&mut self, principal: &Arc<Principal>, id: &str, produced_bytes: Option<usize>) -> Charge {
        let client = Arc::clone(self.client(principal, id));
        let mut produced_ms = 0;
        if let (Some(bytes), Some(limits)) = (produced_bytes, &*self.quotas.limits.load()) {
            produced_ms = self.quotas.charge(limits, &client, Quota::ProducerByteRate, bytes as f64);
        }
        self.pause_ms = produced_ms;
        Charge { quotas: Arc::clone(&self.quotas), client, produced_ms }
    }

    pub(crate) fn take_pause(&mut self) -> Option<Duration> {
        match std::mem::take(&mut self.pause_ms) {
            ..=0 => None,
            pause_ms => Some(Duration::from_millis(pause_ms.unsigned_abs())),
        }
    }

    fn client(&mut self, principal: &Arc<Principal>, id: &str) -> &Arc<Client> {
        self.client.take_if(|client| *client.id != *id || client.principal != *principal);
        self.client.get_or_insert_with(|| {
            Arc::new(Client { principal: Arc::clone(principal), id: id.to_owned().into() })
        })
    }

    /// Whether no quota applies to a Produce request of the client `id`.
    pub(crate) fn produces_freely(&mut self, principal: &Arc<Principal>, id: &str) -> bool {
        let limits = self.quotas.limits.load();
        let Some(limits) = &*limits else { return true };
        let client = self.client(principal, id);
        [Quota::ProducerByteRate, Quota::RequestPercentage]
            .iter()
            .all(|quota| client.share(limits, *quota).is_none())
    }

    /// Whether the connection's CPU time must be measured. Before its first request, the client id is unknown.
    pub(crate) fn limits_time(&self) -> bool {
        let applies = |client: &Arc<Client>| {
            let limits = self.quotas.limits.load();
            limits.as_ref().is_some_and(|limits| client.share(limits, Quota::RequestPercentage).is_some())
        };
        self.quotas.limits_time() && self.client.as_ref().is_none_or(applies)
    }

    /// Whether no quotas are configured at all.
    pub(crate) fn is_free(&self) -> bool {
        self.quotas.limits.load().is_none()
    }

    /// Records CPU time. It affects the throttle time of the next response.
    pub fn spend(&self, time: Duration) {
        if let (Some(client), Some(limits)) = (&self.client, &*self.quotas.limits.load()) {
            self.quotas.charge(limits, client, Quota::RequestPercentage, time.as_secs_f64() * 100.0);
        }
    }
}

/// The pending charge for one request.
#[derive(Debug)]
pub struct Charge {
    quotas: Arc<ClientQuotas>,
    client: Arc<Client>,
    /// The throttle time for the bytes of a Produce request.
    produced_ms: i64,
}

impl Charge {
    /// Charges the response, and returns the throttle time in milliseconds.
    pub fn settle(&self, key: ApiKey, response_bytes: usize) -> i32 {
        let limits = self.quotas.limits.load();
        let Some(limits) = &*limits else { return 0 };
        let charge = |quota, amount| self.quotas.charge(limits, &self.client, quota, amount);
        let bytes_ms = match key {
            ApiKey::Produce => self.produced_ms,
            ApiKey::Fetch | ApiKey::ShareFetch => charge(Quota::ConsumerByteRate, response_bytes as f64),
            _ => 0,
        };
        // As in Kafka, throttling for CPU time is capped at one sample.
        let time_ms = charge(Quota::RequestPercentage, 0.0).min(self.quotas.window.sample_ms);
        i32::try_from(bytes_ms.max(time_ms)).unwrap_or(i32::MAX)
    }

    /// The largest fetch that does not throttle the client for longer than one quota window.
    pub fn fetch_bytes_max(&self) -> usize {
        let limits = self.quotas.limits.load();
        let share = limits.as_ref().and_then(|limits| self.client.share(limits, Quota::ConsumerByteRate));
        // The cast rounds down and saturates.
        share.map_or(usize::MAX, |share| self.quotas.window.burst(share.rate) as usize)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use klamm_types::ManualClock;

    use super::*;

    const WINDOW: RateWindow = RateWindow { samples: 11, sample_ms: 1_000 };

    fn settings(rates: &[(&str, f64)]) -> Arc<Settings> {
        let rates = rates.iter().map(|(name, rate)| ((*name).to_owned(), *rate)).collect();
        Arc::new(BTreeMap::from([(vec![("client-id".to_owned(), None)], rates)]))
    }

    fn charge(quotas: &Arc<ClientQuotas>, id: &str, request_bytes: usize) -> Charge {
        Account::new(quotas).charge(&Arc::new(Principal::anonymous()), id, Some(request_bytes))
    }

    #[test]
    fn requests_and_responses_count_by_their_bytes() {
        let clock = ManualClock::new(0);
        let rates = settings(&[("producer_byte_rate", 100.0), ("consumer_byte_rate", 200.0)]);
        let quotas = ClientQuotas::new(clock, WINDOW, &rates);
        let request = charge(&quotas, "app", 1_100);
        assert_eq!(request.settle(ApiKey::Metadata, 1 << 20), 0, "other requests are free");
        assert_eq!(request.settle(ApiKey::Produce, 1 << 20), 1_000);
        assert_eq!(request.settle(ApiKey::Fetch, 2_000), 0);
        assert_eq!(request.settle(ApiKey::Fetch, 200), 1_000);
        assert_eq!(charge(&quotas, "other", 1_000).settle(ApiKey::Produce, 0), 0, "each client has its own");
        assert_eq!(request.fetch_bytes_max(), 2_000);
        quotas.follow(&settings(&[("producer_byte_rate", 1e6)]));
        let request = charge(&quotas, "app", 1_100);
        assert_eq!((request.settle(ApiKey::Produce, 0), request.fetch_bytes_max()), (0, usize::MAX));
    }

    #[test]
    fn processor_time_throttles_for_at_most_one_sample() {
        let quotas =
            ClientQuotas::new(ManualClock::new(0), WINDOW, &settings(&[("request_percentage", 1.0)]));
        assert!(quotas.limits_time());
        let request = charge(&quotas, "app", 0);
        let account = Account { client: Some(Arc::clone(&request.client)), ..Account::new(&quotas) };
        account.spend(Duration::from_millis(100));
        assert_eq!(request.settle(ApiKey::Metadata, 0), 0, "a tenth of a second in ten seconds");
        account.spend(Duration::from_millis(5));
        assert_eq!(request.settle(ApiKey::Metadata, 0), 500);
        account.spend(Duration::from_secs(1));
        assert_eq!(request.settle(ApiKey::Metadata, 0), 1_000);
    }

    #[test]
    fn a_quota_concerns_only_its_user_and_its_kind() {
        let of = |user: &str, quota: &str| {
            (vec![("user".to_owned(), Some(user.to_owned()))], BTreeMap::from([(quota.to_owned(), 1.0)]))
        };
        let settings = [
            of("anna", "producer_byte_rate"),
            of("bert", "request_percentage"),
            of("carl", "consumer_byte_rate"),
        ];
        let quotas = ClientQuotas::new(ManualClock::new(0), WINDOW, &Arc::new(settings.into()));
        let mut account = Account::new(&quotas);
        for (user, expected) in [
            ("anna", (false, false)),
            ("bert", (false, true)),
            ("carl", (true, false)),
            ("dora", (true, false)),
        ] {
            let is_free = account.produces_freely(&Arc::new(Principal::user(user)), "app");
            assert_eq!((is_free, account.limits_time()), expected, "{user}");
        }
    }

    #[test]
    fn clients_that_left_are_forgotten() {
        let clock = ManualClock::new(0);
        let handle: Arc<dyn Clock> = Arc::<ManualClock>::clone(&clock);
        let quotas = ClientQuotas::new(handle, WINDOW, &settings(&[("producer_byte_rate", 100.0)]));
        for id in 0..1_000 {
            let _ = charge(&quotas, &id.to_string(), 1).settle(ApiKey::Produce, 0);
        }
        assert_eq!(quotas.used.lock().len(), 1_000);
        clock.advance(Duration::from_secs(11));
        let _ = charge(&quotas, "one more", 1).settle(ApiKey::Produce, 0);
        assert_eq!(quotas.used.lock().len(), 1);
        quotas.follow(&Arc::default());
        assert!(quotas.used.lock().is_empty() && !quotas.limits_time());
    }
}
