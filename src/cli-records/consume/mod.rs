//! `klamm consume`: prints the records of topics to standard output.
//!
//! By default it starts at the beginning, follows, and shows only committed records. It never creates a topic. With
//! `-e` it stops exactly at the end offsets it saw at startup, even if they are preceded by transaction markers or
//! compaction gaps.

mod assigned;
mod files;
mod group;

use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::parse_ranges;
use klamm_cli_base::schemas::RegistryArgs;
use klamm_types::{TopicName, parse_duration};

use crate::audit::{AuditArgs, Auditor};
use crate::audit_tally::Side;
use crate::read::decoding::Decoder;
use crate::read::flags::{FilterFlags, FormatFlags, Setup};
use crate::read::range::Range;
use crate::read::sink::Sink;

/// Consume records from topics and print them.
#[derive(Debug, clap::Args)]
#[command(
    override_usage = "klamm consume [OPTIONS] <TOPICS>...",
    after_help = "\
Formats (-f): %s or %v value, %k key, %h headers (%h{…} formats each one with %k and %v), %t topic, %p partition,
%o offset, %T timestamp, %S %K %H value length, key length and header count, %e %x %y leader epoch, producer id and
producer epoch, %i record number. JSON fields and encodings go in braces: %s{.price} %k{hex} %s{base64} %v{json}
%T{rfc3339} %T{strftime[%F]} %K{big32} %o{hex16}

TIME is a date (2026-01-01, 20260101), a time today (09:30, 18:00:05) or both (2026-01-01T09:30), in UTC unless an offset
follows (09:30+01:00); seconds or milliseconds since 1970; now, or a time relative to now (-15m).

Without -e, consume follows its topics. If the broker is unavailable or a topic is deleted, it prints a warning and
waits; with --timeout and without a group, it fails instead. A recreated topic is read from the beginning. consume exits
when its standard output is closed.

--where and JSON fields accept values nested up to 5000 levels deep. A deeper record is reported and skipped.

Exit codes: 0 success, 1 failure or a record was skipped, 3 damage was found, 130 interrupted.

Examples:
  klamm consume orders -e
  klamm consume orders -o -10 -e -f '%T{rfc3339} %k: %s\\n'
  klamm consume orders -o @-15m --grep 'k:^user-7$' --json
  klamm consume orders -o '@2026-01-01T00:00:00Z:@2026-01-02T00:00:00Z'
  klamm consume orders -o @09:30:@10:00
  klamm consume orders --tail 20
  klamm consume orders -e --json-values | jq .value.amount
  klamm consume orders -e --schemas http://localhost:8081 --where '.amount > 100' -f '%k %s{.amount}\\n'
  klamm consume orders -g billing --json | ./bill
  klamm consume '^orders-' -g audit -e -X group.protocol=consumer
  klamm consume orders -g billing --audit audit | ./bill
  klamm consume picture -c 1 -D '' > picture.png
  klamm consume orders -e -d /var/lib/kafka
  klamm consume orders -d /mnt/backup --skip-damaged --json > rescued.jsonl
  klamm consume /mnt/backup/orders-0/00000000000000000000.log
  klamm consume __consumer_offsets --decode -e -K ' '
  klamm consume orders -g nightly -e -d DIR      # resumes where the last run stopped"
)]
pub struct Args {
    /// The topics to read; with -g, also patterns such as ^orders-.*. Instead of topics: partition directories, segment
    /// files, or - for a segment on standard input, which are read to their end
    #[arg(required_unless_present = "dir")]
    topics: Vec<String>,

    /// Join this consumer group: start at its committed offsets, and commit the offsets of printed records
    #[arg(short, long, value_name = "GROUP", conflicts_with_all = ["partitions", "offset", "tail"])]
    group: Option<String>,

    /// With -g, when to commit: after records are printed (at least once), before (at most once), or never
    #[arg(long, value_name = "WHEN", requires = "group")]
    commit: Option<CommitWhen>,

    /// Read only these partitions: 0,2-4
    #[arg(short, long, value_name = "LIST")]
    partitions: Option<String>,

    /// Where to start and stop: beginning, end, N, -N, N:M, @TIME, @TIME:@TIME [default: beginning]
    #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
    offset: Vec<String>,

    /// Stop at the current end of the topics
    #[arg(short, long)]
    exit: bool,

    /// Stop after N records
    #[arg(short = 'c', long, value_name = "N")]
    count: Option<u64>,

    /// Start with the last N records across all partitions, in timestamp order
    #[arg(long, value_name = "N", conflicts_with = "offset", allow_negative_numbers = true, value_parser = last)]
    tail: Option<usize>,

    /// Stop if no record arrives for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    idle: Option<Duration>,

    #[command(flatten)]
    format: FormatFlags,

    #[command(flatten)]
    filters: FilterFlags,

    /// Flush the output after each record
    #[arg(short, long)]
    unbuffered: bool,

    /// Also print records of open and aborted transactions (isolation.level=read_uncommitted)
    #[arg(long)]
    uncommitted: bool,

    /// Also print control records (transaction markers)
    #[arg(long)]
    control_records: bool,

