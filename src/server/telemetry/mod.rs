//! Client metrics (KIP-714): the subscriptions, and each client's latest push.
//!
//! The metrics appear on the broker's `/metrics` page, so clients push only if there is a metrics listener. Only
//! subscribed metrics are kept. The number of clients and their bytes are bounded; the least recently seen are evicted first.

mod otlp;

use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use klamm_config::MemoryLimit;
use klamm_metadata::{Image, MetricsSubscription, RequestedMetrics};
use klamm_observe::exposition::Exposition;
use klamm_protocol::ErrorCode;
use klamm_record::{BatchError, Codec, DecompressionLimits, Scratch, decompress_to_vec};
use klamm_types::{Uuid, random};
use parking_lot::Mutex;
use tracing::warn;

use self::otlp::{PushError, Sample, Series, samples};

/// The accepted compression types, in order of preference.
pub const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// As in Kafka.
const CLIENTS_MAX: usize = 16_384;

/// The memory limit for all series; each takes about 1,000 bytes.
const BYTES_MAX: usize = 64 << 20;
/// The memory limit for one client's series.
const CLIENT_BYTES_MAX: usize = 4 << 20;
/// Longer client ids are truncated.
const CLIENT_ID_LENGTH_MAX: usize = 256;

/// An idle client is kept for three push intervals, but at least this long.
const SILENCE_MS_MIN: i64 = 60_000;

/// The client properties that subscriptions match on.
#[derive(Debug, Clone, Default)]
pub struct ClientFacts {
    pub client_id: String,
    /// From ApiVersions, if the client sent it.
    pub software_name: Option<String>,
    pub software_version: Option<String>,
    pub address: Option<String>,
    pub port: Option<String>,
}

/// The subscription that a client is given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Granted {
    pub instance_id: Uuid,
    pub subscription_id: i32,
    pub requested: RequestedMetrics,
}

#[derive(Debug)]
pub struct Push<'p> {
    pub instance_id: Uuid,
    pub subscription_id: i32,
    pub is_last: bool,
    pub codec: i8,
    pub metrics: &'p [u8],
}

#[derive(Debug, Default)]
pub struct Telemetry {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    memory: MemoryLimit,
    subscriptions: Subscriptions,
    clients: HashMap<Uuid, Client>,
    /// The total size of all clients' series.
    bytes: usize,
}

/// The parsed subscriptions, cached until their configuration changes.
#[derive(Debug, Default)]
struct Subscriptions {
    settings: Vec<BTreeMap<String, String>>,
    parsed: Vec<MetricsSubscription>,
}

/// A snapshot of one client, so that the page is rendered without the lock.
struct Shown {
    id: Arc<str>,
    instance_id: String,
    series: Arc<BTreeMap<Series, Sample>>,
}

#[derive(Debug)]
struct Client {
    client_id: Arc<str>,
    subscription_id: i32,
    interval_ms: i64,
    requested_ms: Option<i64>,
    pushed_ms: Option<i64>,
    seen_ms: i64,
    /// Its last push failed in a way that a new subscription fixes, so it may request one immediately.
    may_request: bool,
    has_ended: bool,
    series: Arc<BTreeMap<Series, Sample>>,
    bytes: usize,
}

impl Telemetry {
    pub fn within(memory: MemoryLimit) -> Self {
        Self { state: Mutex::new(State { memory, ..State::default() }) }
    }

