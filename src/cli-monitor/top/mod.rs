//! `klamm top`: a live view of a cluster in the terminal.
//!
//! `poller` queries the cluster and updates the `model`. `lists` builds tables from the model, `view` handles keys,
//! `draw` renders within a `frame`, and `screen` owns the terminal. `report` prints the same data as JSON or plain
//! tables.

mod broker_metrics;
mod cells;
mod draw;
mod frame;
mod keys;
mod lists;
mod model;
mod poller;
mod report;
mod screen;
#[cfg(test)]
mod tests;
mod view;

use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use poller::Poller;

/// How long to wait for one broker before trying another.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of rounds to skip before the first output.
const UNMEASURED_MAX: u64 = 5;

/// Monitor a cluster live: brokers, topics by rate, groups by lag, and under-replicated partitions.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Keys: the arrows or j and k select a row, Enter opens it, Esc goes back, Tab moves to the next list, s sorts by the next \
column, r reverses the order, / filters by name, u lists under-replicated partitions, p pauses, ? shows help, q quits.

Rates are measured between two refreshes. BYTES/S and SIZE refer to the leader replicas. LAG is in records, BEHIND is the \
age of the oldest unread record, and a group's RECORDS/S is the rate at which its committed offsets advance.

If stdout is not a terminal, plain tables are printed: once, or as often as -c specifies.

Examples:
  klamm top
  klamm top -b kafka1:9092 -i 5s
  klamm top -c 1 | grep -A99 ^GROUP
  klamm top --json | jq '.groups[] | select(.lag > 10000)'")]
pub struct Args {
    /// Refresh interval
    #[arg(short, long, value_name = "DURATION", default_value = "2s", value_parser = parse_interval)]
    interval: Duration,

    /// Print this many refreshes and exit, without taking over the terminal
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,

    /// Print one JSON object per refresh, until interrupted or -c is reached
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(interval) if interval < Duration::from_millis(100) => Err("the minimum is 100ms".to_owned()),
        outcome => outcome.map_err(|error| error.to_string()),
    }
}

/// Fails if no broker responds at startup. Later outages are shown on the screen.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster_with(output, |options| {
            options.liveness_timeout = BROKER_TIMEOUT;
            // Every round tries every broker again.
            options.unresponsive_timeout = None;
            options.reach_limit.lift();
            options.warn = |_| {};
            options.follows_replacement = true;
            options.limit(args.connection.timeout.time);
        });
        let cluster = cluster.await?;
        if let Some(warning) = cluster.reachability_warning().await {
            output.warn(warning);
        }
        let poller = Poller::new(cluster.once(), args.interval);
        let is_printed = args.json || args.count.is_some() || !output.is_terminal();
        let shown = async {
            if is_printed { print(args, &poller, output).await } else { screen::show(&poller).await }
        };
        tokio::select! {
            exit = shown => exit,
            never = poller.clone().run() => match never {},
        }
    })
}

/// Skips the first round, and further ones until all rates are known.
async fn print(args: &Args, poller: &Poller, output: &mut Output) -> anyhow::Result<Exit> {
    let mut rounds = poller.rounds();
    let count = args.count.unwrap_or(if args.json { u64::MAX } else { 1 });
    rounds
        .wait_for(|&round| (round > 1 && poller.model().lock().is_measured()) || round > UNMEASURED_MAX)
        .await?;
    for printed in 0..count {
        if printed > 0 {
            tokio::select! {
                changed = rounds.changed() => changed?,
                _ = output.closed() => break,
            }
        }
        let model = poller.model().lock();
        if args.json {
            output.json(&report::as_json(&model, poller.now_ms()))?;
        } else {
            if printed > 0 {
                output.line("")?;
            }
            report::print(&model, output)?;
        }
        output.flush_all()?;
    }
    Ok(Exit::Done)
}
