//! `acls can` and `acls of`: what somebody may do, and which entry says so.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use klamm_security::rights::acl::{ANYBODY, PatternFilter};
use klamm_security::rights::{AclFilter, Operation};
use serde_json::{Value, json};

use super::ask::with_authorizer;
use super::entry::Entry;
use super::verdict::{Judge, Verdict};
use super::words::{Resource, Who, Word, combine, word};

/// Check whether a principal is authorized for an operation, and show why. Exit 4 if it is not.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Super users (super.users) are authorized for everything, regardless of ACLs. Apache Kafka does not disclose who they are.

Examples:
  klamm acls can anna read topic:orders
  klamm acls can anna consume topic:orders group:billing
  klamm acls can anna write topic:orders --host 10.0.0.5")]
pub(super) struct CanArgs {
    /// A user name, or TYPE:NAME
    #[arg(value_name = "PRINCIPAL")]
    who: Who,

    /// Operations and resources, as for 'klamm acls allow'
    #[arg(required = true, value_name = "OPERATION|RESOURCE", value_parser = Word::definite)]
    words: Vec<Word>,

    #[command(flatten)]
    how: How,
}

/// Show the effective permissions of a principal.
///
/// Permissions granted to all users are included. Anything not shown is denied.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Super users (super.users) are authorized for everything, regardless of ACLs. Apache Kafka does not disclose who they are.

Examples:
  klamm acls of anna
  klamm acls of anna --host 10.0.0.5 --json")]
pub(super) struct OfArgs {
    /// A user name, or TYPE:NAME
    #[arg(value_name = "PRINCIPAL")]
    who: Who,

    #[command(flatten)]
    how: How,
}

#[derive(Debug, clap::Args)]
struct How {
    /// Client address [default: an address that no ACL names]
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,

    /// Print one JSON object per line: operation, resource_type, resource_name, pattern_type, principal, allowed, by, reason
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// A question and its answer.
struct Answer {
    resource: Resource,
    operation: Operation,
    verdict: Verdict,
}

impl Answer {
    fn json(&self, who: &str) -> Value {
        json!({
            "principal": who,
            "operation": self.operation.name(),
            "resource_type": self.resource.kind.name(),
            "resource_name": self.resource.name,
            "pattern_type": self.resource.pattern.name(),
            "allowed": self.verdict.allows(),
            "by": match &self.verdict {
                Verdict::By(entry) => entry.json(None),
                Verdict::SuperUser | Verdict::Open | Verdict::Unsaid { .. } => Value::Null,
            },
            "reason": self.verdict.reason(self.operation),
        })
    }
}

fn yes_or_no(verdict: &Verdict) -> &'static str {
    if verdict.allows() { "yes" } else { "no" }
}

/// Answers each question.
pub(super) fn can(args: &CanArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let (who, how) = (&args.who.0, &args.how);
    let questions = combine(&args.words)?.into_iter().flat_map(|(resource, operation)| {
        let all = match operation {
            Operation::All => resource.kind.operations(),
            _ => &[],
        };
        let asked = if all.is_empty() { vec![operation] } else { all.to_vec() };
        asked.into_iter().map(move |operation| (resource.clone(), operation))
    });
    let questions: Vec<(Resource, Operation)> = questions.collect();
    block_on(0, async {
        let resources: BTreeSet<&Resource> = questions.iter().map(|(resource, _)| resource).collect();
        let filters: Vec<AclFilter<'_>> = resources.into_iter().map(Resource::whatever_holds).collect();
        let (entries, authorizer) = with_authorizer(&how.connection, &filters, output).await?;
        let knows_super_users = authorizer.is_some();
        let judge = Judge::new(&entries, how.host).with(authorizer.unwrap_or_default());
        let answer = |(resource, operation): &(Resource, Operation)| Answer {
            resource: resource.clone(),
            operation: *operation,
            verdict: judge.decide(who, *operation, resource),
        };
        let answers: Vec<Answer> = questions.iter().map(answer).collect();
        let mut table = Table::new(["MAY", "RIGHT", "RESOURCE", "BECAUSE"]);
        for answer in &answers {
            let Answer { resource, operation, verdict } = answer;
            match how.json {
                true => output.json(&answer.json(who))?,
                false => table.row([
                    yes_or_no(verdict),
                    &word(operation.name()),
                    &resource.to_string(),
                    &verdict.reason(*operation),
                ]),
            }
        }
        output.table(&table)?;
        let by_acls = answers.iter().filter(|answer| answer.verdict != Verdict::SuperUser);
        let elsewhere = by_acls.flat_map(|it| judge.elsewhere(who, it.operation, &it.resource));
        say_left_out(elsewhere, output);
        let may_all = answers.iter().all(|answer| answer.verdict.allows());
        if !may_all && !knows_super_users {
            output.say("super users (super.users) are authorized regardless of ACLs; the list of super users is not available \
                 here");
        }
        Ok(if may_all { Exit::Done } else { Exit::Condition })
    })
}

