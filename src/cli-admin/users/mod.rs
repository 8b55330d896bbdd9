//! `klamm users`: manages SCRAM credentials. Passwords are salted and hashed locally, and are never sent to the
//! cluster.

mod change;
mod client_files;
mod password;
mod show;

use std::collections::BTreeMap;

use clap::Subcommand;
use clap::builder::PossibleValue;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_security::Mechanism;
use klamm_security::scram::Hash;

/// Add and delete SCRAM users, and change their passwords.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm users add anna -d data             # prompts for the password
  klamm users add anna --password-file FILE
  klamm users list
  klamm users delete anna --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(show::ListArgs),
    Describe(show::DescribeArgs),
    Add(change::AddArgs),
    Passwd(change::PasswdArgs),
    Delete(change::DeleteArgs),
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => show::list(&args, output),
        Action::Describe(args) => show::describe(&args, output),
        Action::Add(args) => change::add(&args, output),
        Action::Passwd(args) => change::passwd(&args, output),
        Action::Delete(args) => change::delete(&args, output),
    }
}

/// The iteration count by user and mechanism.
type Users = BTreeMap<String, BTreeMap<Hash, i32>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ScramMechanism(Hash);

impl clap::ValueEnum for ScramMechanism {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self(Hash::Sha256), Self(Hash::Sha512)]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(name(self.0)))
    }
}

fn name(hash: Hash) -> &'static str {
    Mechanism::Scram(hash).name()
}

async fn of_target(connection: &Connection, output: &mut Output) -> anyhow::Result<Users> {
    if let Target::Dir(dir) = connection.target()? {
        let directory = open_directory(&dir, output)?;
        let credentials = directory.metadata()?.scram_credentials();
        return Ok(collect(credentials.map(|it| (it.name.as_str(), it.mechanism, it.iterations))));
    }
    of_cluster(&connection.cluster(output).await?).await
}

async fn of_cluster(cluster: &Cluster) -> anyhow::Result<Users> {
    let credentials = cluster.describe_credentials().await?;
    Ok(collect(credentials.iter().map(|it| (it.user.as_str(), it.mechanism, it.iterations))))
}

fn collect<'a>(credentials: impl Iterator<Item = (&'a str, i8, i32)>) -> Users {
    let mut users = Users::new();
    for (user, mechanism, iterations) in credentials {
        if let Some(hash) = Hash::from_id(mechanism) {
            users.entry(user.to_owned()).or_default().insert(hash, iterations);
        }
    }
    users
}
