//! Selects a schema registry by its cluster, for commands that need no broker otherwise.

use klamm_client::ClientConfig;

use super::{Registry, RegistryArgs};
use crate::args::{CONNECTION_HEADING, ClientProperties, Connection};
use crate::client_settings::variable;
use crate::exit::usage;
use crate::output::Output;
use crate::runtime::Runtime;

#[derive(Debug, clap::Args)]
pub struct RegistryConnection {
    /// Use the registry that these bootstrap servers advertise, or that of the cluster @NAME
    #[arg(short, long, value_name = "HOST:PORT[,…]", help_heading = CONNECTION_HEADING)]
    bootstrap: Option<String>,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    properties: ClientProperties,
}

impl RegistryConnection {
    /// `KLAMM_BOOTSTRAP` counts only if it is `@NAME`, so that an address in it does not require running brokers.
    pub fn registry(&self, output: &mut Output) -> anyhow::Result<Registry> {
        let timeout = ClientConfig::default().client.bootstrap_timeout;
        let named = || variable("KLAMM_BOOTSTRAP")?.into_string().ok().filter(|list| list.starts_with('@'));
        let Some(bootstrap) = self.bootstrap.clone().or_else(named) else {
            let found = self.registry.or_of_file(self.properties.registry(None)?);
            return found.registry(&self.properties.client_config(timeout, false, output)?);
        };
        let connection = Connection::to_cluster(&bootstrap, timeout, &self.properties);
        let config = connection.client_config(output)?;
        let found = Runtime::new(0)?.block_on(self.registry.required(&connection, &mut Output::discard()))?;
        if found.named().is_none() {
            return Err(usage(format!(
                "the cluster {bootstrap} advertises no schema registry: specify one with '--schemas URL', or with \
                 schema.registry.url in the file of a named cluster"
            )));
        }
        found.registry(&config)
    }
}
