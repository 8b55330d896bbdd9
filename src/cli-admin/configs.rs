//! `klamm configs`: shows and changes dynamic configurations, with the source of each value.
//!
//! The configurations of users, clients and IP addresses are quotas, which have their own APIs.

use std::collections::BTreeMap;

use clap::Subcommand;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::configs::{ConfigApi, ConfigView, Entity, alter, parse_change, views_of_quotas};
use klamm_cli_base::denial::explain;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::{Partitions, no_such_topic};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::{ConfigChange, ConfigOperation, ConfigResource};
use klamm_client::{Cluster, optional};
use klamm_config::table::{self, KEYS};
use klamm_config::{Scope, suggest};
use klamm_types::{Order as _, plural};

use crate::due_records::{Change, due_records};

/// Show and change the configuration of topics, brokers, groups and clients.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm configs get topic:orders -d data
  klamm configs set topic:orders retention.ms=86400000
  klamm configs unset topic:orders retention.ms")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Get(GetArgs),
    Set(SetArgs),
    Unset(UnsetArgs),
}

/// Show configuration values and their sources.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm configs get topic:orders -d data
  klamm configs get topic:orders retention.ms segment.bytes --json
  klamm configs get broker:1 --all
  klamm configs get topic:orders -d /var/lib/klamm")]
struct GetArgs {
    /// topic:NAME, broker:ID, broker (all brokers), group:NAME, client:NAME, user:NAME,
    /// user:NAME/client:NAME, ip:ADDRESS, client-metrics:NAME or broker-logger:ID; topic:web* or topic:^REGEX for several topics
    #[arg(value_name = "ENTITY", value_parser = parse_entities)]
    entity: Entities,

    /// Keys to show [default: those that are set]
    #[arg(value_name = "KEY")]
    keys: Vec<String>,

    /// Include keys that have their default value
    #[arg(short, long)]
    all: bool,

    /// Print one JSON object per line, with synonyms and documentation
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone)]
enum Entities {
    One(Entity),
    Topics(TopicSelector),
}

fn parse_entities(text: &str) -> Result<Entities, String> {
    match text.strip_prefix("topic:") {
        Some(pattern) if klamm_client::TopicPattern::is_pattern(pattern) => {
            pattern.parse().map(Entities::Topics)
        }
        _ => text.parse().map(Entities::One),
    }
}

impl Entities {
    fn selectors(&self) -> &[TopicSelector] {
        if let Self::Topics(pattern) = self { std::slice::from_ref(pattern) } else { &[] }
    }

    /// `topics` are those of [`Self::selectors`].
    fn list(&self, topics: &[Partitions]) -> anyhow::Result<Vec<Entity>> {
        match self {
            Self::One(entity) => Ok(vec![entity.clone()]),
            Self::Topics(_) => topics
                .iter()
                .map(|it| format!("topic:{}", it.topic).parse().map_err(anyhow::Error::msg))
                .collect(),
        }
    }
}

/// Set configuration values without restarting brokers.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm configs set topic:orders retention.ms=7d segment.bytes=100MiB -d data
  klamm configs set topic:orders cleanup.policy+=compact --execute
  klamm configs set broker log.retention.ms=86400000
  klamm configs set user:alice producer_byte_rate=1048576")]
struct SetArgs {
    /// topic:NAME, broker:ID, broker (all brokers), group:NAME, client:NAME, user:NAME,
    /// user:NAME/client:NAME, ip:ADDRESS, client-metrics:NAME or broker-logger:ID
    #[arg(value_name = "ENTITY")]
    entity: Entity,

    /// KEY=VALUE sets a value, KEY+=VALUE appends to a list, KEY-=VALUE removes from a list. Durations and sizes accept
    /// units: 7d, 1GiB
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_change)]
    changes: Vec<ConfigChange>,

    /// Also remove this key, in the same change; may be repeated
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,

    #[command(flatten)]
    options: ChangeOptions,
}

/// Options shared by `set` and `unset`.
#[derive(Debug, clap::Args)]
struct ChangeOptions {
    /// Only validate the change, and count the records that it would delete; do not apply it
    #[arg(long, visible_alias = "dry-run", conflicts_with = "execute")]
    validate_only: bool,

    /// Also apply a change that deletes existing records; without this, such a change is only shown, with exit code 1
    #[arg(long)]
    execute: bool,

    /// Print one JSON object for each change: entity, key, operation, value, applied
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Remove configuration overrides, so that the broker's setting or the default applies again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm configs unset topic:orders retention.ms -d data
  klamm configs unset broker log.retention.ms --validate-only")]
struct UnsetArgs {
    /// topic:NAME, broker:ID, broker (all brokers), group:NAME, client:NAME, user:NAME,
    /// user:NAME/client:NAME, ip:ADDRESS, client-metrics:NAME or broker-logger:ID
    #[arg(value_name = "ENTITY")]
    entity: Entity,

