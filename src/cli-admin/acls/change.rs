//! `acls allow`, `acls deny` and `acls revoke`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_security::rights::acl::{ANY, Permission};
use klamm_security::rights::{AclFilter, Operation, ResourceType, check_range};

use super::ask::{Entries, create, delete, of_cluster};
use super::entry::Entry;
use super::verdict::{Judge, Verdict};
use super::wanted::Wanted;
use super::words::{Resource, Right, Who, Word, combine, word};

/// Add ACLs that allow operations. They take effect immediately.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm acls allow anna read topic:orders
  klamm acls allow anna read,write topic:orders topic:bills
  klamm acls allow anna consume topic:orders group:billing
  klamm acls allow anna produce 'topic:orders-*' transactional-id:import
  klamm acls allow '*' describe 'topic:*' --host 10.0.0.0/8")]
pub(super) struct AllowArgs {
    #[command(flatten)]
    new: New,
}

/// Add ACLs that deny operations, overriding ACLs that allow them.
///
/// Anything that no ACL allows is already denied. Use a deny ACL to make an exception to a broader allow ACL.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm acls deny anna read topic:salaries
  klamm acls deny '*' delete 'topic:*'")]
pub(super) struct DenyArgs {
    #[command(flatten)]
    new: New,
}

#[derive(Debug, clap::Args)]
struct New {
    /// A user name, or TYPE:NAME; '*' means all users
    #[arg(value_name = "PRINCIPAL")]
    who: Who,

    /// Operations and resources: topic:NAME, 'topic:PREFIX*' or 'topic:*'
    #[arg(required = true, value_name = "OPERATION|RESOURCE", value_parser = Word::definite)]
    words: Vec<Word>,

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
  klamm acls revoke anna read topic:orders
  klamm acls revoke anna                        # shows all ACLs of anna
  klamm acls revoke anna --denials --execute    # removes them
  klamm acls revoke topic:orders --execute")]
pub(super) struct RevokeArgs {
    /// Principal, operations and resources, as for 'klamm acls allow'
    #[arg(required = true, value_name = "PRINCIPAL|OPERATION|RESOURCE")]
    words: Vec<String>,

    /// Only ACLs for this client address or CIDR range
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    host: Option<String>,

    /// Also remove deny ACLs
    #[arg(long)]
    denials: bool,

    /// Remove all matching ACLs, even if the principal, operations or resources are omitted
    #[arg(long)]
    execute: bool,

