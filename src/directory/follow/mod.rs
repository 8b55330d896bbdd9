//! `consume -d`: reads records directly from a log directory, without a lock, even while a broker uses it.
//!
//! It returns what a consumer would see: records up to the end that the directory shows to be committed and, with
//! `read_committed`, only up to the first open transaction. The outcome of a transaction is found by scanning ahead for
//! its marker.
//!
//! Missing records are reported at their position and reading continues; a corrupt batch ends its partition. When
//! following, a recreated topic or log directory is picked up by name, as `tail -F` does with a file.

mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::{Assignment, Consumer, ConsumerEvent};
use klamm_log_reader::OtherTimes;
use klamm_storage::scan::BULK_READ_BYTES;
use klamm_types::{Clock, TopicPartition, task};
use tokio::sync::mpsc;

pub use self::watch::{Changes, Watch};
use crate::reader::{Directory, PartitionReader, added_readers, note_whole_topics};

/// The capacity of the channel to the printer, in events.
const WAITING_MAX: usize = 4;

/// Starts reading on the current runtime. A reader that merges partitions gets at most `share` of each at a time.
pub fn start(
    directory: &Arc<Directory>,
    assignments: Vec<Assignment>,
    share: Option<usize>,
    is_committed_only: bool,
    skips_corrupt: bool,
    other_times: &BTreeMap<TopicPartition, Arc<OtherTimes>>,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Consumer> {
    let follows = assignments.iter().any(|assignment| assignment.end.is_none());
    let location = directory.location().clone();
    let is_in_order = !follows && share.is_none() && location.is_bucket();
    let bytes_max = share.map_or(BULK_READ_BYTES, |share| share.min(BULK_READ_BYTES));
    let open = |assignment: Assignment| {
        let skipped = other_times.get(&assignment.partition).cloned();
        let mut reader = PartitionReader::open(directory, assignment, bytes_max)?;
        reader.skip_other_times(skipped.unwrap_or_default());
        Ok(reader)
    };
    let mut readers = assignments.into_iter().map(open).collect::<anyhow::Result<Vec<_>>>()?;
    if follows {
        directory.drop_looks();
    }
    note_whole_topics(&mut readers);
    if skips_corrupt {
        readers.iter_mut().for_each(PartitionReader::skip_corrupt);
    }
    let (sender, events) = mpsc::channel(WAITING_MAX);
    let count = readers.len();
    if is_in_order {
        task::spawn(run_in_order(readers, is_committed_only, sender));
    } else {
        task::spawn(run(readers, is_committed_only, follows.then(|| Watch::new(location, clock)), sender));
    }
    Ok(Consumer::from_channel(events, count))
}

/// Reads each partition to its end before the next, so that a bucket can fetch ahead with little memory.
async fn run_in_order(
    readers: Vec<PartitionReader>,
    is_committed_only: bool,
    sender: mpsc::Sender<ConsumerEvent>,
) {
    for reader in readers {
        run(vec![reader], is_committed_only, None, sender.clone()).await;
    }
}

fn is_loss(event: &ConsumerEvent) -> bool {
    match event {
        ConsumerEvent::Damage(..) | ConsumerEvent::Failure(..) | ConsumerEvent::Failed(..) => true,
        ConsumerEvent::PositionReset { from, to, .. } => to < from,
        _ => false,
    }
}

/// Reads the partitions in turn. One that has reached the end of its log is left alone until its files change.
async fn run(
    mut readers: Vec<PartitionReader>,
    is_committed_only: bool,
    mut watch: Option<Watch>,
    sender: mpsc::Sender<ConsumerEvent>,
) {
    // The watches precede the first read, so that no write falls between the two.
    if let Some(watch) = &mut watch {
        readers.iter().for_each(|reader| watch.add_partition(reader.dir()));
    }
    let mut due = Changes::Unknown;
    while !readers.is_empty() {
        let mut still = Vec::with_capacity(readers.len());
        let mut unfinished = BTreeSet::new();
        let mut recreated = BTreeSet::new();
        for mut reader in readers {
            if !due.includes(reader.dir()) {
                still.push(reader);
                continue;
            }
            // Reserved first, so that whatever is read reaches a consumer that closes in the meantime.
            let Ok(slot) = sender.reserve().await else { return };
            let mut event = reader.next(is_committed_only);
            // A log directory looks damaged while `rm -r` is at work.
            if let Some(watch) = &mut watch
                && (reader.has_lost_log() || event.as_ref().is_some_and(is_loss))
            {
                watch.outlast_deletions(&mut unfinished).await;
                event = reader.reconsider(event);
            }
            let Some(event) = event else {
                still.push(reader);
                continue;
            };
            if let ConsumerEvent::TopicRecreated { partition, .. } = &event {
                recreated.insert(partition.topic.clone());
            }
            if !matches!(event, ConsumerEvent::Ended(_) | ConsumerEvent::Failed(..)) {
                unfinished.insert(reader.dir().to_owned());
                still.push(reader);
            }
            slot.send(event);
        }
        readers = still;
        let Some(watch) = &mut watch else { continue };
        for topic in recreated {
            for added in added_readers(&topic, &readers) {
                watch.add_partition(added.dir());
                unfinished.insert(added.dir().to_owned());
                readers.push(added);
            }
        }
        if readers.is_empty() {
            return;
        }
        due = tokio::select! {
            changes = watch.changes(unfinished) => changes,
            () = sender.closed() => return,
        };
    }
}
