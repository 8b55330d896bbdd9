//! `acls allow`, `acls deny` and `acls revoke`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_security::authorization::acl::{ANY, Permission};
use klamm_security::authorization::{AclFilter, Operation, ResourceType, check_range};
use klamm_types::Collect as _;

use super::decision::{Decision, Evaluator};
use super::entry::Entry;
use super::filter::EntryFilter;
use super::requests::{Entries, create, delete, of_cluster};
use super::syntax::{Access, Principal, Resource, Term, combine, word};

/// Add ACLs that allow operations. They take effect immediately.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm acls allow anna read topic:orders -d data
  klamm acls allow anna read,write topic:orders topic:bills
  klamm acls allow anna consume topic:orders group:billing
  klamm acls allow anna produce 'topic:orders-*' transactional-id:import
  klamm acls allow '*' describe 'topic:*' --host 10.0.0.0/8")]
pub(super) struct AllowArgs {
    #[command(flatten)]
    new: AddOptions,
}

/// Add ACLs that deny operations, overriding ACLs that allow them.
///
/// Anything that no ACL allows is already denied. Use a deny ACL to make an exception to a broader allow ACL.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm acls deny anna read topic:salaries -d data
  klamm acls deny '*' delete 'topic:*'")]
pub(super) struct DenyArgs {
    #[command(flatten)]
    new: AddOptions,
}

#[derive(Debug, clap::Args)]
struct AddOptions {
    /// A user name, or TYPE:NAME; '*' means all users
    #[arg(value_name = "PRINCIPAL")]
    who: Principal,

    /// Operations and resources: topic:NAME, 'topic:PREFIX*' or 'topic:*'
    #[arg(required = true, value_name = "OPERATION|RESOURCE", value_parser = Term::parse_concrete)]
    terms: Vec<Term>,

    /// Apply only to this client address or CIDR range; may be repeated [default: any address]
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    host: Vec<String>,

    /// Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host, added
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Remove ACLs.
///
/// If a principal, operations and resources are all given, the matching ACLs are removed immediately. If any of the
/// three is omitted, the matching ACLs are only shown, and --execute removes them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm acls revoke anna read topic:orders -d data
  klamm acls revoke anna                        # shows all ACLs of anna
  klamm acls revoke anna --denials --execute    # removes them
  klamm acls revoke topic:orders --execute")]
pub(super) struct RevokeArgs {
    /// Principal, operations and resources, as for 'klamm acls allow'
    #[arg(required = true, value_name = "PRINCIPAL|OPERATION|RESOURCE")]
    terms: Vec<String>,

    /// Only ACLs for this client address or CIDR range
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    host: Option<String>,

    /// Also remove deny ACLs
    #[arg(long)]
    denials: bool,

    /// Remove all matching ACLs, even if the principal, operations or resources are omitted
    #[arg(long)]
    execute: bool,

    /// Only show the matching ACLs, even if the principal, operations and resources are all given
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,

