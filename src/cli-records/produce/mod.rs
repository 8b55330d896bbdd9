//! `klamm produce`: sends records from standard input or files to a topic.
//!
//! Nothing is dropped silently: empty lines are records, each failure is reported with its line number, and the exit
//! code is 0 only if every record was acknowledged (with `-d`, synced to disk).
//!
//! 1. [`run`] turns the [`args`] into a syntax and options, and loads the [`schemas`].
//! 2. `send` checks the [`inputs`], and connects to a cluster or to the directory's broker.
//! 3. A [`parser`] turns bytes into records, and a [`sender`] sends them. There are two loops over them: [`feed`] reads each
//!    input once, and [`ship`], the shipper of `--resume` and `--follow`, keeps a position in each file.
//! 4. `send` waits for the directory's sync.

mod args;
mod decompress;
mod encoding;
mod error;
mod feed;
mod inputs;
mod interrupt;
mod line_time;
mod parser;
mod rotation;
mod schemas;
mod sender;
mod session;
mod ship;
mod signatures;
mod source;
mod waker;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
pub use args::Args;
use args::{AcksArg, CommitInterval};
use decompress::IfCompressed;
use feed::Feed;
use inputs::CheckedInput;
use interrupt::{CommittingSignals, Drain, Interrupt};
use klamm_cli_base::args::Target;
use klamm_cli_base::csv;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::embedded::Embedded;
use klamm_cli_base::exit::{BadFile, Exit, Usage, has_failed, in_one_line, usage};
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::format::input::{Delimited, InputFormat, Joined, Splitter};
use klamm_cli_base::format::{JSON, has_no_verb};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::Partitions;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::times::parse_time;
use klamm_client::{Acks, ClientConfig, Cluster, InvalidRecords, InvalidTimestamp, ProducerOptions};
use klamm_record::Codec;
use klamm_storage::disk::RunningWriter;
use klamm_types::{Clock, SystemClock};
use parser::{CsvOptions, Structure, Syntax, Types};
use regex::bytes::Regex;
use schemas::Schemas;
use sender::{
    Due, Encoders, Fields, Fixed, LineFilter, Linger, PlainLines, SendOptions, Sender, SizeLimit,
    TransactionOptions,
};
use session::{Session, connect_patiently, start_or_give_up};
use ship::Shipping;

use crate::audit::Auditor;
use crate::audit_tally::Side;

/// The default transaction timeout, which is the brokers' default `transaction.max.timeout.ms`.
const INPUT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The default `batch.size` with zstd, which compresses inputs above 256 KiB both faster and better.
const ZSTD_BATCH_BYTES: usize = 512 << 10;
/// A broker syncs a shipper's batches before it acknowledges them, and at most five are under way.
const SHIPPED_BATCH_BYTES: usize = 1_000_000;

/// Failed records are reported on stderr and set exit code 1; they do not make this return an error.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let syntax = syntax(args)?;
    let mut options = send_options(args, &syntax)?;
    let shipping = shipping(args, &syntax)?;
    let config = config(args, shipping.as_ref(), output)?;
    let schemas = Schemas::load(args)?;
    options.linger = Linger::new(args, &config.producer);
    options.transaction = transaction(args, &config.producer, shipping.is_some());
    if args.dry_run
        && let Some(shipping) = &shipping
    {
        return preview(args, &syntax, options, shipping, config, schemas, output);
    }
    // A shipper that has nothing to send needs no broker.
    if let (Some(shipping), Some(id)) = (&shipping, &config.producer.transactional_id)
        && let Target::Dir(dir) = args.connection.target()?
        && !always_needs_broker(args)
        && ship::is_needless(&dir, shipping, &syntax, id)
    {
        return Ok(Exit::Done);
    }
    send(args, &syntax, options, shipping.as_ref(), config, schemas, output)
}

