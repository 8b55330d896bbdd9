//! Runs the steps of a history of copies. The shell's `$source_address`, `$standby_address` and `$spare_address` are the brokers.

mod tier;

use std::path::Path;
use std::time::SystemTime;

use serde_json::Value;

use super::state::{Line, Record, Source};
use super::steps::{Prelude, Step, Topic};
use crate::model::check::Violation;
use crate::model::shell::{BACKGROUND, Output, Shell};
use crate::model::state::{Outcome, Settings};
use crate::model::steps::KEYS;
use crate::model::world::{SHORT_PERIODS, TIMEOUT, broker_settings};
use crate::support::bucket::Bucket;

pub const TABLE_SETTINGS: &str = "--config cleanup.policy=compact --config delete.retention.ms=1 --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
pub const LINES: &str = r"-e -f '%o,%k,%s\n'";
const SOURCE: &str = "-b $source_address";
const TO_STANDBY: &str = "--from $source_address -b $standby_address";
const FROM_STANDBY: &str = "--from $standby_address -b $source_address";

type Checked = Result<(), Violation>;

pub struct World {
    pub shell: Shell,
    /// The address of a cluster that several histories use as their source. Their names then have a prefix.
    shared_source: Option<String>,
    prefix: String,
    source: Source,
    target_defaults: Settings,
    is_started: bool,
    has_open_transaction: bool,
    /// The source at the last backup, and whether any run has reported a gap.
    backed_up: Option<Source>,
    has_gap: bool,
    /// The store that has the backup, with the seed of its faults.
    bucket: Option<(Bucket, u64)>,
    has_tier: bool,
    has_standby: bool,
    next_number: usize,
}

impl World {
    pub fn new(binary: &Path) -> Self {
        let shared_source = std::env::var("KLAMM_MODEL_SOURCE").ok();
        let unique = || format!("h{}.", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis());
        Self {
            shell: Shell::start(binary),
            prefix: shared_source.as_ref().map_or_else(String::new, |_| unique()),
            shared_source,
            source: Source::default(),
            target_defaults: Settings::new(),
            is_started: false,
            has_open_transaction: false,
            backed_up: None,
            has_gap: false,
            bucket: None,
            has_tier: false,
            has_standby: false,
            next_number: 0,
        }
    }

    pub fn step(&mut self, step: &Step) -> Checked {
        if let (Step::Defaults { source, target }, false) = (step, self.is_started) {
            self.source.defaults = source.clone();
            self.target_defaults = target.clone();
        }
        if !std::mem::replace(&mut self.is_started, true) {
            self.start()?;
        }
        match *step {
            Step::Defaults { .. } => Ok(()),
            Step::Produce { topic, key, is_old, is_transactional } => {
                self.produce(topic, key, is_old, is_transactional)
            }
            Step::DeleteKey { key } => self.delete_key(key),
            Step::Begin { topic, key } => self.begin(topic, key),
            Step::End { commits } => self.end(commits),
            Step::Compact => self.compact(),
            Step::Trim => self.trim(),
            Step::Erase { is_in_backup } => self.erase(is_in_backup),
            Step::Consume { count } => self.consume(count),
            Step::DeleteGroup => self.delete_group(),
            Step::UseBucket { seed, tiers } => self.use_bucket(seed, tiers),
            Step::Tier(event) => self.change_tier(event),
            Step::Backup { prelude, flags } => self.back_up(prelude, flags),
            Step::Restore { produces } => self.restore(produces),
            Step::ServeCopy => self.serve_copy(),
            Step::Mirror => self.mirror(),
            Step::FailOver { writes } => self.fail_over(writes),
        }
    }

    fn name(&self, topic: Topic) -> String {
        format!("{}{}", self.prefix, if topic == Topic::Events { "events" } else { "table" })
    }

    fn topics(&self) -> String {
        format!("{} {}", self.name(Topic::Events), self.name(Topic::Table))
    }

    fn klamm(&mut self, line: &str) -> Result<Output, Violation> {
        self.shell.must(&format!("klamm {line} {TIMEOUT}"))
    }

