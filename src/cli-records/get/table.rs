//! `get --table`: prints the newest value of every key.
//!
//! The topic is read twice, first to find the offset of each key's newest record and then to print those records, so
//! that no value is kept in memory.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use klamm_cli_base::process::explain_lack_of_memory;
use klamm_client::{ConsumerEvent, Fetched, ReadState};
use klamm_types::plural;

use crate::read::reader::{Next, Reader};
use crate::read::source::Span;
use crate::read::{PrintError, follow, overtaking};

#[derive(Clone, Copy)]
struct Newest {
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
    is_tombstone: bool,
}

#[derive(Default)]
struct Keys {
    newest: HashMap<Box<[u8]>, Newest>,
    without_key: u64,
    reading: ReadState,
}

pub(super) fn print(spans: &[Span], reader: &mut Reader<'_>) -> anyhow::Result<()> {
    explain_lack_of_memory(
        "error: not enough memory for the table's keys; print one partition at a time with '-p N', or all records with \
         'klamm consume -e'\n",
    );
    let mut keys = Keys::default();
    let mut offsets = BTreeMap::<i32, Vec<i64>>::new();
    // Within a partition the last record of a key is the newest, and only between partitions does the time decide.
    for span in spans {
        let earlier = std::mem::take(&mut keys.newest);
        let span = std::slice::from_ref(span);
        keys.read(span, reader)?;
        overtaking::read_on(reader, span, |reader, later| keys.read(later, reader))?;
        keys.keep_newer(earlier);
        // A newer record may be in what could not be read.
        if reader.is_done() || reader.notices.has_unread {
            return Ok(());
        }
    }
    for newest in keys.newest.into_values().filter(|newest| !newest.is_tombstone) {
        offsets.entry(newest.partition).or_default().push(newest.offset);
    }
    offsets.values_mut().for_each(|offsets| offsets.sort_unstable());
    if keys.without_key > 0 {
        reader
            .output
            .warn(format_args!("the table leaves out {} without a key", plural(keys.without_key, "record")));
    }
    let expected: u64 = offsets.values().map(|offsets| offsets.len() as u64).sum();
    let assignment = |span: &Span| {
        let own = offsets.get(&span.partition.partition)?;
        Some(span.assignment(*own.first()?, Some(own.last()? + 1)))
    };
    let assignments = spans.iter().filter_map(assignment).collect();
    reader.sink.renderer.selection.offsets = Some(offsets);
    let before = reader.sink.printed + reader.sink.skipped;
    follow::print(reader, assignments, follow::Options::TO_END)?;
    let missing = expected.saturating_sub(reader.sink.printed + reader.sink.skipped - before);
    anyhow::ensure!(
        missing == 0 || reader.is_done(),
        "the table lacks {}: retention or compaction has deleted their records while it was printed; run it again",
        plural(missing, "key")
    );
    Ok(())
}

impl Keys {
    fn read(&mut self, spans: &[Span], reader: &mut Reader<'_>) -> anyhow::Result<()> {
        let assignments = spans.iter().map(|span| span.assignment(span.start, Some(span.latest)));
        let mut consumer = reader.start(assignments.collect())?;
        while let Next::Event(event) = reader.next(&mut consumer)? {
            if let ConsumerEvent::Data(fetched) = &event {
                self.add(fetched).map_err(|error| reader.notices.explain(error, fetched, reader.output))?;
            }
            reader.report(&event);
        }
        Ok(())
    }

    fn add(&mut self, fetched: &Fetched) -> Result<(), PrintError> {
        let read = fetched.read(&mut self.reading, |_, record| {
            let newest = Newest {
                partition: fetched.partition,
                offset: record.offset.0,
                timestamp_ms: record.timestamp_ms,
                is_tombstone: record.value.is_none(),
            };
            match record.key.map(|key| (key, self.newest.get_mut(key))) {
                Some((_, Some(known))) => *known = newest,
                Some((key, None)) => drop(self.newest.insert(key.into(), newest)),
                None => self.without_key += 1,
            }
            Ok(ControlFlow::Continue(()))
        });
        read.map(drop)
    }

    /// Adds the keys of the partitions that were read before.
    fn keep_newer(&mut self, earlier: HashMap<Box<[u8]>, Newest>) {
        for (key, newest) in std::mem::replace(&mut self.newest, earlier) {
            let known = self.newest.entry(key).or_insert(newest);
            if newest.timestamp_ms >= known.timestamp_ms {
                *known = newest;
            }
        }
    }
}
