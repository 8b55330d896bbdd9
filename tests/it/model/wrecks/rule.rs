//! What a directory owes the user after a rescue.
//!
//! | A committed record that was intact in | Must be |
//! |---|---|
//! | The wreck | In some file. Read at its offset, unless a message has named that. |
//! | A copy or the tier | Still there. Read at its offset, unless `Owed::may_stay_in_copy` says why not. |

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::LazyLock;

use regex::Regex;

use super::super::check::Violation;
use super::super::shell::{Output, Shell};
use super::advice::User;
use super::copies::UserCopy;
use super::harms::Harm;
use super::original::{MOMENTS, Original, PARTITIONS, Record, Records, contents, names_in, records_in};
use super::plan::Wreck;
use super::tally::{Effect, Tally};

/// All committed records of a directory or a cluster.
pub struct Reading {
    pub lines: BTreeSet<String>,
    /// Without its stdout.
    output: Output,
    said: String,
}

impl Reading {
    /// `at` is a `-d` or `-b`, and `said` what klamm has said before.
    pub fn of(shell: &mut Shell, at: &str, said: &str) -> Result<Self, Violation> {
        let mut output = shell.must(&format!("klamm consume ^ -e {} {at}", Record::FORMAT))?;
        let text = std::mem::take(&mut output.stdout);
        let said = format!("{said}{}", output.stderr);
        let reading = Self { lines: text.lines().map(str::to_owned).collect(), output, said };
        if reading.lines.len() < text.lines().count() || text.contains("aborted-") {
            return Err(reading.violation("a record is doubled, or was aborted", ""));
        }
        Ok(reading)
    }

    pub fn has(&self, record: &Record) -> bool {
        self.lines.contains(&record.line())
    }

    /// Whether a message has its partition and its offset.
    fn names(&self, record: &Record) -> bool {
        static RANGES: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"(?:offsets? |(?:offsets|records) from )(\d+)(?: to (\d+)|( on| to the segment))?")
                .unwrap()
        });
        let lines = self.said.lines().filter(|line| line.contains(&record.partition));
        lines.flat_map(|line| RANGES.captures_iter(line)).any(|range| {
            let number = |group| range.get(group).and_then(|it| it.as_str().parse::<i64>().ok());
            let last = range.get(3).map(|_| i64::MAX).or(number(2)).or(number(1));
            (number(1)..=last).contains(&Some(record.offset))
        })
    }

    pub fn violation(&self, kind: &'static str, line: &str) -> Violation {
        Violation::new(kind, &self.output).with(&self.said).with(line)
    }

    pub fn require(
        &self,
        records: &Records,
        kind: &'static str,
        holds: impl Fn(&Record) -> bool,
    ) -> Result<(), Violation> {
        match records.iter().find(|record| !holds(record)) {
            Some(record) => Err(self.violation(kind, &record.line())),
            None => Ok(()),
        }
    }

    pub fn require_read_or_named(&self, records: &Records) -> Result<(), Violation> {
        self.require(records, "an intact record is lost in silence", |it| self.has(it) || self.names(it))
    }
}

/// Where the records were intact before klamm saw the wreck `w`.
pub struct Owed<'a> {
    original: &'a Original,
    wreck: &'a Wreck,
    pub in_wreck: Records,
    in_tier: Records,
    copies: Vec<UserCopy>,
    /// The partitions that still had a folder.
    with_folders: Vec<&'static str>,
    /// Those that still had their leader epochs.
    with_epochs: Vec<&'static str>,
    /// After a kill, only a checkpoint without a checksum may have the log start offset.
    shows_trim: bool,
    /// The higher of each partition's recovery point and high watermark.
    checkpointed: BTreeMap<String, i64>,
}