    fn start_broker(&mut self, name: &str, defaults: &Settings) -> Checked {
        let mut pairs = broker_settings(defaults);
        pairs.extend(SHORT_PERIODS.iter().map(ToString::to_string));
        if self.has_tier && name == "source" {
            pairs.extend(tier::BROKER_SETTINGS.map(str::to_owned));
        }
        self.shell.start_broker(name, &format!("{name}.data"), &format!("--set {}", pairs.join(" --set ")))
    }

    fn start_target(&mut self, name: &str) -> Checked {
        self.start_broker(name, &self.target_defaults.clone())
    }

    fn start(&mut self) -> Checked {
        self.shell.must("safe=safe")?;
        let defaults = self.source.defaults.clone();
        if let Some(address) = &self.shared_source {
            self.shell.must(&format!("source_address={address}"))?;
            match broker_settings(&defaults).first() {
                Some(pair) => self.klamm(&format!("configs set --execute broker {pair} {SOURCE}"))?,
                None => self.klamm(&format!("configs unset --execute broker log.retention.ms {SOURCE}"))?,
            };
        } else {
            self.start_broker("source", &defaults)?;
        }
        self.klamm(&format!(
            "topics create {} -p 1 --config segment.ms=1 {SOURCE}",
            self.name(Topic::Events)
        ))?;
        self.klamm(&format!("topics create {} -p 1 {TABLE_SETTINGS} {SOURCE}", self.name(Topic::Table)))
            .map(drop)
    }

    /// Adds a record to the model, and returns its line.
    fn record(&mut self, topic: Topic, key: &str, outcome: Outcome, may_be_deleted: bool) -> String {
        self.next_number += 1;
        let value = format!("v{}", self.next_number);
        let line = format!("{key}:{value}");
        self.source.records.push(Record { topic, key: key.to_owned(), value, outcome, may_be_deleted });
        line
    }

    fn produce(&mut self, topic: Topic, key: &str, is_old: bool, is_transactional: bool) -> Checked {
        let expires =
            is_old && topic == Topic::Events && self.source.defaults.get("retention.ms") == Some(&"1d");
        let line = self.record(topic, key, Outcome::Committed, expires);
        let mut command = format!("echo {line} | klamm produce {} -K : {SOURCE} {TIMEOUT}", self.name(topic));
        if is_old {
            command += " --timestamp -3d";
        }
        if is_transactional && !self.has_open_transaction {
            self.shell.must(&format!("{command} --transactional-id {}x", self.prefix))?;
            return self.await_markers();
        }
        self.shell.must(&command).map(drop)
    }

    fn delete_key(&mut self, key: &str) -> Checked {
        let outcome = Outcome::Committed;
        let topic = Topic::Table;
        self.source.records.push(Record {
            topic,
            key: key.to_owned(),
            value: String::new(),
            outcome,
            may_be_deleted: false,
        });
        self.shell
            .must(&format!("echo {key}: | klamm produce {} -K : -Z {SOURCE} {TIMEOUT}", self.name(topic)))
            .map(drop)
    }

    fn begin(&mut self, topic: Topic, key: &str) -> Checked {
        if std::mem::replace(&mut self.has_open_transaction, true) {
            return Ok(());
        }
        let line = self.record(topic, key, Outcome::Open, false);
        let name = self.name(topic);
        let command =
            format!("klamm produce {name} -K : --transactional-id {}x {SOURCE} {TIMEOUT}", self.prefix);
        self.shell.must(&format!(
            "rm -f in; mkfifo in; {BACKGROUND} {command} < in & writer=$!; exec 3<> in; echo {line} >&3"
        ))?;
        let read = format!("klamm consume {name} -e --uncommitted -K : {SOURCE} {TIMEOUT}");
        self.shell.must(&format!("await $writer '{read} | grep -qx {line}'")).map(drop)
    }

    fn end(&mut self, commits: bool) -> Checked {
        if !std::mem::take(&mut self.has_open_transaction) {
            return Ok(());
        }
        if commits {
            self.shell.must("exec 3>&-; wait $writer")?;
        } else {
            self.shell.run("kill -INT $writer; wait $writer; exec 3>&-")?;
        }
        for record in self.source.records.iter_mut().filter(|record| record.outcome == Outcome::Open) {
            record.outcome = if commits { Outcome::Committed } else { Outcome::Aborted };
        }
        self.await_markers()
    }

