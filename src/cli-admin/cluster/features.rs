//! `cluster features` and `cluster set-feature`.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Table};
use klamm_client::admin::{FeatureUpdate, UpgradeType};
use klamm_client::{ClientError, Cluster};
use klamm_types::{BrokerId, Collect as _};
use serde_json::json;

/// Show the finalized level of each feature, and the levels that the brokers support.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster features
  klamm cluster features --json | jq 'select(.level < .max)'")]
pub(super) struct Args {
    /// Print one JSON object per line: feature, level, min, max, brokers
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Upgrade or downgrade a feature for the whole cluster.
///
/// Level 0 disables a feature. The controller rejects a lower level without '--downgrade', and a downgrade that loses
/// metadata without '--unsafe-downgrade'.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster set-feature group.version=1             # only validates the change
  klamm cluster set-feature metadata.version=29 --execute
  klamm cluster set-feature share.version=0 --downgrade --execute")]
pub(super) struct SetArgs {
    /// Features and their levels
    #[arg(required = true, value_name = "FEATURE=LEVEL", value_parser = parse_level)]
    features: Vec<(String, i16)>,

    /// Allow downgrades
    #[arg(long)]
    downgrade: bool,

    /// Allow downgrades that lose metadata
    #[arg(long, conflicts_with = "downgrade")]
    unsafe_downgrade: bool,

    /// Apply the change; without this, the controller only validates it
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line: feature, level, applied
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

fn parse_level(text: &str) -> Result<(String, i16), String> {
    let level = |level: &str| level.trim().parse().ok().filter(|level| *level >= 0);
    let parsed = text.split_once('=').and_then(|(name, given)| Some((name.trim(), level(given)?)));
    match parsed {
        Some((name, level)) if !name.is_empty() => Ok((name.to_owned(), level)),
        _ => Err("FEATURE=LEVEL is expected, like metadata.version=29".to_owned()),
    }
}

#[derive(Debug, Clone, Default)]
struct Feature {
    /// The finalized level; 0 if the feature is disabled.
    level: i16,
    /// The supported range, by broker.
    ranges: BTreeMap<i32, (i16, i16)>,
}

impl Feature {
    /// The range that all `brokers` support.
    fn range(&self, brokers: &BTreeSet<i32>) -> Option<(i16, i16)> {
        let is_everywhere = brokers.iter().all(|broker| self.ranges.contains_key(broker));
        let least = self.ranges.values().map(|(least, _)| *least).max()?;
        let most = self.ranges.values().map(|(_, most)| *most).min()?;
        is_everywhere.then_some((least, most))
    }
}

async fn describe_features(
    cluster: &Cluster,
) -> Result<(BTreeMap<String, Feature>, BTreeSet<i32>), ClientError> {
    let mut features: BTreeMap<String, Feature> = BTreeMap::new();
    let brokers: BTreeSet<i32> = cluster.latest().brokers.keys().map(|id| id.0).collect_set();
    let mut newest = i64::MIN;
    for &broker in &brokers {
        let response = cluster.api_versions(BrokerId(broker)).await?;
        for supported in &response.supported_features {
            let feature = features.entry(supported.name.to_string()).or_default();
            feature.ranges.insert(broker, (supported.min_version, supported.max_version));
        }
        // Brokers apply a change at different times, so use the newest epoch.
        if response.finalized_features_epoch < newest {
            continue;
        }
        newest = response.finalized_features_epoch;
        features.values_mut().for_each(|feature| feature.level = 0);
        for finalized in &response.finalized_features {
            features.entry(finalized.name.to_string()).or_default().level = finalized.max_version_level;
        }
    }
    Ok((features, brokers))
}

pub(super) fn show(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (features, brokers) = describe_features(&cluster).await?;
        let mut table = Table::new(["FEATURE", ">LEVEL", ">MIN", ">MAX", "NOTE"]);
        for (name, feature) in &features {
            let range = feature.range(&brokers);
            if args.json {
                let ranges: BTreeMap<String, _> = feature
                    .ranges
                    .iter()
                    .map(|(id, (min, max))| (id.to_string(), json!({ "min": min, "max": max })))
                    .collect_map();
                output.json(&json!({
                    "feature": name,
                    "level": feature.level,
                    "min": range.map(|(min, _)| min),
                    "max": range.map(|(_, max)| max),
                    "brokers": ranges,
                }))?;
                continue;
            }
            let without = brokers.iter().filter(|broker| !feature.ranges.contains_key(broker));
            let without: Vec<String> = without.map(ToString::to_string).collect();
            let note = if without.is_empty() {
                String::new()
            } else {
                format!("broker {} does not support it", without.join(","))
            };
            let text = |level: Option<i16>| level.map(|level| level.to_string()).unwrap_or_default();
            table.row([
                name.clone(),
                feature.level.to_string(),
                text(range.map(|(min, _)| min)),
                text(range.map(|(_, max)| max)),
                note,
            ]);
        }
        output.table(&table)?;
        Ok(Exit::Done)
    })
}

