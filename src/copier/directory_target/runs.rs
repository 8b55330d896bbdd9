//! Writes the list of a run, and thins out the older lists.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_log_reader::backup::{Offsets, Omitted, OmittedKind, Run, StoppedPartition};
use klamm_storage::Disk;
use klamm_storage::backup::run_file_name;
use klamm_storage::disk::{Access, replace_file};

use super::Store;
use super::logs::partitions_of;
use super::timing::{Timing, is_in_future};
use crate::{Checkpoint, Context as _, CopyError, Description, SkippedItem, SkippedKind};

const NEWEST_KEPT: usize = 10;
const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Up to this age, the last list of each such period is kept.
const PERIODS: [(i64, i64); 3] = [(2 * DAY_MS, HOUR_MS), (60 * DAY_MS, DAY_MS), (i64::MAX, 30 * DAY_MS)];

/// The times of the lists on disk, by run number.
#[derive(Debug, Default)]
pub(super) struct Runs(BTreeMap<u64, i64>);

impl Runs {
    /// Reads only the beginning of each list. One without a time there is never removed.
    pub(super) fn list(disk: &dyn Disk, dir: &Path, numbers: &[u64]) -> Result<Self, CopyError> {
        let mut runs = Self::default();
        for &number in numbers {
            let path = dir.join(run_file_name(number));
            let mut head = [0; 128];
            let read = disk.open(&path, Access::Read).and_then(|file| file.read_at(&mut head, 0));
            let head = String::from_utf8_lossy(&head[..read.context(|| path.display().to_string())?]);
            let time = head
                .split_once("\"time_ms\":")
                .and_then(|(_, rest)| rest.split_once(',')?.0.trim().parse().ok());
            runs.0.insert(number, time.unwrap_or(i64::MAX));
        }
        Ok(runs)
    }

    pub(super) fn last_number(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// The number of the last run that is older than `keep_ms`. Whatever its clock has said, a run is no older than an earlier
    /// one, and no newer than a later one.
    fn last_expired(&self, now_ms: i64, keep_ms: i64) -> Option<u64> {
        let dated = self.0.iter().filter(|(_, time_ms)| !is_in_future(**time_ms, now_ms));
        dated
            .take_while(|(_, time_ms)| now_ms.saturating_sub(**time_ms) > keep_ms)
            .last()
            .map(|(number, _)| *number)
    }

    /// Removes and returns the runs whose lists are no longer kept.
    fn thin(&mut self, timing: Timing, keep_ms: Option<i64>) -> Vec<u64> {
        let now_ms = timing.time_ms;
        let last_expired = keep_ms.and_then(|keep_ms| self.last_expired(now_ms, keep_ms));
        let mut dropped = Vec::new();
        let mut newer = None;
        for (rank, (&number, &time_ms)) in
            self.0.iter().rev().enumerate().filter(|(_, (_, time))| **time < i64::MAX)
        {
            let age_ms = now_ms.saturating_sub(time_ms);
            let period_ms =
                PERIODS.iter().find(|(age_max, _)| age_ms <= *age_max).map_or(HOUR_MS, |(_, period)| *period);
            let is_last_of_period =
                newer.is_none_or(|newer: i64| newer.div_euclid(period_ms) != time_ms.div_euclid(period_ms));
            let is_expired = rank > 0 && Some(number) <= last_expired;
            let is_spared = timing.suspension().is_some_and(|jump| time_ms < jump.to_ms);
            if !is_spared && (is_expired || (rank >= NEWEST_KEPT && !is_last_of_period)) {
                dropped.push(number);
            }
            newer = Some(time_ms);
        }
        self.0.retain(|number, _| !dropped.contains(number));
        dropped
    }
}

impl Store {
    pub(super) fn write_run(&mut self, checkpoint: &Checkpoint) -> Result<(), CopyError> {
        let Checkpoint { description, report, .. } = checkpoint;
        let stopped = report.partitions.iter().filter_map(|it| {
            Some(StoppedPartition {
                topic: it.topic.to_string(),
                partition: it.partition,
                error: it.error.clone()?,
            })
        });
        let stopped: Vec<_> = stopped.collect();
        let skipped = SkippedItem::condensed(&report.skipped);
        let sentence = |it: &StoppedPartition| {
            format!("{}-{} is not copied to its end: {}", it.topic, it.partition, it.error)
        };
        let run = Run {
            number: self.runs.last_number() + 1,
            time_ms: description.time_ms,
            is_complete: report.complete,
            catalog: self.catalog.clone(),
            offsets: self.offsets(description)?,
            groups: std::mem::take(&mut self.groups.0),
            skipped: skipped.iter().map(SkippedItem::to_string).chain(stopped.iter().map(sentence)).collect(),
            omitted: skipped
                .iter()
                .map(subject_of)
                .chain(stopped.iter().map(|_| Omitted::default()))
                .collect(),
            stopped,
            has_failed: report.has_failed(),
            earlier_success: self.last_success,
            selected: self.settings.selection.topics.clone(),
            excluded: self.settings.selection.exclude.clone(),
            interval_ms: self.timing.interval_ms,
            clock_jump: self.timing.jump,
        };
        self.last_success = run.last_success();
        let json = serde_json::to_vec(&run);
        self.groups.0 = run.groups;
        let path = self.path().join(run_file_name(run.number));
        replace_file(self.disk(), &path, &json?).cannot("write", &path)?;
        self.runs.0.insert(run.number, run.time_ms);
        self.last_timing = Some(self.timing);
        self.trusts_clock = false;
        for number in self.runs.thin(self.timing, self.settings.keep_ms()) {
            let path = self.path().join(run_file_name(number));
            self.disk().remove_file(&path).cannot("remove", &path)?;
        }
        Ok(())
    }