    fn await_markers(&mut self) -> Checked {
        let list = format!("klamm transactions list {SOURCE} {TIMEOUT}");
        self.shell.must(&format!("await $$ '! {list} | grep -qi prepare'")).map(drop)
    }

    /// A marker stays one cleaning longer than a tombstone. The transaction would decide an earlier one whose marker is missed.
    fn compact(&mut self) -> Checked {
        if self.has_open_transaction {
            return Ok(());
        }
        self.produce(Topic::Table, "other", false, true)?;
        let name = self.name(Topic::Table);
        for _ in 0..2 {
            self.delete_key("expiring")?;
            let write = format!("echo filler: | klamm produce {name} -K : -Z {SOURCE} {TIMEOUT}");
            let read = format!("klamm consume {name} -e -K : {SOURCE} {TIMEOUT}");
            self.shell.must(&format!("await $$ '{write}; ! {read} | grep -q ^expiring'"))?;
        }
        Ok(())
    }

    fn trim(&mut self) -> Checked {
        if self.has_open_transaction {
            return Ok(());
        }
        let events = self.source.records.iter_mut().filter(|record| record.topic == Topic::Events);
        events.for_each(|record| record.may_be_deleted = true);
        self.klamm(&format!("offsets trim {}:0=end --execute {SOURCE}", self.name(Topic::Events))).map(drop)
    }

    fn erase(&mut self, is_in_backup: bool) -> Checked {
        let backup = self.backed_up.as_mut().filter(|_| is_in_backup && self.bucket.is_none());
        let directory = if backup.is_some() { "safe" } else { "source.data" };
        let model = backup.unwrap_or(&mut self.source);
        let is_erasable = |it: &&Record| it.topic == Topic::Events && !model.erased.contains(&it.value);
        let is_possible = !self.has_open_transaction && !self.has_tier && self.shared_source.is_none();
        let last =
            model.records.iter().rfind(is_erasable).filter(|it| is_possible && it.outcome != Outcome::Open);
        let Some(value) = last.map(|record| record.value.clone()) else { return Ok(()) };
        model.erased.insert(value.clone());
        self.source.erased.insert(value.clone());

        let place = format!("{} -d {directory}", self.name(Topic::Events));
        self.shell.must("kill $source; wait $source")?;
        self.shell.must(&format!("klamm erase {place} --grep '^{value}$' --execute"))?;
        let left = self.read_past_gap(&format!("consume {place} -e --uncommitted"), self.has_gap)?;
        if left.stdout.lines().any(|line| line == value) {
            return Err(Violation::new("an erased record appears", &left));
        }
        self.start_broker("source", &self.source.defaults.clone())
    }

    fn consume(&mut self, count: usize) -> Checked {
        let line = format!("consume {} -g {}g -c {count} -e {SOURCE}", self.name(Topic::Events), self.prefix);
        let read = self.read_past_gap(&format!("{line} {TIMEOUT}"), self.source.may_have_deleted())?;
        if self.position(SOURCE)?.is_some() {
            self.source.consumed.get_or_insert_default().extend(read.stdout.lines().map(str::to_owned));
        }
        Ok(())
    }

    /// Runs a reader, which may report records that it cannot get if there `may_be_gap`.
    fn read_past_gap(&mut self, line: &str, may_be_gap: bool) -> Result<Output, Violation> {
        let output = self.shell.run(&format!("klamm {line}"))?;
        let names_gap =
            ["trimmed unread", "a backup did not get"].iter().any(|words| output.stderr.contains(words));
        match output.code {
            0 => Ok(output),
            3 if may_be_gap && names_gap => Ok(output),
            _ => Err(Violation::new("a reader fails without a reason", &output)),
        }
    }

    fn delete_group(&mut self) -> Checked {
        if self.source.consumed.take().is_some() {
            self.klamm(&format!("groups delete {}g --execute {SOURCE}", self.prefix))?;
        }
        Ok(())
    }

    /// Runs a command that copies, which may report a gap if the source may have deleted records.
    fn copy(&mut self, line: &str) -> Result<bool, Violation> {
        let output = self.shell.run(&format!("klamm {line} {TIMEOUT}"))?;
        match output.code {
            0 => Ok(false),
            3 if self.source.may_have_deleted() => Ok(true),
            _ => Err(Violation::new("a copy fails without a reason", &output)),
        }
    }

