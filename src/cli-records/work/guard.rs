//! Decides whether failed jobs may be given up. That takes a dead-letter topic, and a command that is known to work.
//!
//! Until then, jobs that would be rejected or archived stay locked. If it never comes to that, they are released without counting
//! the delivery, so the same command line can be run any number of times. One or two failed jobs say too little about the command,
//! and get their dead letters.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use klamm_client::{AcknowledgeType, Group, OffsetRange};
use klamm_types::{TopicName, TopicPartition, plural, suggest};

use super::setup::set_starts;

/// A queue of at most this many jobs is allowed to fail completely.
const SMALL_QUEUE_JOBS: u64 = 2;
/// Kafka's default `share.delivery.count.limit`, used if the worker is not authorized to describe the group's
/// configuration.
const DELIVERIES_MAX_DEFAULT: i16 = 5;
/// After this long without a record, the rest of the queue is out of reach: other members hold it, or it lies beyond
/// `share.partition.max.record.locks`.
const DRAINED_AFTER: Duration = Duration::from_secs(3);

/// The acknowledgement for the jobs of one run of the command.
pub(super) struct Verdict {
    /// Each job with its delivery count.
    pub(super) jobs: Vec<(OffsetRange, i16)>,
    pub(super) acknowledge: AcknowledgeType,
    /// If the command failed, a message with the job's offset and the exit status.
    pub(super) failure: Option<String>,
}

/// What to do with the held jobs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Another job may still succeed.
    Wait,
    /// Send the held acknowledgements.
    Discard,
    /// Stop the worker and return the jobs to the queue.
    Stop,
}

/// What is known about the group's dead-letter topic.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DeadLetters {
    Unchecked,
    Ready,
    /// The cluster did not answer.
    Unknown(String),
    Refused(String),
    /// They are refused, and `--allow-all-failures` does without them.
    Waived,
}

pub(super) struct Guard {
    deliveries_max: i16,
    /// Whether a job has succeeded, or the user has said where failed jobs go.
    pub(super) trusts_command: bool,
    pub(super) dead_letters: DeadLetters,
    held: Vec<Verdict>,
    held_jobs: u64,
    /// Jobs that the command has not failed at, and whose release could archive them. Each has its delivery count.
    pub(super) returned: Vec<(OffsetRange, i16)>,
    /// The number of held jobs that were given up.
    archived: u64,
}

impl Guard {
    pub(super) fn new(deliveries_max: Option<i16>) -> Self {
        Self {
            deliveries_max: deliveries_max.unwrap_or(DELIVERIES_MAX_DEFAULT),
            trusts_command: false,
            dead_letters: DeadLetters::Unchecked,
            held: Vec::new(),
            held_jobs: 0,
            returned: Vec::new(),
            archived: 0,
        }
    }

    pub(super) fn may_give_up(&self) -> bool {
        self.trusts_command && self.has_dead_letters()
    }

    fn has_dead_letters(&self) -> bool {
        matches!(self.dead_letters, DeadLetters::Ready | DeadLetters::Waived)
    }

    /// Whether a job with this delivery count must not be released. Without dead letters, one delivery is spared, because a
    /// worker that dies releases its jobs too.
    pub(super) fn is_last(&self, count: i16) -> bool {
        self.is_at_limit(count.saturating_add(self.refusal().is_some().into()))
    }

    /// Whether releasing a job with this delivery count would archive it.
    pub(super) fn is_at_limit(&self, count: i16) -> bool {
        count >= self.deliveries_max
    }

    pub(super) fn refusal(&self) -> Option<&str> {
        if let DeadLetters::Refused(why) = &self.dead_letters { Some(why) } else { None }
    }

    pub(super) fn hold(&mut self, verdict: Verdict) {
        self.held_jobs += verdict.jobs.len() as u64;
        self.held.push(verdict);
    }

    pub(super) fn is_holding(&self) -> bool {
        self.held_jobs > 0
    }

    /// Whether more jobs have failed than a small queue contains.
    pub(super) fn has_many(&self) -> bool {
        self.archived + self.held_jobs > SMALL_QUEUE_JOBS
    }

    /// Removes the held verdicts; the caller must send them.
    pub(super) fn take(&mut self) -> Vec<Verdict> {
        self.archived += std::mem::take(&mut self.held_jobs);
        std::mem::take(&mut self.held)
    }

    /// Whether the held jobs may be given up when no other job is in reach. `backlog` is the number of unfinished jobs, including
    /// the held ones.
    pub(super) fn may_give_up_last(&self, backlog: u64) -> bool {
        let is_small = self.archived + self.held_jobs.max(backlog) <= SMALL_QUEUE_JOBS;
        self.has_dead_letters() && (self.trusts_command || is_small)
    }

