//! `acls list`.

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};

use super::filter::EntryFilter;
use super::requests::of_target;
use super::syntax::word;

/// List ACLs, optionally filtered by principal, operation or resource.
///
/// A resource name selects every ACL that applies to that resource, including prefixed and wildcard ('*') ACLs.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm acls list -d data
  klamm acls list anna
  klamm acls list topic:orders
  klamm acls list topic --json
  klamm acls list -d /var/lib/klamm")]
pub(super) struct ListArgs {
    /// Filter by principal, operation, resource or resource type [default: all]
    #[arg(value_name = "PRINCIPAL|OPERATION|RESOURCE")]
    terms: Vec<String>,

    /// Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn list(args: &ListArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let selection = EntryFilter::read(&args.terms)?;
    block_on(0, async {
        let mut entries = of_target(&args.connection, &selection.describe_filters(), output).await?;
        entries.retain(|entry| selection.concerns(entry));
        let mut table = Table::new(["RESOURCE", "PRINCIPAL", "PERMISSION", "RIGHT", "HOST"]);
        for entry in &entries {
            if args.json {
                output.json(&entry.json(None))?;
            } else {
                table.row([
                    &entry.resource.to_string(),
                    &entry.principal,
                    &word(entry.permission.name()),
                    &word(entry.operation.name()),
                    &entry.host,
                ]);
            }
        }
        output.table(&table)?;
        if entries.is_empty() && !args.json {
            output.info(if args.terms.is_empty() { "no ACLs" } else { "no matching ACLs" });
        }
        Ok(Exit::Done)
    })
}
