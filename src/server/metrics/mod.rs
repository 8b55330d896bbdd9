//! The monitoring endpoints: `/metrics` for Prometheus, `/health`, `/ready` and `/in-sync` for supervisors.
//! `/metrics` is `/metrics/broker` followed by `/metrics/clients`, the metrics that clients have pushed.
//!
//! [`table`] has a row for each metric. Request handling only increments counters. Everything else is computed per
//! scrape, on a thread that serves no clients, and concurrent scrapes share one page.

mod in_sync;
mod process;
mod reading;
mod recent;
mod table;
mod unread;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use klamm_config::{BrokerConfig, ListenAddress};
use klamm_controller::{Controller, QuorumDescription};
use klamm_net::http::pages::{Page, Pages, serve};
use klamm_net::listener::{BindError, Listener};
use klamm_observe::exposition::CONTENT_TYPE;
use klamm_observe::shared::Shared;
use klamm_storage::LogDirectories;
use klamm_types::{Clock, task};
use reading::{BrokerReading, NodeReading};
use recent::{Recent, Sums};
pub use table::metric_definitions;
use tokio::task::{JoinHandle, spawn_blocking};
use unread::Unread;

use crate::access::certificates::Certificates;
use crate::broker::Broker;
use crate::inter_broker::end_offsets;
use crate::share::ShareOffsets;

const BACKLOG: i32 = 128;
/// How long a scrape waits for the controller thread, which may be blocked on its disk, and for share coordinators.
const TIMEOUT: Duration = Duration::from_secs(1);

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
}

impl MetricsSource {
    /// A node that is a controller and not a broker.
    pub fn of_controller(
        id: i32,
        cluster_id: String,
        controller: Controller,
        directories: Arc<LogDirectories>,
        certificates: Arc<Certificates>,
    ) -> Self {
        Self { id, cluster_id, controller, directories, certificates, broker: None }
    }

    pub(crate) fn of_broker(broker: &Arc<Broker>) -> Self {
        Self {
            id: broker.core.id.0,
            cluster_id: broker.core.cluster_id.clone(),
            controller: broker.core.controller.clone(),
            directories: Arc::clone(&broker.core.directories),
            certificates: Arc::clone(&broker.certificates),
            broker: Some(Arc::clone(broker)),
        }
    }
}

struct PageServer {
    clock: Arc<dyn Clock>,
    /// `None` while the node starts, and once it has stopped.
    subject: ArcSwapOption<MetricsSource>,
    recent: ArcSwapOption<Recent>,
    /// Since the Unix epoch.
    started: Duration,
    broker_page: Shared<Page>,
    clients_page: Shared<Page>,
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
            broker_page: Shared::default(),
            clients_page: Shared::default(),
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
    async fn page(&self, path: &str) -> Option<Page> {
        match path {
            "/metrics" => {
                let mut page = self.broker_page.get(self.metrics()).await;
                if page.status == 200 {
                    page.text += &self.clients_page.get(self.client_metrics()).await.text;
                }
                Some(page)
            }
            "/metrics/broker" => Some(self.broker_page.get(self.metrics()).await),
            "/metrics/clients" => Some(self.clients_page.get(self.client_metrics()).await),
            "/health" => Some(Page::line(200, "healthy")),
            "/ready" => Some(match self.unready() {
                None => Page::line(200, "ready"),
                Some(why) => Page::line(503, why),
            }),
            "/in-sync" => Some(self.in_sync_page.get(self.in_sync()).await),
            _ => None,
        }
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
        match spawn_blocking(move || subject.as_deref().map(in_sync::missing)).await {
            Ok(Some(missing)) if missing.is_empty() => Page::line(200, "in sync"),
            Ok(Some(missing)) => Page::line(503, missing.join("\n")),
            _ => Page::line(503, "the node has stopped"),
        }
    }

    async fn metrics(&self) -> Page {
        let (Some(subject), Some(recent)) = (self.subject.load_full(), self.recent.load_full()) else {
            return Page::line(503, "the node is starting or has stopped");
        };
        match self.write(subject, &recent).await {
            Some(text) => Page { status: 200, content_type: CONTENT_TYPE, text },
            None => Page::line(503, "the metrics cannot be read"),
        }
    }

    async fn client_metrics(&self) -> Page {
        let broker = self.subject.load().as_ref().and_then(|it| it.broker.clone());
        let now_ms = self.clock.elapsed_ms();
        let text = spawn_blocking(move || broker.map(|broker| broker.telemetry.page(now_ms))).await;
        Page { status: 200, content_type: CONTENT_TYPE, text: text.ok().flatten().unwrap_or_default() }
    }

    async fn write(&self, subject: Arc<MetricsSource>, recent: &Recent) -> Option<String> {
        let quorum = self.quorum(&subject.controller).await;
        let rates = recent.rates(Sums::now(self.clock.elapsed(), &subject.controller));
        let broker = match &subject.broker {
            None => None,
            Some(broker) => {
                let reader = Arc::clone(broker);
                let unread = Arc::clone(&self.unread);
                let mut reading = spawn_blocking(move || BrokerReading::take(&reader, &unread)).await.ok()?;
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
        };
        let started = self.started;
        let written = spawn_blocking(move || {
            table::page(&NodeReading::take(&subject, quorum, rates, started), broker.as_ref())
        });
        written.await.ok()
    }

    async fn quorum(&self, controller: &Controller) -> Option<QuorumDescription> {
        tokio::select! {
            described = controller.describe_quorum() => described,
            () = self.clock.wait(TIMEOUT) => None,
        }
    }
}
