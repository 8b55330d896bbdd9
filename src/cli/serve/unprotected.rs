//! Warnings about listeners without TLS or authentication.

use klamm_config::{BrokerConfig, ClientAuth, ListenAddress, Listener, SecurityProtocol};
use tracing::warn;

/// `requested` is the protocol that `--tls` and `--user` ask for.
pub(super) fn warn(config: &BrokerConfig, requested: SecurityProtocol) {
    if requested.has_tls() && config.tls.is_empty() {
        warn!("--tls encrypts nothing: no listener uses TLS");
    }
    for listener in &config.listeners {
        let requires_certificate =
            config.tls.get(&listener.name).is_some_and(|tls| tls.client_auth == ClientAuth::Required);
        let authenticates = listener.protocol.has_sasl() || requires_certificate;
        if !warn_if_exempt(listener, authenticates, requested) && !listener.address.is_local() {
            warn_of_public(listener, authenticates || config.authorizer.is_some());
        }
    }
}

/// Warns if the listener lacks what the flags ask for, and returns whether it does.
fn warn_if_exempt(listener: &Listener, authenticates: bool, requested: SecurityProtocol) -> bool {
    let Listener { name, address, protocol, controller } = listener;
    let is_tcp = matches!(address, ListenAddress::Tcp { .. });
    let lacks_tls = requested.has_tls() && !protocol.has_tls() && is_tcp;
    let lacks_sasl = requested.has_sasl() && !authenticates && !controller;
    let lack = match (lacks_tls, lacks_sasl) {
        (true, true) => "neither TLS nor authentication despite --tls and --user",
        (true, false) => "no TLS despite --tls",
        (false, true) => "no authentication despite --user",
        (false, false) => return false,
    };
    let needed = SecurityProtocol::with(protocol.has_tls() || lacks_tls, protocol.has_sasl() || lacks_sasl);
    warn!(
        "listener {name} ({address}) has {lack}, because it is configured as {}: give it {} in \
        listener.security.protocol.map",
        protocol.name(),
        needed.name()
    );
    true
}

/// For a listener that is reachable from the network. `is_restricted`: by authentication or by ACLs.
fn warn_of_public(Listener { name, address, protocol, .. }: &Listener, is_restricted: bool) {
    let everything = "anyone who reaches it can read and change everything";
    match protocol {
        SecurityProtocol::Plaintext => warn!(
            "listener {name} ({address}) has neither TLS nor authentication: {everything}. --tls encrypts it, --user NAME \
            enables authentication"
        ),
        SecurityProtocol::Ssl if !is_restricted => warn!(
            "listener {name} ({address}) has no authentication: {everything}. --user NAME enables authentication"
        ),
        SecurityProtocol::SaslPlaintext => warn!(
            "listener {name} ({address}) has no TLS: SCRAM passwords do not cross the network, but all records do, \
            in plaintext. --tls encrypts them"
        ),
        SecurityProtocol::Ssl | SecurityProtocol::SaslSsl => {}
    }
}
