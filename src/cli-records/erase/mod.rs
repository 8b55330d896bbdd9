//! `klamm erase`: removes single records from the files of a stopped node.

mod listing;
mod selection;
mod selector;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use indicatif::ProgressBar;
use klamm_cli_base::args::{CONNECTION_HEADING, ClientProperties, Connection, DryRun, Target};
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::render::PatternFlags;
use klamm_cli_base::schemas::{DecodingArgs, RegistryArgs, Side};
use klamm_cli_base::zones::ZoneFlag;
use klamm_directory::erase::{LogErasure, Node, Places, for_a_cluster};
use klamm_storage::StorageError;
use klamm_types::{TargetFlags, TopicPartition, plural, suggest};

use self::listing::Listing;
use self::selection::{Records, Selection};
use self::selector::{Copies, Run, SchemaDoubts, apply_limits};
use crate::get::KeyEncoding;
use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup};
use crate::read::sink::Sink;
use crate::read::times::TimeFlags;

/// For the schema registry, which is all that the command connects to.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Remove single records from the files of a topic. This cannot be undone.
///
/// erase selects records as 'klamm consume --uncommitted' does, and lists their offsets. With --execute, it locks the
/// directory and rewrites the segments that have them. All other records keep their offsets. Trimmed records that are still in
/// a file go too, and in a compacted topic the earlier records of a selected key. If it is interrupted, the same command
/// finishes the work.
///
/// It works on the directory of commands, of a stopped node or of a local backup, for topics with one replica and no tier.
/// Backups and mirrors continue, and still have the records.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
In a cluster, stop the topic's clients, back it up, check that with 'klamm verify --against', erase in the backup, delete the \
topic and restore it.

A selection that moves, such as --tail, -c, -o -N or --since 15m, works only without --execute, which prints a command with \
fixed offsets.

Exit codes: 0 no selected record is left, 1 failure or one may be left, as in a .kept file, 3 damage was found.

Examples:
  klamm erase orders --grep 'password=' -d data
  klamm erase orders --record 0@41 -d data --execute
  klamm erase users --key alice -d data --execute
  klamm erase orders --where '.customer == 4711' --values -d data
  klamm erase orders --grep '!p+ss(word' --fixed-strings -d data
  klamm erase orders --tail 1 -d data
  klamm erase orders --trimmed -d data --execute")]
pub struct Args {
    /// The topic, or some of its partitions: logs:0,2-4
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// Only these partitions: 0,2-4
    #[arg(short, long, value_name = "LIST", help_heading = SELECTION_HEADING)]
    partitions: Option<String>,

    /// These offsets of a partition: 0@41 or 0@41-45,50. It may be repeated for other partitions
    #[arg(long, value_name = "P@OFFSETS", conflicts_with = "offset",
          help_heading = SELECTION_HEADING)]
    record: Vec<Records>,

    /// Only these offsets of each partition: N:M, where M stays. All forms: beginning, N (from there on), -N, N:M, @TIME,
    /// @TIME:@TIME
    #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true, conflicts_with_all = ["since", "until"],
          help_heading = SELECTION_HEADING)]
    offset: Vec<String>,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    times: TimeFlags,

    /// Only the records with this key, in any partition
    #[arg(long, value_name = "KEY", allow_negative_numbers = true, help_heading = SELECTION_HEADING)]
    key: Option<OsString>,

    /// How KEY is written
    #[arg(long, value_name = "ENCODING", default_value = "text", requires = "key", hide_short_help = true,
          help_heading = SELECTION_HEADING)]
    key_encoding: KeyEncoding,

    #[command(flatten)]
    filters: FilterFlags,

    /// Take the pattern of --grep as plain text. It is sought in the value, and has no prefixes such as ! and k:
    #[arg(long, requires = "grep", help_heading = SELECTION_HEADING)]
    fixed_strings: bool,

    /// Only the last N of the records. They are those of all partitions together, in timestamp order
    #[arg(long, value_name = "N", conflicts_with = "offset", help_heading = SELECTION_HEADING)]
    tail: Option<usize>,

    /// Only the first N of the records
    #[arg(short = 'c', long, value_name = "N", help_heading = SELECTION_HEADING)]
    count: Option<usize>,

    /// The records that 'klamm offsets trim' has left in a file. Every other selection includes them
    #[arg(long, help_heading = SELECTION_HEADING)]
    trimmed: bool,

    /// Erase the records; without this, only list them
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Also print each record's key and value
    #[arg(long, help_heading = OUTPUT_HEADING)]
    values: bool,

    /// Print one JSON object per line. The last one sums up
    #[arg(long, help_heading = OUTPUT_HEADING)]
    json: bool,

    /// The log directory; repeat it for a node with several [env: KLAMM_DIR]
    #[arg(short, long = "dir", value_name = "DIR", help_heading = CONNECTION_HEADING)]
    dirs: Vec<PathBuf>,

    /// Refused, with the way for a cluster
    #[arg(short, long, hide = true, conflicts_with = "dirs")]
    bootstrap: Option<String>,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    decoding: DecodingArgs,

    #[command(flatten)]
    properties: ClientProperties,
}

