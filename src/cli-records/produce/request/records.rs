//! The flags that say which records are sent, and what they have besides their input.

use std::time::Duration;

use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::warn_directly;
use klamm_cli_base::partitions::Partitions;
use klamm_cli_base::times::parse_time;
use klamm_client::{InvalidRecords, InvalidTimestamp};
use klamm_types::{Clock as _, SystemClock};

use crate::produce::Args;
use crate::read::flags::{FilterFlags, compile_query};
use crate::write::interrupt::Drain;
use crate::write::parser::Syntax;
use crate::write::sender::{
    Due, Encoders, FieldFlags, Fields, Fixed, LineFilter, Linger, PlainLines, SendOptions,
};

/// Without the schemas, the linger and the transaction, which depend on the client's configuration.
pub(super) fn send_options(args: &Args, syntax: &Syntax) -> anyhow::Result<SendOptions> {
    let topic = args.topic();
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
    let fields = fields(args)?;
    let fixed = fixed(args, topic.is_some())?;
    Ok(SendOptions {
        topic: topic.map(str::to_owned),
        filter: filter(args, &fixed)?,
        plain_lines: if args.key_delimiter.is_some() || args.null { None } else { PlainLines::of(syntax) },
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

fn fields(args: &Args) -> anyhow::Result<Fields> {
    let (key, timestamp) = (args.key_field.as_deref(), args.timestamp_field.as_deref());
    let lines = args.lines.format()?;
    if let Some(lines) = &lines
        && key.or(timestamp).is_none()
        && !args.has_query()
    {
        warn_directly(format_args!(
            "'{lines}' has no effect without '--key-field', '--timestamp-field', '--where' or '--jq', since each \
             record is the line as it is"
        ));
    }
    Fields::new(&FieldFlags {
        key,
        timestamp,
        lines: lines.as_ref(),
        key_is_json: args.key_schema.is_some(),
        empty_is_null: args.null,
        has_program: args.jq.is_some(),
        keeps_lines: args.keeps_lines()?,
        is_all_or_nothing: args.is_all_or_nothing(),
    })
}

/// `None` without `--grep`, `--where` and `--jq`.
fn filter(args: &Args, fixed: &Fixed) -> anyhow::Result<Option<LineFilter>> {
    if args.grep.is_empty() && !args.has_query() {
        return Ok(None);
    }
    let lines = args.lines.format()?;
    let flags = FilterFlags {
        grep: args.grep.clone(),
        conditions: args.conditions.clone(),
        ..FilterFlags::default()
    };
    let mut selection = flags.compile(args.patterns, lines.as_ref())?;
    if args.ships() && !args.dry_run {
        selection.conditions.way_back =
            Some("add '--start-over', which also repeats what earlier runs have sent");
    }
    Ok(Some(LineFilter {
        selection,
        program: args.jq.as_ref().map(|text| compile_query("--jq", text, lines.as_ref())).transpose()?,
        topic: args.topic().map(str::to_owned),
        fixed: fixed.clone(),
        lines,
        joins_lines: args.record_start.is_some() && args.delimiter.ends_with("\\n"),
        empty_is_null: args.null,
    }))
}

fn drain(args: &Args) -> Drain {
    if args.rate.is_some() || args.is_all_or_nothing() {
        return Drain::given(Duration::ZERO);
    }
    args.drain.map_or(Drain::DEFAULT, Drain::given)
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
    use crate::produce::request::syntax::syntax;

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
