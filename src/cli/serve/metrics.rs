//! `klamm serve --metrics`: the address of the metrics pages.

use klamm_config::{BrokerConfig, METRICS_LISTENER};

#[derive(Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Serve Prometheus metrics at http://HOST:PORT/metrics, and /health, /ready and /in-sync; port 0 chooses a free port
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
}

impl Args {
    pub(super) fn setting(self) -> Option<(String, String)> {
        Some((METRICS_LISTENER.to_owned(), self.metrics?))
    }
}

pub(super) fn warn_if_public(config: &BrokerConfig) {
    if let Some(address) = config.metrics_listener.as_ref().filter(|address| !address.is_local()) {
        tracing::warn!(
            "metrics ({address}) have neither TLS nor authentication: anyone who reaches them can read the names of topics, groups and \
            clients, and how much they are used"
        );
    }
}
