//! `klamm audit`: checks that the records produced were also consumed.
//!
//! `produce --audit` and `consume --audit` count records by topic and by the minute of their timestamps (`audit_tally.rs`)
//! and write the counts to an audit topic (`auditor.rs`). This command reads that topic and compares the two sides
//! (`compare.rs`).

mod auditor;
mod compare;

use std::ops::ControlFlow;
use std::time::Duration;

pub(crate) use auditor::{AuditArgs, Auditor};
use compare::{Ledger, Row, Verdict};
use jiff::Timestamp;
use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::{Output, Severity, Table};
use klamm_cli_base::partitions::partition_hint;
use klamm_cli_base::selector::{TopicSelector, no_match};
use klamm_cli_base::times::parse_time;
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::{ConsumerEvent, Fetched, ReadState};
use klamm_record::BatchError;
use klamm_types::{Clock as _, SystemClock};
use serde_json::json;

use crate::audit_tally::{Count, Side, VERSION};
use crate::read::source::read_to_end;

/// Compare the records consumed with the records produced.
///
/// 'klamm produce --audit TOPIC' counts acknowledged records and 'klamm consume --audit TOPIC' counts consumed records,
/// by topic and by the minute of the record timestamp. Both write their counts to TOPIC every ten seconds and on exit.
/// This command reads all counts and reports, for each minute and consumer name, whether the same records were produced
/// and consumed.
///
/// missing N: at least N records were not consumed.
///
/// more N: N more records were consumed than produced, because some were read twice or their producer ran without
/// --audit.
///
/// exchanged: the counts match, but the records differ.
///
/// not known: a producer could not tell whether some of its records were written.
///
/// as many: the counts match, but the offsets could not be compared.
///
/// not produced: the records are older than the first audited producer.
///
/// not consumed: the topic has no audited consumer.
///
/// open: the minute ended too recently (see --grace).
///
/// Exit codes: 3 if a minute is reported as missing, more or exchanged; 1 if some minutes could not be compared.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seq 100 | klamm produce orders --audit audit -d data
  klamm consume orders -e -g billing --audit audit -d data | wc -l
  klamm audit audit -d data
  klamm audit audit --topic orders --from -1h --json")]
pub struct Args {
    /// The topic that contains the audit counts, or a pattern
    topic: String,

    /// Show only counts for this topic or pattern, such as web* or ^web; may be repeated
    #[arg(long = "topic", value_name = "TOPIC", value_parser = parse_topics)]
    topics: Vec<TopicSelector>,

    /// Show only counts of consumers with this name; may be repeated
    #[arg(long = "consumer", value_name = "NAME")]
    consumers: Vec<String>,

    /// Show only minutes from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: Option<String>,

    /// Show only minutes before this local time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<String>,

    /// How long a minute stays open after it ends
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    grace: Duration,

    /// Also show minutes without a difference
    #[arg(long)]
    all: bool,

    /// Print one JSON object per line, one line for each minute
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

fn parse_topics(text: &str) -> Result<TopicSelector, String> {
    TopicSelector::of_whole_topics(text, "an audit compares whole topics")
}

struct RowFilter<'a> {
    args: &'a Args,
    from: i64,
    until: i64,
}

impl RowFilter<'_> {
    fn holds(&self, row: &Row) -> bool {
        let Args { topics, consumers, .. } = self.args;
        (topics.is_empty() || topics.iter().any(|it| it.has_topic(&row.topic)))
            && (consumers.is_empty() || row.consumer.as_ref().is_none_or(|name| consumers.contains(name)))
            && (self.from..self.until).contains(&row.bucket)
    }
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let topic = parse_topics(&args.topic).map_err(usage)?;
    let now_ms = SystemClock::new().now_ms();
    let time = |flag: &str, text: &Option<String>, otherwise: i64| match text {
        Some(text) => parse_time(text, now_ms).map_err(|error| usage(format!("'--{flag}': {error}"))),
        None => Ok(otherwise),
    };
    let from = time("from", &args.from, i64::MIN)?;
    let until = time("until", &args.until, i64::MAX)?;
    block_on(0, async {
        let ledger = read(&args.connection, &topic, output).await?;
        let grace_ms = i64::try_from(args.grace.as_millis()).unwrap_or(i64::MAX);
        for silent in ledger.silent(now_ms) {
            let side = if silent.side == Side::Produced { "producer" } else { "consumer" };
            output.warn(format_args!(
                "{side} {} (session {}) did not shut down cleanly: its counts after {} are missing",
                silent.name,
                silent.session,
                time_of(silent.last_at)
            ));
        }
        let filter = RowFilter { args, from, until };
        let mut rows = ledger.rows(now_ms, grace_ms);
        for unused in args.topics.iter().filter(|it| !rows.iter().any(|row| it.has_topic(&row.topic))) {
            let severity = if unused.named().is_some() { Severity::Failure } else { Severity::Warning };
            let hint = partition_hint(&unused.to_string());
            output.report(severity, format_args!("{} in the audit counts{hint}", no_match(unused)));
        }
        rows.retain(|row| filter.holds(row));
        show(&rows, args, output)
    })
}

