//! `klamm serve --registry`: a schema registry beside the broker, as its child process.

use klamm_cli_base::exit::usage;
use klamm_config::{BrokerConfig, Layers, REGISTRY_URL, SecurityProtocol};
use klamm_node::registry::{RegistryConfig, RegistrySecurity};

#[derive(Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Also run a Confluent-compatible schema registry at HOST:PORT (see 'klamm registry --help')
    ///
    /// It runs as a child process, which the broker restarts if it exits. It uses the TLS, authentication and ACLs of the
    /// broker's client listener.
    #[arg(long = "registry", value_name = "HOST:PORT")]
    pub(super) address: Option<String>,
}

/// Configures the registry, and adds its URL to `layers` unless a flag sets one or the port is not known yet.
pub(super) fn configure(address: String, layers: &mut Layers) -> anyhow::Result<RegistryConfig> {
    let requested = SecurityProtocol::with(layers.tls.is_some(), !layers.users.is_empty());
    let (config, _) = BrokerConfig::load(layers.clone()).map_err(|error| usage(error.to_string()))?;
    let security = RegistrySecurity::choose(&config, &address, requested).ok_or_else(|| {
        usage("'--registry' needs a client listener, which must use TLS with --tls and SASL with --user")
    })?;
    if !address.ends_with(":0") {
        layers.flags.insert(0, (REGISTRY_URL.to_owned(), format!("{}://{address}", security.scheme())));
    }
    Ok(RegistryConfig { address, security })
}