/// `--dry-run`.
fn preview(
    args: &Args,
    syntax: &Syntax,
    mut options: SendOptions,
    shipping: &Shipping,
    config: ClientConfig,
    schemas: Schemas<'_>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let limit = SizeLimit::new(syntax, args.has_schema(), &config.producer);
    match schemas.encoders(topic(args), &config, &Runtime::new(0)?, output) {
        Ok(encoders) => options.encoders = encoders,
        Err(error) if error.is::<BadFile>() || error.is::<Usage>() => return Err(error),
        Err(error) => {
            output
                .error(format_args!("{}; the lines are not checked against the schema", in_one_line(&error)));
        }
    }
    let exit = ship::dry_run(args, shipping, syntax, &options, limit, config, output)?;
    args.connection.confirm_preview(exit, output)
}

fn send(
    args: &Args,
    syntax: &Syntax,
    mut options: SendOptions,
    shipping: Option<&Shipping>,
    mut config: ClientConfig,
    schemas: Schemas<'_>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let limit = SizeLimit::new(syntax, args.has_schema(), &config.producer);
    let inputs =
        if args.ships() { Vec::new() } else { inputs::check_all(topic(args), args, syntax, output)? };
    limit_outages(args, &inputs, &mut config);
    config.producer.awaits_sync = options.is_report && matches!(args.connection.target()?, Target::Dir(_));
    let runtime = Runtime::new(2)?;
    // A usage error must come before a directory is opened.
    args.audit.check()?;
    // A directory advertises no registry, so its schemas need no broker.
    let schemas = match args.connection.target()? {
        Target::Dir(_) => schemas.resolved(&config, &runtime, output)?,
        Target::Cluster(_) => schemas,
    };
    let signals =
        options.transaction.as_ref().map_or(CommittingSignals::None, TransactionOptions::committing_signals);
    let listen = || Interrupt::listen(&runtime, signals, options.drain);
    // A program may be writing already. For other input, a signal ends the process until it has a broker.
    let drains = !options.drain.time.is_zero() && inputs.iter().any(CheckedInput::is_pipe);
    if drains {
        output.ignore_errors_after_signal();
    }
    let start = || {
        let interrupt = drains.then(listen).transpose()?;
        anyhow::Ok((runtime.block_on(connect(args, &config, interrupt.as_deref()))?, interrupt))
    };
    // With `--wait`, connect first. Without it, the audit and the schemas come first, so that a wrong one creates nothing.
    let started = args.wait.then(start).transpose()?;
    let auditor = Auditor::start(&args.audit, Side::Produced, None, &args.connection, &config.client)?;
    let tally = auditor.as_ref().map(Auditor::tally);
    options.encoders = schemas.encoders(topic(args), &config, &runtime, output)?;
    let ((cluster, embedded), interrupt) = started.map_or_else(start, Ok)?;
    let _announced = match (args.connection.target()?, &config.producer.transactional_id) {
        (Target::Dir(dir), Some(id)) if shipping.is_some() => RunningWriter::announce(&dir, id),
        _ => None,
    };
    let run = || {
        let _inside = runtime.enter();
        let session = Session::new(&runtime, cluster, interrupt.map_or_else(listen, Ok)?);
        let sender = Sender::start(&session, &options, config.producer, limit, tally, output)?;
        match shipping {
            Some(shipping) => ship::run(&session, shipping, syntax, &options, sender),
            None => {
                Feed::new(&session, syntax, &options, sender, IfCompressed::new(args, syntax)).run(inputs)
            }
        }
    };
    let exit = run();
    // Sync the log directory before reporting the outcome, even after a failure.
    if let Some(embedded) = embedded {
        runtime
            .block_on(embedded.stop_after(has_failed(&exit)))
            .context("the written records may not be synced to disk")?;
    }
    // Write the audit counts even if producing failed.
    let counted = auditor.map_or(Ok(()), Auditor::close);
    let exit = exit?;
    counted?;
    // Nothing is in flight, and connections close with the process.
    runtime.shutdown_timeout(Duration::ZERO);
    Ok(exit)
}

async fn connect(
    args: &Args,
    config: &ClientConfig,
    interrupt: Option<&Interrupt>,
) -> anyhow::Result<(Cluster, Option<Embedded>)> {
    let connected = async {
        if args.wait {
            connect_patiently(&args.connection, &config.client).await
        } else {
            args.connection.connect(config.client.clone()).await
        }
    };
    match interrupt {
        Some(interrupt) => start_or_give_up(connected, interrupt).await,
        None => connected.await,
    }
}

