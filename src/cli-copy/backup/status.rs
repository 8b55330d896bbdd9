//! `klamm backup --status`: what a backup has and what it lacks, from its lists alone.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use klamm_bucket::Location;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table};
use klamm_copier::directory_target::is_in_future;
use klamm_copier::losses;
use klamm_log_reader::LogReader;
use klamm_log_reader::backup::{Backup, ClockJump, Run, StoppedPartition};
use klamm_storage::backup::MARKER_FILE;
use klamm_types::{
    Clock as _, Offset, SystemClock, TopicName, TopicPartition, duration_of_ms, print_duration,
};
use serde::Serialize;

use crate::copying::{lag_text, time_text, unselected_topics};

#[derive(Serialize)]
struct Status {
    source_cluster_id: String,
    /// `backup`, unless a broker or a command has run on it.
    stage: &'static str,
    last_complete_run: Option<u64>,
    last_complete_time_ms: Option<i64>,
    age_ms: Option<i64>,
    /// The time of the run that has suspended `--keep`, while that lasts.
    keep_suspended_ms: Option<i64>,
    /// Those whose lists are kept, oldest first.
    runs: Vec<RunRow>,
    gaps: Vec<Finding>,
    defects: Vec<Finding>,
    /// In the last run.
    stopped: Vec<StoppedPartition>,
    omissions: Vec<String>,
}

#[derive(Serialize)]
struct RunRow {
    number: u64,
    time_ms: i64,
    complete: bool,
    topics: usize,
    groups: usize,
    offsets: i64,
}

#[derive(Serialize)]
struct Finding {
    topic: String,
    partition: i32,
    from: i64,
    /// The offset after the last one.
    to: i64,
    what: String,
}

pub(super) fn run(
    dir: &Path,
    fail_above: Option<Duration>,
    json: bool,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let location = output.findings().locate(dir);
    let backup = Backup::open(location.disk(), dir)?;
    let backup =
        backup.with_context(|| format!("{} is not a backup: it has no {MARKER_FILE}", dir.display()))?;
    let status = Status::of(&backup, &location)?;
    if json {
        output.json(&status)?;
    } else {
        status.print(output)?;
    }
    if !backup.marker.is_unopened() {
        output.warn(format_args!("a broker or a command has run on {} since its last run", dir.display()));
    }
    if let Some(time_ms) = status.keep_suspended_ms {
        let time = time_text(time_ms / 1_000 * 1_000);
        output.info(format_args!(
            "the run at {time} came after a long pause or had a wrong clock, so '--keep' is suspended"
        ));
    }
    let latest_ms = status.runs.last().map(|run| run.time_ms).max(status.last_complete_time_ms);
    if let Some(time_ms) = latest_ms.filter(|ms| is_in_future(*ms, SystemClock::new().now_ms())) {
        let time = time_text(time_ms / 1_000 * 1_000);
        output.warn(format_args!(
            "a run is dated in the future, at {time}, so the backup's age is unknown; check the clocks"
        ));
        if fail_above.is_some() {
            return Ok(Exit::Condition);
        }
    }
    let is_too_old = |limit: &Duration| status.age_ms.is_none_or(|age_ms| duration_of_ms(age_ms) > *limit);
    let Some(limit) = fail_above.filter(is_too_old) else { return Ok(Exit::Done) };
    output.info(format_args!("no run of the last {} is complete", print_duration(limit)));
    Ok(Exit::Condition)
}

impl RunRow {
    fn of(run: &Run) -> Self {
        Self {
            number: run.number,
            time_ms: run.time_ms,
            complete: run.has_succeeded(),
            topics: run.catalog.topics.values().filter(|topic| topic.is_current()).count(),
            groups: run.groups.len(),
            offsets: run.offsets.values().flatten().map(|offsets| offsets.end - offsets.start).sum(),
        }
    }
}

