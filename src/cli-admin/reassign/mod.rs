//! `klamm reassign`: plans, runs, monitors and cancels partition reassignments.
//!
//! [`plan`], [`run`](mod@run), [`status`] and [`cancel`] are the commands.
//!
//! 1. `plan` has the client's `planner` place the replicas, and explains the result in a [`summary`]. [`space`], [`redundancy`]
//!    and [`retention`] warn of its effects.
//! 2. `run` reads and checks an [`assignment`]. A [`queue`] starts the moves, each with its [`throttle`].
//! 3. [`watch`] waits for them, with a [`snapshot`] of their progress at each turn. [`blockers`] explains what a move is waiting
//!    for, and [`stalls`] decides when to tell that.
//! 4. [`throttle_removal`] ends the throttle.

mod assignment;
mod blockers;
mod cancel;
mod log_dirs;
mod plan;
mod queue;
mod redundancy;
mod retention;
mod run;
mod snapshot;
mod space;
mod stalls;
mod status;
mod summary;
mod throttle;
mod throttle_removal;
mod watch;

use std::collections::BTreeMap;

pub use assignment::parse as read_assignment;
use clap::Subcommand;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_types::TopicPartition;

/// The target replicas of each partition, preferred leader first.
type Targets = BTreeMap<TopicPartition, Vec<i32>>;

/// Move partitions between brokers: plan, run, watch, cancel.
///
/// Use it to fill a new broker, to empty one before it is removed, or to change a topic's number of replicas. 'plan' prints an
/// assignment in the JSON of kafka-reassign-partitions, and changes nothing. 'run' starts the moves and waits for them. Clients
/// keep reading and writing meanwhile, and an old replica is removed only after the new ones have caught up.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm reassign plan --decommission 3 > plan.json
  klamm reassign run plan.json --throttle 50MiB
  klamm reassign run orders:0=1,2,3
  klamm reassign status
  klamm reassign cancel orders --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Plan(plan::Args),
    Run(run::Args),
    Status(status::Args),
    Cancel(cancel::Args),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::Plan(args) => plan::run(&args, output),
        Action::Run(args) => run::run(&args, output),
        Action::Status(args) => status::run(&args, output),
        Action::Cancel(args) => cancel::run(&args, output),
    }
}

/// `1,2,3`.
fn ids(brokers: &[i32]) -> String {
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
