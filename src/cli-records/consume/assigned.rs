//! `consume` without a group: reads the partitions and offsets given on the command line.

use std::time::Duration;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::{Assignment, ClientConfig};
use klamm_types::{TopicPartition, Uuid};

use super::files::Input;
use super::request::{Offsets, Request};
use crate::read::cursor_file::SAVE_INTERVAL;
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
    request: &Request<'_>,
    offsets: &Offsets<'_>,
    input: Input,
    mut config: ClientConfig,
    sink: &mut Sink,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let directory = input.directory(output)?;
    if sink.is_done() {
        return Ok(Exit::Done);
    }
    if request.ends {
        request.connection.timeout.limit_reading(&mut config.client);
    }
    Reader::run(request.connection, directory, config, sink, output, |reader| print(request, offsets, reader))
}

fn print(request: &Request<'_>, offsets: &Offsets<'_>, reader: &mut Reader<'_>) -> anyhow::Result<()> {
    reader.has_end = request.ends;
    reader.idle = request.idle;
    if !request.ends {
        reader.output.findings().note_following();
    }
    let mut partitions = topics::required(&offsets.requested, request.ends, reader)?;
    let mut assignments = take_offline(offsets, &mut partitions, reader);
    let mut spans = if offsets.is_reversed || offsets.tail.is_some() {
        reader.stable_spans(partitions, &offsets.range)?
    } else {
        reader.spans(partitions, &offsets.range)?
    };
    request.set_view(&spans, reader.sink, reader.output);
    if offsets.is_reversed {
        check_starts(&mut spans, reader)?;
        return reverse::print(reader, &spans, offsets.tail);
    }
    if let Some(count) = offsets.tail {
        backward::print_last(reader, &spans, count, Order::Timestamp)?;
        if request.ends || reader.sink.is_done() {
            return backward::complete_last(reader, &spans, count);
        }
        assignments.extend(spans.iter().map(|span| span.assignment(span.latest, None)));
        return print_rest(offsets, &spans, assignments, reader);
    }
    resume(&mut spans, reader)?;
    if offsets.cursor.is_some() && spans.is_empty() && !reader.skipped.is_empty() {
        return Ok(());
    }
    check_starts(&mut spans, reader)?;
    if merges(offsets, reader) && spans.iter().filter(|span| span.start < span.latest).count() > 1 {
        merge::print_existing(reader, &mut spans)?;
    }
    for span in &spans {
        assignments.push(span.assignment(span.start, span.end.or(request.ends.then_some(span.latest))));
    }
    print_rest(offsets, &spans, assignments, reader)
}

/// Prints records as they arrive, up to the ends of the `assignments` if they have any.
fn print_rest(
    offsets: &Offsets<'_>,
    spans: &[Span],
    assignments: Vec<Assignment>,
    reader: &mut Reader<'_>,
) -> anyhow::Result<()> {
    let merges = merges(offsets, reader);
    let mut options = follow::Options { hints_at_waiting: reader.idle.is_none(), ..follow::Options::TO_END };
    if !reader.has_end {
        options.report_interval = CHECK_INTERVAL;
        if merges {
            options.window = MERGE_WINDOW;
        }
        if !is_salvage(reader) {
            options.discovery =
                Some(Discovery::start(&reader.source, offsets.requested.clone(), CHECK_INTERVAL));
        }
    }
    if offsets.cursor.is_some() {
        options.report_interval = SAVE_INTERVAL;
    }
    follow::print(reader, assignments, options)?;
    overtaking::read_on(reader, spans, if merges { merge::print_all } else { follow::print_to_end })
}

fn is_salvage(reader: &Reader<'_>) -> bool {
    matches!(&reader.source, Source::Directory { directory, .. } if directory.is_salvage())
}

fn merges(offsets: &Offsets<'_>, reader: &Reader<'_>) -> bool {
    offsets.merges && !is_salvage(reader)
}

fn check_starts(spans: &mut [Span], reader: &mut Reader<'_>) -> anyhow::Result<()> {
    for span in spans {
        span.check_start(reader.output)?;
    }
    Ok(())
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
    offsets: &Offsets<'_>,
    partitions: &mut Vec<TopicPartition>,
    reader: &mut Reader<'_>,
) -> Vec<Assignment> {
    let offline = reader.take_offline(partitions);
    let retries_forever =
        matches!(&reader.source, Source::Cluster { options, .. } if options.retries_forever);
    let is_from_beginning =
        offsets.tail.is_none() && offsets.range == Range::default() && offsets.cursor.is_none();
    if retries_forever && !reader.has_end && is_from_beginning {
        return offline.into_keys().map(|partition| from_beginning(partition, Uuid::default())).collect();
    }
    reader.skip(offline);
    Vec::new()
}
