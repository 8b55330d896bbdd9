//! `klamm check`: tests whether a client on this machine can use a cluster, and reports the step that fails.

mod connect;
mod report;
mod resources;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_client::Bootstrap;

use self::report::Report;

/// Check whether clients can connect from this machine, and show which step fails.
///
/// The steps are those of a client: name resolution, TCP connection, TLS handshake and SASL authentication, then a
/// connection to each broker's advertised address. Exit 4 if a step fails; its line gives the reason, and the next line
/// a remedy.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm check -b kafka1:9092
  klamm check -b kafka1:9093 -F client.properties
  klamm check --topic orders --group billing --json")]
pub struct Args {
    /// Also check a topic: its leaders, and your permission to read or write it; may be repeated
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Also check a consumer group; the topics must then be readable
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,

    /// Print one JSON object per line: step, ok, found, remedy
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let Target::Cluster(list) = args.connection.target()? else {
        return Err(usage("this command requires a running broker: specify one with '-b HOST:PORT'"));
    };
    let bootstrap = Bootstrap::parse(&list).map_err(|error| usage(format!("'--bootstrap': {error}")))?;
    let Bootstrap::Addresses(addresses) = bootstrap else { return Ok(Exit::Done) };
    let options = args.connection.client_config(output)?.client;
    let mut report = Report::new(output, args.json);
    block_on(0, async {
        let mut home = None;
        for address in &addresses {
            let arrival = connect::check_bootstrap(address, &options, &mut report).await?;
            home = home.or(arrival);
        }
        let Some(home) = home else { return Ok(report.exit()) };
        let reached = connect::check_brokers(&home.metadata, &options, &mut report).await?;
        let who = options.login.as_ref().and_then(|login| login.user());
        for topic in &args.topic {
            resources::topic(&home.connection, topic, args.group.is_some(), (who, &reached), &mut report)
                .await?;
        }
        if let Some(group) = &args.group {
            resources::group(&home.connection, group, &reached, &options, &mut report).await?;
        }
        Ok(report.exit())
    })
}
