//! `groups list`, `groups describe` and `groups members`.

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::groups::view::{GroupListing, GroupView, MemberView, Tasks};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::format_partitions;

use super::in_flight;
use super::lag::progress_table;
use super::source::{Source, views};

/// Kafka's group types, and `simple` for offsets committed without group membership.
const TYPES: [&str; 5] = ["classic", "consumer", "share", "streams", "simple"];
const STATES: [&str; 8] = [
    "Assigning",
    "CompletingRebalance",
    "Dead",
    "Empty",
    "NotReady",
    "PreparingRebalance",
    "Reconciling",
    "Stable",
];

/// List groups with their type and state.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm groups list -d data
  klamm groups list --state empty,dead
  klamm groups list --type simple -d /var/lib/klamm --json")]
pub(super) struct ListArgs {
    /// Only groups in these states: stable, empty, dead, preparing-rebalance, …
    #[arg(long, value_name = "STATE,…", value_delimiter = ',', value_parser = parse_state)]
    state: Vec<&'static str>,

    /// Only groups of these types: classic, consumer, share, streams, or simple (offsets committed without group
    /// membership)
    #[arg(long = "type", value_name = "TYPE,…", value_delimiter = ',', value_parser = parse_type)]
    kind: Vec<&'static str>,

    /// Print one JSON object per line: group, type, state, protocol_type, coordinator
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Describe groups: state, members and lag.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
For a share group, the output includes the in-flight records: which member has acquired each, when its lock expires and \
its delivery count, and the number of delayed records. Only klamm brokers report these, and only while the group has \
members. A log directory (-d) has the delivery counts but no locks.

For a streams group, it includes each member's process and its active and standby tasks.

Examples:
  klamm groups describe billing -d data
  klamm groups describe billing --json -b kafka1:9092
  klamm groups describe --all -d /var/lib/klamm")]
pub(super) struct DescribeArgs {
    #[command(flatten)]
    which: GroupSelection,

    /// Print one JSON object per group
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// List the members of groups and their assigned partitions.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm groups members billing -d data
  klamm groups members --all --json")]
pub(super) struct MembersArgs {
    #[command(flatten)]
    which: GroupSelection,

    /// Print one JSON object per member
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// The groups that a command applies to.
#[derive(Debug, clap::Args)]
pub(super) struct GroupSelection {
    /// Group ids
    #[arg(value_name = "GROUP")]
    pub(super) groups: Vec<String>,

    /// All groups
    #[arg(long, conflicts_with = "groups")]
    pub(super) all: bool,
}

impl GroupSelection {
    /// The given group ids; empty for `--all`.
    pub(super) fn named(&self) -> anyhow::Result<&[String]> {
        if self.all || !self.groups.is_empty() {
            Ok(&self.groups)
        } else {
            Err(usage("specify the groups: 'GROUP…' or '--all'"))
        }
    }
}

/// Accepts `preparing-rebalance`, `PreparingRebalance` and `preparing_rebalance`.
fn parse_state(text: &str) -> Result<&'static str, String> {
    let plain = text.replace(['-', '_'], "");
    let known = STATES.into_iter().find(|state| state.eq_ignore_ascii_case(&plain));
    known.ok_or_else(|| format!("one of {} is expected", STATES.join(", ")))
}

fn parse_type(text: &str) -> Result<&'static str, String> {
    let known = TYPES.into_iter().find(|kind| kind.eq_ignore_ascii_case(text));
    known.ok_or_else(|| format!("one of {} is expected", TYPES.join(", ")))
}

pub(super) fn list(args: &ListArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let source = Source::open(&args.connection, output).await?;
        let (listed, failed) = source.list(output).await;
        let mut table = Table::new(["GROUP", "TYPE", "STATE", "PROTOCOL", ">COORDINATOR"]);
        for group in listed.iter().filter(|group| args.shows(group)) {
            if args.json {
                output.json(group)?;
                continue;
            }
            let coordinator = group.coordinator.map(|broker| broker.to_string()).unwrap_or_default();
            let name = group.group.clone();
            let kind = group.kind.clone();
            table.row([name, kind, group.state.clone(), group.protocol_type.clone(), coordinator]);
        }
        output.table(&table)?;
        Ok(Exit::failed_if(failed))
    })
}

impl ListArgs {
    fn shows(&self, group: &GroupListing) -> bool {
        let is_simple = group.kind == "classic" && group.protocol_type.is_empty();
        let of_kind = |kind: &&str| group.kind.eq_ignore_ascii_case(kind) || (*kind == "simple" && is_simple);
        (self.state.is_empty() || self.state.iter().any(|state| group.state.eq_ignore_ascii_case(state)))
            && (self.kind.is_empty() || self.kind.iter().any(of_kind))
    }
}

