//! `klamm check`: whether a client on this machine can work with a cluster, and if not, which step fails.

mod report;
mod way;
mod work;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_client::Bootstrap;

use self::report::Report;

/// Find out whether clients can connect from here, and which step fails.
///
/// It goes the way of a client: name, port, TLS, login, then each address that the brokers give to clients. Exit 4 if a step
/// fails; its line says why, and the next one what to do.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm check -b kafka1:9092
  klamm check -b kafka1:9093 -F client.properties
  klamm check --topic orders --group billing --json")]
pub struct Args {
    /// Look at a topic too: its leaders, and whether you may read or write; repeatable
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Look at a consumer group too. Then the topics have to be readable
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,

    /// One JSON object a line: step, ok, found, remedy
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Runs the command.
///
/// # Errors
/// Where stdout cannot take what was found, or a property is wrong.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let Target::Cluster(list) = args.connection.target()? else {
        return Err(usage("this command needs a broker: name one with '-b HOST:PORT'"));
    };
    let bootstrap = Bootstrap::parse(&list).map_err(|error| usage(format!("'--bootstrap': {error}")))?;
    let Bootstrap::Addresses(addresses) = bootstrap else { return Ok(Exit::Done) };
    let options = args.connection.client_config(output)?.client;
    let mut report = Report::new(output, args.json);
    block_on(0, async {
        let mut home = None;
        for address in &addresses {
            let arrival = way::to_first(address, &options, &mut report).await?;
            home = home.or(arrival);
        }
        let Some(home) = home else { return Ok(report.exit()) };
        let reached = way::to_all(&home.metadata, &options, &mut report).await?;
        let who = options.login.as_ref().and_then(|login| login.user());
        for topic in &args.topic {
            work::topic(&home.connection, topic, args.group.is_some(), (who, &reached), &mut report).await?;
        }
        if let Some(group) = &args.group {
            work::group(&home.connection, group, &reached, &options, &mut report).await?;
        }
        Ok(report.exit())
    })
}