    /// Keys to remove
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,

    #[command(flatten)]
    options: ChangeOptions,
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::Get(args) => get(&args, output),
        Action::Set(SetArgs { entity, mut changes, unset, options }) => {
            changes.extend(unset.iter().map(|key| ConfigChange::delete(key)));
            change(&entity, &changes, &options, output)
        }
        Action::Unset(UnsetArgs { entity, keys, options }) => {
            let removals = keys.iter().map(|key| ConfigChange::delete(key));
            change(&entity, &removals.collect::<Vec<_>>(), &options, output)
        }
    }
}

fn get(args: &GetArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let selectors = args.entity.selectors();
    let mut failed = false;
    match args.connection.target()? {
        Target::Dir(dir) => {
            let directory = open_directory(&dir, output)?;
            for entity in args.entity.list(&selector::resolve_in_directory(&directory, selectors)?)? {
                let configs = klamm_cli_base::configs::configs_in(&directory, &entity)?;
                failed |= print(args, &entity, configs, output)? != Exit::Done;
            }
            Ok(Exit::failed_if(failed))
        }
        Target::Cluster(_) => block_on(0, async {
            let cluster = args.connection.cluster(output).await?;
            for entity in args.entity.list(&selector::resolve_in_cluster(&cluster, selectors).await?)? {
                let configs = match entity.api() {
                    ConfigApi::Quotas(quota_entity) => {
                        views_of_quotas(cluster.quotas_of(quota_entity).await?)
                    }
                    ConfigApi::Configs(_) => describe(&cluster, &entity, args).await?,
                };
                failed |= print(args, &entity, configs, output)? != Exit::Done;
            }
            Ok(Exit::failed_if(failed))
        }),
    }
}

async fn describe(cluster: &Cluster, entity: &Entity, args: &GetArgs) -> anyhow::Result<Vec<ConfigView>> {
    let ConfigApi::Configs(resource_type) = entity.api() else { return Ok(Vec::new()) };
    let resource = ConfigResource::new(resource_type, entity.name().unwrap_or_default()).only(&args.keys);
    let about = entity.to_string();
    let mut views = Vec::new();
    for configs in cluster.describe_configs_with(entity.broker(), &[resource], args.json).await? {
        anyhow::ensure!(!configs.is_missing(), no_such_topic(&configs.name));
        configs
            .check(&about)
            .map_err(|error| explain(error, cluster.options(), "describe-configs", &about))?;
        views.extend(configs.entries.iter().map(ConfigView::from));
    }
    Ok(views)
}

/// Converts a change to a quota value, or to `None` for a removal.
fn quota_change(change: &ConfigChange) -> anyhow::Result<(&str, Option<f64>)> {
    let value = match (change.operation, change.value.as_deref()) {
        (ConfigOperation::Delete, _) => None,
        (ConfigOperation::Set, Some(text)) => {
            Some(crate::quotas::limit(&change.key, text).map_err(anyhow::Error::msg)?)
        }
        _ => anyhow::bail!("{}: a quota is a number, not a list", change.key),
    };
    Ok((&change.key, value))
}

fn operation_name(operation: ConfigOperation) -> &'static str {
    match operation {
        ConfigOperation::Set => "set",
        ConfigOperation::Delete => "unset",
        ConfigOperation::Append => "append",
        ConfigOperation::Subtract => "subtract",
    }
}

