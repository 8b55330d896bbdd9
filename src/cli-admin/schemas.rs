//! `klamm schemas`: lists, registers, checks and deletes schemas in a schema registry.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use klamm_cli_base::args::DryRun;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::schemas::{Registry, RegistryConnection, RegistryError, percent_encode};
use klamm_cli_base::text_file;
use klamm_schemas::Kind;
use serde_json::{Value, json};

/// List, register, check and delete schemas in any Confluent-compatible schema registry.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm schemas list
  klamm schemas register orders-value order.avsc
  klamm schemas check orders-value order.avsc
  klamm schemas get orders-value
  klamm schemas delete orders-value --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    List(ListArgs),
    Get(GetArgs),
    /// Register a schema under a subject, and print its id.
    Register(RegisterArgs),
    /// Check a schema's compatibility with a subject, without registering it; exit 4 if the check fails.
    Check(RegisterArgs),
    Delete(DeleteArgs),
}

/// List subjects with their versions, and the id and type of the latest schema.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm schemas list
  klamm schemas list orders- --json
  klamm schemas list --schemas https://schemas.example.org --schemas-user anna=env:PASSWORD")]
struct ListArgs {
    /// Only subjects with this prefix
    #[arg(value_name = "PREFIX")]
    prefix: Option<String>,

    /// Include soft-deleted subjects and versions
    #[arg(long)]
    deleted: bool,

    /// Print one JSON object per version
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    common: RegistryConnection,
}

/// Print a schema by subject and version, or by id.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm schemas get orders-value
  klamm schemas get orders-value 3 > order.avsc
  klamm schemas get --id 17 --json")]
struct GetArgs {
    /// Subject, usually TOPIC-value or TOPIC-key
    #[arg(required_unless_present = "id")]
    subject: Option<String>,

    /// Schema version
    #[arg(default_value = "latest")]
    version: String,

    /// Look up the schema by the id that records carry
    #[arg(long, value_name = "ID", conflicts_with = "subject")]
    id: Option<i32>,

    /// Print the registry's full response as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    common: RegistryConnection,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The schema type is inferred from the file extension: .avsc is Avro, .json is JSON Schema, .proto is Protobuf.

Examples:
  klamm schemas register orders-value order.avsc
  klamm schemas register orders-value order.proto --reference common.proto=common:1
  klamm schemas check orders-value order.avsc && echo compatible
  klamm schemas check orders-value - --type AVRO < order.avsc")]
struct RegisterArgs {
    /// Subject, usually TOPIC-value or TOPIC-key
    subject: String,

    /// Schema file; - is standard input
    file: PathBuf,

    /// AVRO, JSON or PROTOBUF, if the type cannot be inferred from the file extension
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,

    /// A reference to another schema; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION")]
    references: Vec<String>,

    /// Normalize the schema, so that the order of its properties does not matter
    #[arg(long)]
    normalize: bool,

    /// Print the registry's response as one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    common: RegistryConnection,
}

/// Soft-delete a subject or one of its versions. Records remain readable until it is deleted again with --permanent.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm schemas delete orders-value
  klamm schemas delete orders-value 2 --execute
  klamm schemas delete orders-value --permanent --execute")]
struct DeleteArgs {
    /// Subject to delete
    subject: String,

    /// Delete only this version
    version: Option<String>,

    /// Permanently delete a subject or version that is already soft-deleted
    #[arg(long)]
    permanent: bool,

