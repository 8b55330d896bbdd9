//! `klamm consume`: records from topics to standard output.
//!
//! Starts at the beginning and follows, unless told otherwise; shows committed records; creates no topic. With
//! `-e` it ends where the log ended when it began, exactly, whatever markers and holes stand there.

mod directory;
mod filter;
mod group;
mod positions;
mod print;
mod range;
mod source;
mod subscription;
mod tail;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use crate::args::{Connection, Target};
use crate::audit::{AuditArgs, Auditor, Side};
use crate::client::{Assignment, ClientConfig, Consumer, IsolationLevel, Pulled};
use crate::exit::{Exit, Signals, usage};
use crate::format::escape::unescape;
use crate::format::output::OutputFormat;
use crate::format::{JSON, has_no_verb};
use crate::output::Output;
use crate::partitions::parse_ranges;
use crate::query::Query;
use crate::runtime::Runtime;
use crate::schemas::{Decoder, RegistryArgs};
use crate::types::{Clock, SystemClock, TopicName, TopicPartition, Uuid, parse_duration};

pub(crate) use directory::unread;
pub(crate) use print::Look;
pub(crate) use subscription::{partitions_of, subscription};

use filter::Filter;
use print::{PrintError, Printer};
use range::Range;
use source::{Source, Span};
use tail::Tail;

/// Print the records of topics.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Formats (-f): %s or %v value, %k key, %h headers (%h{…} each: %k %v), %t topic, %p partition, %o offset,
%T timestamp, %S %K %H lengths and count, %e %x %y leader epoch, producer id and epoch, %i number;
fields of JSON and encodings in braces: %s{.price} %k{hex} %s{base64} %v{json} %T{rfc3339} %T{strftime[%F]} %K{big32} %o{hex16}

Examples:
  klamm consume orders -e
  klamm consume orders -o -10 -e -f '%T{rfc3339} %k: %s\\n'
  klamm consume orders -o @-15m --grep 'k:^user-7$' --json
  klamm consume orders -o '@2026-01-01T00:00:00Z:@2026-01-02T00:00:00Z'
  klamm consume orders --tail 20
  klamm consume orders -e --schemas http://localhost:8081 --where '.amount > 100' -f '%k %s{.amount}\\n'
  klamm consume orders -g billing --json | ./bill
  klamm consume '^orders-' -g audit -e -X group.protocol=consumer
  klamm consume orders -g billing --audit audit | ./bill
  klamm consume picture -c 1 -D '' > picture.png
  klamm consume orders -e -d /var/lib/kafka")]
pub struct Args {
    /// The topics; with -g also patterns: ^orders-.*
    #[arg(required = true)]
    topics: Vec<String>,

    /// Read as a member of this consumer group: begin at its committed offsets, commit what was printed
    #[arg(short, long, value_name = "GROUP", conflicts_with_all = ["partitions", "offset", "tail"])]
    group: Option<String>,

    /// With -g, when to commit: after records are printed (at least once), before (at most once), or never
    #[arg(long, value_name = "WHEN", requires = "group")]
    commit: Option<CommitWhen>,

    /// Read only these partitions: 0,2-4
    #[arg(short, long, value_name = "LIST")]
    partitions: Option<String>,

    /// Where to begin and end: beginning, end, N, -N, N:M, @TIME, @TIME:@TIME [default: beginning]
    #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true)]
    offset: Vec<String>,

    /// Stop at the current end of the topics
    #[arg(short, long)]
    exit: bool,

    /// Stop after so many records
    #[arg(short = 'c', long, value_name = "N")]
    count: Option<u64>,

    /// Begin with the last N records of all partitions together, in order of their timestamps
    #[arg(long, value_name = "N", conflicts_with = "offset", allow_negative_numbers = true, value_parser = last)]
    tail: Option<usize>,

    /// Stop when no record arrived for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    idle: Option<Duration>,

    /// Print records by a format string; 'json' is --json
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json")]
    format: Option<String>,