/// Says which entries hold for some addresses alone, and were not asked about.
fn say_left_out<'e>(entries: impl Iterator<Item = &'e Entry>, output: &mut Output) {
    for entry in entries.collect::<BTreeSet<_>>() {
        output.say(format_args!("not evaluated without '--host ADDRESS': {entry}"));
    }
}

/// Shows what follows from the entries about somebody.
pub(super) fn of(args: &OfArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let (who, how) = (&*args.who.0, &args.how);
    block_on(0, async {
        let filters = [who, ANYBODY].map(|who| AclFilter { principal: Some(who), ..AclFilter::EVERY });
        let (entries, authorizer) = with_authorizer(&how.connection, &filters, output).await?;
        let is_super_user = authorizer.is_some_and(|it| it.super_users.contains(who));
        let judge = Judge::new(&entries, how.host);
        let resources: BTreeSet<&Resource> = entries.iter().map(|entry| &entry.resource).collect();
        // By the entry that decides, so that a right to everything takes one line.
        let mut rights: BTreeMap<(&Resource, Entry), Vec<Operation>> = BTreeMap::new();
        for resource in resources {
            for operation in resource.kind.operations() {
                let Verdict::By(entry) = judge.decide(who, *operation, resource) else { continue };
                rights.entry((resource, entry)).or_default().push(*operation);
            }
        }
        let mut table = Table::new(["MAY", "RIGHTS", "RESOURCE", "BECAUSE"]);
        for ((resource, entry), operations) in rights {
            let verdict = Verdict::By(entry.clone());
            if how.json {
                for operation in operations {
                    let answer = Answer { resource: resource.clone(), operation, verdict: verdict.clone() };
                    output.json(&answer.json(who))?;
                }
                continue;
            }
            let names = match operations.len() == resource.kind.operations().len() {
                true => "all".to_owned(),
                false => operations.iter().map(|it| word(it.name())).collect::<Vec<_>>().join(","),
            };
            table.row([yes_or_no(&verdict), &names, &resource.to_string(), &entry.to_string()]);
        }
        output.table(&table)?;
        if entries.is_empty() {
            output.say(format_args!("no ACL applies to {who}"));
        }
        if is_super_user {
            output.say(format_args!(
                "{who} is a super user (super.users) and is authorized for everything, regardless of ACLs"
            ));
        }
        if how.host.is_none() {
            say_left_out(entries.iter().filter(|entry| entry.host != "*"), output);
        }
        Ok(Exit::Done)
    })
}

impl Resource {
    /// Finds all entries that hold for it.
    pub(super) fn whatever_holds(&self) -> AclFilter<'_> {
        AclFilter {
            resource_type: Some(self.kind),
            resource_name: Some(&self.name),
            pattern: PatternFilter::Matching,
            ..AclFilter::EVERY
        }
    }
}
