//! `klamm check`: tests whether a client on this machine can use a cluster, and reports the step that fails; or
//! whether a node can be replaced.

mod connect;
mod internal_topics;
mod outages;
mod replace;
mod report;
mod resources;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use klamm_cli_base::args::{Connection, parse_property};
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_client::{Bootstrap, ClusterMetadata};
use klamm_protocol::messages::metadata_request::MetadataRequest;

pub use self::replace::NodeReview;
use self::replace::{Replacement, Successor};
pub use self::report::Finding;
use self::report::Report;

/// Check whether clients can connect from this machine, or whether a node can be replaced.
///
/// The steps are those of a client: name resolution, TCP connection, TLS handshake and SASL authentication, then a
/// connection to each broker's advertised address. Exit 4 if a step fails; its line gives the reason, and the next line
/// a remedy. A fenced broker, a full or failed disk, an offline partition, an internal topic that can lose its state, a
/// coordinator that cannot load, or a certificate that expires within 30 days gets a warning, which does not change the
/// exit code.
///
/// With --replace, it lists every obstacle to stopping a node now and starting klamm on its directories: in its
/// settings, key stores and logs, and in the running cluster. Run it on the node's machine, as the broker's user and with
/// its KAFKA_OPTS. It changes nothing. Exit 4 if there is an obstacle; a line that starts with 'warn' is none.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm check -b kafka1:9092
  klamm check -b kafka1:9093 -F client.properties
  klamm check --topic orders --group billing --json
  klamm check --replace /etc/kafka/server.properties -b kafka1:9092
  klamm check --replace /etc/kafka/server.properties --with kafka -b kafka1:9092")]
pub struct Args {
    /// Also check a topic: its leaders, and your permission to read or write it; may be repeated, or be a pattern: web*, ^regex
    #[arg(long, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<String>,

    /// Also check a consumer group; the topics must then be readable
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,

    /// Check whether the node with this server.properties can be replaced now
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topic", "group"])]
    replace: Option<PathBuf>,

    /// The program that replaces the node
    #[arg(long, value_name = "PROGRAM", default_value = "klamm", requires = "replace")]
    with: Successor,

    /// Override a key of the file, as 'klamm serve --set' does
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_property, requires = "replace")]
    settings: Vec<(String, String)>,

    /// Only warn of partitions and a quorum that would be unavailable during the stop
    #[arg(long, requires = "replace")]
    allow_downtime: bool,

    /// Print one JSON object per line: step, ok, found, remedy, and warning if it is one
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// `review` examines a node's file, with overrides, as `klamm serve` does.
pub fn run(
    args: &Args,
    review: impl FnOnce(&Path, &[(String, String)]) -> anyhow::Result<NodeReview>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let bootstrap = args.connection.servers()?;
    if let Some(file) = &args.replace {
        let replacement = Replacement {
            connection: &args.connection,
            successor: args.with,
            allows_downtime: args.allow_downtime,
            is_json: args.json,
        };
        return replacement.check(&review(file, &args.settings)?, output);
    }
    let Bootstrap::Addresses(addresses) = bootstrap else { return Ok(Exit::Done) };
    let options = args.connection.client_config(output)?.client;
    args.connection.timeout.limit_reaching(&options);
    let mut report = Report::new(output, args.json);
    block_on(0, async {
        let mut arrivals = Vec::new();
        for address in &addresses {
            arrivals.extend(connect::check_bootstrap(address, &options, &mut report).await?);
        }
        let Some(home) = arrivals.first() else { return Ok(report.exit()) };
        let reached = connect::check_brokers(&addresses, home, &options, &mut report).await?;
        let connections = arrivals.iter().map(|it| &it.connection).chain(reached.values());
        connect::check_agreement(&Vec::from_iter(connections), &home.metadata, &options, &mut report).await?;
        let who = options.login.as_ref().and_then(|login| login.user());
        let all = home.connection.call(&MetadataRequest { topics: None, ..Default::default() }).await;
        let all = all.map(|response| ClusterMetadata::new(&response));
        let names = Vec::from_iter(all.iter().flat_map(|all| all.topics.keys().cloned()));
        for text in &args.topic {
            for topic in resources::selected(text, &names, &mut report)? {
                resources::topic(&home.connection, &topic, args.group.is_some(), who, &reached, &mut report)
                    .await?;
            }
        }
        if let Some(group) = &args.group {
            resources::group(&home.connection, group, &reached, &options, &mut report).await?;
        }
        match &all {
            Ok(all) => {
                let mut warnings = outages::warnings(&home.connection, &reached, all).await;
                let address = home.connection.address().cloned().context("the broker has no address")?;
                let brokers = Vec::from_iter(reached.keys().copied());
                match internal_topics::warnings(address, &brokers, all, &options).await {
                    Ok(more) => warnings.extend(more),
                    Err(error) => warnings.push(format!("cannot check the internal topics: {error}")),
                }
                warnings.iter().for_each(|warning| report.warn(warning));
            }
            Err(error) => report.warn(&format!("cannot list the topics: {error}")),
        }
        Ok(report.exit())
    })
}
