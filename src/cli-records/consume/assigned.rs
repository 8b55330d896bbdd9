//! `consume` without a group: reads the partitions and offsets given on the command line.

use std::time::Duration;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::{Assignment, ClientConfig};
use klamm_directory::Directory;
use klamm_types::{Clock as _, SystemClock, TopicPartition, Uuid};

use super::{Args, ReadOptions, has_view, read_options};
use crate::read::cursor_file::{CursorFile, SAVE_INTERVAL};
use crate::read::discovery::Discovery;
use crate::read::held::Order;
use crate::read::range::Range;
use crate::read::reader::Reader;
use crate::read::sink::Sink;
use crate::read::source::{Source, from_beginning};
use crate::read::{backward, follow, overtaking, reverse, topics};

/// How often a following consumer looks for new partitions, and for records that `--where` has skipped.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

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
    if has_view(args, reader.output.is_terminal()) {
        reader.sink.renderer.set_view(args.search.view(
            options.requested.may_have_several_topics(),
            &spans,
            reader.output,
        ));
    }
    if args.search.reverse {
        spans.iter_mut().try_for_each(|span| span.check_start(reader.output))?;
        return reverse::print(reader, &spans, options.tail);
    }
    if let Some(count) = options.tail {
        backward::print_last(reader, &spans, count, Order::Timestamp)?;
        if options.ends || reader.sink.is_done() {
            return backward::complete_last(reader, &spans, count);
        }
        assignments.extend(spans.iter().map(|span| span.assignment(span.latest, None)));
    } else {
        if let Some(cursor) = &mut reader.sink.cursor {
            let resumed = cursor.resume(&reader.source, &mut spans, &mut reader.notices, reader.output);
            reader.skipped.extend(reader.runtime.block_on(resumed)?);
            if spans.is_empty() && !reader.skipped.is_empty() {
                return Ok(());
            }
            for span in &spans {
                if let Source::Directory { directory, .. } = &reader.source
                    && directory.is_out_of_reach(&span.partition, klamm_types::Offset(span.start))?
                {
                    cursor.hold(&span.partition);
                }
            }
        }
        for span in &mut spans {
            span.check_start(reader.output)?;
            assignments.push(span.assignment(span.start, span.end.or(options.ends.then_some(span.latest))));
        }
    }
    let may_grow = !matches!(&reader.source, Source::Directory { directory, .. } if directory.is_salvage());
    let discovery = (may_grow && !options.ends)
        .then(|| Discovery::start(&reader.source, options.requested, CHECK_INTERVAL));
    let report_interval = match reader.sink.cursor {
        Some(_) => SAVE_INTERVAL,
        None if options.ends => Duration::MAX,
        None => CHECK_INTERVAL,
    };
    let hints_at_waiting = reader.idle.is_none();
    let following = follow::Options { discovery, window: Duration::ZERO, report_interval, hints_at_waiting };
    follow::print(reader, assignments, following)?;
    overtaking::read_on(reader, &spans, follow::print_to_end)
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
