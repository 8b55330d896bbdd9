//! Requests for one partition that a connection has read together are appended with one write.
//!
//! A write costs more than all else of a small request. Nothing waits for company: a request is held only while the next one is
//! in memory already. It is appended with the last of its run, before any request that does not belong to the run, or when the
//! connection asks for its answer, whichever is first.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Batch, Job, Part, State, refused};
use crate::error_map::Failure;
use crate::net::{Answer, Reply};
use crate::node::Node;
use crate::protocol::ApiKey;

/// Requests in their order. Each is taken out for its answer.
type Run = Arc<Mutex<Vec<Option<Job>>>>;

/// The requests that a connection holds.
#[derive(Default)]
pub struct Joined {
    run: Option<Run>,
    /// The request behind the one that is being served is a produce request too.
    is_followed: bool,
}

impl fmt::Debug for Joined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Joined")
    }
}

impl Joined {
    /// See [`Service::may_join`](crate::net::Service::may_join).
    pub fn foresee(&mut self, frame: &[u8], next: Option<&[u8]>) -> bool {
        let is_produce = |frame: &[u8]| frame.starts_with(&ApiKey::Produce.key().to_be_bytes());
        self.is_followed = is_produce(frame) && next.is_some_and(is_produce);
        self.is_followed
    }

    /// Whether `job` goes on with the run or begins one. A run that it does not go on with is appended.
    pub(super) fn admits(&mut self, node: &Node, job: &Job, is_in_turn: bool) -> bool {
        let batch = job.joinable().filter(|_| is_in_turn);
        let goes_on = |first: &Job| {
            let both = first.joinable().zip(batch);
            first.acks == job.acks
                && both.is_some_and(|(one, other)| Arc::ptr_eq(&one.partition, &other.partition))
        };
        if let Some(ended) = self.run.take_if(|run| !run.lock()[0].as_ref().is_some_and(goes_on)) {
            append(node, &mut ended.lock());
        }
        batch.is_some() && (self.is_followed || self.run.is_some())
    }

    /// Adds a job that was admitted.
    pub(super) fn hold(&mut self, node: &Arc<Node>, job: Job) -> Reply {
        let run = self.run.take().unwrap_or_default();
        let mut jobs = run.lock();
        let at = jobs.len();
        jobs.push(Some(job));
        drop(jobs);
        if !self.is_followed {
            return reply(node, &run, at);
        }
        self.run = Some(Arc::clone(&run));
        let node = Arc::clone(node);
        Reply::Later(Box::pin(async move { reply(&node, &run, at).answered().await }))
    }
}

impl Job {
    /// Its batch, if it has just one, which nothing but the log decides on and which is not appended yet.
    fn joinable(&self) -> Option<&Batch> {
        let [Part { state: State::Ready(batch), .. }] = &self.parts[..] else { return None };
        // A client with a quota may have to be held back after each request.
        (batch.opening.is_none() && self.call.charge.is_none()).then_some(batch)
    }
}

fn reply(node: &Arc<Node>, run: &Run, at: usize) -> Reply {
    let mut jobs = run.lock();
    append(node, &mut jobs);
    jobs[at].take().map_or(Reply::Now(Answer::Silence), |job| job.acknowledge(node))
}

/// Appends a run, unless that is done.
fn append(node: &Node, jobs: &mut [Option<Job>]) {
    let Some(first) = &jobs[0] else { return };
    let Some(partition) = first.joinable().map(|batch| Arc::clone(&batch.partition)) else { return };
    let batches: Vec<&[u8]> =
        jobs.iter().flatten().filter_map(Job::joinable).map(|batch| &batch.bytes[..]).collect();
    let Some(outcome) = partition.append_joined(&batches, first.acks(), node.clock.now_ms()).transpose()
    else {
        return jobs.iter_mut().flatten().for_each(|job| job.append(node));
    };
    let outcome = outcome.inspect_err(|error| node.note_failure(&partition, error)).map_err(Failure::from);
    for (at, job) in jobs.iter_mut().flatten().enumerate() {
        job.call.forget_frame();
        job.parts[0].state = match &outcome {
            Ok(accepted) => State::Appended(Arc::clone(&partition), accepted[at]),
            Err(failure) => refused(&partition, failure.clone()),
        };
    }
}
