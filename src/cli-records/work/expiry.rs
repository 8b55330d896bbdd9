//! Reports jobs that retention or trimming has deleted before they were done. A broker passes them in silence.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use klamm_cli_base::output::{Severity, report_directly};
use klamm_client::admin::EARLIEST;
use klamm_client::{Fetched, Group, IsolationLevel};
use klamm_types::{Collect as _, TopicPartition, plural};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The offsets that a worker has last received without a gap, by partition.
#[derive(Default)]
pub(super) struct Received(RefCell<BTreeMap<i32, Range<i64>>>);

impl Received {
    pub(super) fn add(&self, fetched: &Fetched) {
        let mut received = self.0.borrow_mut();
        let run = received.entry(fetched.partition).or_insert(fetched.from..fetched.end);
        *run = if fetched.from <= run.end {
            run.start..run.end.max(fetched.end)
        } else {
            fetched.from..fetched.end
        };
    }

    /// The first offset from `offset` on that is not known to have been received.
    fn skip(&self, partition: i32, offset: i64) -> i64 {
        self.0.borrow().get(&partition).filter(|run| run.contains(&offset)).map_or(offset, |run| run.end)
    }
}

pub(super) struct Expiry<'a> {
    received: &'a Received,
    group: Group,
    topic: String,
    /// The first offset of each partition that was neither done nor reported at the last check.
    undone: BTreeMap<TopicPartition, i64>,
}

impl<'a> Expiry<'a> {
    pub(super) fn new(group: &Group, topic: &str, received: &'a Received) -> Self {
        Self { received, group: group.clone(), topic: topic.to_owned(), undone: BTreeMap::new() }
    }

    /// Checks again and again, and never returns.
    pub(super) async fn watch<T>(&mut self) -> T {
        loop {
            self.group.cluster().clock().wait(CHECK_INTERVAL).await;
            self.check().await;
        }
    }

    /// The worker reports a cluster that fails.
    pub(super) async fn check(&mut self) {
        let Ok(offsets) = self.group.share_offsets().await else { return };
        let offsets = offsets.into_iter().filter(|(partition, _)| partition.topic.as_str() == self.topic);
        let offsets: BTreeMap<TopicPartition, i64> =
            offsets.filter_map(|(partition, offset)| Some((partition, offset.ok()?.start?))).collect_map();
        let partitions: Vec<TopicPartition> = offsets.keys().cloned().collect();
        let starts =
            self.group.cluster().offsets_at(&partitions, EARLIEST, IsolationLevel::ReadUncommitted).await;
        for (partition, found) in starts {
            let Some(start) = found.ok().and_then(|found| found.offset).map(|offset| offset.0) else {
                continue;
            };
            let offset = offsets[&partition];
            let earlier = self.undone.insert(partition.clone(), offset.max(start));
            // Once a worker has fetched again, the group's offset no longer shows what was done in between.
            let (first, how) = match earlier {
                _ if offset < start => (offset.max(earlier.unwrap_or(0)), "before they were done"),
                Some(earlier) => {
                    (self.received.skip(partition.partition, earlier), "and may not have been done")
                }
                None => continue,
            };
            if first < start {
                let severity = if offset < start { Severity::Damage } else { Severity::Warning };
                report_directly(
                    severity,
                    format_args!(
                        "{partition}: the jobs at {}, from {first} to {}, expired or were trimmed {how}",
                        plural((start - first).unsigned_abs(), "offset"),
                        start - 1
                    ),
                );
            }
        }
    }
}