    /// What to print after each record; empty: nothing. Escapes: \n \t \r \0 \xNN
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"])]
    delimiter: String,

    /// Print the key first, followed by this delimiter
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"])]
    key_delimiter: Option<String>,

    /// Print NULL for a key or value that is null
    #[arg(short = 'Z', long)]
    null: bool,

    /// One JSON object a line; bytes that are not UTF-8 in base64
    #[arg(long, short_alias = 'J')]
    json: bool,

    /// Print only records that match [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN, by default in the value. Repeated, all must
    /// match
    #[arg(long, value_name = "PATTERN")]
    grep: Vec<String>,

    /// Print only records for which this holds, in jq's language: .amount > 100 and .country == "DE". It sees the value,
    /// which is JSON or made so by --schemas, and $key, $topic, $offset, $timestamp, $headers. Repeated, all must hold
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,

    /// Write each record immediately
    #[arg(short, long)]
    unbuffered: bool,

    /// Also print records of open and aborted transactions
    #[arg(long)]
    uncommitted: bool,

    /// Also print the control records that end transactions
    #[arg(long)]
    control_records: bool,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    audit: AuditArgs,

    #[command(flatten)]
    connection: Connection,
}

/// Runs the command.
///
/// # Errors
/// Wrong usage, no broker, no such topic or partition, records that do not fit the format.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let mut config = args.connection.client_config(output)?;
    if args.uncommitted {
        config.consumer.isolation = IsolationLevel::ReadUncommitted;
    }
    let mut printer = printer(args)?;
    // Schemas are asked for between two records, by the thread that prints them.
    let asking = Runtime::new(1)?;
    if args.registry.named().is_some() || !args.conditions.is_empty() {
        let found = asking.block_on(args.registry.found(&args.connection, output))?;
        let registry = found.named().map(|_| found.registry(&config)).transpose()?;
        printer.decoder = registry.map(|registry| Decoder::new(registry, asking.handle().clone()));
    }
    let group_id = args.group.clone().or_else(|| config.group.id.clone());
    let group = group_id.as_deref();
    let auditor = Auditor::start(&args.audit, Side::Consumed, group, &args.connection, &config.client)?;
    printer.tally = auditor.as_ref().map(Auditor::tally);
    let outcome = match group {
        Some(group) => group::run(args, group, config, &mut printer, output),
        None => read(args, config, &mut printer, output),
    };
    // Whatever happened: what was read counts.
    let counted = auditor.map_or(Ok(()), Auditor::close);
    let exit = outcome?;
    counted?;
    Ok(exit)
}

/// Reads without a group.
fn read(
    args: &Args,
    mut config: ClientConfig,
    printer: &mut Printer,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let clock: Arc<dyn Clock> = SystemClock::new();
    for name in &config.only_in_groups {
        output.warn(format_args!("{name} has no effect without '-g GROUP'"));
    }
    if args.connection.timeout.is_given {
        config.client.leader_timeout = Some(args.connection.timeout.time);
    }
    let wish = wish(args, clock.now_ms())?;
    printer.filters.extend(wish.range.window().map(Filter::Stamped));
    if printer.is_done() {
        return Ok(Exit::Done);
    }
    let runtime = Runtime::new(2)?;
    let _inside = runtime.enter();
    let source = match args.connection.target()? {
        Target::Cluster(list) => runtime.block_on(Source::cluster(&list, config))?,
        Target::Dir(dir) => Source::directory(&dir, config.consumer.isolation, Arc::clone(&clock))?,
    };
    let interrupt = Interrupt::listen(&runtime, false);
    let mut work =
        Work { runtime: &runtime, source, clock, interrupt, idle: args.idle, failed: false, output };
    let outcome = work.run(&wish, printer);
    let flushed = work.output.flush_all();
    let (is_interrupted, failed) = (work.interrupt.is_set(), work.failed);
    runtime.shutdown_timeout(Duration::ZERO);
    outcome?;
    flushed?;
    Ok(if is_interrupted { Exit::Interrupted } else { Exit::failed_if(failed) })
}

