//! Continues after the corrupt batches that a broker sends or reports.
//!
//! The header of a corrupt batch may be wrong about where it ends, so the first readable offset after it is found by
//! fetching: at doubling distances, then by bisection.

use tokio::sync::mpsc;

use super::{Assignment, ConsumeError, Consumer, ConsumerEvent, Loss};
use crate::cluster::Cluster;
use crate::config::ConsumerOptions;

/// Reads all partitions together, and then each one that met corruption by itself.
pub(super) async fn run(
    cluster: Cluster,
    options: ConsumerOptions,
    assignments: Vec<Assignment>,
    events: mpsc::Sender<ConsumerEvent>,
) {
    let mut rounds = vec![assignments];
    while let Some(assignments) = rounds.pop() {
        let mut consumer = Consumer::start(&cluster, &options, assignments.clone());
        while let Some(mut event) = consumer.next().await {
            if let ConsumerEvent::Failed(partition, ConsumeError::Corrupt { offset, next, why }) = &event
                && let Some(whole) = assignments.iter().find(|it| it.partition == *partition)
                && whole.end.is_some_and(|end| *offset < end)
            {
                let mut rest = Assignment { start: *offset, start_epoch: None, ..whole.clone() };
                rest.start =
                    first_readable(&cluster, &options, &rest, next.map_or(1, |next| next - offset)).await;
                let lost = match rest.start - 1 {
                    last if last == *offset => format!("offset {offset} is"),
                    last => format!("offsets {offset} to {last} are"),
                };
                let message = format!("the broker has a corrupt batch: {why}; {lost} unreadable");
                let loss = Loss { is_corrupt: true, offsets: *offset..rest.start, message };
                event = ConsumerEvent::Damage(partition.clone(), loss);
                rounds.push(vec![rest]);
            }
            if events.send(event).await.is_err() {
                return;
            }
        }
    }
}

/// The first readable offset after the start of `damaged`, or its end. `distance` is the first to be tried.
async fn first_readable(
    cluster: &Cluster,
    options: &ConsumerOptions,
    damaged: &Assignment,
    mut distance: i64,
) -> i64 {
    let mut corrupt = damaged.start;
    let mut readable = damaged.end.unwrap_or(i64::MAX);
    while readable - corrupt > 1 {
        let start = corrupt + distance.clamp(1, (readable - corrupt) / 2);
        let probe = Assignment { start, start_epoch: None, end: Some(start + 1), ..damaged.clone() };
        match Consumer::start(cluster, options, vec![probe]).next().await {
            Some(ConsumerEvent::Failed(_, ConsumeError::Corrupt { .. })) => {
                corrupt = start;
                distance = distance.saturating_mul(2);
            }
            _ => readable = start,
        }
    }
    readable
}
