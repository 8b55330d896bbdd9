//! The `sasl.*` settings of a listener: its mechanisms and their configuration. A key may be set for one mechanism
//! (`listener.name.x.plain.sasl.jaas.config`), for a listener, or for the broker.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_types::duration_of_ms;

use super::error::ConfigError;
use super::key::Value;
use super::layers::{BrokerLayers, key};
use super::listeners::Resolved;
use super::password::Password;

pub const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
pub const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

#[derive(Clone, PartialEq, Debug)]
pub struct ListenerSasl {
    /// `sasl.enabled.mechanisms`
    pub mechanisms: Vec<SaslMechanism>,
}

/// One mechanism at one listener.
#[derive(Clone, PartialEq, Debug)]
pub struct SaslMechanism {
    pub name: String,
    /// `sasl.jaas.config`
    pub jaas: Option<Password>,
    /// `sasl.server.callback.handler.class`
    pub callback_handler: Option<String>,
    /// `connections.max.reauth.ms`; `None` disables reauthentication.
    pub reauthentication_ms: Option<u64>,
    /// `sasl.oauthbearer.*`
    pub oauthbearer: OAuthBearerConfig,
}

/// How often the identity provider's keys are fetched.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JwksRefresh {
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    pub every: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms`
    pub retry_min: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`
    pub retry_max: Duration,
}

/// The token validation settings.
#[derive(Clone, PartialEq, Debug)]
pub struct OAuthBearerConfig {
    /// `sasl.oauthbearer.jwks.endpoint.url`
    pub jwks_url: Option<String>,
    pub jwks_refresh: JwksRefresh,
    /// `sasl.oauthbearer.expected.audience`
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.expected.issuer`
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.allow.unverified.audience`
    pub allow_unverified_audience: bool,
    /// `sasl.oauthbearer.allow.unverified.issuer`
    pub allow_unverified_issuer: bool,
    /// `sasl.oauthbearer.sub.claim.name`
    pub subject_claim: String,
    /// `sasl.oauthbearer.scope.claim.name`
    pub scope_claim: String,
    /// `sasl.oauthbearer.clock.skew.seconds`
    pub clock_skew_ms: i64,
}

/// The mechanisms with which this node authenticates to the inter-broker and controller listeners, by listener name.
pub(super) fn client_mechanisms(
    layers: &BrokerLayers,
    resolved: &Resolved,
    inter_broker_listener: Option<&str>,
) -> Result<BTreeMap<String, SaslMechanism>, ConfigError> {
    let brokers = resolved.advertised.iter().find(|it| Some(it.name.as_str()) == inter_broker_listener);
    let brokers = brokers.map(|it| (it.name.as_str(), it.protocol));
    let controller = resolved.controller.as_ref().map(|(name, protocol)| (name.as_str(), *protocol));
    let mut client_mechanisms = BTreeMap::new();
    for (listener, key) in [(brokers, INTER_BROKER_MECHANISM), (controller, CONTROLLER_MECHANISM)] {
        let Some((name, _)) = listener.filter(|(_, protocol)| protocol.has_sasl()) else { continue };
        let mechanism = layers.text(key)?.unwrap_or_default();
        client_mechanisms.insert(name.to_owned(), SaslMechanism::resolve(layers, name, mechanism.trim())?);
    }
    Ok(client_mechanisms)
}

impl ListenerSasl {
    pub(super) fn resolve(layers: &BrokerLayers, listener: &str) -> Result<Self, ConfigError> {
        const KEY: &str = "sasl.enabled.mechanisms";
        let names = layers.text_for_listener(listener, KEY).unwrap_or_default();
        let names: Vec<&str> = names.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
        if names.is_empty() {
            let (name, value) = layers.key_and_text_for_listener(listener, KEY);
            let why =
                format!("listener {listener} requires SASL authentication, but no mechanism is enabled");
            return Err(ConfigError::InvalidValue { name, value, why });
        }
        let mechanisms = names.into_iter().map(|name| SaslMechanism::resolve(layers, listener, name));
        Ok(Self { mechanisms: mechanisms.collect::<Result<_, _>>()? })
    }
}