/// The lines of a stream wait without a limit, unless the user has named one.
fn limit_outages(args: &Args, inputs: &[CheckedInput], config: &mut ClientConfig) {
    if inputs.iter().any(CheckedInput::is_open_stream) {
        config.client.reach_limit.lift();
    }
    let producer = &mut config.producer;
    let timeout = args.connection.timeout;
    let has_own_limit =
        args.wait || producer.is_delivery_timeout_given || producer.transactional_id.is_some();
    if timeout.is_given && !has_own_limit && inputs.iter().any(CheckedInput::is_stream) {
        producer.set_delivery_timeout(timeout.time);
    }
}

fn drain(args: &Args) -> Drain {
    if args.rate.is_some() || args.is_all_or_nothing() {
        return Drain::given(Duration::ZERO);
    }
    args.drain.map_or(Drain::DEFAULT, Drain::given)
}

/// Whether a flag is checked against the topic, or writes to one, also without input.
fn always_needs_broker(args: &Args) -> bool {
    let named = [&args.audit.audit, &args.schema, &args.key_schema, &args.at];
    named.iter().any(|it| it.is_some()) || matches!(partition(args), Ok(Some(_))) || args.delay.is_some()
}

fn transaction(args: &Args, producer: &ProducerOptions, ships: bool) -> Option<TransactionOptions> {
    Some(TransactionOptions {
        id: producer.transactional_id.clone()?,
        every: args
            .commit_every
            .or(ships
                .then_some(CommitInterval::Time(ship::COMMIT_INTERVAL.max(args.linger.unwrap_or_default())))),
        is_repeatable: ships,
        timeout: producer.transaction_timeout(),
        delivery_timeout: producer.delivery_timeout,
        begin_timeout: producer.leader_timeout,
    })
}

fn config(args: &Args, shipping: Option<&Shipping>, output: &mut Output) -> anyhow::Result<ClientConfig> {
    let mut config = args.connection.client_config(output)?;
    if !args.wait && !args.follow {
        args.connection.timeout.limit_reaching(&config.client);
    }
    let producer = &mut config.producer;
    producer.leader_timeout =
        (args.connection.timeout.is_given && !args.wait).then_some(args.connection.timeout.time);
    if let Some(acks) = args.acks {
        producer.acks = match acks {
            AcksArg::None => Acks::None,
            AcksArg::Leader => Acks::Leader,
            AcksArg::All => Acks::All,
        };
    }
    if producer.idempotence == Some(true) && producer.acks != Acks::All {
        return Err(usage("'--acks': enable.idempotence=true requires --acks all"));
    }
    if let Some(given) = &args.compression {
        let (name, level) = given.split_once(':').map_or((given.as_str(), None), |(n, l)| (n, Some(l)));
        producer.codec = Codec::from_name(name).ok_or_else(|| {
            usage(format!("'--compression {given}': expected none, gzip, snappy, lz4 or zstd"))
        })?;
        if let Some(level) = level {
            let level = level
                .parse()
                .map_err(|_| usage(format!("'--compression {given}': the level is not a number")))?;
            producer.levels.push((producer.codec, level));
        }
        producer.compression().map_err(|error| usage(format!("'--compression {given}': {error}")))?;
    }
    if shipping.is_some() && producer.codec == Codec::None {
        producer.batch_bytes.get_or_insert(SHIPPED_BATCH_BYTES);
    } else if producer.codec == Codec::Zstd {
        producer.batch_bytes.get_or_insert(ZSTD_BATCH_BYTES);
    }
    if let Some(name) = &args.partitioner {
        producer.partitioner = name.parse().map_err(usage)?;
    }
    match args.transactional_id.clone().or_else(|| shipping.map(Shipping::transactional_id)) {
        Some(id) if id.is_empty() => return Err(usage("'--transactional-id' is empty")),
        Some(_) if !producer.is_idempotent() => {
            let flag = if shipping.is_some() { "shipping files" } else { "'--transactional-id'" };
            return Err(usage(format!("{flag} requires --acks all and enable.idempotence=true")));
        }
        Some(id) => {
            producer.transactional_id = Some(id);
            producer
                .transaction_timeout
                .get_or_insert(shipping.map_or(INPUT_TIMEOUT, |_| shipping_timeout(args)));
        }
        None if producer.transaction_timeout.is_some() => {
            output.warn("transaction.timeout.ms has no effect without '--transactional-id ID'");
        }
        None => {}
    }
    if matches!(args.connection.target()?, Target::Dir(_)) {
        klamm_directory::writing::make_idempotent(producer);
    }
    Ok(config)
}