/// The short label of a `ConfigSource` in tables.
fn source_label(source: &'static str) -> &'static str {
    match source {
        "DYNAMIC_TOPIC_CONFIG" => "this topic",
        "DYNAMIC_BROKER_CONFIG" => "this broker",
        "DYNAMIC_DEFAULT_BROKER_CONFIG" => "all brokers",
        "STATIC_BROKER_CONFIG" => "the broker's file",
        "DEFAULT_CONFIG" => "default",
        "DYNAMIC_BROKER_LOGGER_CONFIG" => "this logger",
        "DYNAMIC_CLIENT_METRICS_CONFIG" => "this subscription",
        "DYNAMIC_GROUP_CONFIG" => "this group",
        "QUOTA" => "quota",
        _ => "unknown",
    }
}

fn print(
    args: &GetArgs,
    entity: &Entity,
    mut configs: Vec<ConfigView>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let mut failed = false;
    if args.keys.is_empty() {
        configs.retain(|config| args.all || config.source != "DEFAULT_CONFIG");
    } else {
        configs.retain(|config| args.keys.contains(&config.key));
        for key in &args.keys {
            if !configs.iter().any(|config| config.key == *key) {
                failed = true;
                let known = KEYS.iter().map(|known| known.name);
                match suggest(key, known) {
                    // Brokers list some keys only if they are set.
                    Some(same) if same == key => {
                        output.error(format_args!("{entity} has no value for {key}"));
                    }
                    Some(near) => {
                        output.error(format_args!("{entity} has no key {key}; did you mean {near}?"));
                    }
                    None => output.error(format_args!("{entity} has no key {key}")),
                }
            }
        }
    }
    if matches!(args.entity, Entities::Topics(_)) && !args.json {
        output.line(entity)?;
    }
    configs.order_by(|a, b| a.key.cmp(&b.key));
    let mut table = Table::new(["KEY", "VALUE", "FROM"]);
    for config in &configs {
        if args.json {
            let mut object = BTreeMap::new();
            object.insert("entity", serde_json::Value::from(entity.to_string()));
            let mut object = serde_json::to_value(object)?;
            if let (Some(object), serde_json::Value::Object(fields)) =
                (object.as_object_mut(), serde_json::to_value(config)?)
            {
                object.extend(fields);
            }
            output.json(&object)?;
        } else {
            let hidden = if config.sensitive { "(hidden)" } else { "" };
            let value = config.value.clone().unwrap_or_else(|| hidden.to_owned());
            table.row([config.key.clone(), value, source_label(config.source).to_owned()]);
        }
    }
    output.table(&table)?;
    if configs.is_empty() && !args.json && !failed {
        output.info(format_args!("{entity}: no key is set; --all shows the defaults"));
    }
    Ok(Exit::failed_if(failed))
}

fn change(
    entity: &Entity,
    changes: &[ConfigChange],
    options: &ChangeOptions,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    for (index, change) in changes.iter().enumerate() {
        if changes[..index].iter().any(|other| other.key == change.key) {
            return Err(usage(format!("{} is given twice", change.key)));
        }
    }
    let is_on_directory = matches!(options.connection.target()?, Target::Dir(_));
    options.connection.for_changing(output, async |cluster, output| {
        refuse_mistyped_removals(&cluster, entity, changes).await?;
        // A broker may delete them as soon as it has the change.
        let due = due_records(&cluster, Change { entity, changes, is_on_directory }).await;
        let is_held_back = due.may_exist() && !options.execute && !options.validate_only;
        let validate_only = options.validate_only || is_held_back;
        match entity.api() {
            ConfigApi::Quotas(quota_entity) => {
                let changes = changes.iter().map(quota_change).collect::<anyhow::Result<Vec<_>>>()?;
                cluster.alter_quotas(quota_entity, &changes, validate_only).await?;
            }
            ConfigApi::Configs(resource_type) => {
                alter(&cluster, entity, resource_type, changes, validate_only).await?;
            }
        }
        due.warn(validate_only, output);
        if options.json {
            for change in changes {
                output.json(&serde_json::json!({
                    "entity": entity.to_string(),
                    "key": change.key,
                    "operation": operation_name(change.operation),
                    "value": change.value,
                    "applied": !validate_only,
                }))?;
            }
        }
        if is_held_back {
            output.error("nothing was changed: add --execute to apply a change that may delete records");
        } else if !options.json {
            let verb = if validate_only { "validated" } else { "applied" };
            output.info(format_args!("{entity}: {verb} {}", plural(changes.len(), "change")));
        }
        Ok(Exit::failed_if(is_held_back))
    })
}

/// A broker removes any name without complaint, and the retention that was meant would go on deleting.
async fn refuse_mistyped_removals(
    cluster: &Cluster,
    entity: &Entity,
    changes: &[ConfigChange],
) -> anyhow::Result<()> {
    let (ConfigApi::Configs(resource_type), Some(scope)) = (entity.api(), entity.scope()) else {
        return Ok(());
    };
    for ConfigChange { key, .. } in changes.iter().filter(|it| it.operation == ConfigOperation::Delete) {
        if table::find(scope, key).is_some() {
            continue;
        }
        // The broker's name for a topic's key is nearer to `local.retention.ms`.
        let typed = if scope == Scope::Topic { key.trim_start_matches("log.") } else { key.as_str() };
        let Some(near) = suggest(typed, table::keys(scope).map(|known| known.name)) else { continue };
        // Another broker may have keys that klamm does not know.
        let resource = ConfigResource::new(resource_type, entity.name().unwrap_or_default()).only(&[key]);
        let described = optional(cluster.configs_of(entity.broker(), resource).await)?;
        if described.is_none_or(|configs| configs.entries.iter().all(|entry| entry.name != key.as_str())) {
            anyhow::bail!("{entity} has no key {key}; did you mean {near}?");
        }
    }
    Ok(())
}