    /// Delete the versions; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    #[command(flatten)]
    common: RegistryConnection,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let common = match &args.action {
        Action::List(args) => &args.common,
        Action::Get(args) => &args.common,
        Action::Register(args) | Action::Check(args) => &args.common,
        Action::Delete(args) => &args.common,
    };
    let registry = common.registry(output)?;
    block_on(0, async {
        match &args.action {
            Action::List(args) => list(args, &registry, output).await,
            Action::Get(args) => get(args, &registry, output).await,
            Action::Register(args) => register(args, &registry, output).await,
            Action::Check(args) => check(args, &registry, output).await,
            Action::Delete(args) if args.execute => delete(args, &registry, output).await,
            Action::Delete(args) => preview_deletion(args, &registry, output).await,
        }
    })
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

async fn list(args: &ListArgs, registry: &Registry, output: &mut Output) -> anyhow::Result<Exit> {
    let prefix = args
        .prefix
        .as_deref()
        .map(|prefix| format!("&subjectPrefix={}", percent_encode(prefix)))
        .unwrap_or_default();
    let found = registry.request("GET", &format!("/schemas?deleted={}{prefix}", args.deleted), None).await?;
    let versions = found.as_array().map(Vec::as_slice).unwrap_or_default();
    if args.json {
        for version in versions {
            output.json(version)?;
        }
        return Ok(Exit::Done);
    }
    let mut table = Table::new(["SUBJECT", "VERSIONS", "LATEST ID", "TYPE"]);
    for subject in versions.chunk_by(|one, other| text(one, "subject") == text(other, "subject")) {
        let Some(latest) = subject.last() else { continue };
        let kind = latest.get("schemaType").and_then(Value::as_str).unwrap_or(Kind::Avro.name());
        let id = latest.get("id").and_then(Value::as_i64).unwrap_or_default();
        let numbers: Vec<_> = subject.iter().map(|one| one["version"].to_string()).collect();
        table.row([text(latest, "subject"), &numbers.join(","), &id.to_string(), kind]);
    }
    output.table(&table)?;
    Ok(Exit::Done)
}

async fn get(args: &GetArgs, registry: &Registry, output: &mut Output) -> anyhow::Result<Exit> {
    let path = match (&args.id, &args.subject) {
        (Some(id), _) => format!("/schemas/ids/{id}"),
        (None, subject) => {
            let subject = subject.as_deref().unwrap_or_default();
            format!("/subjects/{}/versions/{}", percent_encode(subject), percent_encode(&args.version))
        }
    };
    let found = registry.request("GET", &path, None).await?;
    if args.json {
        output.json(&found)?;
    } else {
        output.lines(text(&found, "schema").trim_end())?;
    }
    Ok(Exit::Done)
}

/// The request body of `register` and `check`.
fn body(args: &RegisterArgs) -> anyhow::Result<Value> {
    let schema = if args.file == Path::new("-") {
        std::io::read_to_string(std::io::stdin()).context("standard input")?
    } else {
        text_file::read(&args.file)?
    };
    let by_name = || match args.file.extension()?.to_ascii_lowercase().to_str()? {
        "avsc" | "avro" => Some(Kind::Avro),
        "json" => Some(Kind::Json),
        "proto" => Some(Kind::Protobuf),
        _ => None,
    };
    let kind = args.kind.as_deref().map_or_else(by_name, Kind::of_name);
    let kind = kind.ok_or_else(|| usage("unknown schema type: specify '--type AVRO', JSON or PROTOBUF"))?;
    let reference = |text: &String| {
        let (name, rest) = text.split_once('=')?;
        let (subject, version) = rest.rsplit_once(':')?;
        Some(json!({ "name": name, "subject": subject, "version": version.parse::<i32>().ok()? }))
    };
    let references = args.references.iter().map(|text| {
        reference(text)
            .ok_or_else(|| usage(format!("'--reference {text}': NAME=SUBJECT:VERSION is expected")))
    });
    let references = references.collect::<anyhow::Result<Vec<_>>>()?;
    Ok(json!({ "schema": schema, "schemaType": kind.name(), "references": references }))
}

async fn register(args: &RegisterArgs, registry: &Registry, output: &mut Output) -> anyhow::Result<Exit> {
    let path = format!("/subjects/{}/versions?normalize={}", percent_encode(&args.subject), args.normalize);
    let response = registry.request("POST", &path, Some(&body(args)?)).await?;
    if args.json {
        output.json(&response)?;
    } else {
        output.line(&response["id"])?;
    }
    Ok(Exit::Done)
}

async fn check(args: &RegisterArgs, registry: &Registry, output: &mut Output) -> anyhow::Result<Exit> {
    let subject = percent_encode(&args.subject);
    let path = format!("/compatibility/subjects/{subject}/versions?normalize={}", args.normalize);
    let body = body(args)?;
    let response = registry.request("POST", &format!("{path}&verbose=true"), Some(&body)).await?;
    let is_compatible = response.get("is_compatible") == Some(&Value::Bool(true));
    if !is_compatible {
        // Only without `verbose` does a registry answer an invalid schema with an error.
        registry.request("POST", &path, Some(&body)).await?;
    }
    if args.json {
        output.json(&response)?;
    } else if is_compatible {
        output.info("compatible");
    } else {
        for message in response.get("messages").and_then(Value::as_array).into_iter().flatten() {
            output.line(message.as_str().unwrap_or_default())?;
        }
    }
    Ok(if is_compatible { Exit::Done } else { Exit::Condition })
}

async fn delete(args: &DeleteArgs, registry: &Registry, output: &mut Output) -> anyhow::Result<Exit> {
    let version = args
        .version
        .as_deref()
        .map(|version| format!("/versions/{}", percent_encode(version)))
        .unwrap_or_default();
    let path = format!("/subjects/{}{version}?permanent={}", percent_encode(&args.subject), args.permanent);
    let response = registry.request("DELETE", &path, None).await?;
    let numbers = response.as_array().map_or_else(
        || response.to_string(),
        |all| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
    );
    let how = if args.permanent { "permanently deleted" } else { "soft-deleted; records can still be read" };
    output.info(format_args!("{}: version {numbers} {how}", args.subject));
    Ok(Exit::Done)
}

/// Only the deletion itself shows whether the subject is read-only, or another schema refers to it.
async fn preview_deletion(
    args: &DeleteArgs,
    registry: &Registry,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let subject = &args.subject;
    let path = format!("/subjects/{}/versions", percent_encode(subject));
    let all: Vec<i64> =
        serde_json::from_value(registry.request("GET", &format!("{path}?deleted=true"), None).await?)?;
    let live: Vec<i64> = match registry.request("GET", &path, None).await {
        Err(error) if error.downcast_ref().is_some_and(RegistryError::is_not_found) => Vec::new(),
        found => serde_json::from_value(found?)?,
    };
    let chosen = match &args.version {
        Some(version) => {
            let is_latest = ["latest", "-1"].contains(&version.as_str());
            let one = format!("{path}/{}?deleted={}", percent_encode(version), !is_latest);
            Vec::from_iter(registry.request("GET", &one, None).await?["version"].as_i64())
        }
        None if args.permanent => all,
        None => live.clone(),
    };
    let is_live = chosen.iter().any(|version| live.contains(version));
    if args.permanent && is_live {
        bail!(
            "{subject}: only what is soft-deleted can be deleted permanently; first delete it without '--permanent'"
        );
    }
    ensure!(
        args.permanent || is_live,
        "{subject}: that is already soft-deleted; '--permanent' deletes it for good"
    );
    let numbers = Vec::from_iter(chosen.iter().map(ToString::to_string)).join(", ");
    let how = if args.permanent {
        "permanently deleted; records that use it become unreadable"
    } else {
        "soft-deleted"
    };
    output.line(format_args!("{subject}: version {numbers} would be {how}"))?;
    output.info("nothing was deleted: add --execute to delete");
    Ok(Exit::Done)
}