/// A transaction is committed after half of its timeout at the latest.
fn shipping_timeout(args: &Args) -> Duration {
    let interval = match args.commit_every {
        Some(CommitInterval::Time(time)) => time,
        _ => args.linger.unwrap_or_default(),
    };
    interval.saturating_mul(2).clamp(ship::TRANSACTION_TIMEOUT, INPUT_TIMEOUT)
}

fn topic(args: &Args) -> Option<&str> {
    args.topic.as_deref().filter(|&topic| topic != "-")?.split(':').next()
}

/// The partition of `-p N` or `TOPIC:N`. Fails if the topic's argument is invalid.
fn partition(args: &Args) -> anyhow::Result<Option<i32>> {
    let Some(text) = &args.topic else { return Ok(args.partition) };
    match text.parse::<Partitions>().map_err(usage)?.ranges[..] {
        [] => Ok(args.partition),
        _ if args.partition.is_some() || args.keep_partition || args.partitioner.is_some() => {
            Err(usage(format!(
                "{text} already selects the partition: omit '-p', '--keep-partition' and '--partitioner'"
            )))
        }
        [(first, last)] if first == last => Ok(Some(first)),
        _ => Err(usage(format!("{text}: records go to one partition or to the whole topic"))),
    }
}

fn syntax(args: &Args) -> anyhow::Result<Syntax> {
    args.check_conflicts()?;
    let csv = csv_options(args)?;
    let has_json_fields =
        (args.key_field.is_some() || args.timestamp_field.is_some()) && !args.keeps_lines()?;
    let splitter = splitter(args)?;
    let reads_lines = splitter.reads_text() && matches!(splitter.terminator(), Some(b"\n" | b"\r\n" | b"\r"));
    Ok(Syntax {
        splitter,
        expects_plain_lines: reads_lines && !args.no_decompress,
        structure: args
            .csv
            .then_some(Structure::Csv(csv))
            .or(args.json_array.then_some(Structure::JsonArray)),
        needs_json: has_json_fields || args.has_schema(),
        is_confidential: args.jq.is_some(),
    })
}

fn csv_options(args: &Args) -> anyhow::Result<CsvOptions> {
    let names = args.names.as_deref().map(csv::list);
    let is_unfit = |names: &&Vec<String>| {
        names.is_empty()
            || names.iter().any(String::is_empty)
            || BTreeSet::from_iter(*names).len() < names.len()
    };
    if names.as_ref().filter(is_unfit).is_some() {
        return Err(usage("'--names' has an empty name, or one twice: write them as in id,name"));
    }
    let types: Vec<String> = args.types.iter().flat_map(|list| csv::list(list)).collect();
    Ok(CsvOptions {
        separator: args.separator,
        has_decimal_commas: args.decimal_comma,
        is_unquoted: args.no_quotes,
        is_confidential: args.jq.is_some(),
        skipped_lines: args.skip_lines.unwrap_or(0),
        names,
        types: Types::parse(&types).map_err(|why| usage(format!("'--types': {why}")))?,
    })
}

fn shipping(args: &Args, syntax: &Syntax) -> anyhow::Result<Option<Shipping>> {
    if !args.ships() {
        return Ok(None);
    }
    if syntax.splitter.terminator().is_none() {
        return Err(usage("'--resume' and '--follow' need records that end in a delimiter"));
    }
    Shipping::new(topic(args), args, syntax).map(Some)
}