impl SaslMechanism {
    pub(super) fn resolve(
        layers: &BrokerLayers,
        listener: &str,
        mechanism: &str,
    ) -> Result<Self, ConfigError> {
        let prefix = mechanism.to_ascii_lowercase();
        let text = |name: &str| {
            layers
                .listener_override(listener, &format!("{prefix}.{name}"))
                .or_else(|| layers.text_for_listener(listener, name))
                .filter(|text| !text.trim().is_empty())
        };
        let value = |name: &str| text(name).map(|text| key(name)?.parse(&text)).transpose();
        let integer = |name: &str| -> Result<i64, ConfigError> {
            Ok(if let Some(Value::Integer(number)) = value(name)? { number } else { 0 })
        };
        let time = |name: &str| -> Result<Duration, ConfigError> {
            let ms = integer(&format!("sasl.oauthbearer.jwks.endpoint.{name}.ms"))?;
            Ok(duration_of_ms(ms))
        };
        let boolean = |name: &str| Ok(value(name)? == Some(Value::Boolean(true)));
        Ok(Self {
            name: mechanism.to_owned(),
            jaas: text("sasl.jaas.config").map(Password::new),
            callback_handler: text("sasl.server.callback.handler.class"),
            reauthentication_ms: u64::try_from(integer("connections.max.reauth.ms")?)
                .ok()
                .filter(|ms| *ms > 0),
            oauthbearer: OAuthBearerConfig {
                jwks_url: text("sasl.oauthbearer.jwks.endpoint.url"),
                jwks_refresh: JwksRefresh {
                    every: time("refresh")?,
                    retry_min: time("retry.backoff")?,
                    retry_max: time("retry.backoff.max")?,
                },
                audiences: match value("sasl.oauthbearer.expected.audience")? {
                    Some(Value::List(audiences)) => audiences,
                    _ => Vec::new(),
                },
                issuer: text("sasl.oauthbearer.expected.issuer"),
                allow_unverified_audience: boolean("sasl.oauthbearer.allow.unverified.audience")?,
                allow_unverified_issuer: boolean("sasl.oauthbearer.allow.unverified.issuer")?,
                subject_claim: text("sasl.oauthbearer.sub.claim.name").unwrap_or_default(),
                scope_claim: text("sasl.oauthbearer.scope.claim.name").unwrap_or_default(),
                clock_skew_ms: integer("sasl.oauthbearer.clock.skew.seconds")?.saturating_mul(1_000),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::BrokerConfig;
    use super::super::load::Layers;

    fn load(settings: &[(&str, &str)]) -> Result<BrokerConfig, String> {
        let listeners = ("listeners", "CLIENT://:9092,INSIDE://:9093,PLAINTEXT://:9094");
        let map = "CLIENT:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT";
        let all = [&[listeners, ("listener.security.protocol.map", map)], settings].concat();
        let file = all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let (config, warnings) =
            BrokerConfig::load(Layers { file, ..Layers::default() }).map_err(|error| error.to_string())?;
        assert_eq!(warnings, []);
        Ok(config)
    }

    #[test]
    fn mechanism_settings_override_listener_and_global_settings() {
        let config = load(&[
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
            ("listener.name.inside.sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("connections.max.reauth.ms", "1000"),
            ("listener.name.client.connections.max.reauth.ms", "2000"),
            ("listener.name.client.plain.connections.max.reauth.ms", "3000"),
            (
                "listener.name.client.plain.sasl.jaas.config",
                "x.PlainLoginModule required user_a=\"open sesame\";",
            ),
            ("listener.name.inside.oauthbearer.sasl.oauthbearer.expected.audience", "a,b"),
        ])
        .unwrap();
        assert_eq!(config.sasl.keys().collect::<Vec<_>>(), ["CLIENT", "INSIDE"]);
        let [plain, scram] = &config.sasl["CLIENT"].mechanisms[..] else { panic!("two") };
        assert_eq!((plain.name.as_str(), scram.name.as_str()), ("PLAIN", "SCRAM-SHA-512"));
        assert_eq!((plain.reauthentication_ms, scram.reauthentication_ms), (Some(3_000), Some(2_000)));
        assert!(plain.jaas.as_ref().unwrap().reveal().contains("sesame") && scram.jaas.is_none());
        let [bearer] = &config.sasl["INSIDE"].mechanisms[..] else { panic!("one") };
        assert_eq!((bearer.reauthentication_ms, bearer.oauthbearer.clock_skew_ms), (Some(1_000), 30_000));
        assert_eq!(bearer.oauthbearer.audiences, ["a", "b"]);
        assert_eq!((&*bearer.oauthbearer.subject_claim, &*bearer.oauthbearer.scope_claim), ("sub", "scope"));
        assert!(!format!("{:?}", config.sasl).contains("sesame"));
    }

    #[test]
    fn a_sasl_listener_without_a_mechanism_is_rejected() {
        let message = load(&[("listener.name.client.sasl.enabled.mechanisms", "")]).unwrap_err();
        assert!(
            message.contains("listener.name.client.sasl.enabled.mechanisms") && message.contains("CLIENT"),
            "{message}"
        );
    }
}
