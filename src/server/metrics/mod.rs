//! The monitoring endpoints: `/metrics` for Prometheus, `/health`, `/ready` and `/in-sync` for supervisors.
//! `/metrics` is `/metrics/broker` followed by `/metrics/clients`, the metrics that clients have pushed.
//!
//! [`table`] has a row for each metric. Request handling only increments counters. Everything else is computed per
//! scrape, on a thread that serves no clients, and concurrent scrapes share one reading. A page can be far larger than what it
//! describes, so it is written in pieces.

mod in_sync;
mod process;
mod reading;
mod recent;
mod table;
mod unread;

use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use klamm_config::{BrokerConfig, ListenAddress};
use klamm_controller::{Controller, QuorumDescription};
use klamm_net::http::pages::{Page, Pages, serve};
use klamm_net::http::server::{BodyPiece, ResponseBody};
use klamm_net::listener::{BindError, Listener};
use klamm_observe::exposition::{CONTENT_TYPE, Exposition};
use klamm_observe::shared::Shared;
use klamm_storage::LogDirectories;
use klamm_types::{Clock, duration_of_ms, task};
use klamm_workers::stalls;
use parking_lot::Mutex;
use reading::{BrokerReading, NodeReading};
use recent::{Recent, Sums};
pub use table::metric_definitions;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinHandle, spawn_blocking};
use unread::Unread;

use crate::access::certificates::Certificates;
use crate::broker::Broker;
use crate::inter_broker::end_offsets;
use crate::share::ShareOffsets;

const BACKLOG: i32 = 128;
/// How long a scrape waits for the controller thread, which may be blocked on its disk, and for share coordinators.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A reading of the broker is given up if it and a disk operation both take this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(3);
/// While slow scrapes hold so many readings, further ones get the latest of those.
const READINGS_MAX: usize = 2;

struct Reading {
    node: NodeReading,
    broker: Option<BrokerReading>,
}

/// The metrics listener. It is open from the start of the node until dropped.
pub struct MetricsListener {
    address: ListenAddress,
    pages: Arc<PageServer>,
    serving: JoinHandle<()>,
}

pub struct MetricsSource {
    id: i32,
    cluster_id: String,
    controller: Controller,
    directories: Arc<LogDirectories>,
    certificates: Arc<Certificates>,
    /// `None` on a controller-only node.
    broker: Option<Arc<Broker>>,
    /// After this long without news, the cluster may have gone on without the node.
    silence_max: Duration,
}

/// A broker's session, unless a failover of the controller may take longer.
fn silence_max(config: &BrokerConfig) -> Duration {
    let failover_ms = config.quorum.as_ref().map_or(0, |it| it.fetch_timeout_ms + 3 * it.election_timeout_ms);
    duration_of_ms(config.cluster.session_timeout_ms.max(failover_ms))
}

impl MetricsSource {
    /// A node that is a controller and not a broker.
    pub fn of_controller(
        id: i32,
        cluster_id: String,
        controller: Controller,
        directories: Arc<LogDirectories>,
        certificates: Arc<Certificates>,
        config: &BrokerConfig,
    ) -> Self {
        Self {
            id,
            cluster_id,
            controller,
            directories,
            certificates,
            broker: None,
            silence_max: silence_max(config),
        }
    }

    pub(crate) fn of_broker(broker: &Arc<Broker>) -> Self {
        Self {
            id: broker.core.id.0,
            cluster_id: broker.core.cluster_id.clone(),
            controller: broker.core.controller.clone(),
            directories: Arc::clone(&broker.core.directories),
            certificates: Arc::clone(&broker.certificates),
            broker: Some(Arc::clone(broker)),
            silence_max: silence_max(&broker.core.config()),
        }
    }

    /// How long the node has not heard from the quorum, if that is too long.
    fn quorum_silence(&self, now: Duration) -> Option<Duration> {
        let silence = now.saturating_sub(self.controller.heard_quorum_at());
        (self.controller.is_member() && silence >= self.silence_max).then_some(silence)
    }
}

