//! `klamm tier`: the folders of a tier, for what brokers leave to an operator.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Subcommand;
use klamm_bucket::{BucketError, PartitionKey, TIER_FOLDER, Tier, TierManifest};
use klamm_cli_base::args::DryRun;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table};
use klamm_directory::paths::shown;
use klamm_types::{ByteSize, Order as _, plural, suggest};
use serde::Serialize;

/// Show the folders of a tier in a bucket, and delete those that no cluster needs.
///
/// A tier has one folder for each partition. Brokers delete only the folders of topics that their own cluster has deleted. After a
/// lost cluster, or a start from an older copy of its directories, others remain.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm tier list s3://kafka/prod
  klamm tier delete s3://kafka/prod orders-0.MkU3OEVBNTcwNTJENDM2Qg --execute
  klamm tier unlock s3://kafka/prod --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(ListArgs),
    Delete(DeleteArgs),
    Unlock(UnlockArgs),
}

/// List the folders, with their offsets and sizes.
///
/// A folder is 'deleted' while it waits for klamm.tier.delete.delay.ms, and 'unknown' if the cluster's metadata did not account for
/// it when a broker last looked. Both kinds can be read and restored.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm tier list s3://kafka/prod
  klamm tier list s3://kafka/prod --json | jq -r 'select(.state == \"unknown\").folder'")]
struct ListArgs {
    /// The address that the brokers have as --tier
    url: PathBuf,
    /// Print one JSON object per line for each folder: folder, topic, partition, state, start_offset, end_offset, size_bytes
    #[arg(long)]
    json: bool,
}

/// Delete folders with all their records.
///
/// These are usually the only copy of the records. To delete a topic that a cluster has, use 'klamm topics delete'.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm tier delete s3://kafka/prod orders-0.MkU3OEVBNTcwNTJENDM2Qg --execute")]
struct DeleteArgs {
    /// The address that the brokers have as --tier
    url: PathBuf,
    /// Their names, from 'klamm tier list'
    #[arg(required = true, value_name = "FOLDER")]
    folders: Vec<String>,
    /// Delete them; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,
    /// Print one JSON object per line for each folder, as 'klamm tier list' does
    #[arg(long)]
    json: bool,
}

/// Let a cluster write to its tier again after a start from an older copy of its directories.
///
/// A broker writes nothing for a partition whose last writer its metadata does not know, because it may be a clone of a cluster that
/// still runs. Make sure that only one cluster runs with this tier. No record is deleted, and a log that does not continue the tier
/// stays stopped.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm tier unlock s3://kafka/prod --execute")]
struct UnlockArgs {
    /// The address that the brokers have as --tier
    url: PathBuf,
    /// Unlock the folders; without this, only count them
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    match &args.action {
        Action::List(args) => list(args, output),
        Action::Delete(args) => delete(args, output),
        Action::Unlock(args) => unlock(args, output),
    }
}

