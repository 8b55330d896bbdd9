//! Compares the replicas of a partition without a leader, by what their brokers have reported.

use std::fmt;

use klamm_metadata::FULL_DIRECTORY;
use klamm_protocol::log_ends::{LogEnd, ReplicaLog};

use super::decision::Context;
use super::leaderless::Leaderless;
use super::placement::is_online;

pub(super) struct LogComparison {
    /// In the order of the assignment.
    pub(super) replicas: Vec<(i32, ReplicaLog)>,
    last_known_elr: Vec<i32>,
}

impl LogComparison {
    pub(super) fn of(context: &Context<'_>, partition: Leaderless<'_>) -> Self {
        let replicas = partition.registration.replicas.iter();
        Self {
            replicas: replicas.map(|&id| (id, replica_log(context, partition, id))).collect(),
            last_known_elr: partition.registration.last_known_elr.clone(),
        }
    }

    pub(super) fn has(&self, state: ReplicaLog) -> bool {
        self.replicas.iter().any(|(_, log)| *log == state)
    }

    /// Whether a live broker has yet to report.
    pub(super) fn expects_report(&self) -> bool {
        self.has(ReplicaLog::Starting) || self.has(ReplicaLog::Unanswered)
    }

    /// Whether every replica is accounted for. A replaced disk counts as empty.
    pub(super) fn is_complete(&self) -> bool {
        self.replicas.iter().all(|(_, log)| matches!(log, ReplicaLog::Online(_) | ReplicaLog::Replaced))
    }

    /// The replicas that can lead, with their ends.
    pub(super) fn online(&self) -> impl Iterator<Item = (i32, LogEnd)> {
        self.replicas.iter().filter_map(|(id, log)| Some((*id, log.end()?)))
    }

    /// The most complete replica. `fallback` wins a tie, and also if the log of an unfenced broker is unknown.
    pub(super) fn leader(&self, fallback: Option<i32>) -> Option<i32> {
        if self.has(ReplicaLog::Unanswered) || self.has(ReplicaLog::Unsupported) {
            return fallback;
        }
        let Some(best) = self.best_end() else { return fallback };
        let tied: Vec<i32> = self.online().filter(|(_, end)| *end == best).map(|(id, _)| id).collect();
        match fallback {
            Some(fallback) if tied.contains(&fallback) => Some(fallback),
            _ => tied.first().copied(),
        }
    }

    fn best_end(&self) -> Option<LogEnd> {
        let mut best = self.online().map(|(_, end)| end).max()?;
        // A log whose records were all deleted has no epoch. If it was in sync, a shorter log would bring them back.
        for (id, end) in self.online() {
            if end.epoch < 0 && end.offset > best.offset && self.last_known_elr.contains(&id) {
                best = end;
            }
        }
        Some(best)
    }
}

impl fmt::Display for LogComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> = self.replicas.iter().map(|(id, log)| format!("broker {id} {log}")).collect();
        f.write_str(&parts.join("; "))
    }
}

fn replica_log(context: &Context<'_>, partition: Leaderless<'_>, id: i32) -> ReplicaLog {
    let Some(broker) = context.image().broker(id) else { return ReplicaLog::Down };
    if broker.in_controlled_shutdown {
        return ReplicaLog::Down;
    }
    let reports = context.image().supports_log_ends(id);
    if broker.fenced {
        let is_alive = context.sessions.is_alive(id, context.elapsed_ms);
        return if is_alive && reports { ReplicaLog::Starting } else { ReplicaLog::Down };
    }
    let directory = partition.registration.directory_of(id);
    let is_usable = is_online(directory, &broker.log_dirs);
    if !reports {
        return if is_usable { ReplicaLog::Unsupported } else { ReplicaLog::Failed };
    }
    match context.sessions.leaderless.report(partition.key(), id, broker.epoch) {
        // The broker is about to name the log's new directory, or to report that the old one has failed.
        Some(ReplicaLog::Online(_)) if !is_usable && directory != FULL_DIRECTORY => ReplicaLog::Unanswered,
        Some(reported) => reported,
        None => ReplicaLog::Unanswered,
    }
}
