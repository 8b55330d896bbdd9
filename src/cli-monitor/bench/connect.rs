//! `klamm bench connect`: measures connections per second. Each connection goes through TCP, TLS, ApiVersions and SASL,
//! as the client properties require, and is then closed.

use std::time::{Duration, Instant};

use klamm_cli_base::output::Output;

use super::CommonArgs;
use super::report::{Report, histogram};
use super::run::{Measurements, Meter, Plan, Worker, drive};
use super::setup::{PartitionLeader, targets};

/// Measure connection setup: each thread opens and closes connections in a loop.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm bench connect events -c 8 -t 5s -d data
  klamm bench connect events -c 8 -F client.properties --pid \"$(pgrep -n klamm)\"")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: CommonArgs,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let targets = targets(&args.shared.connection(), &args.shared.topics, output)?;
    let timeout = args.shared.timeout;
    let connector = |index: usize| Connector { target: targets[index % targets.len()].clone(), timeout };
    let workers =
        (0..args.shared.connections).map(|index| Box::new(connector(index)) as Box<dyn Worker>).collect();
    let duration = args.shared.duration.or(Some(super::DURATION_DEFAULT));
    drive("connect", &args.shared, duration, workers, output)
}

struct Connector {
    target: PartitionLeader,
    timeout: Duration,
}

impl Worker for Connector {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut latency = histogram()?;
        loop {
            let begun = Instant::now();
            if plan.is_over(begun) {
                return Ok(Measurements { latency, end_to_end: None });
            }
            drop(self.target.connect(self.timeout)?);
            if meter.count(0, 0) {
                latency.saturating_record(begun.elapsed().as_nanos() as u64);
            }
        }
    }
}
