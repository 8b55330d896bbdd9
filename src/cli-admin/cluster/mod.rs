//! `klamm cluster`: nodes, the controller quorum, features and leader elections.

pub(crate) mod coordinators;
mod elect;
mod features;
mod nodes;
mod quorum;
pub(crate) mod snapshot;
mod wait;

use clap::Subcommand;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;

/// Show and change the nodes, controller quorum and features of a cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster nodes
  klamm cluster wait
  klamm cluster quorum --json
  klamm cluster features
  klamm cluster elect-leaders
  klamm cluster unregister 3 --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Nodes(nodes::Args),
    Wait(wait::Args),
    Id(nodes::IdArgs),
    Quorum(quorum::Args),
    AddVoter(quorum::AddArgs),
    RemoveVoter(quorum::RemoveArgs),
    Features(features::Args),
    SetFeature(features::SetArgs),
    ElectLeaders(elect::Args),
    Unregister(nodes::UnregisterArgs),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::Nodes(args) => nodes::show(&args, output),
        Action::Wait(args) => wait::run(&args, output),
        Action::Id(args) => nodes::show_id(&args, output),
        Action::Quorum(args) => quorum::show(&args, output),
        Action::AddVoter(args) => quorum::add(&args, output),
        Action::RemoveVoter(args) => quorum::remove(&args, output),
        Action::Features(args) => features::show(&args, output),
        Action::SetFeature(args) => features::set(&args, output),
        Action::ElectLeaders(args) => elect::run(&args, output),
        Action::Unregister(args) => nodes::unregister(&args, output),
    }
}