/// Updates the features atomically.
pub(super) fn set(args: &SetArgs, output: &mut Output) -> anyhow::Result<Exit> {
    for (index, (name, _)) in args.features.iter().enumerate() {
        if args.features[..index].iter().any(|(other, _)| other == name) {
            return Err(usage(format!("{name} is given twice")));
        }
    }
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (known, _) = describe_features(&cluster).await?;
        anyhow::ensure!(
            !known.is_empty(),
            "the cluster has no features: they need klamm, or a newer Apache Kafka"
        );
        for (name, _) in &args.features {
            if !known.contains_key(name) {
                let names: Vec<&str> = known.keys().map(String::as_str).collect();
                anyhow::bail!("unknown feature {name}: the cluster supports {}", names.join(", "));
            }
        }
        let is_lower = |name: &String, level: i16| known.get(name).is_some_and(|one| level < one.level);
        let upgrade_type = |name: &String, level: i16| match (is_lower(name, level), args.unsafe_downgrade) {
            (true, true) => UpgradeType::UnsafeDowngrade,
            (true, false) if args.downgrade => UpgradeType::SafeDowngrade,
            _ => UpgradeType::Upgrade,
        };
        let updates = args.features.iter().map(|(name, level)| FeatureUpdate {
            feature: name,
            level: *level,
            upgrade_type: upgrade_type(name, *level),
        });
        cluster.update_features(&updates.collect::<Vec<_>>(), !args.execute).await?;
        for (name, level) in &args.features {
            if args.json {
                output.json(&json!({ "feature": name, "level": level, "applied": args.execute }))?;
            } else {
                let before = known.get(name).map_or(0, |feature| feature.level);
                let verb = if args.execute { "is" } else { "would be" };
                output.info(format_args!("{name} {verb} at level {level} (was {before})"));
            }
        }
        if !args.execute {
            output.info("nothing was changed; add --execute to apply it");
        }
        Ok(Exit::Done)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_supported_range_is_the_intersection_over_all_brokers() {
        let mut feature = Feature { level: 1, ranges: [(1, (0, 3)), (2, (1, 2))].into() };
        assert_eq!(feature.range(&[1, 2].into()), Some((1, 2)));
        assert_eq!(feature.range(&[1, 2, 3].into()), None, "broker 3 does not know it");
        feature.ranges.clear();
        assert_eq!(feature.range(&[1].into()), None);
    }

    #[test]
    fn a_level_is_a_number() {
        assert_eq!(parse_level("metadata.version=29"), Ok(("metadata.version".to_owned(), 29)));
        for wrong in ["metadata.version", "=1", "a=-1", "a=x", "a="] {
            assert!(parse_level(wrong).is_err(), "{wrong}");
        }
    }
}