/// Without the schemas, the linger and the transaction, which depend on the client's configuration.
fn send_options(args: &Args, syntax: &Syntax) -> anyhow::Result<SendOptions> {
    let topic = topic(args);
    let names_topics = args.reads_json() || args.format.as_ref().is_some_and(|format| format.contains("%t"));
    if topic.is_none() && !names_topics {
        return Err(usage("no topic given: name one, or take each record's topic from --json or %t in -f"));
    }
    let names_partitions =
        args.json || args.reads_json() || args.format.as_ref().is_some_and(|format| format.contains("%p"));
    if args.keep_partition && !names_partitions {
        return Err(usage("'--keep-partition': records have a partition only with --json, or %p in -f"));
    }
    let strips_returns = if args.format.is_some() { "'\\r\\n' in -f" } else { "-D '\\r\\n'" };
    let fields = Fields::new(args)?;
    let fixed = fixed(args, topic.is_some())?;
    Ok(SendOptions {
        topic: topic.map(str::to_owned),
        filter: LineFilter::new(args, topic, &fixed)?,
        plain_lines: PlainLines::of(args, syntax),
        fixed,
        invalid_records: invalid_records(args, &fields),
        fields,
        drain: drain(args),
        waits: args.wait,
        rate: args.rate,
        linger: Linger::default(),
        is_report: args.report,
        is_json: args.reads_json(),
        is_tee: args.tee,
        is_raw: args.raw,
        count_max: args.count.unwrap_or(u64::MAX),
        unit: syntax.unit(),
        strips_returns: syntax.splitter.reads_lines().then_some(strips_returns),
        transaction: None,
        encoders: Encoders::default(),
    })
}

/// A record that the broker rejects fails by itself if the cause is in its line. Otherwise the cause is a flag or the clock, and a
/// shipper has to stop at its position. Any failure aborts a transaction that cannot be repeated.
fn invalid_records(args: &Args, fields: &Fields) -> InvalidRecords {
    let has_verb =
        |verb| args.reads_json() || args.format.as_ref().is_some_and(|format| format.contains(verb));
    let has_own_times = args.timestamp_field.is_some() || has_verb("%T");
    let has_own_keys = args.key_field.is_some() || args.key_delimiter.is_some() || has_verb("%k");
    let may_skip = args.ships() || args.transactional_id.is_none();
    let timestamp = if fields.replaces_times() {
        InvalidTimestamp::Replace
    } else if has_own_times && may_skip {
        InvalidTimestamp::Skip
    } else {
        InvalidTimestamp::FailBatch
    };
    InvalidRecords { timestamp, skips_keyless: has_own_keys && may_skip, skips_too_large: args.ships() }
}

fn fixed(args: &Args, has_topic: bool) -> anyhow::Result<Fixed> {
    let now_ms = SystemClock::new().now_ms();
    let time = |text: &str, flag: &str| {
        parse_time(text, now_ms).map_err(|error| usage(format!("'--{flag}': {error}")))
    };
    // Here, a short number can only be a timestamp.
    let timestamp_ms =
        args.timestamp.as_ref().map(|text| time(&format!("@{text}"), "timestamp")).transpose()?;
    let due = match args.at.as_deref() {
        // It would count backward, and the job would run at once.
        Some(text) if text.trim().ends_with(char::is_alphabetic) && parse_duration(text).is_ok() => {
            return Err(usage(format!("'--at {text}' is in the past; write '--delay {text}'")));
        }
        Some(text) => Some(Due::AtMs(time(text, "at")?)),
        None => args.delay.map(Due::After),
    };
    if due.is_some() && !has_topic {
        return Err(usage("'--delay' and '--at' require a topic on the command line"));
    }
    Ok(Fixed {
        key: args
            .key
            .as_ref()
            .filter(|key| !(args.null && key.is_empty()))
            .map(|key| key.clone().into_bytes()),
        has_key: args.key.is_some(),
        partition: partition(args)?,
        headers: args.headers.iter().map(|text| header(text)).collect::<anyhow::Result<_>>()?,
        file_header: args.file_header.clone(),
        timestamp_ms,
        due,
        keeps_partition: args.keep_partition,
    })
}

