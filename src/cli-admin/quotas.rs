//! `klamm quotas`: client quotas for users, client ids and IP addresses.

use std::str::FromStr;

use clap::Subcommand;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Table};
use klamm_client::admin::{QuotaEntity, Quotas};
use klamm_config::suggest;
use klamm_security::quotas::Quota;
use klamm_types::{ByteSize, plural};
use serde_json::json;

/// Show and set quotas for users, clients and IP addresses.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Quotas:
  producer_byte_rate        bytes produced per second
  consumer_byte_rate        bytes fetched per second
  request_percentage        processing time, where 100 is one CPU
  controller_mutation_rate  partitions created or deleted per second
  connection_creation_rate  new connections per second from an IP address

Examples:
  klamm quotas list -d data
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

/// List quotas.
///
/// If several quotas match a client, the most specific one applies: user and client id, then user, then client id. At
/// each level a named entity takes precedence over the default.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm quotas list -d data
  klamm quotas list user:anna --json
  klamm quotas list -d /var/lib/klamm")]
struct ListArgs {
    /// Only entities that include user:NAME, client:NAME or ip:ADDRESS; without a name, the default entity
    #[arg(value_name = "ENTITY")]
    entity: Option<QuotaEntity>,

    /// Print one JSON object per quota: entity, quota, value
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Set quotas. They take effect immediately.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm quotas set user:anna producer_byte_rate=10MiB -d data
  klamm quotas set user:anna producer_byte_rate=10MiB consumer_byte_rate=20MiB
  klamm quotas set client request_percentage=50
  klamm quotas set user:anna/client:batch producer_byte_rate=1MiB
  klamm quotas set ip connection_creation_rate=100")]
struct SetArgs {
    /// user:NAME, client:NAME, user:NAME/client:NAME or ip:ADDRESS; without a name, the default for all that have no
    /// quota of their own
    #[arg(value_name = "ENTITY")]
    entity: QuotaEntity,

    /// Quotas and their limits per second
    #[arg(required = true, value_name = "QUOTA=VALUE")]
    limits: Vec<Limit>,

    #[command(flatten)]
    options: ChangeOptions,
}

/// Remove quotas.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm quotas unset user:anna -d data
  klamm quotas unset user:anna/client:batch producer_byte_rate")]
struct UnsetArgs {
    /// user:NAME, client:NAME, user:NAME/client:NAME or ip:ADDRESS; without a name, the default
    #[arg(value_name = "ENTITY")]
    entity: QuotaEntity,

    /// Quotas to remove [default: all that are set]
    #[arg(value_name = "QUOTA", value_parser = quota_name)]
    quotas: Vec<&'static str>,

    #[command(flatten)]
    options: ChangeOptions,
}

#[derive(Debug, clap::Args)]
struct ChangeOptions {
    /// Only validate the change; do not apply it
    #[arg(long, visible_alias = "dry-run")]
    validate_only: bool,

    /// Print one JSON object for each change: entity, quota, value, applied
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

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
    Err(format!("unknown quota {text:?}{nearest}; valid quotas are {}", names.join(", ")))
}

impl FromStr for Limit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (quota, value) = text.split_once('=').ok_or("QUOTA=VALUE is expected")?;
        let quota = quota_name(quota)?;
        Ok(Self { quota, value: limit(quota, value)? })
    }
}

/// Parses a limit. Byte rates may have a unit.
pub fn limit(quota: &str, text: &str) -> Result<f64, String> {
    if let Ok(number) = text.parse::<f64>()
        && number.is_finite()
    {
        return Ok(number);
    }
    if !is_byte_rate(quota) {
        return Err(format!("{quota}={text}: a quota must be a number"));
    }
    text.parse::<ByteSize>().map(|size| size.0 as f64).map_err(|error| error.to_string())
}

fn is_byte_rate(quota: &str) -> bool {
    quota.ends_with("byte_rate")
}

fn format_limit(quota: &str, value: f64) -> String {
    match quota {
        _ if is_byte_rate(quota) => format!("{}/s", ByteSize(value as u64)),
        "request_percentage" => format!("{value}%"),
        _ => format!("{value}/s"),
    }
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::List(args) => match args.connection.target()? {
            Target::Dir(dir) => {
                let all = open_directory(&dir, output)?.quotas()?;
                let is_selected =
                    |(entity, _): &(QuotaEntity, _)| args.entity.as_ref().is_none_or(|part| entity.has(part));
                print(&args, &all.into_iter().filter(is_selected).collect::<Vec<_>>(), output)
            }
            Target::Cluster(_) => block_on(0, async {
                let cluster = args.connection.cluster(output).await?;
                print(&args, &cluster.describe_quotas(args.entity.as_ref()).await?, output)
            }),
        },
        Action::Set(SetArgs { entity, limits, options }) => {
            let twice = |at: usize| limits[..at].iter().any(|other| other.quota == limits[at].quota);
            if let Some(at) = (0..limits.len()).find(|at| twice(*at)) {
                return Err(usage(format!("{} is given twice", limits[at].quota)));
            }
            alter(&entity, limits.iter().map(|it| (it.quota, Some(it.value))).collect(), &options, output)
        }
        Action::Unset(UnsetArgs { entity, quotas, options }) => {
            alter(&entity, quotas.into_iter().map(|quota| (quota, None)).collect(), &options, output)
        }
    }
}

fn print(args: &ListArgs, found: &[(QuotaEntity, Quotas)], output: &mut Output) -> anyhow::Result<Exit> {
    let mut table = Table::new(["WHO", "QUOTA", "LIMIT"]);
    for (entity, quotas) in found {
        for (quota, value) in quotas {
            if args.json {
                output.json(&json!({ "entity": entity.to_string(), "quota": quota, "value": value }))?;
            } else {
                table.row([entity.to_string(), quota.clone(), format_limit(quota, *value)]);
            }
        }
    }
    output.table(&table)?;
    if found.is_empty() && !args.json {
        output.info("no quota is set");
    }
    Ok(Exit::Done)
}

/// Sets or removes quotas. Empty `changes` removes all of the entity's quotas.
fn alter(
    entity: &QuotaEntity,
    mut changes: Vec<(&'static str, Option<f64>)>,
    options: &ChangeOptions,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    options.connection.for_changing(output, async |cluster, output| {
        if changes.is_empty() {
            let set = cluster.quotas_of(entity).await?;
            changes = Quota::ALL
                .map(Quota::name)
                .into_iter()
                .filter(|it| set.contains_key(*it))
                .map(|it| (it, None))
                .collect();
        }
        cluster.alter_quotas(entity, &changes, options.validate_only).await?;
        for (quota, value) in changes.iter().filter(|_| options.json) {
            output.json(&json!({
                "entity": entity.to_string(),
                "quota": quota,
                "value": value,
                "applied": !options.validate_only,
            }))?;
        }
        if !options.json {
            let verb = if options.validate_only { "validated" } else { "applied" };
            output.info(format_args!("{entity}: {verb} {}", plural(changes.len(), "change")));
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
        assert_eq!(format_limit("producer_byte_rate", 1_572_864.0), "1.5MiB/s");
        assert_eq!(
            (format_limit("request_percentage", 25.5), format_limit("controller_mutation_rate", 5.0)),
            ("25.5%".into(), "5/s".into())
        );
    }
}
