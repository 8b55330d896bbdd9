//! `users list` and `users describe`.

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use serde_json::json;

use super::{Users, name, of_target};

/// List user names.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm users list -d data
  klamm users list -d /var/lib/klamm")]
pub(super) struct ListArgs {
    /// Print one JSON object per line: user, mechanisms
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Show the SCRAM mechanisms and iteration counts of users.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm users describe -d data
  klamm users describe anna bert")]
pub(super) struct DescribeArgs {
    /// User names [default: all]
    #[arg(value_name = "USER")]
    users: Vec<String>,

    /// Print one JSON object per line: user, mechanisms
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn list(args: &ListArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let users = of_target(&args.connection, output).await?;
        if args.json {
            return print_json(&users, output);
        }
        for user in users.keys() {
            output.line(user)?;
        }
        Ok(Exit::Done)
    })
}

pub(super) fn describe(args: &DescribeArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let mut users = of_target(&args.connection, output).await?;
        let missing: Vec<&String> = args.users.iter().filter(|user| !users.contains_key(*user)).collect();
        for user in &missing {
            output.error(format_args!("user {user} does not exist"));
        }
        let is_missing = !missing.is_empty();
        users.retain(|user, _| args.users.is_empty() || args.users.contains(user));
        if args.json {
            print_json(&users, output)?;
        } else if !users.is_empty() {
            let mut table = Table::new(["USER", "MECHANISM", ">ITERATIONS"]);
            for (user, mechanisms) in &users {
                for (hash, iterations) in mechanisms {
                    table.row([user.as_str(), name(*hash), &iterations.to_string()]);
                }
            }
            output.table(&table)?;
        }
        Ok(Exit::failed_if(is_missing))
    })
}

fn print_json(users: &Users, output: &mut Output) -> anyhow::Result<Exit> {
    for (user, mechanisms) in users {
        let mechanisms: Vec<_> = mechanisms
            .iter()
            .map(|(hash, iterations)| json!({ "mechanism": name(*hash), "iterations": iterations }))
            .collect();
        output.json(&json!({ "user": user, "mechanisms": mechanisms }))?;
    }
    Ok(Exit::Done)
}