fn splitter(args: &Args) -> anyhow::Result<Splitter> {
    if args.reads_json() {
        let key = args.key_schema.is_some();
        let value = args.schema.is_some();
        return Ok(if key || value { Splitter::JsonValues { key, value } } else { Splitter::Json });
    }
    if let Some(format) = &args.format {
        if has_no_verb(format) {
            return Err(usage(format!(
                "'--format {format}': the format has no % directive to read; use '{JSON}' or a format string such as \
                 '%k: %v\\n'"
            )));
        }
        let format = InputFormat::compile(format, args.null);
        return Ok(Splitter::Format(format.map_err(|error| usage(format!("'--format': {error}")))?));
    }
    let delimiter = unescape(&args.delimiter).map_err(|error| usage(format!("'--delimiter': {error}")))?;
    let key_delimiter = match args.key_delimiter.as_deref().map(unescape) {
        Some(Ok(empty)) if empty.is_empty() => return Err(usage("'--key-delimiter' is empty")),
        Some(Ok(delimiter)) => Some(delimiter),
        Some(Err(error)) => return Err(usage(format!("'--key-delimiter': {error}"))),
        None => None,
    };
    let lines = || Delimited::new(&delimiter, key_delimiter.as_deref(), args.null);
    match &args.record_start {
        None if delimiter.is_empty() => Ok(Splitter::Whole { key_delimiter, empty_is_null: args.null }),
        None => Ok(Splitter::Delimited(Box::new(lines()))),
        Some(_) if delimiter.is_empty() => {
            Err(usage("'--record-start' joins lines, but '--delimiter' is empty"))
        }
        Some(pattern) => {
            let start = Regex::new(pattern).map_err(|error| usage(format!("'--record-start': {error}")))?;
            Ok(Splitter::Joined(Box::new(Joined { lines: lines(), start })))
        }
    }
}

/// `NAME=VALUE`, `NAME=` (empty) or `NAME` (null).
fn header(text: &str) -> anyhow::Result<(Vec<u8>, Option<Vec<u8>>)> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (text, None),
    };
    if name.is_empty() {
        return Err(usage(format!("'--header {text}': the name is empty")));
    }
    Ok((name.as_bytes().to_vec(), value.map(|value| value.as_bytes().to_vec())))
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

    fn options_of(line: &[&str]) -> anyhow::Result<SendOptions> {
        let args = Command::try_parse_from(std::iter::once("produce").chain(line.iter().copied()))?.args;
        send_options(&args, &syntax(&args)?)
    }

    #[test]
    fn a_topic_must_come_from_somewhere() {
        assert!(options_of(&["t"]).is_ok());
        assert!(options_of(&["--json"]).is_ok_and(|it| it.topic.is_none()));
        assert!(options_of(&["-f", "json"]).is_ok_and(|it| it.is_json));
        assert!(options_of(&["t", "-a", "-1"]).is_ok());
        assert!(options_of(&["-", "--json", "file"]).is_ok_and(|it| it.topic.is_none()));
        assert!(options_of(&["-f", "%t %v\\n"]).is_ok());
        for wrong in [&[][..], &["-"], &["a/b"], &["-f", "%v\\n"]] {
            assert!(options_of(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn wrong_flags_are_wrong_usage_before_anything_is_sent() {
        for wrong in [
            &["t", "-D", "\\q"][..],
            &["t", "-K", ""],
            &["t", "-f", "%q"],
            &["t", "-f", "%v", "--json"],
            &["t", "-f", "text"],
            &["t", "-p", "-1"],
            &["t", "-H", "=x"],
            &["t", "--timestamp", "soon"],
            &["t", "-p", "1", "--keep-partition"],
            &["t", "--keep-partition"],
            &["t", "--key-field", "user"],
            &["t", "--key-field", ".user", "-K", ":"],
            &["t", "--timestamp-field", ".ts |"],
            &["t", "--rate", "0"],
            &["t", "--grep", "("],
            &["t", "--where", ".level = 1"],
            &["t", "--jq", ".a |"],
            &["t", "--parse", "combined", "--jq", ".url"],
            &["t", "-o", "end"],
            &["t", "-p", "1", "--partitioner", "random"],
        ] {
            assert!(options_of(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn headers_may_be_null_or_empty() {
        assert_eq!(header("a=b=c").unwrap(), (b"a".to_vec(), Some(b"b=c".to_vec())));
        assert_eq!(header("a=").unwrap(), (b"a".to_vec(), Some(Vec::new())));
        assert_eq!(header("a").unwrap(), (b"a".to_vec(), None));
    }
}
