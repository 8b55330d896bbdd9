//! Prints new records as they arrive, in a set of partitions that can grow.
//!
//! With several partitions, each record is held for the length of the window, so that an older one that arrives in the
//! meantime is printed first. When partitions are added, the consumer is restarted at its positions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::directory::Directory;
use klamm_client::{Consumer, ConsumerEvent, Fetched};
use klamm_types::{TopicName, Uuid};
use tokio::sync::mpsc;

use super::discovery::{self, Listing};
use super::topics::Wanted;
use crate::read::held::{Held, Order};
use crate::read::merge::HELD_BYTES;
use crate::read::reader::{Cursors, Next, Reader, advance, from_beginning};
use crate::read::single::RecordPrinter;
use crate::read::source::{Source, Span};

struct Follower<'a, 'r, 'p> {
    reader: &'a mut Reader<'r>,
    printer: &'a mut RecordPrinter<'p>,
    cursors: Cursors,
    window: Duration,
    held: Held,
    /// For each fetch that is held: when its window ends, and the time of its last record.
    deadlines: VecDeque<(Duration, i64)>,
    /// Keeps a consumer of no partitions from ending.
    placeholder: Option<mpsc::Sender<ConsumerEvent>>,
}

/// Follows `spans` from their ends, and every wanted partition that appears from its beginning.
pub(super) fn run(
    wanted: &Arc<Wanted>,
    spans: &[Span],
    window: Duration,
    reader: &mut Reader<'_>,
    printer: &mut RecordPrinter<'_>,
) -> anyhow::Result<()> {
    let mut listings = discovery::start(&reader.source, wanted);
    let assignments: Vec<_> = spans.iter().map(|span| span.assignment(span.latest, None)).collect();
    let (cursors, held) = (reader.cursors(&assignments), Held::new(Order::Merged, usize::MAX));
    let mut follower =
        Follower { reader, printer, cursors, window, held, deadlines: VecDeque::new(), placeholder: None };
    let mut consumer = follower.start()?;
    while !follower.printer.is_done() {
        follower.printer.report_skipped(follower.reader.output);
        let wake_at = follower.deadlines.front().map_or(Duration::MAX, |(at, _)| *at);
        let listed = async {
            // A clone waits, so that the listing stays unseen for the code below.
            if listings.clone().changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        match follower.reader.next_or(&mut consumer, wake_at, listed)? {
            Next::ConsumerEvent(pulled) => follower.handle(pulled)?,
            Next::Time => follower.print_due()?,
            Next::Stop => break,
        }
        if listings.has_changed().unwrap_or(false) {
            let listing = listings.borrow_and_update().clone();
            follower.adopt(&listing, &mut consumer)?;
        }
    }
    follower.print_all()
}

impl Follower<'_, '_, '_> {
    fn start(&mut self) -> anyhow::Result<Consumer> {
        self.check_directories()?;
        if self.cursors.is_empty() {
            let (placeholder, never) = mpsc::channel(1);
            self.placeholder = Some(placeholder);
            return Ok(Consumer::from_channel(never, 1));
        }
        self.reader.start(self.cursors.values().flatten().cloned().collect())
    }

    fn handle(&mut self, pulled: ConsumerEvent) -> anyhow::Result<()> {
        match &pulled {
            ConsumerEvent::Data(fetched) => self.take(fetched)?,
            // A message follows the records that arrived before it, and offsets may begin again after it.
            _ => self.print_all()?,
        }
        self.reader.report(&pulled);
        advance(&mut self.cursors, pulled);
        Ok(())
    }

    fn take(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        let is_immediate = self.cursors.len() == 1 || self.window.is_zero();
        if is_immediate && self.printer.takes_fetches() {
            return self.reader.print_whole(fetched, self.printer);
        }
        let added = self.reader.hold(fetched, &mut self.held, self.printer)?;
        if is_immediate {
            return self.print_all();
        }
        if let Some(reached_ms) = added.reached_ms.filter(|_| added.selected > 0) {
            self.deadlines.push_back((self.reader.clock.elapsed().saturating_add(self.window), reached_ms));
        }
        self.reader.print_held(&mut self.held, self.printer, |held| held.bytes() > HELD_BYTES)
    }

    /// Prints the records whose window has ended, and all that are older.
    fn print_due(&mut self) -> anyhow::Result<()> {
        let now = self.reader.clock.elapsed();
        let due = self.deadlines.partition_point(|(at, _)| *at <= now);
        let until_ms = self.deadlines.drain(..due).map(|(_, reached_ms)| reached_ms).max();
        let is_due = |held: &Held| held.oldest().is_some_and(|rank| Some(rank.time_ms) <= until_ms);
        self.reader.print_held(&mut self.held, self.printer, is_due)
    }

    fn print_all(&mut self) -> anyhow::Result<()> {
        self.deadlines.clear();
        self.reader.print_held(&mut self.held, self.printer, |_| true)
    }

    /// Adds the new partitions of `listing`, and removes those that a recreated topic no longer has.
    fn adopt(&mut self, listing: &Listing, consumer: &mut Consumer) -> anyhow::Result<()> {
        let ids: BTreeMap<&TopicName, Uuid> =
            listing.iter().map(|(partition, id)| (&partition.topic, *id)).collect();
        let mut obsolete = Vec::new();
        for cursor in
            self.cursors.values().flatten().filter(|cursor| !listing.contains_key(&cursor.partition))
        {
            if ids.get(&cursor.partition.topic).is_some_and(|id| !id.is_zero() && *id != cursor.topic_id) {
                obsolete.push(cursor.partition.clone());
            }
        }
        if obsolete.is_empty() && listing.keys().all(|partition| self.cursors.contains_key(partition)) {
            return Ok(());
        }
        for pulled in self.reader.stop(consumer) {
            self.handle(pulled)?;
        }
        self.print_all()?;
        obsolete.iter().for_each(|partition| drop(self.cursors.remove(partition)));
        for (partition, id) in listing {
            self.cursors
                .entry(partition.clone())
                .or_insert_with(|| Some(from_beginning(partition.clone(), *id)));
        }
        if let Source::Directory { directory, .. } = &mut self.reader.source {
            *directory = Arc::new(Directory::open(directory.path())?);
        }
        *consumer = self.start()?;
        Ok(())
    }

    /// A directory's consumer notices a deleted or recreated topic only while it runs, so this does before it starts.
    fn check_directories(&mut self) -> anyhow::Result<()> {
        let Source::Directory { directory, .. } = &self.reader.source else { return Ok(()) };
        let (mut events, mut deleted) = (Vec::new(), Vec::new());
        for cursor in self.cursors.values_mut().flatten() {
            let partition = cursor.partition.clone();
            match directory.log(&partition)?.map(|log| log.topic_id().ok().flatten()) {
                None => deleted.push(partition),
                Some(Some(topic_id)) if cursor.topic_id.is_zero() => cursor.topic_id = topic_id,
                Some(Some(topic_id)) if cursor.topic_id != topic_id => {
                    events.push(ConsumerEvent::TopicRecreated { partition, topic_id });
                }
                Some(_) => {}
            }
        }
        // Each is found again if its topic is recreated.
        deleted.iter().for_each(|partition| drop(self.cursors.remove(partition)));
        events.into_iter().try_for_each(|event| self.handle(event))
    }
}
