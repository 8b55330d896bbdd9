//! Listeners without TLS or authentication. Only Kafka's key `listeners` can ask for one that is open to the network, or that has
//! less than its directory had, and it gets a warning.

use klamm_cli_base::exit::usage;
use klamm_config::{BrokerConfig, Layers, ListenAddress, Listener, SecurityProtocol};
use klamm_node::{BootstrapCertificates, BootstrapUser, ListenerSource, SecurityFlag, SecurityFlags};
use tracing::warn;

/// What the user has asked for. The configuration does not tell that from what klamm has derived.
pub(super) struct Request {
    has_listen_flag: bool,
    has_quorum_flag: bool,
    /// In the file, the environment or `--set`.
    pub(super) has_listeners_key: bool,
    /// `--set` turns the authorizer on.
    has_authorizer_flag: bool,
}

impl Request {
    /// `layers` have only the file and the flags.
    pub(super) fn of(layers: &Layers) -> Self {
        let authorizer = layers.flags.iter().rfind(|(key, _)| key == "authorizer.class.name");
        Self {
            has_listen_flag: !layers.listen.is_empty(),
            has_quorum_flag: layers.quorum.is_some(),
            has_listeners_key: layers.file.iter().chain(&layers.flags).any(|(key, _)| key == "listeners"),
            has_authorizer_flag: authorizer.is_some_and(|(_, class)| !class.trim().is_empty()),
        }
    }

    /// Refuses a start that would admit more than was meant. Writes nothing.
    pub(super) fn check(
        &self,
        config: &BrokerConfig,
        tls: Option<&BootstrapCertificates>,
        users: &[BootstrapUser],
    ) -> anyhow::Result<SecurityFlags> {
        let mut flags = SecurityFlags::of_directories(config, tls.map(BootstrapCertificates::clients_dir))?;
        if tls.is_some() {
            flags.give(SecurityFlag::Tls);
        }
        if !users.is_empty() {
            flags.give(SecurityFlag::User);
        }
        if self.has_authorizer_flag {
            flags.give(SecurityFlag::Authorizer);
        }
        // --listen replaces the listeners of the key.
        let is_by_key = self.has_listeners_key && !self.has_listen_flag;
        let source = if is_by_key { ListenerSource::Key } else { ListenerSource::FlagOrDefault };
        flags.check(config, source).map_err(|weaker| usage(weaker.to_string()))?;
        if self.has_listen_flag {
            self.refuse_open(config)?;
        }
        Ok(flags)
    }

    fn refuse_open(&self, config: &BrokerConfig) -> anyhow::Result<()> {
        let is_open = |listener: &&Listener| !listener.address.is_local() && !config.authenticates(listener);
        if let Some(Listener { address, protocol, .. }) = config.client_listeners().find(is_open) {
            let flags = match (config.quorum.is_some(), protocol.has_tls()) {
                (_, true) => "'--user NAME'",
                (true, false) => "'--tls=DIR --user NAME' on every node",
                (false, false) => "'--tls --user NAME'",
            };
            return Err(usage(format!(
                "'--listen {address}' is beyond the loopback, and has no authentication: anyone who reaches it could read and \
                change everything. Add {flags}. To admit everybody on purpose, give '--set listeners={}://{address}' instead \
                of --listen",
                protocol.name()
            )));
        }
        // It serves administrative requests, so it would be a way around the login. A node that is alone closes it.
        let is_public = config.client_listeners().any(|listener| !listener.address.is_local());
        if is_public
            && self.has_quorum_flag
            && config.quorum.is_some()
            && let Some(Listener { address, .. }) = config.controller_listeners().find(is_open)
        {
            return Err(usage(format!(
                "the controller listener of --quorum ({address}) has no authentication, unlike --listen: anyone who reaches it \
                could change the cluster. Add '--tls=DIR' on every node. To leave it open on purpose, give the client \
                listeners with '--set listeners=…' instead of --listen"
            )));
        }
        Ok(())
    }
}

/// `requested` is the protocol that `--tls` and `--user` ask for.
pub(super) fn warn(config: &BrokerConfig, requested: SecurityProtocol) {
    if requested.has_tls() && config.tls.is_empty() {
        warn!("--tls encrypts nothing: no listener uses TLS");
    }
    for listener in &config.listeners {
        let authenticates = config.authenticates(listener);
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