    /// Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host, removed
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Normalizes an address, a CIDR range or `*` to the form that brokers compare.
fn host(text: &str) -> Result<String, String> {
    if text == ANY {
        return Ok(text.to_owned());
    }
    if text.contains('/') {
        return check_range(text).map(|()| text.to_owned()).map_err(|error| error.to_string());
    }
    match text.parse() {
        Ok(IpAddr::V4(address)) => Ok(address.to_string()),
        // Java does not abbreviate zero groups.
        Ok(IpAddr::V6(address)) => Ok(address.segments().map(|group| format!("{group:x}")).join(":")),
        Err(_) => {
            Err("an IP address is expected, or a range such as 10.0.0.0/8: ACLs do not support host names"
                .to_owned())
        }
    }
}

pub(super) fn allow(args: &AllowArgs, output: &mut Output) -> anyhow::Result<Exit> {
    add(&args.new, Permission::Allow, &args.new.terms, output)
}

pub(super) fn deny(args: &DenyArgs, output: &mut Output) -> anyhow::Result<Exit> {
    // Denying Write is enough to stop a producer, and leaves the topic visible.
    let deciding = |access: &Access| match access {
        Access::Produce => Access::Operation(Operation::Write),
        Access::Consume => Access::Operation(Operation::Read),
        access => *access,
    };
    let terms = args.new.terms.iter().map(|word| match word {
        Term::Access(accesses) => Term::Access(accesses.iter().map(deciding).collect()),
        word => word.clone(),
    });
    add(&args.new, Permission::Deny, &terms.collect::<Vec<_>>(), output)
}

/// Creates the entries that do not exist yet.
fn add(
    args: &AddOptions,
    permission: Permission,
    terms: &[Term],
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let operations = combine(terms)?;
    let anywhere = [ANY.to_owned()];
    let hosts = if args.host.is_empty() { &anywhere } else { &*args.host };
    let entry = |(resource, operation): &(Resource, Operation), host: &String| Entry {
        resource: resource.clone(),
        principal: args.who.0.clone(),
        permission,
        operation: *operation,
        host: host.clone(),
    };
    let entries: Entries =
        hosts.iter().flat_map(|host| operations.iter().map(move |pair| entry(pair, host))).collect_set();
    args.connection.for_changing(output, async |cluster, output| {
        let resources: BTreeSet<&Resource> = entries.iter().map(|entry| &entry.resource).collect_set();
        let filters: Vec<AclFilter<'_>> = resources.into_iter().map(Resource::matching_filter).collect();
        let mut all = of_cluster(&cluster, &filters, output).await?;
        let new: Vec<&Entry> = entries.difference(&all).collect();
        if !new.is_empty() {
            create(&cluster, &new).await?;
        }
        for entry in &entries {
            let is_new = new.contains(&entry);
            match (args.json, is_new) {
                (true, _) => output.json(&entry.json(Some(("added", is_new))))?,
                (false, true) => output.info(format_args!("added: {entry}")),
                (false, false) => output.info(format_args!("already exists: {entry}")),
            }
        }
        all.extend(entries.iter().cloned());
        warn_still_denied(&entries, &all, output);
        let is_member =
            |word: &Term| matches!(word, Term::Access(accesses) if accesses.contains(&Access::Consume));
        if terms.iter().any(is_member)
            && entries.iter().all(|entry| entry.resource.kind != ResourceType::Group)
        {
            output.info("consumers in a group also need permission on the group: add 'group:NAME'");
        }
        if matches!(args.connection.target()?, Target::Dir(_)) {
            output.info(
                "from its next start, a broker on this directory allows only what ACLs allow; start it with '--set \
                 super.users=User:NAME' to configure a super user",
            );
        }
        Ok(Exit::Done)
    })
}

/// Warns about new allow entries that a deny entry overrides.
fn warn_still_denied(given: &Entries, all: &Entries, output: &mut Output) {
    for (host, entries) in by_host(given) {
        let evaluator = Evaluator::new(all, host);
        for entry in entries.iter().filter(|entry| entry.permission == Permission::Allow) {
            if let Decision::By(other) = evaluator.decide(&entry.principal, entry.operation, &entry.resource)
                && other.permission == Permission::Deny
            {
                let access = word(entry.operation.name());
                output.warn(format_args!(
                    "{} is still denied '{access}' on {}: {other}",
                    entry.principal, entry.resource
                ));
            }
        }
    }
}

/// Warns about revoked permissions that other entries still grant.
fn warn_still_allowed(taken: &[&Entry], left: &Entries, output: &mut Output) {
    let taken: Entries = taken.iter().map(|entry| (*entry).clone()).collect_set();
    for (host, entries) in by_host(&taken) {
        let evaluator = Evaluator::new(left, host);
        for entry in entries.iter().filter(|entry| entry.permission == Permission::Allow) {
            let decision = evaluator.decide(&entry.principal, entry.operation, &entry.resource);
            if decision.allows() {
                output.warn(format_args!(
                    "{} is still allowed '{}' on {}: {}",
                    entry.principal,
                    word(entry.operation.name()),
                    entry.resource,
                    decision.reason(entry.operation)
                ));
            }
        }
    }
}

/// Groups entries by a client address that they apply to.
fn by_host(entries: &Entries) -> Vec<(Option<IpAddr>, Vec<&Entry>)> {
    let mut groups: Vec<(Option<IpAddr>, Vec<&Entry>)> = Vec::new();
    for entry in entries {
        let address = entry.host.split('/').next().and_then(|address| address.parse().ok());
        match groups.iter_mut().find(|(known, _)| *known == address) {
            Some((_, group)) => group.push(entry),
            None => groups.push((address, vec![entry])),
        }
    }
    groups
}

pub(super) fn revoke(args: &RevokeArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let selection = EntryFilter::read(&args.terms)?;
    let executes = args.execute || (selection.is_fully_specified() && !args.dry_run);
    if !executes {
        klamm_cli_base::preview::begin();
    }
    args.connection.for_changing(output, async |cluster, output| {
        let mut all = of_cluster(&cluster, &selection.describe_filters(), output).await?;
        let is_selected = |entry: &&Entry| {
            selection.names(entry) && args.host.as_ref().is_none_or(|host| *host == entry.host)
        };
        let matching: Entries = all.iter().filter(is_selected).cloned().collect_set();
        let (selected, denials): (Vec<&Entry>, Vec<&Entry>) =
            matching.iter().partition(|entry| args.denials || entry.permission == Permission::Allow);
        if executes && !selected.is_empty() {
            delete(&cluster, &selected).await?;
        }
        for entry in &selected {
            match (args.json, executes) {
                (true, _) => output.json(&entry.json(Some(("removed", executes))))?,
                (false, true) => output.info(format_args!("removed: {entry}")),
                (false, false) => output.line(format_args!("would remove: {entry}"))?,
            }
        }
        match (selected.is_empty(), executes) {
            (true, _) => output.info("nothing to do: no matching ACL"),
            (false, false) => output.info("nothing was removed: add --execute to remove"),
            (false, true) => {}
        }
        if !denials.is_empty() {
            output.info(match denials.len() {
                1 => "1 matching deny ACL remains: --denials removes it too".to_owned(),
                count => format!("{count} matching deny ACLs remain: --denials removes them too"),
            });
        }
        if executes {
            all.retain(|entry| !selected.contains(&entry));
            warn_still_allowed(&selected, &all, output);
        }
        Ok(Exit::Done)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_written_as_brokers_compare_it() {
        for (typed, sent) in [
            ("*", "*"),
            ("10.0.0.1", "10.0.0.1"),
            ("10.0.0.0/8", "10.0.0.0/8"),
            ("::1", "0:0:0:0:0:0:0:1"),
            ("2001:DB8::1", "2001:db8:0:0:0:0:0:1"),
        ] {
            assert_eq!(host(typed).as_deref(), Ok(sent));
        }
        for bad in ["localhost", "10.0.0.0/33", "10.*", ""] {
            assert!(host(bad).is_err(), "{bad:?}");
        }
    }
}