    /// Decides for an idle worker that has received no record for `drained_for`. If few jobs have failed, it waits up
    /// to `others_wait` for other members to finish the rest.
    pub(super) fn decide(
        &self,
        backlog: Option<u64>,
        drained_for: Duration,
        others_wait: Duration,
    ) -> Decision {
        let is_all_held = backlog.is_some_and(|backlog| backlog <= self.held_jobs);
        if !is_all_held && drained_for < DRAINED_AFTER {
            Decision::Wait
        } else if self.may_give_up_last(backlog.unwrap_or(0)) {
            Decision::Discard
        } else if self.has_many() || !self.has_dead_letters() || drained_for >= others_wait {
            Decision::Stop
        } else {
            Decision::Wait
        }
    }

    /// The error message for stopping with held jobs.
    pub(super) fn failure_message(&self, program: &str) -> String {
        let first = self.held.iter().find_map(|verdict| verdict.failure.as_deref());
        let first = first.map(|failure| format!(" ({failure})")).unwrap_or_default();
        let jobs = plural(self.held_jobs, "job");
        match &self.dead_letters {
            DeadLetters::Unknown(why) | DeadLetters::Refused(why) => format!(
                "{jobs} failed{first} and returned to the queue, because no dead letter can be written: {why}. To discard such \
                 jobs instead, use '--allow-all-failures'"
            ),
            _ => format!(
                "{program} has not succeeded for any job{first}; {jobs} returned to the queue. Check the command; if the jobs are \
                 at fault, '--allow-all-failures' moves them to the dead-letter topic"
            ),
        }
    }

    /// For brokers that count every delivery: resets the group to the first held job of each partition that had a job
    /// on its last delivery. Returns whether there was such a partition. Later jobs that were already completed are
    /// redelivered too.
    pub(super) async fn restore(&self, group: &Group, topic: &str) -> anyhow::Result<bool> {
        let mut partitions: BTreeMap<i32, (i64, bool)> = BTreeMap::new();
        for (span, count) in self.held.iter().flat_map(|verdict| &verdict.jobs).chain(&self.returned) {
            let (first, is_lost) = partitions.entry(span.partition.1).or_insert((span.first, false));
            *first = span.first.min(*first);
            *is_lost |= self.is_last(*count);
        }
        partitions.retain(|_, (_, is_lost)| *is_lost);
        if partitions.is_empty() {
            return Ok(false);
        }
        let name = TopicName::new(topic)?;
        let mut starts: Vec<_> = partitions
            .into_iter()
            .map(|(number, (first, _))| (TopicPartition::new(name.clone(), number), first))
            .collect();
        let locations: Vec<_> =
            starts.iter().map(|(partition, first)| format!("{partition} from offset {first}")).collect();
        let reset = async {
            // An unfinished job may precede the held ones.
            let offsets = group.share_offsets().await?;
            for (partition, first) in &mut starts {
                let start = offsets.get(partition).and_then(|offset| offset.as_ref().ok()?.start);
                *first = start.map_or(*first, |start| start.min(*first));
            }
            set_starts(group, &starts).await?;
            anyhow::Ok(true)
        };
        reset.await.with_context(|| {
            format!(
                "the brokers archived jobs that reached the delivery limit ({}); once the group has no \
                 members, restore them with {}",
                locations.join(", "),
                suggest!("groups reset {} TOPIC:PARTITION --to OFFSET", group.id())
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holding(jobs: i64) -> Guard {
        let mut guard = Guard { dead_letters: DeadLetters::Ready, ..Guard::new(None) };
        let job = |offset| (OffsetRange { partition: Default::default(), first: offset, last: offset }, 1);
        guard.hold(Verdict {
            jobs: (0..jobs).map(job).collect(),
            acknowledge: AcknowledgeType::Reject,
            failure: None,
        });
        guard
    }

    #[test]
    fn the_worker_stops_only_when_no_other_job_can_succeed() {
        for (held, backlog, drained_seconds, decision) in [
            (3, Some(20), 0, Decision::Wait),
            (20, Some(20), 0, Decision::Stop),
            (2_000, Some(5_000), 3, Decision::Stop),
            (3, None, 0, Decision::Wait),
            (3, None, 3, Decision::Stop),
            (2, Some(2), 0, Decision::Discard),
            (1, Some(2), 0, Decision::Wait),
            (1, Some(20), 3, Decision::Wait),
            (1, Some(20), 75, Decision::Stop),
        ] {
            let found =
                holding(held).decide(backlog, Duration::from_secs(drained_seconds), Duration::from_secs(75));
            assert_eq!(found, decision, "{held} of {backlog:?} after {drained_seconds} s");
        }
    }

    #[test]
    fn no_job_is_given_up_without_a_dead_letter() {
        for dead_letters in
            [DeadLetters::Unchecked, DeadLetters::Unknown(String::new()), DeadLetters::Refused(String::new())]
        {
            let guard = Guard { dead_letters, trusts_command: true, ..holding(1) };
            assert!(!guard.may_give_up());
            assert_eq!(guard.decide(Some(1), Duration::ZERO, Duration::MAX), Decision::Stop);
        }
    }
}