impl Args {
    fn patterns(&self) -> PatternFlags {
        PatternFlags::with_fixed_strings(self.fixed_strings)
    }
}

type Logs = Vec<(TopicPartition, LogErasure)>;

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let selection = Selection::of(args, output)?;
    let (connection, dirs) = directories(args)?;
    // The schemas may be in any directory of the node.
    let connection = Connection { dir: Some(joined(&dirs)), ..connection };
    let setup = Setup {
        format: &FormatFlags::of_decoding(&args.decoding),
        filters: &args.filters,
        patterns: args.patterns(),
        registry: &args.registry,
        connection: &connection,
        count: None,
        is_uncommitted: true,
        is_for_people: false,
        // A key or a text may be visible only in the decoded record.
        reads_json: compares_text(args) && args.filters.lines.format()?.is_none(),
    };
    let mut sink = setup.sink(false)?;
    if let Some(key) = &selection.key {
        setup.select_key(&mut sink, key.clone(), matches!(args.key_encoding, KeyEncoding::Text))?;
    }
    // The listing prints the records.
    sink.renderer.set_counter(None);
    // A damaged record that still names the person must be listed.
    sink.renderer.selection.conditions.search_for_any_string();
    sink.has_key_condition = sink.renderer.selection.conditions.queries().reads(Side::Key);
    let doubts = schema_doubts(args, &connection, &sink);
    let outcome =
        setup.run(sink, output, |_, sink, output| erase(args, &selection, &dirs, doubts, sink, output));
    match outcome.as_ref().err().and_then(|error| error.downcast_ref()) {
        Some(StorageError::Damaged(damage)) => {
            output.damage(format_args!(
                "{damage}; these bytes may be any records, so run {} first, which moves them to a .kept \
                 file",
                suggest!("verify --repair")
            ));
            Ok(Exit::Damage)
        }
        _ => outcome,
    }
}

/// As the commands that read take them.
fn joined(dirs: &[PathBuf]) -> PathBuf {
    Vec::from_iter(dirs.iter().map(|dir| dir.as_os_str())).join(OsStr::new(",")).into()
}

fn compares_text(args: &Args) -> bool {
    args.key.is_some() || !args.filters.grep.is_empty()
}

fn schema_doubts(args: &Args, connection: &Connection, sink: &Sink) -> SchemaDoubts {
    if args.decoding.no_schemas || args.registry.is_specified(connection) {
        return SchemaDoubts::default();
    }
    let has_text_key = args.key.is_some() && matches!(args.key_encoding, KeyEncoding::Text);
    let is_compared = |side: &Side| match side {
        _ if sink.renderer.selection.searches(*side) => true,
        Side::Key => has_text_key || sink.has_key_condition,
        Side::Value => sink.renderer.selection.conditions.queries().reads(Side::Value),
    };
    SchemaDoubts { warns: true, sides: Side::BOTH.into_iter().filter(is_compared).collect() }
}