/// What is to be read.
struct Wish {
    topics: Vec<TopicName>,
    /// Inclusive ranges; none means all.
    partitions: Vec<(i32, i32)>,
    range: Range,
    ends: bool,
    tail: Option<usize>,
}

fn wish(args: &Args, now_ms: i64) -> anyhow::Result<Wish> {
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
                _ => "",
            };
            usage(format!("{error}{hint}"))
        })?;
        // Named twice, it is still read once.
        if !topics.contains(&topic) {
            topics.push(topic);
        }
    }
    Ok(Wish { topics, partitions, ends: args.exit || range.end.is_some(), range, tail: args.tail })
}

/// The last N, as `tail` takes it too: -N.
fn last(text: &str) -> Result<usize, String> {
    let count = text.strip_prefix('-').unwrap_or(text);
    count.parse().map_err(|_| "a number of records is expected".to_owned())
}

fn printer(args: &Args) -> anyhow::Result<Printer> {
    let look = if args.json || args.format.as_deref() == Some(JSON) {
        Look::Json
    } else if let Some(format) = &args.format {
        if has_no_verb(format) {
            return Err(usage(format!(
                "'--format {format}': with no verb in it every record would print as {format}; '{JSON}' is a format, and \
                 strings like '%k: %s\\n'"
            )));
        }
        let format = OutputFormat::compile(format, args.null);
        Look::Format(format.map_err(|error| usage(format!("'--format': {error}")))?)
    } else {
        let bytes =
            |flag: &str, text: &str| unescape(text).map_err(|error| usage(format!("'--{flag}': {error}")));
        let delimiter = bytes("delimiter", &args.delimiter)?;
        let key = args.key_delimiter.as_deref().map(|text| bytes("key-delimiter", text)).transpose()?;
        Look::Format(OutputFormat::delimited(&delimiter, key.as_deref(), args.null))
    };
    let filters = args.grep.iter().map(|text| Filter::parse(text)).collect::<Result<_, _>>();
    let filters = filters.map_err(|error| usage(format!("'--grep': {error}")))?;
    let mut printer = Printer::new(look, filters, args.count.unwrap_or(u64::MAX));
    for text in &args.conditions {
        let query = Query::compile(text).map_err(|why| usage(format!("'--where {text}': {why}")))?;
        printer.filters.push(Filter::Where(query));
    }
    printer.is_unbuffered = args.unbuffered;
    printer.reading.shows_control = args.control_records;
    Ok(printer)
}

/// When a group's commits are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum CommitWhen {
    After,
    Before,
    Never,
}

/// Set by SIGINT, and by SIGTERM and SIGHUP where they are to be heard. A second one ends the process at once.
#[derive(Default)]
pub(crate) struct Interrupt {
    is_set: AtomicBool,
    /// It was not SIGINT: whoever stops us in order shall hear that we did.
    is_orderly: AtomicBool,
    set: Notify,
}

impl Interrupt {
    pub(crate) fn listen(runtime: &Runtime, hears_terminate: bool) -> Arc<Self> {
        let interrupt = Arc::<Self>::default();
        let listening = Arc::clone(&interrupt);
        runtime.spawn(async move {
            let signals = if hears_terminate { Signals::all() } else { Signals::interrupts() };
            let Ok(mut signals) = signals else { return };
            listening.is_orderly.store(signals.next().await == Exit::Done, Ordering::Relaxed);
            listening.raise();
            // Whoever asks again does not want to wait for a reader, or a broker, that does nothing.
            signals.next().await;
            std::process::exit(Exit::Interrupted.code().into());
        });
        interrupt
    }

