//! `klamm transactions`: lists and describes transactions and producers, finds hanging transactions, and aborts them.

mod abort;
pub(crate) mod hanging;
pub mod requests;
mod show;
pub(crate) mod source;

use clap::Subcommand;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;

/// List, describe and abort transactions, and find hanging ones.
///
/// A read_committed consumer reads up to the first open transaction (the last stable offset) and waits there. 'klamm
/// groups lag' reports the transaction that blocks a group, and 'terminate' aborts it. A transaction that its
/// coordinator no longer tracks hangs until it is aborted with 'abort'.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions list --state ongoing -d data
  klamm transactions describe import
  klamm transactions terminate import --execute
  klamm transactions list -d /var/lib/klamm
  klamm transactions find-hanging || alert
  klamm transactions abort orders:0=1200 --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(show::ListArgs),
    Describe(show::DescribeArgs),
    Producers(show::ProducersArgs),
    Terminate(abort::TerminateArgs),
    FindHanging(hanging::Args),
    Abort(abort::AbortArgs),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => show::list(&args, output),
        Action::Describe(args) => show::describe(&args, output),
        Action::Producers(args) => show::producers(&args, output),
        Action::Terminate(args) => abort::terminate(&args, output),
        Action::FindHanging(args) => hanging::run(&args, output),
        Action::Abort(args) => abort::abort(&args, output),
    }
}
