//! The metrics listener, a key that Kafka does not have.

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::listeners::ListenAddress;

/// `HOST:PORT`; empty disables it.
pub const METRICS_LISTENER: &str = "klamm.metrics.listener";

pub(super) fn metrics_listener(layers: &BrokerLayers) -> Result<Option<ListenAddress>, ConfigError> {
    let Some(text) = layers.text(METRICS_LISTENER)?.filter(|text| !text.is_empty()) else { return Ok(None) };
    let why = match ListenAddress::parse(&text) {
        Ok(address @ ListenAddress::Tcp { .. }) => return Ok(Some(address)),
        Ok(ListenAddress::Unix(_)) => "Prometheus cannot scrape a Unix socket; expected HOST:PORT".to_owned(),
        Err(why) => why,
    };
    Err(ConfigError::InvalidValue { name: METRICS_LISTENER.to_owned(), value: text, why })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::load::Layers;
    use super::*;
    use crate::BrokerConfig;

    #[test]
    fn the_metrics_listener_is_read_from_the_configuration() {
        let at = |address: &str| {
            let flags = vec![(METRICS_LISTENER.to_owned(), address.to_owned())];
            BrokerConfig::load(Layers { flags, ..Layers::default() }).map(|(config, _)| config)
        };
        assert_eq!(at("").unwrap().metrics_listener, None);
        let config = at("127.0.0.1:0").unwrap();
        let bound = ListenAddress::parse("127.0.0.1:9308").unwrap();
        let config =
            config.with_metrics_listener(bound.clone()).with_dynamic(&BTreeMap::new(), &BTreeMap::new());
        assert_eq!(config.metrics_listener, Some(bound));
        let shown = config.describe().into_iter().find(|shown| shown.name == METRICS_LISTENER).unwrap();
        assert_eq!((shown.value.as_deref(), shown.read_only), (Some("127.0.0.1:9308"), true));
        for (bad, word) in [("9308", "HOST:PORT"), ("unix:/run/x", "HOST:PORT"), ("h:99999", "not a port")] {
            let message = at(bad).unwrap_err().to_string();
            assert!(message.contains(METRICS_LISTENER) && message.contains(word), "{message}");
        }
    }
}
