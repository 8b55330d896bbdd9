//! `klamm acls`: who may do what, in words. Kafka's access control list is a list of entries, each of which allows or denies
//! somebody an operation on resources; here an entry is called an ACL, as Kafka's users call it.

mod ask;
mod can;
mod change;
mod entry;
mod show;
mod verdict;
mod wanted;
mod words;

use clap::Subcommand;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;

/// Give rights to users, take them back, and see who may do what and why.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Who: a user's name, TYPE:NAME, or '*' for everybody.
Rights: read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, idempotent-write, \
two-phase-commit, create-tokens, describe-tokens, all. 'produce' and 'consume' are all that clients need who write or read.
Resources: topic:NAME, group:NAME, transactional-id:NAME, cluster, delegation-token:ID, user:NAME. 'topic:orders-*' is every \
topic whose name begins so, 'topic:*' every topic.

Examples:
  klamm acls allow anna consume topic:orders group:billing
  klamm acls can anna write topic:orders
  klamm acls list topic:orders
  klamm acls revoke anna read topic:orders")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(show::ListArgs),
    Allow(change::AllowArgs),
    Deny(change::DenyArgs),
    Revoke(change::RevokeArgs),
    Can(can::CanArgs),
    Of(can::OfArgs),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => show::list(&args, output),
        Action::Allow(args) => change::allow(&args, output),
        Action::Deny(args) => change::deny(&args, output),
        Action::Revoke(args) => change::revoke(&args, output),
        Action::Can(args) => can::can(&args, output),
        Action::Of(args) => can::of(&args, output),
    }
}