    fn use_bucket(&mut self, seed: u64, tiers: bool) -> Checked {
        if self.backed_up.is_some() || self.has_open_transaction {
            return Ok(());
        }
        let bucket = Bucket::start();
        let variables = bucket.variables().map(|(name, value)| format!("{name}={value}")).join(" ");
        self.shell.note("# Put the address and the keys of a store with a bucket b here:");
        self.shell.must(&format!("export {variables}; safe=s3://b/safe"))?;
        self.bucket = Some((bucket, seed));
        if tiers && self.shared_source.is_none() {
            self.has_tier = true;
            self.shell.must("kill $source; wait $source")?;
            self.start_broker("source", &self.source.defaults.clone())?;
            self.turn_tiering_on()?;
        }
        Ok(())
    }

    fn run_prelude(&mut self, prelude: Prelude, line: &str) -> Checked {
        let Some((bucket, _)) = &self.bucket else { return Ok(()) };
        match prelude {
            Prelude::CutOff(writes) => {
                bucket.fail_after_writes(writes);
                self.shell.run(&format!("klamm {line} {TIMEOUT}"))?;
            }
            Prelude::GarbageCollection => {
                for _ in 0..2 {
                    self.bucket
                        .iter()
                        .for_each(|(bucket, _)| bucket.age_garbage("safe/copied/manifest.json"));
                    self.copy(line)?;
                }
            }
            Prelude::SmallRuns => {
                bucket.recover();
                for _ in 0..17 {
                    self.produce(Topic::Events, KEYS[0], false, false)?;
                    self.copy(line)?;
                }
            }
            Prelude::Follower => {
                let follow = format!("{BACKGROUND} klamm {line} --follow --interval 1h --json");
                self.shell.must(&format!(
                    "rm -f rounds; {follow} > rounds & follower=$!; await $follower 'test -s rounds'"
                ))?;
                self.produce(Topic::Events, KEYS[0], false, false)?;
                self.copy(line)?;
                let output = self.shell.run("kill $follower; wait $follower")?;
                if output.code != 1 {
                    return Err(Violation::new("a displaced backup does not fail", &output));
                }
            }
        }
        // It may have stored a gap, which no later run reports again.
        self.has_gap |= self.source.may_have_deleted();
        Ok(())
    }

    fn back_up(&mut self, prelude: Option<Prelude>, flags: &str) -> Checked {
        let line = format!("backup $safe {}{flags} {SOURCE}", self.topics());
        self.check_tier()?;
        prelude.map_or(Ok(()), |prelude| self.run_prelude(prelude, &line))?;
        if let Some((bucket, seed)) = &mut self.bucket {
            *seed = seed.wrapping_add(1);
            bucket.fail_at_random(*seed);
        }
        if self.next_number.is_multiple_of(2) && self.shared_source.is_none() && !self.has_tier {
            self.back_up_directory(&line)?;
        } else {
            self.has_gap |= self.copy(&line)?;
        }
        let source = self.backed_up.insert(self.source.clone()).clone();
        self.shell.must("klamm verify $safe")?;
        // A reader of the files stops at the open transaction.
        if self.has_open_transaction {
            return Ok(());
        }
        for topic in [Topic::Table, Topic::Events] {
            let name = self.name(topic);
            let output = self.read_past_gap(&format!("consume {name} {LINES} -d $safe"), self.has_gap)?;
            source.check_records(topic, &lines_of(&output)).map_err(|kind| Violation::new(kind, &output))?;
            self.check_other_readers(&name, &lines_of(&output), "-d $safe")?;
        }
        Ok(())
    }

    /// With `-d` in place of `-b`. The source's broker runs only if a transaction needs it.
    fn back_up_directory(&mut self, line: &str) -> Checked {
        if !self.has_open_transaction {
            self.shell.must("kill $source; wait $source")?;
        }
        self.has_gap |= self.copy(&line.replace(SOURCE, "-d source.data"))?;
        if self.has_open_transaction {
            Ok(())
        } else {
            self.start_broker("source", &self.source.defaults.clone())
        }
    }

