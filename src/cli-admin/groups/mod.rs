//! `klamm groups`: consumer, share and streams groups, their members and lag, and resetting or deleting offsets.

mod blocked;
mod csv;
mod delete;
mod export;
mod in_flight;
mod lag;
mod offsets_file;
mod plan;
mod reset;
mod show;
mod source;
mod undo;

use clap::Subcommand;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
pub use offsets_file::parse_file as read_offsets;

/// List and describe consumer, share and streams groups, monitor their lag, and reset or delete their offsets.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm groups -d data                         # the same as groups list
  klamm groups lag billing --watch
  klamm groups lag --fail-above 10000          # exit 4 if any group's lag is larger
  klamm groups reset billing orders --to @-1h  # shows what it would change
  klamm groups reset billing orders --to @-1h --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(show::ListArgs),
    Describe(show::DescribeArgs),
    Members(show::MembersArgs),
    Lag(lag::LagArgs),
    Reset(Box<reset::ResetArgs>),
    Delete(delete::DeleteArgs),
    DeleteOffsets(delete::DeleteOffsetsArgs),
    Export(export::ExportArgs),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => show::list(&args, output),
        Action::Describe(args) => show::describe(&args, output),
        Action::Members(args) => show::members(&args, output),
        Action::Lag(args) => lag::run(&args, output),
        Action::Reset(args) => reset::run(&args, output),
        Action::Delete(args) => delete::groups(&args, output),
        Action::DeleteOffsets(args) => delete::offsets(&args, output),
        Action::Export(args) => export::run(&args, output),
    }
}
