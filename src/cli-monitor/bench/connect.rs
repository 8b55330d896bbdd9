//! `klamm bench connect`: how many clients a second come in. Each connection is opened as any client opens one: TCP, TLS,
//! ApiVersions, login, as far as the properties say; then it is closed.

use std::time::{Duration, Instant};

use klamm_cli_base::output::Output;

use super::Shared;
use super::report::{Report, histogram};
use super::run::{Lane, Meter, Plan, Taken, drive};
use super::setup::{Place, places};

/// Measure connection setup: each thread opens and closes connections in a loop.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm bench connect events -c 8 -t 5s
  klamm bench connect events -c 8 -F client.properties --pid \"$(pgrep -n klamm)\"")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: Shared,
}

/// Prepares the lanes and drives them.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let places = places(&args.shared.connection(), &args.shared.topics, output)?;
    let timeout = args.shared.timeout;
    let visitor = |index: usize| Visitor { place: places[index % places.len()].clone(), timeout };
    let lanes = (0..args.shared.connections).map(|index| Box::new(visitor(index)) as Box<dyn Lane>).collect();
    let duration = args.shared.duration.or(Some(super::DURATION_DEFAULT));
    drive("connect", &args.shared, duration, lanes, output)
}

/// Comes and goes.
struct Visitor {
    place: Place,
    timeout: Duration,
}

impl Lane for Visitor {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Taken> {
        let mut latency = histogram()?;
        loop {
            let begun = Instant::now();
            if plan.is_over(begun) {
                return Ok(Taken { latency, end_to_end: None });
            }
            drop(self.place.connect(self.timeout)?);
            if meter.count(0, 0) {
                latency.saturating_record(begun.elapsed().as_nanos() as u64);
            }
        }
    }
}