impl Status {
    fn of(backup: &Backup, dir: &Location) -> anyhow::Result<Self> {
        let mut runs = Vec::new();
        let mut last = Run::default();
        let mut success = None;
        for number in backup.run_numbers()? {
            // A running backup may have removed the list.
            let Some(run) = backup.run(number)? else { continue };
            runs.push(RunRow::of(&run));
            success = success.max(run.last_success());
            last = run;
        }
        let mut omissions = unfinished_recopies(backup, &last);
        omissions.splice(..0, last.skipped.iter().cloned());
        omissions.extend(unselected_topics(&last).map(|(_, message)| message));
        let mut gaps = Vec::new();
        let mut defects = repaired(backup, dir, &last)?;
        for (name, topic) in backup.catalog.topics.iter().filter(|(_, topic)| topic.superseded.is_none()) {
            let finding =
                |partition, from, to, what| Finding { topic: name.clone(), partition, from, to, what };
            for gap in &topic.gaps {
                let found = klamm_copier::Gap {
                    topic: TopicName::new(name)?,
                    partition: gap.partition,
                    from: gap.start,
                    to: gap.end,
                };
                gaps.push(finding(gap.partition, gap.start, gap.end, found.to_string()));
            }
            defects.extend(
                topic
                    .defects
                    .iter()
                    .map(|it| finding(it.gap.partition, it.gap.start, it.gap.end, it.describe(name))),
            );
        }
        Ok(Self {
            source_cluster_id: backup.marker.source_cluster_id.clone(),
            stage: backup.marker.stage.name(),
            last_complete_run: success.map(|(number, _)| number),
            last_complete_time_ms: success.map(|(_, time_ms)| time_ms),
            age_ms: success.map(|(_, time_ms)| (SystemClock::new().now_ms() - time_ms).max(0)),
            keep_suspended_ms: last.clock_jump.filter(ClockJump::is_forward).map(|jump| jump.to_ms),
            runs,
            gaps,
            defects,
            stopped: last.stopped,
            omissions,
        })
    }

    fn print(&self, output: &mut Output) -> io::Result<()> {
        let mut table = Table::new([">RUN", "TIME", "STATE", ">TOPICS", ">GROUPS", ">OFFSETS"]);
        for run in &self.runs {
            table.row([
                run.number.to_string(),
                time_text(run.time_ms / 1_000 * 1_000),
                if run.complete { "complete" } else { "incomplete" }.to_owned(),
                run.topics.to_string(),
                run.groups.to_string(),
                run.offsets.to_string(),
            ]);
        }
        output.table(&table)?;
        match self.last_complete_run.zip(self.age_ms) {
            Some((number, age_ms)) => {
                output.line(format_args!("last complete run: {number}, {} ago", lag_text(age_ms)))?;
            }
            None => output.line("last complete run: none")?,
        }
        self.gaps.iter().chain(&self.defects).try_for_each(|finding| output.line(&finding.what))?;
        // They include the stopped partitions.
        self.omissions
            .iter()
            .try_for_each(|omission| output.line(format_args!("in the last run, {omission}")))
    }
}

/// A message for each partition that was emptied to be copied again, and has not been copied to its end since.
fn unfinished_recopies(backup: &Backup, last: &Run) -> Vec<String> {
    let mut found = BTreeMap::new();
    for (name, topic) in backup.catalog.topics.iter().filter(|(_, topic)| topic.is_current()) {
        for (earlier, log, cut) in backup.catalog.cuts_of(topic.id).filter(|(.., cut)| cut.is_recopy) {
            let complete_ms = last.offsets_of(name, cut.partition).and_then(|it| it.complete_ms);
            if log.last_run >= last.number || complete_ms.is_none() {
                let message = format!(
                    "{name}-{} was not copied again to its end; its earlier copy is in {earlier}",
                    cut.partition
                );
                found.insert((name, cut.partition), message);
            }
        }
    }
    found.into_values().collect()
}

/// The records that a repair has dropped.
fn repaired(backup: &Backup, dir: &Location, last: &Run) -> anyhow::Result<Vec<Finding>> {
    let disk = dir.disk();
    let mut found = Vec::new();
    for (name, topic) in backup.catalog.topics.iter().filter(|(_, topic)| topic.superseded.is_none()) {
        for (number, offsets) in (0..).zip(last.offsets.get(name).into_iter().flatten()) {
            let partition = TopicPartition::new(TopicName::new(name)?, number);
            let reader = LogReader::in_backup(disk.clone(), &dir.path().join(partition.to_string()));
            // The topic may have been recreated with fewer partitions since.
            if number >= topic.partitions {
                break;
            }
            for lost in
                losses::find(&*disk, &reader, &(Offset(offsets.start)..Offset(offsets.end)), topic, number)?
            {
                let what = losses::describe(&partition, &lost);
                found.push(Finding {
                    topic: name.clone(),
                    partition: number,
                    from: lost.start,
                    to: lost.end,
                    what,
                });
            }
        }
    }
    Ok(found)
}