    fn offsets(&self, source: &Description) -> Result<BTreeMap<String, Vec<Offsets>>, CopyError> {
        let mut all = BTreeMap::new();
        for (name, topic) in &self.catalog.topics {
            let offsets = partitions_of(name, topic)?.into_iter().map(|partition| {
                let slot = self.logs.get(&partition)?;
                Ok(Offsets {
                    start: slot.start().0,
                    end: slot.log.log_end_offset().0,
                    source_start: source.deleted_to(&partition).filter(|start| *start > slot.start().0),
                    complete_ms: slot.complete_ms,
                })
            });
            all.insert(name.clone(), offsets.collect::<Result<_, CopyError>>()?);
        }
        Ok(all)
    }
}

fn subject_of(item: &SkippedItem) -> Omitted {
    let kind = match item.kind {
        SkippedKind::Topic => OmittedKind::Topic,
        SkippedKind::TopicSettings => OmittedKind::TopicSettings,
        SkippedKind::User => OmittedKind::User,
        _ => OmittedKind::Other,
    };
    Omitted { kind, name: item.name.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_year_of_runs_leaves_few_lists_that_reach_back_to_its_first_month() {
        let mut runs = Runs::default();
        let step_ms = 20 * 60_000;
        let last = 365 * DAY_MS / step_ms;
        for number in 1..=last {
            runs.0.insert(number.unsigned_abs(), number * step_ms);
            runs.thin(Timing::at(number * step_ms), None);
        }
        assert!((110..=130).contains(&runs.0.len()), "{}", runs.0.len());
        assert!(runs.0.values().next().is_some_and(|oldest| *oldest < 30 * DAY_MS));
        assert_eq!(runs.0.range((last - 9).unsigned_abs()..).count(), 10);
        runs.thin(Timing::at(400 * DAY_MS), Some(DAY_MS));
        assert_eq!(Vec::from_iter(runs.0.into_keys()), [last.unsigned_abs()]);
    }
}
