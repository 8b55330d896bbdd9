//! `users add`, `users passwd` and `users delete`.

use anyhow::{Context as _, bail};
use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_config::NODE_USER;
use klamm_security::scram::ITERATIONS;
use klamm_types::suggest;
use serde_json::json;

use super::password::Source;
use super::{ScramMechanism, name, of_cluster, of_target};

/// Add a user. The password is prompted for or read from a file.
///
/// Clients authenticate with the user name and password, and sasl.mechanism set to SCRAM-SHA-512 or SCRAM-SHA-256.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm users add anna -d data
  klamm users add anna --password-file FILE
  klamm users add bert --generate --client-files bert -F data/client.properties
  pass show kafka/anna | klamm users add anna")]
pub(super) struct AddArgs {
    /// User name
    #[arg(value_name = "USER")]
    user: String,

    #[command(flatten)]
    password: Source,

    /// SASL mechanisms to create credentials for
    #[arg(long, value_name = "MECHANISM", value_enum, default_values = ["SCRAM-SHA-256", "SCRAM-SHA-512"])]
    mechanism: Vec<ScramMechanism>,

    /// SCRAM iteration count; higher values slow down password guessing, and each authentication too
    #[arg(long, value_name = "COUNT", default_value_t = *ITERATIONS.start(),
          value_parser = clap::value_parser!(u32).range(i64::from(*ITERATIONS.start())..=i64::from(*ITERATIONS.end())))]
    iterations: u32,

    #[command(flatten)]
    connection: Connection,
}

/// Change a user's password. Authenticated connections stay open.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm users passwd anna -d data
  klamm users passwd anna --password-file FILE
  klamm users passwd anna --generate --client-files data -F data/client.properties")]
pub(super) struct PasswdArgs {
    /// User name
    #[arg(value_name = "USER")]
    user: String,

    #[command(flatten)]
    password: Source,

    #[command(flatten)]
    connection: Connection,
}

/// Delete users, so that they can no longer authenticate. Authenticated connections stay open.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm users delete anna -d data     # shows what it would delete
  klamm users delete anna --execute")]
pub(super) struct DeleteArgs {
    /// User names
    #[arg(required = true, value_name = "USER")]
    users: Vec<String>,

    /// Delete the users; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line: user, deleted
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn add(args: &AddArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let Some(password) = args.password.read(output)? else { return Ok(Exit::Interrupted) };
    let files = args.password.plan_files(&args.user, &password, &args.connection, output)?;
    args.connection.for_writing(output, async |cluster, output| {
        let user = &args.user;
        if of_cluster(&cluster).await?.contains_key(user) {
            bail!("user {user} already exists: {} changes the password", suggest!("users passwd {}", user));
        }
        for ScramMechanism(hash) in &args.mechanism {
            cluster.set_credential(user, *hash, &password, args.iterations).await.context(name(*hash))?;
        }
        output.info(format_args!("user {user} added"));
        warn_if_of_nodes(user, output);
        if let Some(files) = files {
            files.write(&args.mechanism.iter().map(|mechanism| mechanism.0).collect::<Vec<_>>(), output)?;
        }
        Ok(Exit::Done)
    })
}

/// Replaces the password for each mechanism that the user has a credential for.
pub(super) fn passwd(args: &PasswdArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let Some(password) = args.password.read(output)? else { return Ok(Exit::Interrupted) };
    let files = args.password.plan_files(&args.user, &password, &args.connection, output)?;
    args.connection.for_changing(output, async |cluster, output| {
        let user = &args.user;
        let Some(mechanisms) = of_cluster(&cluster).await?.remove(user) else {
            bail!("user {user} does not exist: {} adds it", suggest!("users add {}", user));
        };
        for (&hash, iterations) in &mechanisms {
            cluster
                .set_credential(user, hash, &password, iterations.cast_unsigned())
                .await
                .context(name(hash))?;
        }
        output.info(format_args!("password of {user} changed"));
        warn_if_of_nodes(user, output);
        if let Some(files) = files {
            files.write(&mechanisms.into_keys().collect::<Vec<_>>(), output)?;
        }
        Ok(Exit::Done)
    })
}

/// Nodes are super users both by their SCRAM name and by the name in their certificate.
fn warn_if_of_nodes(user: &str, output: &mut Output) {
    if user.strip_prefix("CN=").unwrap_or(user) == NODE_USER {
        output.warn(format_args!(
            "{user} is the name of the nodes, and a super user with 'klamm serve --tls --user': whoever \
             has this password may do everything. {} removes it, and does not affect the nodes' own",
            suggest!("users delete {} --execute", user)
        ));
    }
}

pub(super) fn delete(args: &DeleteArgs, output: &mut Output) -> anyhow::Result<Exit> {
    if !args.execute {
        let exit = block_on(0, async {
            let known = of_target(&args.connection, output).await?;
            let (there, missing): (Vec<&String>, Vec<_>) =
                args.users.iter().partition(|user| known.contains_key(*user));
            for user in &there {
                if args.json {
                    output.json(&json!({ "user": user, "deleted": false }))?;
                } else {
                    output.line(format_args!("would delete user {user}"))?;
                }
            }
            for user in &missing {
                output.error(format_args!("user {user} does not exist"));
            }
            if !there.is_empty() {
                output.info("nothing was deleted: add --execute to delete");
            }
            Ok(Exit::failed_if(!missing.is_empty()))
        })?;
        return args.connection.confirm_preview(exit, output);
    }
    args.connection.for_changing(output, async |cluster, output| {
        let known = of_cluster(&cluster).await?;
        let mut failed = false;
        for user in &args.users {
            let Some(mechanisms) = known.get(user) else {
                output.error(format_args!("user {user} does not exist"));
                failed = true;
                continue;
            };
            for hash in mechanisms.keys() {
                cluster.delete_credential(user, *hash).await?;
            }
            if args.json {
                output.json(&json!({ "user": user, "deleted": true }))?;
            } else {
                output.info(format_args!("user {user} deleted"));
            }
        }
        Ok(Exit::failed_if(failed))
    })
}
