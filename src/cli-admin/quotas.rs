//! `klamm quotas`: what users, clients and addresses are limited to.

use std::str::FromStr;

use clap::Subcommand;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::Directory;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::quotas::{Holder, Quotas, change, list, of};
use klamm_config::suggest;
use klamm_security::quotas::Quota;
use klamm_types::{ByteSize, plural};
use serde_json::json;

/// Limit how much users, clients and addresses may use.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Quotas:
  producer_byte_rate        bytes a second that are written
  consumer_byte_rate        bytes a second that are read
  request_percentage        processor time, 100 being one whole processor
  controller_mutation_rate  partitions a second that are created or deleted
  connection_creation_rate  connections a second from an address

Examples:
  klamm quotas list
  klamm quotas set user:anna producer_byte_rate=10MiB consumer_byte_rate=20MiB
  klamm quotas unset user:anna")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(ListArgs),
    Set(SetArgs),
    Unset(UnsetArgs),
}

/// Show who is limited, and to what.
///
/// Of several quotas that fit a client the most exact one holds: that of its user and client id, of the user, of the
/// client id; and each of them before the default of its kind.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm quotas list
  klamm quotas list user:anna --json
  klamm quotas list -d /var/lib/klamm")]
struct ListArgs {
    /// Only what has to do with user:NAME, client:NAME or ip:ADDRESS; without a name, with the default
    #[arg(value_name = "WHO")]
    holder: Option<Holder>,

    /// One JSON object a line, a line a quota: entity, quota, value
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Set quotas, in force at once.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm quotas set user:anna producer_byte_rate=10MiB consumer_byte_rate=20MiB
  klamm quotas set client request_percentage=50
  klamm quotas set user:anna/client:batch producer_byte_rate=1MiB
  klamm quotas set ip connection_creation_rate=100")]
struct SetArgs {
    /// user:NAME, client:NAME, user:NAME/client:NAME or ip:ADDRESS; without a name, all that have no quota of their own
    #[arg(value_name = "WHO")]
    holder: Holder,

    /// What to limit, and to how much a second
    #[arg(required = true, value_name = "QUOTA=VALUE")]
    limits: Vec<Limit>,

    #[command(flatten)]
    how: How,
}

/// Remove quotas.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm quotas unset user:anna
  klamm quotas unset user:anna/client:batch producer_byte_rate")]
struct UnsetArgs {
    /// user:NAME, client:NAME, user:NAME/client:NAME or ip:ADDRESS; without a name, the default
    #[arg(value_name = "WHO")]
    holder: Holder,

    /// Quotas to remove [default: all that are set]
    #[arg(value_name = "QUOTA", value_parser = quota_name)]
    quotas: Vec<&'static str>,

    #[command(flatten)]
    how: How,
}

#[derive(Debug, clap::Args)]
struct How {
    /// Only ask the cluster whether it would accept this
    #[arg(long)]
    validate_only: bool,

    /// One JSON object for each change: entity, quota, value, applied
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// A quota and its value.
#[derive(Debug, Clone, PartialEq)]
struct Limit {
    quota: &'static str,
    value: f64,
}

fn quota_name(text: &str) -> Result<&'static str, String> {
    if let Some(quota) = Quota::from_name(text) {
        return Ok(quota.name());
    }
    let names = Quota::ALL.map(Quota::name);
    let nearest =
        suggest(text, names.into_iter()).map(|near| format!("; did you mean {near}?")).unwrap_or_default();
    Err(format!("{text:?} is no quota{nearest}; there are {}", names.join(", ")))
}

impl FromStr for Limit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (quota, value) = text.split_once('=').ok_or("QUOTA=VALUE is expected")?;
        let quota = quota_name(quota)?;
        Ok(Self { quota, value: limit(quota, value)? })
    }
}

/// Reads a limit. Bytes may have a unit.
///
/// # Errors
/// It is no number, and no size where it could be one.
pub fn limit(quota: &str, text: &str) -> Result<f64, String> {
    if let Ok(number) = text.parse::<f64>()
        && number.is_finite()
    {
        return Ok(number);
    }
    if !is_of_bytes(quota) {
        return Err(format!("{quota}={text}: a quota is a number"));
    }
    text.parse::<ByteSize>().map(|size| size.0 as f64).map_err(|error| error.to_string())
}