    /// Print every intact batch up to the current end, list the offsets that are lost, and exit with 3 if there are any.
    /// With -b, only the corrupt batches that the broker sends or reports are detected
    #[arg(long, conflicts_with = "group")]
    skip_damaged: bool,

    /// Print the keys and values of internal topics as JSON: __consumer_offsets, __transaction_state, __share_group_state,
    /// __remote_log_metadata and, with -d, __cluster_metadata
    #[arg(long)]
    decode: bool,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    audit: AuditArgs,

    #[command(flatten)]
    connection: Connection,
}

pub fn run(mut args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    let files = files::open(&mut args, output)?;
    let args = &args;
    setup(args).run(sink(args, output.is_terminal())?, output, |mut config, sink, output| {
        config.consumer.skips_corrupt = args.skip_damaged;
        if args.decode {
            sink.decoder = Some(Decoder::with_internal_topics(sink.decoder.take(), &args.topics)?);
        }
        let group_id = args.group.clone().or_else(|| config.group.id.clone());
        let group = group_id.as_deref().filter(|_| files.is_none() && !args.skip_damaged);
        let auditor = Auditor::start(&args.audit, Side::Consumed, group, &args.connection, &config.client)?;
        sink.tally = auditor.as_ref().map(Auditor::tally);
        let outcome = match group {
            Some(group) => {
                sink.decoder.iter_mut().for_each(Decoder::join_group);
                group::run(args, group, config, sink, output)
            }
            None => assigned::run(args, files, config, sink, output),
        };
        // Write the audit counts even if consuming failed.
        let counted = auditor.map_or(Ok(()), Auditor::close);
        outcome.and_then(|exit| counted.map(|()| exit))
    })
}

struct ReadOptions {
    topics: Vec<TopicName>,
    /// Inclusive ranges; none means all.
    partitions: Vec<(i32, i32)>,
    range: Range,
    ends: bool,
    tail: Option<usize>,
}

fn read_options(args: &Args, now_ms: i64) -> anyhow::Result<ReadOptions> {
    let range =
        Range::parse_all(&args.offset, now_ms).map_err(|error| usage(format!("'--offset': {error}")))?;
    let partitions = match &args.partitions {
        Some(list) => parse_ranges(list).map_err(|error| usage(format!("'--partitions': {error}")))?,
        None => Vec::new(),
    };
    let mut topics = Vec::with_capacity(args.topics.len());
    for name in &args.topics {
        let topic = TopicName::new(name).map_err(|error| {
            let hint = match name {
                name if name.contains(',') => "; separate topics with a space",
                name if name.contains(['^', '$', '*', '+', '|', '(', '[']) => "; patterns need '-g GROUP'",
                name if name.contains('/') => "; there is no such file either",
                _ => "",
            };
            usage(format!("{error}{hint}"))
        })?;
        // A topic that is named twice is read once.
        if !topics.contains(&topic) {
            topics.push(topic);
        }
    }
    Ok(ReadOptions { topics, partitions, ends: args.exit || range.end.is_some(), range, tail: args.tail })
}

/// Parses the N of `--tail`, accepting -N as `tail` does.
fn last(text: &str) -> Result<usize, String> {
    let count = text.strip_prefix('-').unwrap_or(text);
    count.parse().map_err(|_| "expected a number of records".to_owned())
}

fn setup(args: &Args) -> Setup<'_> {
    Setup {
        format: &args.format,
        filters: &args.filters,
        registry: &args.registry,
        connection: &args.connection,
        count: args.count,
        is_uncommitted: args.uncommitted,
        is_for_people: false,
    }
}

fn sink(args: &Args, is_terminal: bool) -> anyhow::Result<Sink> {
    let mut sink = setup(args).sink(is_terminal)?;
    sink.is_unbuffered = args.unbuffered;
    sink.reading.shows_control = args.control_records;
    Ok(sink)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum CommitWhen {
    After,
    Before,
    Never,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    fn parse(line: &[&str]) -> anyhow::Result<(ReadOptions, Sink)> {
        let args = Command::try_parse_from(std::iter::once("consume").chain(line.iter().copied()))?.args;
        Ok((read_options(&args, 0)?, sink(&args, false)?))
    }

    #[test]
    fn flags_set_the_read_options() {
        let (read_options, sink) = parse(&["a", "b", "-p", "0,2-4", "-o", "-5", "-e", "-c", "3"]).unwrap();
        assert_eq!(
            (read_options.topics.len(), read_options.partitions, read_options.ends),
            (2, vec![(0, 0), (2, 4)], true)
        );
        assert_eq!(sink.remaining(), 3);
        assert!(parse(&["a", "-o", "1:5"]).unwrap().0.ends);
        assert!(!parse(&["a"]).unwrap().0.ends);
    }

    #[test]
    fn wrong_flags_are_wrong_usage_before_anything_is_read() {
        for wrong in [
            &[][..],
            &["a/b"],
            &["a", "-o", "soon"],
            &["a", "-p", "x"],
            &["a", "-f", "%q"],
            &["a", "-f", "%s", "--json"],
            &["a", "-D", "\\q"],
            &["a", "--grep", "("],
            &["a", "--tail", "5", "-o", "1"],
            &["a", "--idle", "soon"],
        ] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