struct PageServer {
    clock: Arc<dyn Clock>,
    /// `None` while the node starts, and once it has stopped.
    subject: ArcSwapOption<MetricsSource>,
    recent: ArcSwapOption<Recent>,
    /// Since the Unix epoch.
    started: Duration,
    reading: Shared<Option<Arc<Reading>>>,
    /// Those that are being written, the latest last.
    readings: Mutex<Vec<Weak<Reading>>>,
    /// The reading that was last given up.
    blocked: Mutex<Option<AbortHandle>>,
    in_sync_page: Shared<Page>,
    unread: Arc<Unread>,
}

impl MetricsListener {
    /// Binds the listener, if one is configured. The returned configuration has the actual port.
    pub fn open(
        config: BrokerConfig,
        clock: &Arc<dyn Clock>,
    ) -> Result<(BrokerConfig, Option<Self>), BindError> {
        let Some(requested) = &config.metrics_listener else { return Ok((config, None)) };
        let listener =
            Listener::bind("metrics", requested, BACKLOG).map_err(|error| error.advising("--metrics"))?;
        let address = listener.address().clone();
        let Some(listener) = listener.into_tcp() else { return Ok((config, None)) };
        let pages = Arc::new(PageServer {
            clock: Arc::clone(clock),
            subject: ArcSwapOption::empty(),
            recent: ArcSwapOption::empty(),
            started: Duration::from_millis(clock.now_ms().unsigned_abs()),
            reading: Shared::default(),
            readings: Mutex::default(),
            blocked: Mutex::default(),
            in_sync_page: Shared::default(),
            unread: Arc::default(),
        });
        let serving = task::spawn(serve(listener, Arc::clone(&pages), Arc::clone(clock)));
        Ok((config.with_metrics_listener(address.clone()), Some(Self { address, pages, serving })))
    }

    /// Starts reporting on a node that has finished starting.
    pub fn show(&self, subject: MetricsSource) {
        let start = Sums::now(self.pages.clock.elapsed(), &subject.controller);
        self.pages.recent.store(Some(Arc::new(Recent::from(start))));
        self.pages.subject.store(Some(Arc::new(subject)));
    }

    /// The bound address, with the actual port.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }
}

impl Drop for MetricsListener {
    fn drop(&mut self) {
        self.pages.subject.store(None);
        self.serving.abort();
    }
}

impl Pages for PageServer {
    type Page = Page<ResponseBody>;

    async fn page(&self, path: &str) -> Option<Self::Page> {
        let broker = self.subject.load().as_ref().and_then(|it| it.broker.clone());
        Some(match path {
            "/metrics" => self.metrics(broker).await,
            "/metrics/broker" => self.metrics(None).await,
            "/metrics/clients" => self.write(None, broker).await,
            "/health" => Page::line(200, "healthy").into(),
            "/ready" => match self.unready() {
                None => Page::line(200, "ready").into(),
                Some(why) => Page::line(503, why).into(),
            },
            "/in-sync" => self.in_sync_page.get(self.in_sync()).await.into(),
            _ => return None,
        })
    }
}

