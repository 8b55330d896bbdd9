//! Serves the metrics over HTTP. Each scrape queries the cluster; concurrent scrapes share one result.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_cli_base::exit::{Exit, Signals, block_on};
use klamm_cli_base::listen::listen;
use klamm_cli_base::output::Output;
use klamm_client::{Bootstrap, ClientError, ClientOptions, Cluster};
use klamm_net::http::pages::{self, Page, Pages};
use klamm_observe::exposition::CONTENT_TYPE;
use klamm_observe::shared::Shared;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::snapshot::Snapshot;
use super::{Chosen, page};

const METRICS: &str = "/metrics";

pub(super) struct Scrapes {
    bootstrap: Bootstrap,
    options: ClientOptions,
    chosen: Chosen,
    /// Set once a broker has responded.
    cluster: OnceCell<Cluster>,
    page: Shared<Page>,
    /// The errors of the last scrape, so that each is logged once.
    troubles: Mutex<BTreeSet<String>>,
}

impl Scrapes {
    pub(super) fn new(bootstrap: Bootstrap, options: ClientOptions, chosen: Chosen) -> Self {
        Self {
            bootstrap,
            options,
            chosen,
            cluster: OnceCell::new(),
            page: Shared::default(),
            troubles: Mutex::default(),
        }
    }

    async fn scrape(&self) -> Page {
        match self.snapshot().await {
            Ok(snapshot) => {
                static WARNED: std::sync::Once = std::sync::Once::new();
                if let Some(warning) = self.chosen.missing_in(&snapshot.cluster) {
                    WARNED.call_once(|| tracing::warn!("{warning}"));
                }
                self.log(&snapshot.troubles);
                Page { status: 200, content_type: CONTENT_TYPE, text: page::text(&snapshot) }
            }
            Err(error) => {
                self.log(&BTreeSet::from([error.to_string()]));
                Page::line(503, error)
            }
        }
    }

    async fn snapshot(&self) -> Result<Snapshot, ClientError> {
        let connect = || Cluster::connect(self.bootstrap.clone(), self.options.clone());
        Snapshot::of(&self.cluster.get_or_try_init(connect).await?.briefly(), &self.chosen).await
    }

    fn log(&self, troubles: &BTreeSet<String>) {
        let mut last = self.troubles.lock();
        troubles.difference(&last).for_each(|trouble| tracing::warn!("{trouble}"));
        if troubles.is_empty() && !last.is_empty() {
            tracing::info!("all brokers respond again");
        }
        last.clone_from(troubles);
    }
}

impl Pages for Scrapes {
    type Page = Page;

    async fn page(&self, path: &str) -> Option<Page> {
        match path {
            METRICS => Some(self.page.get(self.scrape()).await),
            // kafka_exporter uses the second path.
            "/health" | "/healthz" => Some(Page::line(200, "healthy")),
            "/" => Some(Page::line(200, format_args!("the metrics are at {METRICS}"))),
            _ => None,
        }
    }
}

pub(super) fn serve(address: &str, scrapes: Scrapes, output: &mut Output) -> anyhow::Result<Exit> {
    klamm_observe::log_to_stderr("info");
    block_on(0, async {
        let mut signals = Signals::all()?;
        let listener = listen(address).await?;
        output.info(format_args!(
            "metrics of {} at http://{}{METRICS}",
            scrapes.bootstrap,
            listener.local_addr()?
        ));
        let clock = Arc::clone(&scrapes.options.clock);
        let mut serving = std::pin::pin!(pages::serve(listener, Arc::new(scrapes), clock));
        loop {
            tokio::select! {
                () = &mut serving => return Ok(Exit::Failed),
                signal = signals.next_of_service() => if let Some(exit) = signal { return Ok(exit) },
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::list_groups_response::ListGroupsResponse;
    use klamm_protocol::messages::list_offsets_response::ListOffsetsResponse;
    use klamm_test_support::mock_broker::{MockRequest, MockResponse, kafka_2_4};

    use super::*;

    #[tokio::test]
    async fn concurrent_scrapes_share_one_round_and_later_ones_start_another() {
        let rounds = Arc::<AtomicUsize>::default();
        let count = Arc::clone(&rounds);
        let script = move |request: MockRequest| -> MockResponse {
            match request.key() {
                ApiKey::ListGroups => {
                    count.fetch_add(1, Ordering::SeqCst);
                    request.respond(&ListGroupsResponse::default())
                }
                _ => request.respond(&ListOffsetsResponse::default()),
            }
        };
        let bootstrap = Bootstrap::Dial(kafka_2_4(script));
        let scrapes = Scrapes::new(bootstrap, ClientOptions::default(), Chosen::default());
        let (a, b, c) = tokio::join!(scrapes.page(METRICS), scrapes.page(METRICS), scrapes.page("/healthz"));
        assert_eq!((a.as_ref(), c.unwrap().status), (b.as_ref(), 200));
        let text = a.unwrap().text;
        assert!(text.contains("\nkafka_broker_info{id=\"1\",address=\"old:9092\"} 1\n"), "{text}");
        assert_eq!(rounds.load(Ordering::SeqCst), 1);
        scrapes.page(METRICS).await.unwrap();
        assert_eq!(rounds.load(Ordering::SeqCst), 2);
        assert!(scrapes.page("/other").await.is_none());
    }

    #[tokio::test]
    async fn an_unreachable_cluster_is_unavailable_and_retried() {
        let dir = tempfile::tempdir().unwrap();
        let bootstrap = Bootstrap::parse(&format!("unix:{}", dir.path().join("b").display())).unwrap();
        let options =
            ClientOptions { bootstrap_timeout: std::time::Duration::ZERO, ..ClientOptions::default() };
        let scrapes = Scrapes::new(bootstrap, options, Chosen::default());
        for _ in 0..2 {
            let page = scrapes.page(METRICS).await.unwrap();
            assert!(page.status == 503 && page.text.starts_with("no broker is available"), "{page:?}");
        }
    }
}
