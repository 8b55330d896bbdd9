//! `acls can` and `acls of`: a principal's effective permissions, and the ACLs that determine them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use klamm_security::authorization::acl::{PatternFilter, WILDCARD_PRINCIPAL};
use klamm_security::authorization::{AclFilter, Operation};
use klamm_types::Collect as _;
use serde_json::{Value, json};

use super::decision::{Decision, Evaluator};
use super::entry::Entry;
use super::requests::with_authorizer;
use super::syntax::{Principal, Resource, Term, combine, word};

/// Check whether a principal is authorized for an operation, and show why. Exit 4 if it is not.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Super users (super.users) are authorized for everything, regardless of ACLs. Apache Kafka does not disclose who they are.

Examples:
  klamm acls can anna read topic:orders -d data
  klamm acls can anna consume topic:orders group:billing
  klamm acls can anna write topic:orders --host 10.0.0.5")]
pub(super) struct CanArgs {
    /// A user name, or TYPE:NAME
    #[arg(value_name = "PRINCIPAL")]
    who: Principal,

    /// Operations and resources, as for 'klamm acls allow'
    #[arg(required = true, value_name = "OPERATION|RESOURCE", value_parser = Term::parse_concrete)]
    terms: Vec<Term>,

    #[command(flatten)]
    options: QueryOptions,
}

/// Show the effective permissions of a principal.
///
/// Permissions granted to all users are included. Anything not shown is denied.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Super users (super.users) are authorized for everything, regardless of ACLs. Apache Kafka does not disclose who they are.

Examples:
  klamm acls of anna -d data
  klamm acls of anna --host 10.0.0.5 --json")]
pub(super) struct OfArgs {
    /// A user name, or TYPE:NAME
    #[arg(value_name = "PRINCIPAL")]
    who: Principal,

    #[command(flatten)]
    options: QueryOptions,
}

#[derive(Debug, clap::Args)]
struct QueryOptions {
    /// Client address [default: an address that no ACL names]
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,

    /// Print one JSON object per line: operation, resource_type, resource_name, pattern_type, principal, allowed, by, reason
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// One operation on one resource, and the decision for it.
struct AccessCheck {
    resource: Resource,
    operation: Operation,
    decision: Decision,
}

impl AccessCheck {
    fn json(&self, who: &str) -> Value {
        json!({
            "principal": who,
            "operation": self.operation.name(),
            "resource_type": self.resource.kind.name(),
            "resource_name": self.resource.name,
            "pattern_type": self.resource.pattern.name(),
            "allowed": self.decision.allows(),
            "by": match &self.decision {
                Decision::By(entry) => entry.json(None),
                Decision::SuperUser | Decision::Open | Decision::NoMatch { .. } => Value::Null,
            },
            "reason": self.decision.reason(self.operation),
        })
    }
}

fn yes_or_no(decision: &Decision) -> &'static str {
    if decision.allows() { "yes" } else { "no" }
}