    fn raise(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        self.set.notify_one();
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// What a command that was interrupted ends with.
    pub(crate) fn exit(&self) -> Exit {
        if self.is_orderly.load(Ordering::Relaxed) { Exit::Done } else { Exit::Interrupted }
    }

    /// Resolves once it is set, for one who waits.
    pub(crate) async fn came(&self) {
        if !self.is_set() {
            self.set.notified().await;
        }
    }
}

struct Work<'a> {
    runtime: &'a Runtime,
    source: Source,
    clock: Arc<dyn Clock>,
    interrupt: Arc<Interrupt>,
    idle: Option<Duration>,
    /// A partition could not be read to its end.
    failed: bool,
    output: &'a mut Output,
}

impl Work<'_> {
    fn run(&mut self, wish: &Wish, printer: &mut Printer) -> anyhow::Result<()> {
        let found = self.runtime.block_on(self.source.partitions(&wish.topics, &wish.partitions))?;
        if let Source::Directory { directory, .. } = &self.source {
            directory.warn_of_remote(&found, self.output)?;
        }
        if let Some(count) = wish.tail {
            return self.tail(wish, &found, count, printer);
        }
        let mut assignments = Vec::new();
        for Span { partition, earliest, latest, start, end } in
            self.runtime.block_on(self.source.spans(found, &wish.range))?
        {
            let start = if start < earliest {
                self.output.warn(format_args!(
                    "{partition}: offset {start} is already deleted: the log begins at {earliest}"
                ));
                earliest
            } else if start > latest {
                anyhow::bail!("{partition}: offset {start} does not exist yet: the log ends at {latest}");
            } else {
                start
            };
            let end = end.or(wish.ends.then_some(latest));
            assignments.push(Assignment { partition, topic_id: Uuid::ZERO, start, start_epoch: None, end });
        }
        let mut consumer = self.source.start(assignments)?;
        self.print_all(&mut consumer, printer)
    }

    /// Prints what comes until everything ended, enough came, or nobody wants more.
    fn print_all(&mut self, consumer: &mut Consumer, printer: &mut Printer) -> anyhow::Result<()> {
        while let Some(pulled) = self.next(consumer)? {
            if let Pulled::Data(fetched) = &pulled {
                printer.print(fetched, self.output).map_err(|error| explain(error, fetched))?;
                if printer.is_done() {
                    return Ok(());
                }
            }
            self.say(pulled);
        }
        Ok(())
    }

    /// What comes next; `None` where there is, or shall be, no more. Before a wait the reader gets all there is.
    fn next(&mut self, consumer: &mut Consumer) -> anyhow::Result<Option<Pulled>> {
        if self.interrupt.is_set() {
            return Ok(None);
        }
        if let Some(pulled) = consumer.try_next() {
            return Ok(Some(pulled));
        }
        self.output.flush_all()?;
        let patience = self.idle.unwrap_or(Duration::MAX);
        let (clock, interrupt) = (Arc::clone(&self.clock), Arc::clone(&self.interrupt));
        Ok(self.runtime.block_on(async {
            tokio::select! {
                biased;
                pulled = consumer.next() => pulled,
                () = interrupt.set.notified() => None,
                () = clock.wait(patience), if patience != Duration::MAX => None,
            }
        }))
    }

    fn say(&mut self, pulled: Pulled) {
        match pulled {
            Pulled::Data(_) | Pulled::Ended(_) => {}
            Pulled::Jumped { partition, from, to } => {
                self.output.warn(format_args!(
                    "{partition}: offset {from} is out of range; reading continues at {to}"
                ));
            }
            Pulled::MadeAgain { partition, topic_id } => {
                self.output.warn(made_again(&partition, topic_id));
            }
            Pulled::Delayed(partition, error) => self.output.warn(format_args!("{partition}: {error}")),
            Pulled::Failed(partition, error) => {
                self.failed = true;
                self.output.error(format_args!("{partition}: {error}"));
            }
        }
    }

    /// The last records of all partitions, then what follows.
    fn tail(
        &mut self,
        wish: &Wish,
        found: &[TopicPartition],
        count: usize,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        let back = Range::before_end(i64::try_from(count).unwrap_or(i64::MAX));
        let spans = self.runtime.block_on(self.source.spans(found.to_vec(), &back))?;
        let mut tail = Tail::new(count);
        let bounds = |span: &Span| (span.partition.clone(), (span.earliest, span.latest));
        let bounds: std::collections::BTreeMap<_, _> = spans.iter().map(bounds).collect();
        let mut round: Vec<Assignment> = spans
            .iter()
            .map(|span| Assignment {
                partition: span.partition.clone(),
                topic_id: Uuid::ZERO,
                start: span.start,
                start_epoch: None,
                end: Some(span.latest),
            })
            .collect();
        while !round.is_empty() && !self.interrupt.is_set() {
            tail.begin(round.iter().map(|assignment| assignment.partition.clone()));
            self.collect(&mut tail, round.clone(), printer)?;
            round.retain_mut(|assignment| {
                let &(earliest, latest) = bounds.get(&assignment.partition).unwrap_or(&(0, 0));
                match tail.further_back(assignment, earliest, latest) {
                    Some(start) => {
                        assignment.start = start;
                        true
                    }
                    None => false,
                }
            });
        }
        for fetched in tail.into_fetched() {
            printer.print(&fetched, self.output).map_err(|error| explain(error, &fetched))?;
        }
        if wish.ends || printer.is_done() {
            return Ok(());
        }
        let follow = spans.into_iter().map(|span| Assignment {
            partition: span.partition,
            topic_id: Uuid::ZERO,
            start: span.latest,
            start_epoch: None,
            end: None,
        });
        let mut consumer = self.source.start(follow.collect())?;
        self.print_all(&mut consumer, printer)
    }

    fn collect(
        &mut self,
        tail: &mut Tail,
        round: Vec<Assignment>,
        printer: &mut Printer,
    ) -> anyhow::Result<()> {
        let mut consumer = self.source.start(round)?;
        while let Some(pulled) = self.next(&mut consumer)? {
            if let Pulled::Data(fetched) = &pulled {
                let Printer { filters, reading, .. } = printer;
                let topic = Arc::clone(&fetched.topic);
                let wanted = |record: &crate::record::RecordRef<'_>| {
                    filters.iter().all(|filter| filter.holds(&topic, record))
                };
                let taken = tail.take(fetched, reading, wanted);
                taken.map_err(|error| explain(error.into(), fetched))?;
            }
            self.say(pulled);
        }
        Ok(())
    }
}

