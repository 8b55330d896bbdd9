//! `klamm serve --registry`: schemas beside the broker, in the same process.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use klamm_cli_base::output::Output;
use klamm_cli_base::saved;
use klamm_client::{Bootstrap, ClientConfig, Cluster};
use klamm_config::{ListenerTls, properties};
use klamm_net::tls::TlsServer;
use klamm_registry::{GROUP, RegistryOptions, RunningRegistry, TOPIC};
use klamm_types::BrokerId;
use tokio::net::TcpListener;

#[derive(Debug, Default, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Keep schemas, too: a registry that Confluent's clients know, at http://HOST:PORT ('klamm registry' explains it)
    #[arg(long = "registry", value_name = "HOST:PORT")]
    pub(super) address: Option<String>,
}

/// How the registry is a client of its broker.
pub(super) struct Beside<'a> {
    /// Other registries reach this one at its host.
    pub(super) broker: BrokerId,
    /// Where clients find the cluster.
    pub(super) bootstrap: &'a str,
    /// What clients need, where they need anything.
    pub(super) properties: Option<&'a Path>,
    /// What the broker's listener shows of itself.
    pub(super) tls: Option<&'a ListenerTls>,
    pub(super) has_login: bool,
}

/// Starts it; it has TLS and logins where the broker has.
pub(super) async fn start(
    address: &str,
    beside: Beside<'_>,
    output: &mut Output,
) -> anyhow::Result<RunningRegistry> {
    let mut config = ClientConfig::default();
    if let Some(file) = beside.properties {
        let pairs = properties::parse(&saved::read(file)?)?;
        let pairs = pairs.iter().filter(|(key, _)| key != "bootstrap.servers");
        config.set_all(pairs.map(|(key, value)| (key.as_str(), value.as_str())))?;
        config.secure()?;
    }
    let tls = beside.tls.map(|tls| TlsServer::new(tls, &|path| std::fs::read(path))).transpose()?;
    let listener = TcpListener::bind(address).await;
    let listener = listener
        .with_context(|| format!("cannot listen on {address}: choose another address with '--registry'"))?;
    let cluster = Cluster::connect(Bootstrap::parse(beside.bootstrap)?, config.client.clone()).await?;
    let is_everywhere = listener.local_addr()?.ip().is_unspecified();
    let host = cluster
        .latest()
        .brokers
        .get(&beside.broker)
        .map(|broker| broker.host.clone())
        .filter(|_| is_everywhere);
    let scheme = if tls.is_some() { "https" } else { "http" };
    let options = RegistryOptions {
        cluster,
        logins: beside.has_login.then_some(config),
        tls: tls.map(Arc::new),
        host,
        topic: TOPIC.to_owned(),
        group: GROUP.to_owned(),
    };
    let registry = RunningRegistry::start(options, listener).await.context("the registry of schemas")?;
    output.line(format_args!("ready registry={scheme}://{}", registry.address()))?;
    Ok(registry)
}
