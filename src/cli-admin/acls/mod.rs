//! `klamm acls`: manages and evaluates ACLs. As in Kafka, an ACL is a single entry that allows or denies a principal an
//! operation on a resource pattern.

mod can;
mod change;
mod decision;
mod entry;
mod filter;
mod requests;
mod show;
mod syntax;

use clap::Subcommand;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;

/// Add, remove and list ACLs, and check what a principal is authorized to do.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Principals: a user name, TYPE:NAME, or '*' for all users.

Operations: read, write, create, delete, alter, describe, describe-configs, alter-configs, cluster-action, \
idempotent-write, two-phase-commit, create-tokens, describe-tokens, all. 'produce' and 'consume' stand for all operations \
that a producer or a consumer needs.

Resources: topic:NAME, group:NAME, transactional-id:NAME, cluster, delegation-token:ID, user:NAME. 'topic:orders-*' \
matches every topic with that prefix, and 'topic:*' every topic.

Examples:
  klamm acls allow anna consume topic:orders group:billing -d data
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
