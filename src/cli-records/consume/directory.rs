//! `consume -d`: reads records directly from a log directory, without a lock, even while a broker uses it.
//!
//! It returns what a consumer would see: records up to the end that the directory shows to be committed and, with
//! `read_committed`, only up to the first open transaction. The outcome of a transaction is found by scanning ahead for
//! its marker.
//!
//! Missing records are reported at their position and reading continues; a corrupt batch ends its partition. When
//! following, a recreated topic is picked up by name, as `tail -F` does with a file.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::directory::{Directory, PartitionReader, added_readers, note_whole_topics};
use klamm_client::{Assignment, Consumer, ConsumerEvent};
use klamm_types::{Clock, task};
use tokio::sync::mpsc;

const READ_BYTES: usize = 1 << 20;
/// How often the directory is polled for new records.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The capacity of the channel to the printer, in events.
const WAITING_MAX: usize = 4;

/// Starts reading on the current runtime.
pub(super) fn start(
    directory: Arc<Directory>,
    assignments: Vec<Assignment>,
    is_committed_only: bool,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Consumer> {
    let open = move |assignment| PartitionReader::open(&directory, assignment, READ_BYTES);
    let mut readers = assignments.into_iter().map(open).collect::<anyhow::Result<Vec<_>>>()?;
    note_whole_topics(&mut readers);
    let (tell, pulled) = mpsc::channel(WAITING_MAX);
    let count = readers.len();
    task::spawn(run(readers, is_committed_only, clock, tell));
    Ok(Consumer::from_channel(pulled, count))
}

async fn run(
    mut readers: Vec<PartitionReader>,
    is_committed_only: bool,
    clock: Arc<dyn Clock>,
    tell: mpsc::Sender<ConsumerEvent>,
) {
    while !readers.is_empty() {
        let mut has_read = false;
        let mut still = Vec::with_capacity(readers.len());
        let mut recreated = BTreeSet::new();
        for mut reader in readers {
            let Some(pulled) = reader.next(is_committed_only) else {
                still.push(reader);
                continue;
            };
            has_read = true;
            if let ConsumerEvent::TopicRecreated { partition, .. } = &pulled {
                recreated.insert(partition.topic.clone());
            }
            if !matches!(pulled, ConsumerEvent::Ended(_) | ConsumerEvent::Failed(..)) {
                still.push(reader);
            }
            if tell.send(pulled).await.is_err() {
                return;
            }
        }
        readers = still;
        for topic in recreated {
            let added = added_readers(&topic, &readers);
            readers.extend(added);
        }
        if !has_read {
            tokio::select! {
                () = clock.wait(POLL_INTERVAL) => {}
                () = tell.closed() => return,
            }
        }
    }
}