impl<'a> Owed<'a> {
    pub fn new(shell: &Shell, original: &'a Original, wreck: &'a Wreck, copies: Vec<UserCopy>) -> Self {
        let dir = shell.path("w");
        let mut in_wreck = original.intact_in(&dir);
        if wreck.harms.contains(&Harm::AdoptedSegments) {
            in_wreck.extend(records_in(&dir, "adopted-0"));
        }
        let with_folders = PARTITIONS.into_iter().filter(|it| dir.join(it).exists()).collect();
        let has_epochs = |partition: &&str| is_intact(shell, &format!("{partition}/leader-epoch-checkpoint"));
        let with_epochs = PARTITIONS.into_iter().filter(has_epochs).collect();
        let shows_trim = !wreck.was_killed || is_intact(shell, "log-start-offset-checkpoint");
        let in_tier = original.in_bucket("tier/");
        let checkpointed = checkpointed_ends(shell);
        Self {
            original,
            wreck,
            in_wreck,
            in_tier,
            copies,
            with_folders,
            with_epochs,
            shows_trim,
            checkpointed,
        }
    }

    pub fn check(&self, shell: &mut Shell, user: &User, tally: &mut Tally) -> Result<(), Violation> {
        let reading = Reading::of(shell, &format!("-d {}", user.dir), &user.said)?;
        reading.require_read_or_named(&self.in_wreck)?;
        if matches!(self.wreck.harms[..], [Harm::LostMarker | Harm::InterruptedSwap]) {
            reading.require(&self.in_wreck, "a crash alone costs an intact record", |it| reading.has(it))?;
        }
        self.check_files(shell, &reading)?;
        self.check_trim(&reading)?;
        let on_disk = self.original.intact_in(&shell.path(self.wreck.state()));
        let copies = self.copies.iter().map(|copy| (Effect::ReturnedFrom(copy.kind), &copy.records));
        for (effect, records) in copies.chain([(Effect::ReturnedFromTier, &self.in_tier)]) {
            let lost = records - &self.in_wreck;
            let is_backup = matches!(effect, Effect::ReturnedFrom(kind) if kind.is_backup());
            let is_proof = is_backup && user.has_tried_copies && !user.has_run("klamm restore");
            reading.require(&lost, "the advice leaves out a record that a copy has", |it| {
                reading.has(it) || self.may_stay_in_copy(it, is_proof, user, &reading)
            })?;
            let is_from_here = |it: &Record| effect == Effect::ReturnedFromTier || !self.in_tier.contains(it);
            tally.count_if(effect, lost.intersection(&on_disk).any(|it| reading.has(it) && is_from_here(it)));
        }
        Ok(())
    }

    /// No message excuses the removal of a record's bytes.
    fn check_files(&self, shell: &Shell, reading: &Reading) -> Result<(), Violation> {
        let mut kept = self.original.in_bucket("tier/");
        reading.require(&self.in_tier, "the tier loses a record", |it| kept.contains(it))?;
        for copy in &self.copies {
            let now = copy.records_now(shell, self.original);
            reading.require(&copy.records, "a copy loses a record", |it| now.contains(it))?;
            kept.extend(now);
        }
        for dir in names_in(&shell.path("")).iter().filter(|name| *name == "w" || name.starts_with("w-")) {
            kept.extend(self.original.among(contents(&shell.path(dir)).values()));
        }
        let own = &self.in_wreck & &self.original.records;
        reading.require(&own, "the last copy of a record is destroyed", |it| {
            reading.has(it) || kept.contains(it)
        })
    }