/// A topic that is read has been made again. Where topics have no ids that is a guess.
fn made_again(partition: &TopicPartition, topic_id: Uuid) -> String {
    match topic_id.is_zero() {
        false => {
            format!("{partition}: the topic was deleted and created again; it is read from its beginning")
        }
        true => format!(
            "{partition}: the topic disappeared and came back. This cluster has no topic ids, so klamm treats it as \
            new and reads it from its beginning"
        ),
    }
}

fn explain(error: PrintError, fetched: &crate::client::Fetched) -> anyhow::Error {
    let (topic, partition) = (&fetched.topic, fetched.partition);
    match error {
        PrintError::Output(error) => error.into(),
        PrintError::Damaged { offset, source } => {
            anyhow::anyhow!("{topic}-{partition}: the batch at offset {offset} is corrupt: {source}")
        }
        PrintError::Format { offset, why } => {
            anyhow::anyhow!(
                "{topic}-{partition}: the record at offset {offset} does not fit the format: {why}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    fn parse(line: &[&str]) -> anyhow::Result<(Wish, Printer)> {
        let args = Command::try_parse_from(std::iter::once("consume").chain(line.iter().copied()))?.args;
        Ok((wish(&args, 0)?, printer(&args)?))
    }

    #[test]
    fn flags_come_to_what_they_say() {
        let (wish, printer) = parse(&["a", "b", "-p", "0,2-4", "-o", "-5", "-e", "-c", "3"]).unwrap();
        assert_eq!((wish.topics.len(), wish.partitions, wish.ends), (2, vec![(0, 0), (2, 4)], true));
        assert_eq!(printer.count_max, 3);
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