/// Reads the audit topic up to its current end.
async fn read(connection: &Connection, topic: &TopicSelector, output: &mut Output) -> anyhow::Result<Ledger> {
    let mut consumer = read_to_end(connection, topic, output).await?;
    let mut ledger = Ledger::default();
    let mut invalid = 0u64;
    while let Some(event) = consumer.next().await {
        match event {
            ConsumerEvent::Data(fetched) => invalid += take(&mut ledger, &fetched, output),
            // A read with an end offset is never restarted or delayed.
            ConsumerEvent::Ended(_)
            | ConsumerEvent::TopicRecreated { .. }
            | ConsumerEvent::Delayed(..)
            | ConsumerEvent::Blocked(..) => {}
            ConsumerEvent::PositionReset { partition, from, to } => output.damage(format_args!(
                "{partition}: the counts at offsets {from}-{} are already deleted",
                to.saturating_sub(1)
            )),
            ConsumerEvent::Warning(partition, text) => output.warn(format_args!("{partition}: {text}")),
            ConsumerEvent::Damage(partition, loss) => output.damage(format_args!("{partition}: {loss}")),
            ConsumerEvent::Failure(partition, loss) => anyhow::bail!("{partition}: {loss}"),
            ConsumerEvent::Failed(partition, error) => anyhow::bail!("{partition}: {error}"),
        }
    }
    if invalid > 0 {
        output.error(format_args!(
            "ignored {invalid} records of {topic} that are not audit counts of version {VERSION}"
        ));
    }
    Ok(ledger)
}

/// Adds the counts in `fetched`. Returns the number of records that are not valid counts.
fn take(ledger: &mut Ledger, fetched: &Fetched, output: &mut Output) -> u64 {
    let mut invalid = 0;
    let read = fetched.read(&mut ReadState::default(), |_, record| {
        let count = record.value.and_then(|value| serde_json::from_slice::<Count>(value).ok());
        match count.filter(|count| count.audit == VERSION) {
            Some(count) => ledger.take(count),
            None => invalid += 1,
        }
        Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
    });
    if let Err((offset, error)) = read {
        output.damage(format_args!("{}-{}: offset {offset}: {error}", fetched.topic, fetched.partition));
    }
    invalid
}

fn show(rows: &[Row], args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    for row in rows {
        if args.json {
            output.json(&as_json(row))?;
        } else if args.all || !matches!(row.verdict, Verdict::Same | Verdict::AsMany | Verdict::NotProduced) {
            output.line(describe(row))?;
        }
    }
    if !args.json {
        output.table(&summary(rows))?;
    }
    if rows.is_empty() {
        output.warn("there are no counts to compare");
    }
    let any = |holds: fn(Verdict) -> bool| rows.iter().any(|row| holds(row.verdict));
    Ok(match (any(Verdict::is_difference), any(Verdict::is_inconclusive)) {
        (true, _) => Exit::Damage,
        (false, is_inconclusive) => Exit::failed_if(is_inconclusive),
    })
}

fn time_of(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| format!("{time:.0}"))
}

fn describe(row: &Row) -> String {
    let difference = match row.verdict {
        Verdict::Missing(count) | Verdict::More(count) => format!(" {count}"),
        _ => String::new(),
    };
    let mut words = format!("{}{difference}: {} {}", row.verdict.name(), row.topic, time_of(row.bucket));
    match &row.consumer {
        Some(consumer) => words += &format!(": {consumer} consumed {} of {}", row.consumed, row.produced),
        None => words += &format!(": {} were produced", row.produced),
    }
    if row.unknown > 0 {
        words += &format!(", and {} more may have been produced or not", row.unknown);
    }
    if row.twice > 0 {
        words += &format!("; {} at least were read more than once", row.twice);
    }
    if row.late > 0 {
        words += &format!("; {} were read late", row.late);
    }
    words
}

fn as_json(row: &Row) -> serde_json::Value {
    let difference = i128::from(row.consumed) - i128::from(row.produced);
    json!({
        "topic": row.topic,
        "bucket": time_of(row.bucket),
        "bucket_ms": row.bucket,
        "consumer": row.consumer,
        "produced": row.produced,
        "unknown": row.unknown,
        "consumed": row.consumed,
        "difference": i64::try_from(difference).unwrap_or(i64::MAX),
        "read_twice_at_least": row.twice,
        "late": row.late,
        "verdict": row.verdict.name(),
    })
}

fn summary(rows: &[Row]) -> Table {
    let mut table = Table::new([
        "TOPIC",
        "CONSUMER",
        ">MINUTES",
        ">PRODUCED",
        ">CONSUMED",
        ">SAME",
        ">MISSING",
        ">MORE",
        ">OTHER",
        ">OPEN",
    ]);
    let mut ends: Vec<(&str, Option<&str>)> =
        rows.iter().map(|row| (row.topic.as_str(), row.consumer.as_deref())).collect();
    ends.sort_unstable();
    ends.dedup();
    for (topic, consumer) in ends {
        let of = |row: &&Row| row.topic == topic && row.consumer.as_deref() == consumer;
        let of: Vec<&Row> = rows.iter().filter(of).collect();
        let sum = |count: fn(&Row) -> u64| of.iter().map(|row| count(row)).sum::<u64>();
        let minutes = |holds: fn(Verdict) -> bool| of.iter().filter(|row| holds(row.verdict)).count() as u64;
        let cells = [
            of.len() as u64,
            sum(|row| row.produced),
            sum(|row| row.consumed),
            minutes(|verdict| matches!(verdict, Verdict::Same | Verdict::AsMany)),
            sum(|row| if let Verdict::Missing(count) = row.verdict { count } else { 0 }),
            sum(|row| if let Verdict::More(count) = row.verdict { count } else { 0 }),
            minutes(|verdict| verdict == Verdict::Mismatch || verdict.is_inconclusive()),
            minutes(|verdict| verdict == Verdict::Open),
        ];
        let names = [topic.to_owned(), consumer.unwrap_or_default().to_owned()];
        table.row(names.into_iter().chain(cells.iter().map(ToString::to_string)));
    }
    table
}