    /// They must agree with the `lines` that `consume` has read from `place`.
    fn check_other_readers(&mut self, topic: &str, lines: &[Line], place: &str) -> Checked {
        let mut expected = vec![
            (format!("count {topic}"), format!("{}\n", lines.len())),
            (
                format!("tail {topic} -n 1 -e -f %o"),
                lines.last().map_or(String::new(), |it| it.offset.to_string()),
            ),
        ];
        let newest = lines.iter().rfind(|line| line.key == KEYS[0]).filter(|line| !line.value.is_empty());
        expected
            .extend(newest.map(|line| (format!("get {topic} {}", line.key), format!("{}\n", line.value))));
        for (command, text) in expected {
            let output = self.read_past_gap(&format!("{command} {place}"), self.has_gap)?;
            if output.stdout != text {
                return Err(Violation::new("a reader disagrees with consume", &output));
            }
        }
        Ok(())
    }

    /// Into a broker that may have an earlier restore of the same kind.
    fn restore(&mut self, produces: bool) -> Checked {
        let Some(backed_up) = self.backed_up.clone() else { return Ok(()) };
        let (name, flag) = if produces { ("produced", " --produce") } else { ("spare", "") };
        let mut target = format!("-b ${name}_address");
        if self.shell.path(&format!("{name}.data")).exists() {
            // No group is moved backward.
            self.shell.run(&format!("klamm groups delete {}g --execute {target} {TIMEOUT}", self.prefix))?;
        } else {
            self.start_target(name)?;
        }
        let is_stopped = self.next_number % 4 < 2 && !self.has_tier;
        if is_stopped {
            self.shell.must(&format!("kill ${name}; wait ${name}"))?;
            target = format!("-d {name}.data");
        }
        let mut line = format!("klamm restore $safe{flag} --execute {target} {TIMEOUT}");
        let mut output = self.shell.run(&line)?;
        if output.code == 1 && self.has_gap && output.stderr.contains("--partial") {
            line += " --partial";
            output = self.shell.run(&line)?;
        }
        if output.code == 1 && output.stderr.contains("delete it in the target") {
            self.klamm(&format!("topics delete {} --execute {target}", self.topics()))?;
            output = self.shell.run(&line)?;
        }
        let lacks_records = line.ends_with("--partial") || self.names_gap(&output);
        if output.code != if lacks_records { 3 } else { 0 } {
            return Err(Violation::new("a restore fails without a reason", &output));
        }
        if is_stopped {
            self.start_target(name)?;
        }
        self.check(name, &backed_up, backed_up.consumed.is_some())
    }

    fn names_gap(&self, restore: &Output) -> bool {
        self.has_gap && restore.stderr.contains("has a gap")
    }

    fn serve_copy(&mut self) -> Checked {
        let Some(backed_up) = self.backed_up.clone() else { return Ok(()) };
        let copy = match self.bucket {
            Some(_) => "klamm restore $safe -d served.data --execute",
            None => "cp -a safe served.data",
        };
        let output = self.shell.run(&format!("rm -rf served.data; {copy}"))?;
        if output.code != if self.names_gap(&output) { 3 } else { 0 } {
            return Err(Violation::new("a restore fails without a reason", &output));
        }
        self.start_target("served")?;
        self.check_contents("served", &backed_up, backed_up.consumed.is_some())?;
        self.shell.must("klamm backup --release served.data")?;
        self.await_retention("served")?;
        self.check_contents("served", &backed_up, backed_up.consumed.is_some())?;
        self.shell.must("kill $served; wait $served").map(drop)
    }

    fn mirror(&mut self) -> Checked {
        if !std::mem::replace(&mut self.has_standby, true) {
            self.start_target("standby")?;
        }
        self.copy(&format!("mirror run {} --once {TO_STANDBY}", self.topics())).map(drop)
    }