pub(super) fn describe(args: &DescribeArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let named = args.which.named()?;
    block_on(0, async {
        let source = Source::open(&args.connection, output).await?;
        let (views, mut failed) = views(&source, named, output).await?;
        let (progress, some_failed) = source.progress(&views, output).await?;
        failed |= some_failed;
        for (index, (view, progress)) in views.iter().zip(progress).enumerate() {
            let unfinished = source.in_flight(view).await.inspect_err(|error| output.error(error));
            failed |= unfinished.is_err();
            let unfinished = unfinished.unwrap_or_default();
            if args.json {
                let mut object = serde_json::to_value(view)?;
                object["offsets"] = serde_json::to_value(&progress)?;
                if view.is_share() {
                    object["in_flight"] = in_flight::to_json(&unfinished);
                }
                output.json(&object)?;
                continue;
            }
            if index > 0 {
                output.line("")?;
            }
            output.line(headline(view))?;
            output.table(&member_table(std::slice::from_ref(view)))?;
            output.table(&task_table(view))?;
            output.table(&progress_table(&progress, false))?;
            in_flight::print(view, &unfinished, output)?;
        }
        Ok(Exit::failed_if(failed))
    })
}

fn headline(view: &GroupView) -> String {
    let mut line = format!("group {}: {}, {}", view.group, view.kind, view.state);
    if !view.assignor.is_empty() {
        line += &format!(", assignor {}", view.assignor);
    }
    if let (Some(epoch), Some(assigned)) = (view.epoch, view.assignment_epoch) {
        line += &format!(", epoch {epoch}");
        if assigned != epoch {
            line += &format!(" (assignment of epoch {assigned})");
        }
    }
    if let Some(coordinator) = view.coordinator {
        line += &format!(", coordinator {coordinator}");
    }
    match view.members.len() {
        1 => line + ", 1 member",
        count => line + &format!(", {count} members"),
    }
}

pub(super) fn members(args: &MembersArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let named = args.which.named()?;
    block_on(0, async {
        let source = Source::open(&args.connection, output).await?;
        let (views, failed) = views(&source, named, output).await?;
        if !args.json {
            output.table(&member_table(&views))?;
            return Ok(Exit::failed_if(failed));
        }
        for view in &views {
            for member in &view.members {
                let mut object = serde_json::json!({ "group": view.group });
                if let (Some(object), serde_json::Value::Object(fields)) =
                    (object.as_object_mut(), serde_json::to_value(member)?)
                {
                    object.extend(fields);
                }
                output.json(&object)?;
            }
        }
        Ok(Exit::failed_if(failed))
    })
}

fn member_table(views: &[GroupView]) -> Table {
    let mut table =
        Table::new(["GROUP", "MEMBER", "INSTANCE", "CLIENT", "HOST", ">EPOCH", ">COUNT", "ASSIGNED"]);
    for view in views {
        for member in &view.members {
            table.row(member_row(&view.group, member));
        }
    }
    table
}

/// The tasks of a streams group, named as Kafka Streams names them: `SUBTOPOLOGY_PARTITION`.
fn task_table(view: &GroupView) -> Table {
    let names = |tasks: &Tasks| {
        let of = |(id, numbers): (&String, &Vec<i32>)| {
            numbers.iter().map(|number| format!("{id}_{number}")).collect::<Vec<_>>()
        };
        tasks.iter().flat_map(of).collect::<Vec<_>>().join(",")
    };
    let mut table = Table::new(["MEMBER", "PROCESS", "ENDPOINT", "ACTIVE", "STANDBY", "WARMUP"]);
    for member in &view.members {
        let Some(streams) = &member.streams else { continue };
        table.row([
            member.member.clone(),
            streams.process.clone(),
            streams.endpoint.clone().unwrap_or_default(),
            names(&streams.active_tasks),
            names(&streams.standby_tasks),
            names(&streams.warmup_tasks),
        ]);
    }
    table
}

fn member_row(group: &str, member: &MemberView) -> [String; 8] {
    let count: usize = member.assignment.values().map(Vec::len).sum();
    let mut assigned = format_partitions(&member.assignment);
    if let Some(target) = &member.target {
        assigned += &format!(" -> {}", format_partitions(target));
    }
    [
        group.to_owned(),
        member.member.clone(),
        member.instance.clone().unwrap_or_default(),
        member.client.clone(),
        member.host.trim_start_matches('/').to_owned(),
        member.epoch.map(|epoch| epoch.to_string()).unwrap_or_default(),
        count.to_string(),
        assigned,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_ignore_case_and_separators() {
        assert_eq!(parse_state("preparing-rebalance"), Ok("PreparingRebalance"));
        assert_eq!(parse_state("Empty"), Ok("Empty"));
        assert!(parse_state("asleep").unwrap_err().contains("Stable"));
        assert_eq!(parse_type("Consumer"), Ok("consumer"));
        assert!(parse_type("x").is_err());
    }
}
