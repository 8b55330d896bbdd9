//! `consume` without a group: reads the partitions and offsets given on the command line.

use std::time::Duration;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::{Assignment, ClientConfig};
use klamm_directory::Directory;
use klamm_types::{Clock as _, SystemClock, TopicPartition, Uuid};

use super::{Args, ReadOptions, read_options, set_view};
use crate::read::cursor_file::{CursorFile, SAVE_INTERVAL};
use crate::read::discovery::Discovery;
use crate::read::held::Order;
use crate::read::range::Range;
use crate::read::reader::Reader;
use crate::read::sink::Sink;
use crate::read::source::{Source, Span, from_beginning};
use crate::read::{backward, follow, merge, overtaking, reverse, topics};

/// How often a following consumer looks for new partitions, and for records that `--where` has skipped.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a new record waits for older ones of other partitions, as in `tail`.
const MERGE_WINDOW: Duration = Duration::from_millis(100);

pub(super) fn run(
    args: &Args,
    files: Option<Directory>,
    mut config: ClientConfig,
    sink: &mut Sink,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    for name in &config.group_only_properties {
        output.warn(format_args!("{name} has no effect without '-g GROUP'"));
    }
    let options = read_options(args, SystemClock::new().now_ms(), output)?;
    sink.renderer.selection.filters.extend(options.window.clone());
    sink.cursor = args.cursor.as_deref().map(CursorFile::open).transpose()?;
    if sink.is_done() {
        return Ok(Exit::Done);
    }
    if options.ends {
        args.connection.timeout.limit_reading(&mut config.client);
    }
    Reader::run(&args.connection, files, config, sink, output, |reader| {
        reader.has_end = options.ends;
        reader.idle = args.idle;
        if !options.ends {
            reader.output.findings().note_following();
        }
        consume(args, options, reader)
    })
}

fn consume(args: &Args, options: ReadOptions, reader: &mut Reader<'_>) -> anyhow::Result<()> {
    let mut partitions = topics::required(&options.requested, options.ends, reader)?;
    let mut assignments = take_offline(&options, &mut partitions, reader);
    let mut spans = if args.search.reverse || options.tail.is_some() {
        reader.stable_spans(partitions, &options.range)?
    } else {
        reader.spans(partitions, &options.range)?
    };
    set_view(args, options.requested.may_have_several_topics(), &spans, reader.sink, reader.output);
    if args.search.reverse {
        spans.iter_mut().try_for_each(|span| span.check_start(reader.output))?;
        return reverse::print(reader, &spans, options.tail);
    }
    let is_salvage = matches!(&reader.source, Source::Directory { directory, .. } if directory.is_salvage());
    let merges = (args.format.prints_json() || options.is_since_time) && args.cursor.is_none() && !is_salvage;
    if let Some(count) = options.tail {
        backward::print_last(reader, &spans, count, Order::Timestamp)?;
        if options.ends || reader.sink.is_done() {
            return backward::complete_last(reader, &spans, count);
        }
        assignments.extend(spans.iter().map(|span| span.assignment(span.latest, None)));
    } else {
        resume(&mut spans, reader)?;
        if args.cursor.is_some() && spans.is_empty() && !reader.skipped.is_empty() {
            return Ok(());
        }
        spans.iter_mut().try_for_each(|span| span.check_start(reader.output))?;
        if merges && spans.iter().filter(|span| span.start < span.latest).count() > 1 {
            merge::print_existing(reader, &mut spans)?;
        }
        for span in &spans {
            assignments.push(span.assignment(span.start, span.end.or(options.ends.then_some(span.latest))));
        }
    }
    let ends = options.ends;
    let discovery =
        (!is_salvage && !ends).then(|| Discovery::start(&reader.source, options.requested, CHECK_INTERVAL));
    let report_interval = match reader.sink.cursor {
        Some(_) => SAVE_INTERVAL,
        None if ends => Duration::MAX,
        None => CHECK_INTERVAL,
    };
    let hints_at_waiting = reader.idle.is_none();
    let window = if merges && !ends { MERGE_WINDOW } else { Duration::ZERO };
    follow::print(
        reader,
        assignments,
        follow::Options { discovery, window, report_interval, hints_at_waiting },
    )?;
    overtaking::read_on(reader, &spans, if merges { merge::print_all } else { follow::print_to_end })
}

/// Moves `spans` to the cursor, if there is one, and removes those that it does not fit.
fn resume(spans: &mut Vec<Span>, reader: &mut Reader<'_>) -> anyhow::Result<()> {
    let Some(cursor) = &mut reader.sink.cursor else { return Ok(()) };
    let skipped = reader.runtime.block_on(cursor.resume(&reader.source, spans, reader.output))?;
    reader.skipped.extend(skipped);
    let Source::Directory { directory, .. } = &reader.source else { return Ok(()) };
    for span in spans {
        if directory.is_out_of_reach(&span.partition, klamm_types::Offset(span.start))? {
            cursor.hold(&span.partition);
        }
    }
    Ok(())
}

/// Removes offline partitions from `partitions`, and reports them as errors. A consumer that follows from the beginning
/// needs no offsets, so it gets assignments that wait for them instead.
fn take_offline(
    options: &ReadOptions,
    partitions: &mut Vec<TopicPartition>,
    reader: &mut Reader<'_>,
) -> Vec<Assignment> {
    let offline = reader.take_offline(partitions);
    let retries_forever =
        matches!(&reader.source, Source::Cluster { options, .. } if options.retries_forever);
    let is_from_beginning =
        options.tail.is_none() && options.range == Range::default() && reader.sink.cursor.is_none();
    if retries_forever && !options.ends && is_from_beginning {
        return offline.into_keys().map(|partition| from_beginning(partition, Uuid::default())).collect();
    }
    reader.skip(offline);
    Vec::new()
}