fn is_of_bytes(quota: &str) -> bool {
    quota.ends_with("byte_rate")
}

/// A limit for people.
fn shown(quota: &str, value: f64) -> String {
    match quota {
        _ if is_of_bytes(quota) => format!("{}/s", ByteSize(value as u64)),
        "request_percentage" => format!("{value}%"),
        _ => format!("{value}/s"),
    }
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => match args.connection.target()? {
            Target::Dir(dir) => {
                let all = Directory::open(&dir)?.quotas()?;
                let wanted =
                    |(holder, _): &(Holder, _)| args.holder.as_ref().is_none_or(|part| holder.has(part));
                print(&args, &all.into_iter().filter(wanted).collect::<Vec<_>>(), output)
            }
            Target::Cluster(_) => block_on(0, async {
                let cluster = args.connection.cluster(output).await?;
                print(&args, &list(&cluster, args.holder.as_ref()).await?, output)
            }),
        },
        Action::Set(SetArgs { holder, limits, how }) => {
            let twice = |at: usize| limits[..at].iter().any(|other| other.quota == limits[at].quota);
            if let Some(at) = (0..limits.len()).find(|at| twice(*at)) {
                return Err(usage(format!("{} is given twice", limits[at].quota)));
            }
            alter(&holder, limits.iter().map(|it| (it.quota, Some(it.value))).collect(), &how, output)
        }
        Action::Unset(UnsetArgs { holder, quotas, how }) => {
            alter(&holder, quotas.into_iter().map(|quota| (quota, None)).collect(), &how, output)
        }
    }
}

fn print(args: &ListArgs, found: &[(Holder, Quotas)], output: &mut Output) -> anyhow::Result<Exit> {
    let mut table = Table::new(["WHO", "QUOTA", "LIMIT"]);
    for (holder, quotas) in found {
        for (quota, value) in quotas {
            if args.json {
                output.json(&json!({ "entity": holder.to_string(), "quota": quota, "value": value }))?;
            } else {
                table.row([holder.to_string(), quota.clone(), shown(quota, *value)]);
            }
        }
    }
    output.table(&table)?;
    if found.is_empty() && !args.json {
        output.say("no quota is set");
    }
    Ok(Exit::Done)
}

/// Sets and removes; without any quota all that are set are removed.
fn alter(
    holder: &Holder,
    mut changes: Vec<(&'static str, Option<f64>)>,
    how: &How,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    how.connection.for_changing(output, async |cluster, output| {
        if changes.is_empty() {
            let set = of(&cluster, holder).await?;
            changes = Quota::ALL
                .map(Quota::name)
                .into_iter()
                .filter(|it| set.contains_key(*it))
                .map(|it| (it, None))
                .collect();
        }
        change(&cluster, holder, changes.iter().copied(), how.validate_only).await?;
        for (quota, value) in changes.iter().filter(|_| how.json) {
            output.json(&json!({
                "entity": holder.to_string(),
                "quota": quota,
                "value": value,
                "applied": !how.validate_only,
            }))?;
        }
        if !how.json {
            let verb = if how.validate_only { "would take" } else { "took" };
            output.say(format_args!("{holder} {verb} {}", plural(changes.len(), "change")));
        }
        Ok(Exit::Done)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_numbers_and_bytes_may_have_a_unit() {
        let parse = |text: &str| text.parse::<Limit>().map(|limit| (limit.quota, limit.value));
        assert_eq!(parse("producer_byte_rate=1.5MiB"), Ok(("producer_byte_rate", 1_572_864.0)));
        assert_eq!(parse("request_percentage=12.5"), Ok(("request_percentage", 12.5)));
        assert!(parse("request_percentage=1MiB").is_err() && parse("producer_byte_rate=NaN").is_err());
        assert!(parse("producer_byterate=1").unwrap_err().contains("did you mean producer_byte_rate?"));
        assert_eq!(shown("producer_byte_rate", 1_572_864.0), "1.5MiB/s");
        assert_eq!(
            (shown("request_percentage", 25.5), shown("controller_mutation_rate", 5.0)),
            ("25.5%".into(), "5/s".into())
        );
    }
}