#[derive(Serialize)]
struct Folder {
    #[serde(skip)]
    key: PartitionKey,
    folder: String,
    topic: String,
    partition: i32,
    state: State,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    size_bytes: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
enum State {
    InUse,
    Deleted,
    Unknown,
    Damaged,
}

impl From<State> for &str {
    fn from(state: State) -> Self {
        match state {
            State::InUse => "in-use",
            State::Deleted => "deleted",
            State::Unknown => "unknown",
            State::Damaged => "damaged",
        }
    }
}

impl Folder {
    /// `manifest` is `None` if it is missing or damaged.
    fn new(key: PartitionKey, manifest: Option<&TierManifest>, unknown: &[String]) -> Self {
        let folder = key.to_string();
        let state = match manifest {
            None => State::Damaged,
            Some(_) if unknown.contains(&folder) => State::Unknown,
            Some(manifest) if manifest.deleted_ms.is_some() => State::Deleted,
            Some(_) => State::InUse,
        };
        Self {
            folder,
            topic: key.partition.topic.to_string(),
            partition: key.partition.partition,
            state,
            start_offset: manifest.map(|it| it.start_offset),
            end_offset: manifest.map(|it| it.end_offset),
            size_bytes: manifest.map(TierManifest::bytes),
            key,
        }
    }
}

/// Takes `URL/tiered` too, as the readers do.
fn open(url: &Path) -> anyhow::Result<(Arc<Tier>, Vec<Folder>)> {
    let tier = Tier::open(url, None).with_context(|| shown(url))?;
    let named = || tier.url().display().to_string();
    let (owner, keys) = (tier.owner().with_context(named)?, tier.partitions().with_context(named)?);
    if owner.is_none() && keys.is_empty() {
        return match url.parent().filter(|_| url.ends_with(TIER_FOLDER)) {
            Some(prefix) => open(prefix),
            None => bail!("{} has no tier; give the address that the brokers have as --tier", named()),
        };
    }
    let unknown = owner.map(|it| it.unknown_folders).unwrap_or_default();
    let manifests: HashMap<_, _> = tier.survey(keys.clone()).with_context(named)?.into_iter().collect();
    let manifest_of = |key: &PartitionKey| manifests.get(key)?.as_deref().ok();
    let mut folders: Vec<_> =
        keys.iter().map(|key| Folder::new(key.clone(), manifest_of(key), &unknown)).collect();
    folders.order_by(|a, b| a.key.cmp(&b.key));
    Ok((tier, folders))
}

fn show(folders: &[Folder], as_json: bool, output: &mut Output) -> anyhow::Result<()> {
    if as_json {
        return Ok(folders.iter().try_for_each(|folder| output.json(folder))?);
    }
    let mut table = Table::new(["FOLDER", "STATE", ">START", ">END", ">SIZE"]);
    for it in folders {
        let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let [start, end] =
            [it.start_offset, it.end_offset].map(|offset| known(offset.map(|it| it.to_string())));
        let size = known(it.size_bytes.map(|bytes| ByteSize(bytes).to_string()));
        table.row([it.folder.clone(), <&str>::from(it.state).to_owned(), start, end, size]);
    }
    Ok(output.table(&table)?)
}

fn list(args: &ListArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let (tier, folders) = open(&args.url)?;
    show(&folders, args.json, output)?;
    if folders.iter().all(|it| it.state != State::Damaged) {
        return Ok(Exit::Done);
    }
    output.damage(format_args!(
        "a manifest is missing or has changed; run {}",
        suggest!("verify {}", tier.url().display()).without_target()
    ));
    Ok(Exit::Damage)
}

fn delete(args: &DeleteArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let (tier, mut folders) = open(&args.url)?;
    let url = tier.url();
    if let Some(name) = args.folders.iter().find(|name| folders.iter().all(|it| it.folder != **name)) {
        bail!(
            "{} has no folder {name}; {} shows their whole names",
            url.display(),
            suggest!("tier list {}", url.display()).without_target()
        );
    }
    folders.retain(|it| args.folders.contains(&it.folder));
    for folder in folders.iter().filter(|it| it.state == State::InUse) {
        output.warn(format_args!(
            "{}: unless its cluster is lost, a topic still needs these records",
            folder.folder
        ));
    }
    show(&folders, args.json, output)?;
    if !args.execute {
        output.info("nothing was deleted: add --execute to delete");
        return Ok(Exit::Done);
    }
    for folder in &folders {
        tier.delete_folder(&folder.key).with_context(|| format!("cannot delete {}", folder.folder))?;
    }
    output.info(format_args!("deleted {}", plural(folders.len(), "folder")));
    Ok(Exit::Done)
}

fn unlock(args: &UnlockArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let (tier, mut folders) = open(&args.url)?;
    // The others belong to topics that the cluster does not have, and stay as they are.
    folders.retain(|it| it.state == State::InUse);
    let count = plural(folders.len(), "folder");
    if !args.execute {
        output.info(format_args!(
            "would unlock {count}; make sure that only one cluster runs with this tier, and add --execute"
        ));
        return Ok(Exit::Done);
    }
    for folder in &folders {
        match tier.writer(&folder.key).and_then(|mut writer| writer.replace(TierManifest::unlock)) {
            Err(BucketError::Superseded) => {
                bail!(
                    "a broker has just written to {}; if it belongs to this cluster, run the command again",
                    folder.folder
                )
            }
            unlocked => unlocked.with_context(|| format!("cannot unlock {}", folder.folder))?,
        };
    }
    output
        .info(format_args!("unlocked {count}; brokers continue within remote.log.manager.task.interval.ms"));
    Ok(Exit::Done)
}
