//! `klamm bench`: benchmarks any Kafka broker from the outside.
//!
//! The load generator does as little as possible, so that the broker is what is measured: batches are encoded before
//! the run, each thread drives one blocking socket, and repeated requests are patched in place.
//!
//! `run` drives the workers and measures. `produce`, `consume`, `latency`, `transactions`, `share` and `connect` define
//! the workers. `wire` is the socket, `template` the pre-encoded request, and `report` the output.

mod connect;
mod consume;
mod latency;
mod process;
mod produce;
mod report;
mod run;
mod setup;
mod share;
mod template;
mod transactions;
mod wire;

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use klamm_cli_base::args::{CONNECTION_HEADING, ClientProperties, Connection, Target, Timeout};
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::embedded::Embedded;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::selector::whole_topic;
use klamm_types::ByteSize;
use report::Report;

/// The duration of a run that has no other limit.
const DURATION_DEFAULT: Duration = Duration::from_secs(10);

/// Benchmark a broker: throughput, latency, CPU time and memory.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm bench produce events --batch 128 --record-size 100 --depth 8 --pid \"$(pgrep -n klamm)\"
  klamm topics create events -d /tmp/events && klamm bench produce events -d /tmp/events --duration 5s
  klamm bench consume events --repeat --duration 10s --json
  klamm bench latency events --rate 1000 --end-to-end
  klamm bench transactions events -c 16
  klamm bench share events -c 16
  klamm bench connect events -c 8 -F client.properties")]
pub struct Args {
    #[command(subcommand)]
    bench: Bench,
}

#[derive(Debug, Subcommand)]
enum Bench {
    Produce(produce::Args),
    Consume(consume::Args),
    Latency(latency::Args),
    Transactions(transactions::Args),
    Share(share::Args),
    Connect(connect::Args),
}

/// Arguments shared by all benchmarks.
#[derive(Debug, Clone, clap::Args)]
struct CommonArgs {
    /// Existing topics; connections are distributed over all their partitions. consume and connect also take
    /// orders:0,2-4, web* and ^regex
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    /// Number of connections, each with its own thread
    #[arg(short, long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    connections: usize,

    /// How long to run, excluding the warm-up [default: 10s, unless another limit is given]
    #[arg(short = 't', long, value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<Duration>,

    /// How long to run before measuring
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    warm_up: Duration,

    /// First touch and release this much memory; on virtual machines, first-touch page faults can cost more than the
    /// broker itself
    #[arg(long, value_name = "SIZE")]
    warm_memory: Option<ByteSize>,

    /// Report the CPU time and memory of this broker process; may be repeated
    #[arg(long, value_name = "PID")]
    pid: Vec<u32>,

    /// Print one JSON object
    #[arg(long)]
    json: bool,

    /// Bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties [env: KLAMM_BOOTSTRAP] [default: localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT[,…]", conflicts_with = "dir", help_heading = CONNECTION_HEADING)]
    bootstrap: Option<String>,

    /// Benchmark an in-process broker on this log directory [env: KLAMM_DIR]
    #[arg(short, long, value_name = "DIR", help_heading = CONNECTION_HEADING)]
    dir: Option<PathBuf>,

    /// Fail if no broker responds within this time
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration,
          help_heading = CONNECTION_HEADING)]
    timeout: Duration,

    #[command(flatten)]
    properties: ClientProperties,
}

impl CommonArgs {
    fn connection(&self) -> Connection {
        Connection {
            bootstrap: self.bootstrap.clone(),
            dir: self.dir.clone(),
            timeout: Timeout { time: self.timeout, is_given: true },
            properties: self.properties.clone(),
        }
    }
}

pub fn run(mut args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    if args.bench.writes() {
        for topic in &args.bench.shared().topics {
            whole_topic(topic, "this benchmark uses whole topics").map_err(usage)?;
        }
    }
    if let Bench::Latency(latency) = &args.bench {
        latency::check(latency)?;
    }
    let shared = args.bench.shared();
    let json = shared.json;
    let report = match shared.connection().target()? {
        Target::Cluster(_) => args.bench.report(setup::Broker::Served, output)?,
        Target::Dir(dir) => {
            // Wrong properties must be reported before the directory is opened.
            shared.connection().client_config(&mut Output::discard())?;
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
            let (embedded, address) = runtime.block_on(Embedded::listening(&dir, shared.timeout))?;
            shared.bootstrap = Some(address);
            shared.dir = None;
            let report = args.bench.report(setup::Broker::InProcess, output);
            runtime.block_on(embedded.stop_after(report.is_err()))?;
            report?
        }
    };
    report.print(json, output)?;
    if let Some(note) = klamm_cli_base::UNOPTIMIZED {
        output.warn(note);
    }
    Ok(Exit::Done)
}

impl Bench {
    fn shared(&mut self) -> &mut CommonArgs {
        match self {
            Self::Produce(args) => &mut args.shared,
            Self::Consume(args) => &mut args.shared,
            Self::Latency(args) => &mut args.shared,
            Self::Transactions(args) => &mut args.shared,
            Self::Share(args) => &mut args.shared,
            Self::Connect(args) => &mut args.shared,
        }
    }

    fn writes(&self) -> bool {
        !matches!(self, Self::Consume(_) | Self::Connect(_))
    }

    fn report(&mut self, broker: setup::Broker, output: &mut Output) -> anyhow::Result<Report> {
        let mut report = self.run(output)?;
        if self.writes() {
            let shared = self.shared();
            let targets = setup::targets(&shared.connection(), &shared.topics[..1], &mut Output::discard())?;
            report.flush_messages = setup::flush_messages(&targets[0], broker, shared.timeout)?;
        }
        Ok(report)
    }

    fn run(&self, output: &mut Output) -> anyhow::Result<Report> {
        match self {
            Self::Produce(args) => produce::run(args, output),
            Self::Consume(args) => consume::run(args, output),
            Self::Latency(args) => latency::run(args, output),
            Self::Transactions(args) => transactions::run(args, output),
            Self::Share(args) => share::run(args, output),
            Self::Connect(args) => connect::run(args, output),
        }
    }
}

fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ => Err("a number above 0 is expected".to_owned()),
    }
}