    /// Print one JSON object per line: resource_type, resource_name, pattern_type, principal, permission, operation, host, removed
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// An address, a range or `*`, as brokers compare them.
fn host(text: &str) -> Result<String, String> {
    if text == ANY {
        return Ok(text.to_owned());
    }
    if text.contains('/') {
        return check_range(text).map(|()| text.to_owned()).map_err(|error| error.to_string());
    }
    match text.parse() {
        Ok(IpAddr::V4(address)) => Ok(address.to_string()),
        // Java writes every group of digits.
        Ok(IpAddr::V6(address)) => Ok(address.segments().map(|group| format!("{group:x}")).join(":")),
        Err(_) => {
            Err("an IP address is expected, or a range such as 10.0.0.0/8: ACLs do not support host names"
                .to_owned())
        }
    }
}

pub(super) fn allow(args: &AllowArgs, output: &mut Output) -> anyhow::Result<Exit> {
    add(&args.new, Permission::Allow, &args.new.words, output)
}

pub(super) fn deny(args: &DenyArgs, output: &mut Output) -> anyhow::Result<Exit> {
    // Who may not write does not produce, and may still see the topic.
    let deciding = |right: &Right| match right {
        Right::Produce => Right::Operation(Operation::Write),
        Right::Consume => Right::Operation(Operation::Read),
        right => *right,
    };
    let words = args.new.words.iter().map(|word| match word {
        Word::Rights(rights) => Word::Rights(rights.iter().map(deciding).collect()),
        word => word.clone(),
    });
    add(&args.new, Permission::Deny, &words.collect::<Vec<_>>(), output)
}

/// Adds the entries that are not there yet.
fn add(args: &New, permission: Permission, words: &[Word], output: &mut Output) -> anyhow::Result<Exit> {
    let wishes = combine(words)?;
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
        hosts.iter().flat_map(|host| wishes.iter().map(move |wish| entry(wish, host))).collect();
    args.connection.for_changing(output, async |cluster, output| {
        let resources: BTreeSet<&Resource> = entries.iter().map(|entry| &entry.resource).collect();
        let filters: Vec<AclFilter<'_>> = resources.into_iter().map(Resource::whatever_holds).collect();
        let mut all = of_cluster(&cluster, &filters, output).await?;
        let new: Vec<&Entry> = entries.difference(&all).collect();
        if !new.is_empty() {
            create(&cluster, &new).await?;
        }
        for entry in &entries {
            let is_new = new.contains(&entry);
            match (args.json, is_new) {
                (true, _) => output.json(&entry.json(Some(("added", is_new))))?,
                (false, true) => output.say(format_args!("added: {entry}")),
                (false, false) => output.say(format_args!("already exists: {entry}")),
            }
        }
        all.extend(entries.iter().cloned());
        say_denied(&entries, &all, output);
        let is_member =
            |word: &Word| matches!(word, Word::Rights(rights) if rights.contains(&Right::Consume));
        if words.iter().any(is_member)
            && entries.iter().all(|entry| entry.resource.kind != ResourceType::Group)
        {
            output.say("consumers in a group also need permission on the group: add 'group:NAME'");
        }
        if matches!(args.connection.target()?, Target::Dir(_)) {
            output.say(
                "from its next start, a broker on this directory allows only what ACLs allow; start it with '--set \
                 super.users=User:NAME' to configure a super user",
            );
        }
        Ok(Exit::Done)
    })
}

/// Warns of rights that were given and that other entries deny.
fn say_denied(given: &Entries, all: &Entries, output: &mut Output) {
    for (host, entries) in by_host(given) {
        let judge = Judge::new(all, host);
        for entry in entries.iter().filter(|entry| entry.permission == Permission::Allow) {
            if let Verdict::By(other) = judge.decide(&entry.principal, entry.operation, &entry.resource)
                && other.permission == Permission::Deny
            {
                let right = word(entry.operation.name());
                output.warn(format_args!(
                    "{} is still denied '{right}' on {}: {other}",
                    entry.principal, entry.resource
                ));
            }
        }
    }
}

/// Warns of rights that were taken back and that other entries give.
fn say_allowed(taken: &[&Entry], left: &Entries, output: &mut Output) {
    let taken: Entries = taken.iter().map(|entry| (*entry).clone()).collect();
    for (host, entries) in by_host(&taken) {
        let judge = Judge::new(left, host);
        for entry in entries.iter().filter(|entry| entry.permission == Permission::Allow) {
            let verdict = judge.decide(&entry.principal, entry.operation, &entry.resource);
            if verdict.allows() {
                output.warn(format_args!(
                    "{} is still allowed '{}' on {}: {}",
                    entry.principal,
                    word(entry.operation.name()),
                    entry.resource,
                    verdict.reason(entry.operation)
                ));
            }
        }
    }
}

/// Entries with an address that they hold for.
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

/// Removes what is named, or shows what would be removed.
pub(super) fn revoke(args: &RevokeArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let wanted = Wanted::read(&args.words)?;
    let executes = args.execute || wanted.is_definite();
    args.connection.for_changing(output, async |cluster, output| {
        let mut all = of_cluster(&cluster, &wanted.surroundings(), output).await?;
        let is_meant =
            |entry: &&Entry| wanted.names(entry) && args.host.as_ref().is_none_or(|host| *host == entry.host);
        let fitting: Entries = all.iter().filter(is_meant).cloned().collect();
        let (meant, denials): (Vec<&Entry>, Vec<&Entry>) =
            fitting.iter().partition(|entry| args.denials || entry.permission == Permission::Allow);
        if executes && !meant.is_empty() {
            delete(&cluster, &meant).await?;
        }
        for entry in &meant {
            match (args.json, executes) {
                (true, _) => output.json(&entry.json(Some(("removed", executes))))?,
                (false, true) => output.say(format_args!("removed: {entry}")),
                (false, false) => output.line(format_args!("would remove: {entry}"))?,
            }
        }
        match (meant.is_empty(), executes) {
            (true, _) => output.say("nothing to do: no matching ACL"),
            (false, false) => output.say("nothing was removed: add --execute to remove"),
            (false, true) => {}
        }
        if !denials.is_empty() {
            output.say(match denials.len() {
                1 => "1 matching deny ACL remains: --denials removes it too".to_owned(),
                count => format!("{count} matching deny ACLs remain: --denials removes them too"),
            });
        }
        if executes {
            all.retain(|entry| !meant.contains(&entry));
            say_allowed(&meant, &all, output);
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