fn directories(args: &Args) -> anyhow::Result<(Connection, Vec<PathBuf>)> {
    let connection = Connection {
        bootstrap: args.bootstrap.clone(),
        dir: args.dirs.first().cloned(),
        ..Connection::to_cluster("", TIMEOUT, &args.properties)
    };
    match connection.target()? {
        Target::Dir(first) => {
            Ok((connection, [first].into_iter().chain(args.dirs.iter().skip(1).cloned()).collect()))
        }
        Target::Cluster(_) => Err(usage(format!(
            "erase needs '-d DIR', since a broker cannot remove single records; {}",
            for_a_cluster("TOPIC", &TargetFlags::of_process())
        ))),
    }
}

fn erase(
    args: &Args,
    selection: &Selection,
    dirs: &[PathBuf],
    schema_doubts: SchemaDoubts,
    sink: &mut Sink,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    sink.load_formats([selection.topic.as_str()])?;
    sink.seek_key_in(selection.topic.as_str())?;
    let node = Node::open(dirs, args.execute, output.findings())?;
    let mut logs = logs(&node, selection)?;
    let mut places = node.places_of(&selection.topic)?;

    let bytes = logs.iter().map(|(_, log)| log.bytes_to_plan()).sum::<Result<u64, _>>()?;
    let bar = output.progress_bytes(bytes, "reading");
    let listing = &mut Listing::new(args, &selection.topic, dirs);
    let mut run = Run { selection, sink, listing, output, bar, partition: 0, limit: None, schema_doubts };
    if run.sink.has_file_for(selection.topic.as_str()) {
        // A later record's prefix can show that an earlier one is of another type.
        run.for_each(&mut logs, |log, run| log.find_selected(run, &mut |_, _| Ok(())))?;
    }
    run.limit = apply_limits(args, &logs, &mut run)?;
    run.bar.reset();
    run.for_each(&mut logs, |log, run| log.plan(run))?;
    run.listing.finish(run.output)?;
    run.listing.refuse_open_transaction()?;

    let mut discarded = places.deleted.clone();
    for (_, log) in &logs {
        discarded.extend(log.discarded_files()?);
    }
    if args.execute {
        run.bar = progress_of_rewriting(&logs, run.output);
        node.remove_deleted(&places)?;
        run.for_each(&mut logs, |log, run| log.execute(run))?;
        // NFS and FUSE keep a replaced segment under another name while it is open.
        drop(logs);
        places = node.places_of(&selection.topic)?;
    }
    keep_matching(&mut places, &node, &mut run)?;
    listing.conclude(selection, &discarded, &places, output)?;
    if !args.execute && node.is_in_use() {
        output.info("another process is using the directory, and has to stop first");
    }
    Ok(Exit::Done)
}

/// Removes the places that are known to have no selected record.
fn keep_matching(places: &mut Places, node: &Node, run: &mut Run<'_>) -> anyhow::Result<()> {
    let selection = run.selection;
    for (path, what) in std::mem::take(&mut places.files) {
        if node.may_have_match(&path, &selection.topic, run)? {
            places.files.push((path, what));
        }
    }
    for (topic, kind) in std::mem::take(&mut places.topics) {
        if !selection.can_search(kind) || node.may_have_match_in_topic(&topic, &mut Copies(run))? {
            places.topics.push((topic, kind));
        }
    }
    Ok(())
}

fn progress_of_rewriting(logs: &Logs, output: &Output) -> ProgressBar {
    output.progress_bytes(logs.iter().map(|(_, log)| log.bytes_to_rewrite()).sum(), "rewriting")
}

/// The logs of the selected partitions. Fails before anything is changed if one cannot be erased from.
fn logs(node: &Node, selection: &Selection) -> anyhow::Result<Logs> {
    let topic = &selection.topic;
    let numbers = node.partitions_of(topic)?;
    if let Some(number) = selection.named_partitions().find(|number| !numbers.contains(number)) {
        bail!(
            "topic {topic} has no partition {number}: it has {}",
            plural(numbers.len() as u64, "partition")
        );
    }
    let mut logs = Vec::new();
    for number in numbers.into_iter().filter(|number| selection.has_partition(*number)) {
        let partition = TopicPartition::new(topic.clone(), number);
        if let Some(mut log) = node.erasure_of(&partition)? {
            log.restrict(selection.offsets(&partition, &log.bounds()?)?);
            logs.push((partition, log));
        }
    }
    Ok(logs)
}