pub(super) fn can(args: &CanArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let who = &args.who.0;
    let options = &args.options;
    let requested = combine(&args.terms)?.into_iter().flat_map(|(resource, operation)| {
        let all = match operation {
            Operation::All => resource.kind.operations(),
            _ => &[],
        };
        let operations = if all.is_empty() { vec![operation] } else { all.to_vec() };
        operations.into_iter().map(move |operation| (resource.clone(), operation))
    });
    let requested: Vec<(Resource, Operation)> = requested.collect();
    block_on(0, async {
        let resources: BTreeSet<&Resource> = requested.iter().map(|(resource, _)| resource).collect_set();
        let filters: Vec<AclFilter<'_>> = resources.into_iter().map(Resource::matching_filter).collect();
        let (entries, authorizer) = with_authorizer(&options.connection, &filters, output).await?;
        let knows_super_users = authorizer.is_some();
        let evaluator = Evaluator::new(&entries, options.host).with(authorizer.unwrap_or_default());
        let check = |(resource, operation): &(Resource, Operation)| AccessCheck {
            resource: resource.clone(),
            operation: *operation,
            decision: evaluator.decide(who, *operation, resource),
        };
        let checks: Vec<AccessCheck> = requested.iter().map(check).collect();
        let mut table = Table::new(["MAY", "RIGHT", "RESOURCE", "BECAUSE"]);
        for check in &checks {
            let AccessCheck { resource, operation, decision } = check;
            if options.json {
                output.json(&check.json(who))?;
            } else {
                table.row([
                    yes_or_no(decision),
                    &word(operation.name()),
                    &resource.to_string(),
                    &decision.reason(*operation),
                ]);
            }
        }
        output.table(&table)?;
        let by_acls = checks.iter().filter(|check| check.decision != Decision::SuperUser);
        let host_specific = by_acls.flat_map(|it| evaluator.host_specific(who, it.operation, &it.resource));
        report_host_specific(host_specific, output);
        let may_all = checks.iter().all(|check| check.decision.allows());
        if !may_all && !knows_super_users {
            output.info(
                "super users (super.users) are authorized regardless of ACLs; the list of super users is not \
                 available here",
            );
        }
        Ok(if may_all { Exit::Done } else { Exit::Condition })
    })
}

/// Lists the host-specific entries that were not evaluated.
fn report_host_specific<'e>(entries: impl Iterator<Item = &'e Entry>, output: &mut Output) {
    for entry in entries.collect_set() {
        output.info(format_args!("not evaluated without '--host ADDRESS': {entry}"));
    }
}

pub(super) fn of(args: &OfArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let who = &*args.who.0;
    let options = &args.options;
    block_on(0, async {
        let filters =
            [who, WILDCARD_PRINCIPAL].map(|who| AclFilter { principal: Some(who), ..AclFilter::EVERY });
        let (entries, authorizer) = with_authorizer(&options.connection, &filters, output).await?;
        let is_super_user = authorizer.is_some_and(|it| it.super_users.contains(who));
        let evaluator = Evaluator::new(&entries, options.host);
        let resources: BTreeSet<&Resource> = entries.iter().map(|entry| &entry.resource).collect_set();
        // Grouped by the deciding entry, so that an ACL for all operations takes one line.
        let mut accesses: BTreeMap<(&Resource, Entry), Vec<Operation>> = BTreeMap::new();
        for resource in resources {
            for operation in resource.kind.operations() {
                let Decision::By(entry) = evaluator.decide(who, *operation, resource) else { continue };
                accesses.entry((resource, entry)).or_default().push(*operation);
            }
        }
        let mut table = Table::new(["MAY", "RIGHTS", "RESOURCE", "BECAUSE"]);
        for ((resource, entry), operations) in accesses {
            let decision = Decision::By(entry.clone());
            if options.json {
                for operation in operations {
                    let check =
                        AccessCheck { resource: resource.clone(), operation, decision: decision.clone() };
                    output.json(&check.json(who))?;
                }
                continue;
            }
            let names = if operations.len() == resource.kind.operations().len() {
                "all".to_owned()
            } else {
                operations.iter().map(|it| word(it.name())).collect::<Vec<_>>().join(",")
            };
            table.row([yes_or_no(&decision), &names, &resource.to_string(), &entry.to_string()]);
        }
        output.table(&table)?;
        if entries.is_empty() {
            output.info(format_args!("no ACL applies to {who}"));
        }
        if is_super_user {
            output.info(format_args!(
                "{who} is a super user (super.users) and is authorized for everything, regardless of ACLs"
            ));
        }
        if options.host.is_none() {
            report_host_specific(entries.iter().filter(|entry| entry.host != "*"), output);
        }
        Ok(Exit::Done)
    })
}

impl Resource {
    /// A filter for all entries that apply to this resource.
    pub(super) fn matching_filter(&self) -> AclFilter<'_> {
        AclFilter {
            resource_type: Some(self.kind),
            resource_name: Some(&self.name),
            pattern: PatternFilter::Matching,
            ..AclFilter::EVERY
        }
    }
}