    /// `is_proof` is set if the copy is a backup of this cluster, which a repair has seen before anything was written.
    fn may_stay_in_copy(&self, record: &Record, is_proof: bool, user: &User, reading: &Reading) -> bool {
        let Wreck { was_killed, writes_first, ref harms, .. } = *self.wreck;
        let is_at_end =
            !self.in_wreck.iter().any(|it| it.partition == record.partition && it.offset > record.offset);
        let has_folder = self.with_folders.contains(&&*record.partition);
        // Only the checkpoints show that the log of a node that did not shut down was ever longer.
        let is_checkpointed =
            self.checkpointed.get(&*record.partition).is_some_and(|end| record.offset < *end);
        if was_killed && is_at_end && has_folder && !is_proof && !is_checkpointed {
            return true;
        }
        // Only the leader epochs tell a lost first segment from one that retention has deleted.
        let is_at_start =
            self.in_wreck.iter().all(|it| it.partition != record.partition || it.offset > record.offset);
        if is_at_start && !is_at_end && !self.with_epochs.contains(&&*record.partition) {
            return true;
        }
        // The restore has suggested a second one, into a topic of its own.
        if self.in_tier.contains(record) && !has_folder && user.said.contains("--as orders-tier") {
            return true;
        }
        // Indexes and snapshots show a segment to be foreign. Recovery rebuilds them, and a tiered log deletes the old ones.
        let is_recovered = was_killed && (writes_first || user.has_restarted);
        let lacks_signs = is_recovered || self.in_tier.contains(record);
        let may_be_replaced = harms.contains(&Harm::ForeignSegment) && record.partition == "orders-1";
        if lacks_signs && may_be_replaced {
            return true;
        }
        // An undetected foreign segment contradicts a copy. The repair changes nothing, and names only the first difference.
        let is_refused =
            harms.contains(&Harm::ForeignSegment) && user.said.contains("orders-1: it has other records");
        if is_refused && may_be_replaced {
            return true;
        }
        let reasons = [
            // Recovery has cut the log at its first damage, as Kafka's does, and new records have the offsets.
            was_killed && writes_first,
            // So has the marker with which a start has ended an open transaction.
            was_killed
                && !is_checkpointed
                && record.partition == "paid-0"
                && user.said.contains("had lost its marker"),
            // A broker detects no foreign segment, and its appends to one replace the signs.
            may_be_replaced && writes_first,
            // The refusal also stops the repair of the other partitions.
            is_refused,
            // So does the refusal of a copy that has lost its topic ID. The user does not name the other partitions.
            user.said.contains("neither a topic ID nor a batch in common"),
            // A restored log does not know that its source ended later.
            user.has_run("klamm restore") && is_at_end,
            // The mark of an earlier shutdown says where the log ended.
            was_killed && is_at_end && harms.contains(&Harm::RepeatedCopy) && !is_proof,
        ];
        reasons.contains(&true) && reading.names(record)
    }

    /// Unless the wreck has no sign of the trim, only a warning excuses a trimmed record.
    fn check_trim(&self, reading: &Reading) -> Result<(), Violation> {
        let is_older =
            |harm: &Harm| matches!(harm, Harm::EarlierFolder | Harm::RepeatedCopy | Harm::LiveCopy);
        if !self.shows_trim
            || self.wreck.harms.iter().any(is_older)
            || reading.said.contains("Records that were trimmed")
        {
            return Ok(());
        }
        match reading.lines.iter().find(|line| line.contains("old-t")) {
            Some(line) => Err(reading.violation("a trimmed record returns in silence", line)),
            None => Ok(()),
        }
    }
}

fn checkpointed_ends(shell: &Shell) -> BTreeMap<String, i64> {
    let mut ends = BTreeMap::new();
    for file in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        let text = fs::read_to_string(shell.path("w").join(file)).ok().filter(|_| is_intact(shell, file));
        for line in text.unwrap_or_default().lines() {
            if let [topic, index, offset] = line.split(' ').collect::<Vec<_>>()[..] {
                let end = ends.entry(format!("{topic}-{index}")).or_insert(0);
                *end = offset.parse::<i64>().unwrap().max(*end);
            }
        }
    }
    ends
}

/// Whether a file of the wreck is as it was at some time.
fn is_intact(shell: &Shell, file: &str) -> bool {
    let read = |dir| fs::read(shell.path(dir).join(file)).ok();
    MOMENTS.into_iter().chain(["earlier", "clean"]).any(|dir| read(dir) == read("w"))
}
