//! `klamm serve --metrics`: where whoever watches the node finds its metrics.

use klamm_config::{BrokerConfig, METRICS_LISTENER};

#[derive(Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Serve metrics for Prometheus at http://HOST:PORT/metrics, with /health and /ready beside it; port 0 chooses a free
    /// port
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
}

impl Args {
    /// The same as a setting.
    pub(super) fn setting(self) -> Option<(String, String)> {
        Some((METRICS_LISTENER.to_owned(), self.metrics?))
    }
}

/// The pages have no login.
pub(super) fn warn_of_open_door(config: &BrokerConfig) {
    if let Some(address) = config.metrics_listener.as_ref().filter(|address| !address.is_local()) {
        tracing::warn!(
            "metrics ({address}) have neither TLS nor a login: whoever reaches them reads the names of topics, groups and \
            clients, and how much they are used"
        );
    }
}