    fn fail_over(&mut self, writes: bool) -> Checked {
        if !self.has_standby || self.has_open_transaction {
            return Ok(());
        }
        let topics = self.topics();
        self.copy(&format!("mirror promote {topics} --execute {TO_STANDBY}"))?;
        self.check("standby", &self.source.clone(), true)?;
        if writes && self.shared_source.is_none() {
            let line = self.record(Topic::Events, KEYS[0], Outcome::Committed, false);
            self.shell.must(&format!(
                "echo {line} | klamm produce {} -K : -b $standby_address {TIMEOUT}",
                self.name(Topic::Events)
            ))?;
            self.copy(&format!("mirror run {topics} --fail-back --once --execute {FROM_STANDBY}"))?;
            self.copy(&format!("mirror promote {topics} --execute {FROM_STANDBY}"))?;
            self.check("source", &self.source.clone(), true)?;
        }
        self.copy(&format!("mirror run {topics} --fail-back --once --execute {TO_STANDBY}")).map(drop)
    }

    /// Waits until the broker has applied retention to every topic, which it does to all in turn.
    fn await_retention(&mut self, broker: &str) -> Checked {
        let at = format!("-b ${broker}_address {TIMEOUT}");
        self.shell.query(&format!(
            "klamm topics create expiring --config cleanup.policy=delete --config retention.ms=1 {at}"
        ))?;
        for _ in 0..2 {
            self.shell.query(&format!("echo x | klamm produce expiring {at}"))?;
            self.shell.query(&format!("await ${broker} '! klamm consume expiring -e {at} | grep -q x'"))?;
        }
        self.shell.note("sleep 0.5");
        Ok(())
    }

    fn check(&mut self, broker: &str, expected: &Source, has_group: bool) -> Checked {
        self.await_retention(broker)?;
        self.check_contents(broker, expected, has_group)?;
        self.check_settings(broker, expected)
    }

    fn check_settings(&mut self, broker: &str, expected: &Source) -> Checked {
        for key in ["retention.ms", "retention.bytes", "cleanup.policy"] {
            let described = self.klamm(&format!(
                "configs get topic:{} {key} --json -b ${broker}_address",
                self.name(Topic::Events)
            ))?;
            let value: Value = serde_json::from_str(&described.stdout).unwrap_or_default();
            let mut allowed = expected.allowed_values(key);
            if self.shared_source.is_some() && key == "retention.ms" && !expected.defaults.contains_key(key) {
                // Apache Kafka's default, unless a restore has lifted it.
                allowed.push("604800000");
            }
            if !allowed.iter().any(|allowed| value["value"] == *allowed) {
                return Err(Violation::new("a copy has another setting than its source", &described));
            }
        }
        Ok(())
    }

    /// A backup keeps the groups that its source has deleted, so `has_group` tells whether to look at the group.
    fn check_contents(&mut self, broker: &str, expected: &Source, has_group: bool) -> Checked {
        let at = format!("-b ${broker}_address");
        for topic in [Topic::Table, Topic::Events] {
            let (lines, output) = self.read(&at, topic)?;
            expected.check_records(topic, &lines).map_err(|kind| Violation::new(kind, &output))?;
            if topic == Topic::Events && has_group {
                expected
                    .check_group(self.position(&at)?, &lines)
                    .map_err(|kind| Violation::new(kind, &output))?;
            }
        }
        Ok(())
    }

    /// With kcat, if that is to judge.
    fn read(&mut self, at: &str, topic: Topic) -> Result<(Vec<Line>, Output), Violation> {
        let name = self.name(topic);
        let command = match std::env::var("KLAMM_MODEL_KCAT") {
            Ok(kcat) => format!("{kcat} -C -t {name} -q -X isolation.level=read_committed"),
            Err(_) => format!("klamm consume {name} {TIMEOUT}"),
        };
        let output = self.shell.must(&format!("{command} {LINES} {at}"))?;
        Ok((lines_of(&output), output))
    }

    /// The group's committed offset.
    fn position(&mut self, at: &str) -> Result<Option<i64>, Violation> {
        let exported = self.shell.query(&format!("klamm groups export {}g {at} {TIMEOUT}", self.prefix))?;
        Ok(serde_json::from_str::<Value>(&exported.stdout).ok().and_then(|line| line["offset"].as_i64()))
    }
}

pub fn lines_of(output: &Output) -> Vec<Line> {
    let line = |line: &str| {
        let fields: Vec<&str> = line.split(',').collect();
        Line { offset: fields[0].parse().unwrap(), key: fields[1].to_owned(), value: fields[2].to_owned() }
    };
    output.stdout.lines().map(line).collect()
}