    /// GetTelemetrySubscriptions. `instance_id` is zero in a client's first request. Fails if the client asks again
    /// within its push interval.
    pub fn subscribe(
        &self,
        image: &Image,
        instance_id: Uuid,
        facts: &ClientFacts,
        now_ms: i64,
    ) -> Result<Granted, ErrorCode> {
        let instance_id = if instance_id.is_zero() { random::id() } else { instance_id };
        let mut state = self.state.lock();
        let (client, requested) = state.client(image, instance_id, facts, now_ms);
        let last_ms = client.requested_ms.max(client.pushed_ms);
        if last_ms.is_some_and(|last| now_ms - last < client.interval_ms) && !client.may_request {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        client.requested_ms = Some(now_ms);
        client.may_request = false;
        Ok(Granted { instance_id, subscription_id: client.subscription_id, requested })
    }

    /// PushTelemetry. The metrics replace the client's previous ones.
    pub fn push(
        &self,
        image: &Image,
        push: &Push<'_>,
        facts: &ClientFacts,
        bytes_max: usize,
        now_ms: i64,
    ) -> Result<(), ErrorCode> {
        if push.instance_id.is_reserved() {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut state = self.state.lock();
        let (client, requested) = state.client(image, push.instance_id, facts, now_ms);
        client.admit(push, now_ms)?;
        drop(state);
        if push.metrics.is_empty() {
            return Ok(());
        }
        let codec = Codec::from_id(push.codec.unsigned_abs()).ok_or(ErrorCode::UnsupportedCompressionType)?;
        // Decoding can take milliseconds, so do it without the lock.
        let samples = read(codec, push.metrics, bytes_max, &requested)?;
        self.state.lock().keep(push.instance_id, samples);
        Ok(())
    }

    /// The clients' metrics in Prometheus' format.
    pub fn write(&self, page: &mut Exposition, now_ms: i64) {
        let clients = self.state.lock().shown(now_ms);
        let mut families: BTreeMap<&str, Vec<(&Shown, &Series, &Sample)>> = BTreeMap::new();
        for client in &clients {
            for (series, sample) in &*client.series {
                families.entry(&series.name).or_default().push((client, series, sample));
            }
        }
        for (name, found) in families {
            let Some((.., first)) = found.first() else { continue };
            let mut family = page.family(name, first.kind, "Pushed by clients.");
            for (client, series, sample) in found {
                let mut labels =
                    vec![("client_id", &*client.id), ("client_instance_id", &client.instance_id)];
                let own = series.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                labels.extend(own.filter(|(name, _)| !matches!(*name, "client_id" | "client_instance_id")));
                family.sample(&labels, sample.value);
            }
        }
    }
}

/// Decompresses and decodes a push.
fn read(
    codec: Codec,
    metrics: &[u8],
    bytes_max: usize,
    requested: &RequestedMetrics,
) -> Result<BTreeMap<Series, Sample>, ErrorCode> {
    if metrics.len() > bytes_max {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    let limits = DecompressionLimits { floor_bytes: bytes_max as u64, ratio: 0 };
    let body =
        decompress_to_vec(codec, metrics, &limits, &mut Scratch::new()).map_err(|error| match error {
            BatchError::DecompressedTooLarge { .. } => ErrorCode::TelemetryTooLarge,
            _ => ErrorCode::InvalidRecord,
        })?;
    samples(&body, CLIENT_BYTES_MAX, |name| requested.includes(name)).map_err(|error| match error {
        PushError::TooLarge(_) => ErrorCode::TelemetryTooLarge,
        PushError::Malformed(_) => ErrorCode::InvalidRecord,
    })
}

impl State {
    /// Finds or creates the client, with its requested metrics. A changed subscription resets its timers and its series.
    fn client(
        &mut self,
        image: &Image,
        instance_id: Uuid,
        facts: &ClientFacts,
        now_ms: i64,
    ) -> (&mut Client, RequestedMetrics) {
        self.subscriptions.follow(image);
        let id_text = instance_id.to_string();
        let requested =
            RequestedMetrics::of(&self.subscriptions.parsed, |selector| facts.value(selector, &id_text));
        let subscription_id = subscription_id(instance_id, &requested);
        if !self.clients.contains_key(&instance_id) && self.clients.len() >= CLIENTS_MAX {
            self.forget_silent(now_ms);
            self.forget_oldest(|state| state.clients.len() < CLIENTS_MAX);
        }
        let client = self.clients.entry(instance_id).or_insert_with(|| Client::new(&facts.client_id));
        client.seen_ms = now_ms;
        if client.subscription_id != subscription_id {
            client.subscription_id = subscription_id;
            client.interval_ms = i64::from(requested.interval_ms);
            client.requested_ms = None;
            client.pushed_ms = None;
            self.bytes -= std::mem::take(&mut client.bytes);
            client.series = Arc::default();
        }
        (client, requested)
    }

    fn keep(&mut self, instance_id: Uuid, samples: BTreeMap<Series, Sample>) {
        let Some(client) = self.clients.get_mut(&instance_id) else { return };
        self.bytes -= client.bytes;
        client.take(samples);
        self.bytes += client.bytes;
        self.forget_oldest(|state| state.bytes <= state.memory.scaled(BYTES_MAX));
    }

    fn shown(&mut self, now_ms: i64) -> Vec<Shown> {
        self.forget_silent(now_ms);
        let clients = self.clients.iter().filter(|(_, client)| !client.series.is_empty());
        let show = |(id, client): (&Uuid, &Client)| Shown {
            id: Arc::clone(&client.client_id),
            instance_id: id.to_string(),
            series: Arc::clone(&client.series),
        };
        clients.map(show).collect()
    }

    fn forget_silent(&mut self, now_ms: i64) {
        let bytes = &mut self.bytes;
        self.clients.retain(|_, client| {
            let intervals_ms = if client.has_ended { 0 } else { 3 * client.interval_ms };
            let stays = now_ms - client.seen_ms <= SILENCE_MS_MIN.max(intervals_ms);
            *bytes -= if stays { 0 } else { client.bytes };
            stays
        });
    }

    fn forget_oldest(&mut self, is_enough: impl Fn(&Self) -> bool) {
        while !is_enough(self) {
            let oldest = self.clients.iter().min_by_key(|(_, client)| client.seen_ms).map(|(id, _)| *id);
            let Some(client) = oldest.and_then(|id| self.clients.remove(&id)) else { return };
            self.bytes -= client.bytes;
        }
    }
}

impl Subscriptions {
    /// Parses the subscriptions in `image` if they have changed.
    fn follow(&mut self, image: &Image) {
        if image.metrics_subscriptions().map(|(_, settings)| settings).eq(&self.settings) {
            return;
        }
        self.settings = image.metrics_subscriptions().map(|(_, settings)| settings.clone()).collect();
        let parse = |(name, settings): (&str, &BTreeMap<String, String>)| {
            // Some Java regular expressions are not supported. klamm's controller rejects them, but a Kafka controller
            // may have accepted them.
            let parsed = MetricsSubscription::parse(settings);
            parsed
                .inspect_err(|error| warn!(name, %error, "ignoring an invalid client metrics subscription"))
                .ok()
        };
        self.parsed = image.metrics_subscriptions().filter_map(parse).collect();
    }
}

impl Client {
    fn new(client_id: &str) -> Self {
        Self {
            client_id: client_id.chars().take(CLIENT_ID_LENGTH_MAX).collect::<String>().into(),
            subscription_id: 0,
            interval_ms: 0,
            requested_ms: None,
            pushed_ms: None,
            seen_ms: 0,
            may_request: false,
            has_ended: false,
            series: Arc::default(),
            bytes: 0,
        }
    }

    /// Checks the push's timing, subscription id and compression type.
    fn admit(&mut self, push: &Push<'_>, now_ms: i64) -> Result<(), ErrorCode> {
        if self.has_ended {
            return Err(ErrorCode::InvalidRequest);
        }
        self.has_ended = push.is_last;
        // The first push after a subscription request may come at any time, because clients add jitter.
        let follows_question = self.requested_ms > self.pushed_ms;
        let is_due =
            self.requested_ms.max(self.pushed_ms).is_none_or(|last| now_ms - last >= self.interval_ms);
        if !follows_question && !is_due && !push.is_last {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.pushed_ms = Some(now_ms);
        let error = if push.subscription_id != self.subscription_id {
            Some(ErrorCode::UnknownSubscriptionId)
        } else if !(0..=4).contains(&push.codec) {
            Some(ErrorCode::UnsupportedCompressionType)
        } else {
            None
        };
        self.may_request = error.is_some();
        error.map_or(Ok(()), Err)
    }

    /// Replaces the previous samples. Deltas are added to their previous values.
    fn take(&mut self, mut samples: BTreeMap<Series, Sample>) {
        for (series, sample) in samples.iter_mut().filter(|(_, sample)| sample.is_delta) {
            sample.value += self.series.get(series).map_or(0.0, |before| before.value);
        }
        self.bytes = samples.keys().map(Series::size_bytes).sum();
        // A push of deltas may omit unchanged counters.
        for (series, before) in self.series.iter().filter(|(_, before)| before.is_delta) {
            if !samples.contains_key(series) && self.bytes + series.size_bytes() <= CLIENT_BYTES_MAX {
                self.bytes += series.size_bytes();
                samples.insert(series.clone(), *before);
            }
        }
        self.series = Arc::new(samples);
    }
}

impl ClientFacts {
    /// The value of a subscription's selector.
    fn value<'c>(&'c self, selector: &str, instance_id: &'c str) -> Option<&'c str> {
        match selector {
            "client_instance_id" => Some(instance_id),
            "client_id" => Some(&self.client_id),
            "client_software_name" => self.software_name.as_deref(),
            "client_software_version" => self.software_version.as_deref(),
            "client_source_address" => self.address.as_deref(),
            "client_source_port" => self.port.as_deref(),
            _ => None,
        }
    }
}

/// Identical on every broker, so that a client may push to any of them.
fn subscription_id(instance_id: Uuid, requested: &RequestedMetrics) -> i32 {
    let mut hasher = DefaultHasher::new();
    (instance_id.0, &requested.metrics, requested.interval_ms).hash(&mut hasher);
    // Truncating the hash is intended.
    hasher.finish() as i32
}

#[cfg(test)]
mod tests;