impl PageServer {
    /// Why the node should not receive requests.
    fn unready(&self) -> Option<&'static str> {
        let Some(subject) = self.subject.load_full() else {
            return Some("the node is starting or has stopped");
        };
        let broker = subject.broker.as_ref()?;
        if broker.core.is_stopping() {
            return Some("the broker is stopping");
        }
        let is_fenced =
            broker.core.image().broker(broker.core.id.0).is_none_or(|registration| registration.fenced);
        is_fenced.then_some("the broker is fenced")
    }

    async fn in_sync(&self) -> Page {
        if let Some(why) = self.unready() {
            return Page::line(503, why);
        }
        let subject = self.subject.load_full();
        let now = self.clock.elapsed();
        match spawn_blocking(move || subject.map(|node| in_sync::missing(&node, now))).await {
            Ok(Some(missing)) if missing.is_empty() => Page::line(200, "in sync"),
            Ok(Some(missing)) => Page::line(503, missing.join("\n")),
            _ => Page::line(503, "the node has stopped"),
        }
    }

    /// The node's metrics, and those that the clients of `clients_of` have pushed.
    async fn metrics(&self, clients_of: Option<Arc<Broker>>) -> Page<ResponseBody> {
        let (Some(subject), Some(recent)) = (self.subject.load_full(), self.recent.load_full()) else {
            return Page::line(503, "the node is starting or has stopped").into();
        };
        match self.reading.get(self.read(subject, &recent)).await {
            Some(reading) => self.write(Some(reading), clients_of).await,
            None => Page::line(503, "the metrics cannot be read").into(),
        }
    }

    async fn write(
        &self,
        reading: Option<Arc<Reading>>,
        clients_of: Option<Arc<Broker>>,
    ) -> Page<ResponseBody> {
        let now_ms = self.clock.elapsed_ms();
        let (sender, pieces) = mpsc::channel(1);
        spawn_blocking(move || {
            let more = sender.clone();
            let mut page =
                Exposition::in_pieces(move |text| more.blocking_send(BodyPiece::More(text)).is_ok());
            if let Some(reading) = reading {
                table::write(&mut page, &reading.node, reading.broker.as_ref());
            }
            if let Some(broker) = clients_of {
                broker.telemetry.write(&mut page, now_ms);
            }
            // The client may have gone.
            let _ = sender.blocking_send(BodyPiece::Last(page.into_text()));
        });
        Page { status: 200, content_type: CONTENT_TYPE, text: ResponseBody::from_pieces(pieces).await }
    }

    /// The latest reading, if there is no room for another.
    fn reused_reading(&self) -> Option<Arc<Reading>> {
        let mut readings = self.readings.lock();
        readings.retain(|reading| reading.strong_count() > 0);
        readings.get(READINGS_MAX - 1)?.upgrade()
    }

    async fn read(&self, subject: Arc<MetricsSource>, recent: &Recent) -> Option<Arc<Reading>> {
        if let Some(reading) = self.reused_reading() {
            return Some(reading);
        }
        let quorum = self.quorum(&subject.controller).await;
        let rates = recent.rates(Sums::now(self.clock.elapsed(), &subject.controller));
        let broker = match &subject.broker {
            None => None,
            Some(broker) => self.read_broker(broker).await,
        };
        let started = self.started;
        let now = self.clock.elapsed();
        let node =
            spawn_blocking(move || NodeReading::take(&subject, quorum, rates, started, now)).await.ok()?;
        let reading = Arc::new(Reading { node, broker });
        self.readings.lock().push(Arc::downgrade(&reading));
        Some(reading)
    }

    async fn read_broker(&self, broker: &Arc<Broker>) -> Option<BrokerReading> {
        let mut reading = self.take_unless_blocked(Arc::clone(broker)).await?;
        let missing = reading.missing_ends();
        if !missing.is_empty() {
            reading.ends.extend(end_offsets::fetch(&broker.core, &broker.leaders, missing).await);
        }
        let shared = reading.share_keys();
        if !shared.is_empty() {
            reading.share_offsets = ShareOffsets::read(&broker.shares.persister, shared, TIMEOUT)
                .await
                .with_lags(&broker.core, &broker.leaders)
                .await;
        }
        Some(reading)
    }

    /// A write that hangs holds its partition's lock. The node's own metrics, which report the stall, do not wait for that.
    async fn take_unless_blocked(&self, broker: Arc<Broker>) -> Option<BrokerReading> {
        if self.blocked.lock().as_ref().is_some_and(|earlier| !earlier.is_finished()) {
            return None;
        }
        let unread = Arc::clone(&self.unread);
        let mut taking = spawn_blocking(move || BrokerReading::take(&broker, &unread));
        loop {
            tokio::select! {
                reading = &mut taking => return reading.ok(),
                () = self.clock.wait(BLOCKED_AFTER) => {}
            }
            if stalls().longest_ongoing >= BLOCKED_AFTER {
                *self.blocked.lock() = Some(taking.abort_handle());
                return None;
            }
        }
    }

    async fn quorum(&self, controller: &Controller) -> Option<QuorumDescription> {
        tokio::select! {
            described = controller.describe_quorum() => described,
            () = self.clock.wait(TIMEOUT) => None,
        }
    }
}
