//! The readers that run after each step.

use std::collections::BTreeSet;

use serde_json::Value;

use super::check::{FORMAT, OPEN_TRANSACTION, Reading, Violation, check_verify};
use super::damage::accept_torn_tails;
use super::shell::Output;
use super::state::{Deletion, Model, Outcome, Record, Topic};
use super::steps::{KEYS, Name, Route, TOPICS};
use super::world::{TIMEOUT, World, broker_settings};
use crate::support::random::is_whole;

/// Commands that print a whole topic from its files. The model learns from the first what retention and compaction have done.
const WHOLE_TOPIC: &[(Name, &str)] = &[
    ("consume", "consume TOPIC -e -d DIR"),
    ("consume --skip-damaged", "consume TOPIC --skip-damaged -d DIR"),
    ("consume PATH", "consume DIR/TOPIC-?"),
    ("tail", "tail TOPIC -n 100000 -e -d DIR"),
    ("consume --reverse", "consume TOPIC --reverse -d DIR"),
    ("tail --context", "tail TOPIC -n 100000 --grep t: -C 1 -e -d DIR"),
    ("dump-segment", "dump-segment TOPIC -d DIR"),
    ("consume --cursor", "consume ^TOPIC$ -e -d DIR --cursor $(mktemp -p .)"),
];

const TAIL_COUNT: usize = 2;
const EXIT_NO_SUCH_KEY: i32 = 4;

fn is_from(record: &Record, first: i64) -> bool {
    record.is_in(&(first..i64::MAX))
}

impl World {
    pub fn check(&mut self) -> Result<(), Violation> {
        if !self.has_directory() {
            return Ok(());
        }
        let mut model = self.model.clone();
        self.read_files(&mut model)?;
        // After a kill, the next start may complete a deletion that is half done.
        if self.is_shut_down_cleanly() {
            self.model = model;
            self.note_synced_ends();
        }
        self.reader("consume -g", Self::read_in_new_group)?;
        self.reader("consume -b", Self::fetch)
    }

    fn note_synced_ends(&mut self) {
        for (name, topic) in self.model.topics.clone() {
            for partition in
                (0..topic.partitions.len()).filter(|index| topic.partitions[*index].damages.is_empty())
            {
                let end = self.segments(name, partition).last().map_or(0, |segment| segment.offsets().end);
                self.model.partition(name, partition).synced_end = end;
            }
        }
    }

    /// Runs a reader. Its commands stay in the script only if it fails.
    fn reader(
        &mut self,
        name: Name,
        read: impl FnOnce(&mut Self) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        if name != WHOLE_TOPIC[0].0
            && self.readers.as_ref().is_some_and(|names| names.split(',').all(|it| it != name))
        {
            return Ok(());
        }
        let length = self.shell.script_length();
        read(self).map_err(|violation| Violation { reader: Some(name), ..violation })?;
        self.shell.truncate_script(length);
        Ok(())
    }

    fn read(&mut self, topic: Name, command: &str) -> Result<Reading, Violation> {
        let mut output = self.shell.run(&format!("klamm {command} {FORMAT}"))?;
        if command.contains("--reverse") {
            output.stdout = output.stdout.split_inclusive('\n').rev().collect();
        }
        Reading::parse(topic, output)
    }

    /// Runs the readers that need no other process and change nothing.
    pub fn read_files(&mut self, model: &mut Model) -> Result<(), Violation> {
        for topic in TOPICS {
            if !model.topics.contains_key(topic) {
                continue;
            }
            for (name, command) in WHOLE_TOPIC {
                self.reader(name, |world| {
                    let reading = world
                        .read(topic, &command.replace("TOPIC", topic).replace("DIR", &world.directory))?;
                    let mut known = model.topics[topic].clone();
                    if *name == "dump-segment" {
                        known.tolerate_deleted();
                    }
                    reading.check(&known, |_, _| true)?;
                    if world.is_idle() && *name == WHOLE_TOPIC[0].0 {
                        reading.teach(model.topics.get_mut(topic).unwrap())?;
                    }
                    Ok(())
                })?;
            }
            self.reader("count", |world| world.count(model, topic))?;
            for partition in 0..model.topics[topic].partitions.len() {
                self.reader("get --table", |world| world.get_table(model, topic, partition))?;
                self.reader("tail -n 2", |world| world.read_tail(model, topic, partition))?;
                let records = &model.topics[topic].partitions[partition].records;
                for key in KEYS.into_iter().filter(|key| records.iter().any(|record| record.key == *key)) {
                    self.reader("get", |world| world.get(model, topic, partition, key))?;
                }
            }
        }
        self.reader("verify", |world| world.verify(model))?;
        self.reader("topics list", |world| world.list_topics(model))?;
        self.reader("the directory with the old name", Self::read_successors)
    }

    fn verify(&mut self, model: &Model) -> Result<(), Violation> {
        let mut command = format!("klamm verify -d {}", self.directory);
        // The preallocated indexes of a hundred internal partitions in use take a debug build seconds.
        if !self.is_shut_down_cleanly() {
            command.extend(model.topics.keys().map(|topic| format!(" {topic}")));
        }
        check_verify(model, &self.shell.run(&command)?)
    }

    fn read_tail(&mut self, model: &Model, topic: Name, partition: usize) -> Result<(), Violation> {
        let reading =
            self.read(topic, &format!("tail {topic}:{partition} -n {TAIL_COUNT} -e -d {}", self.directory))?;
        let first = reading.first(partition).filter(|_| reading.count() == TAIL_COUNT).unwrap_or(0);
        reading.check(&model.topics[topic], |number, record| number == partition && is_from(record, first))
    }

    fn get(&mut self, model: &Model, topic: Name, partition: usize, key: Name) -> Result<(), Violation> {
        let known = &model.topics[topic];
        let command = format!("get {topic}:{partition} {key} -d {}", self.directory);
        let mut read = |command: &str| {
            let mut reading = self.read(topic, command)?;
            if reading.output.code == EXIT_NO_SUCH_KEY {
                reading.output.code = 0;
            }
            Ok(reading)
        };
        let has_key = |number, record: &Record| number == partition && record.key == key;
        read(&format!("{command} --all"))?.check(known, has_key)?;
        // No value is the right answer if the newest record is a tombstone.
        let records = &known.partitions[partition].records;
        let is_tombstone = |it: &&Record| {
            it.key == key
                && it.value.is_empty()
                && matches!(it.outcome, Outcome::Committed | Outcome::Unknown)
        };
        let tombstone =
            records.iter().rfind(is_tombstone).map(|record| record.offset.unwrap_or(i64::MAX - 1) + 1);
        let newest = read(&command)?;
        let first = newest.first(partition).or(tombstone).unwrap_or(0);
        newest.check(known, |number, record| has_key(number, record) && is_from(record, first))
    }

    /// Whatever a reader may leave out for damage, `count`, the other formats and `topics list -l` leave out the same.
    fn count(&mut self, model: &Model, topic: Name) -> Result<(), Violation> {
        if !self.is_idle() {
            return Ok(());
        }
        let reading = self.read(topic, &format!("consume {topic} -e -d {}", self.directory))?;
        reading.check(&model.topics[topic], |_, _| true)?;
        let counted = self.shell.run(&format!("klamm count {topic} -d {}", self.directory))?;
        let is_right = counted.stdout == format!("{}\n", reading.count());
        // At a corrupt batch, consume stops, and count prints no figure.
        let has_stopped = reading.has_stopped_at_damage() && counted.code == 3 && counted.stdout.is_empty();
        if !has_stopped && (counted.code != reading.output.code || !(is_right || counted.code == 1)) {
            return Err(Violation::new("count and consume disagree", &counted));
        }
        if counted.code != 0 {
            return Ok(());
        }
        let places = |text: &str| -> BTreeSet<String> {
            let lines = text.lines().filter(|line| *line != "partition,offset");
            lines.map(|line| line.split(',').take(2).collect::<Vec<_>>().join(",")).collect()
        };
        for flags in ["--csv --columns '$partition,$offset'", "--jq '[$partition, $offset] | @csv'"] {
            let output = self.must(&format!("klamm consume {topic} -e {flags} -d {}", self.directory))?;
            if places(&output.stdout) != places(&reading.output.stdout) {
                return Err(Violation::new("two formats have different records", &output));
            }
        }
        if is_whole() && model.topics[topic].partitions.iter().all(|partition| partition.damages.is_empty()) {
            self.compare_with_copy(topic, reading.count())?;
        }
        // It reports the damage of other topics too.
        let listed = self.shell.run(&format!("klamm topics list -l --json -d {}", self.directory))?;
        let mut rows = listed.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let records = |row: &Value| row["records"].as_u64().map(|records| records as usize);
        let is_right = |row: Value| match records(&row) {
            Some(records) if row["is_exact"] == true => records == reading.count(),
            records => records.is_none_or(|records| records >= reading.count()),
        };
        if rows.find(|row| row["topic"] == topic).is_some_and(is_right) {
            return Ok(());
        }
        Err(Violation::new("the list of topics has a wrong number of records", &listed))
    }

    /// `verify --records` compares the records that `consume` prints, and those after an open transaction.
    fn compare_with_copy(&mut self, topic: Name, count: usize) -> Result<(), Violation> {
        let copy = self.expendable_directory()?;
        let output = self
            .must(&format!("klamm verify {topic} --records --json -d {} --against {copy}", self.directory))?;
        let rows = output.stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let compared = rows.filter_map(|row| row["records"].as_u64()).sum::<u64>() as usize;
        if compared == count || (compared > count && output.stderr.contains("a transaction is still open")) {
            return Ok(());
        }
        Err(Violation::new("verify --records and consume disagree", &output))
    }

    /// In an intact partition, the table has the last record of each key that `consume` prints, unless that is a tombstone.
    fn get_table(&mut self, model: &Model, topic: Name, partition: usize) -> Result<(), Violation> {
        if !self.is_idle() || !model.topics[topic].partitions[partition].damages.is_empty() {
            return Ok(());
        }
        let all = self.read(topic, &format!("consume {topic}:{partition} -e -d {}", self.directory))?.output;
        let table =
            self.read(topic, &format!("get {topic}:{partition} --table -d {}", self.directory))?.output;
        let last_of = |key| all.stdout.lines().rfind(|line| line.split(',').nth(2) == Some(key));
        let expected: BTreeSet<&str> =
            KEYS.into_iter().filter_map(last_of).filter(|it| !it.ends_with(',')).collect();
        // As a broker does, get also stops at an open transaction whose records were trimmed.
        let is_hidden = table.stderr.contains(OPEN_TRANSACTION)
            && model.topics[topic].partitions[partition]
                .records
                .iter()
                .any(|it| it.may_be_open() && it.deletion != Deletion::Forbidden);
        if all.code != 0 || is_hidden || (table.code == 0 && expected == table.stdout.lines().collect()) {
            return Ok(());
        }
        Err(Violation::new("the table lacks a key's newest value, or has another", &table))
    }

    fn list_topics(&mut self, model: &Model) -> Result<(), Violation> {
        let output = self.must(&format!("klamm topics list -d {}", self.directory))?;
        if output.stdout.lines().filter(|name| *name != "_klamm_positions").eq(model.topics.keys().copied()) {
            return Ok(());
        }
        Err(Violation::new("a topic is missing, or a deleted one appears", &output))
    }

    fn read_successors(&mut self) -> Result<(), Violation> {
        for directory in self.successors.clone() {
            let output = self
                .shell
                .run(&format!("klamm verify -q {directory} >&2 && klamm consume a -e -d {directory}"))?;
            if output.code != 0 || output.stdout != "successor\n" {
                return Err(Violation::new("a writer of the renamed directory has changed it", &output));
            }
        }
        Ok(())
    }

    /// The directory for a reader that writes: a copy, so that the next step finds the damage and the leftovers of a kill as
    /// they are. A directory that is in use cannot be copied, and has been recovered anyway.
    fn expendable_directory(&mut self) -> Result<String, Violation> {
        if !self.is_idle() {
            return Ok(self.directory.clone());
        }
        self.must(&format!("rm -rf copy; cp -a {} copy", self.directory))?;
        Ok("copy".to_owned())
    }

    fn read_in_new_group(&mut self) -> Result<(), Violation> {
        let mut model = self.model.clone();
        let directory = self.expendable_directory()?;
        for name in self.model.topics.keys().copied().collect::<Vec<_>>() {
            let command = format!("consume {name} -g reader --commit never -e -d {directory} {TIMEOUT}");
            let reading = self.read(name, &command)?;
            let before = model.clone();
            accept_torn_tails(&mut model, &reading.output.stderr);
            // It may have reported a torn tail as a reader, before it removed that as a writer.
            let mut expected = if reading.output.code == 0 { model.clone() } else { before };
            expected.allow_housekeeping();
            reading.check(&expected.topics[name], |_, _| true)?;
        }
        Ok(())
    }

    /// Reads from the running broker, or else from one that serves a copy.
    fn fetch(&mut self) -> Result<(), Violation> {
        if self.model.is_served {
            return self.fetch_from("broker", &self.model.clone());
        }
        if !self.is_idle() || self.model.topics.is_empty() {
            return Ok(());
        }
        let mut model = Model { is_served: true, ..self.model.clone() };
        let directory = self.expendable_directory()?;
        let flags: String =
            broker_settings(&model.file_defaults).iter().map(|pair| format!(" --set {pair}")).collect();
        self.shell.start_broker("second", &directory, &flags)?;
        accept_torn_tails(&mut model, &self.shell.read("second.log"));
        model.allow_housekeeping();
        self.fetch_from("second", &model)?;
        self.shell.run("kill -9 $second; wait $second").map(drop)
    }

    fn fetch_from(&mut self, broker: &str, model: &Model) -> Result<(), Violation> {
        for (name, topic) in &model.topics {
            let mut reading =
                self.read(name, &format!("consume {name} -e -b ${broker}_address {TIMEOUT}"))?;
            self.add_broker_log(broker, topic, &mut reading);
            reading.check(topic, |_, _| true)?;
        }
        Ok(())
    }

    /// The protocol cannot tell a consumer that a gap is damage, so the broker's log speaks for it.
    fn add_broker_log(&self, broker: &str, topic: &Topic, reading: &mut Reading) {
        let is_damaged = topic.partitions.iter().any(|it| !it.damages.is_empty());
        let log = self.shell.read(&format!("{broker}.log"));
        let errors: Vec<&str> =
            log.lines().filter(|line| line.contains("ERROR") || line.contains("WARN")).collect();
        if is_damaged && reading.output.code == 0 && !errors.is_empty() {
            let stderr = format!("{}{}\n", reading.output.stderr, errors.join("\n"));
            reading.output = Output { code: 3, stderr, ..reading.output.clone() };
        }
    }

    /// The step in which a group or a cursor continues where it has stopped.
    pub fn resume_consuming(
        &mut self,
        topic: Name,
        has_cursor: bool,
        count: Option<usize>,
        route: Route,
    ) -> Result<(), Violation> {
        if !self.model.topics.contains_key(topic) {
            return Ok(());
        }
        let (flag, group) = if has_cursor {
            ("--cursor", format!("{}.{topic}", self.group))
        } else {
            self.model.allow_housekeeping();
            ("-g", self.group.clone())
        };
        let limit = count.map_or(String::new(), |count| format!(" -c {count}"));
        let mut reading =
            self.read(topic, &format!("consume {topic} {flag} {group} -e{limit} {}", self.target(route)))?;
        let removes_tombstones = self.model.setting(topic, "delete.retention.ms").is_some();
        let has_paused = removes_tombstones && reading.output.stderr.contains("has paused for longer");
        let is_replaced =
            has_cursor && reading.output.stderr.contains("not the topic that the cursor has read");
        if reading.output.code == 3 && (has_paused || is_replaced) {
            self.group = format!("g{}", self.take_numbers(1));
            return Ok(());
        }
        if reading.output.code == 0 && !has_cursor {
            self.note_messages();
        }
        let mut records = self.model.topics[topic].partitions.iter().flat_map(|it| &it.records);
        let is_damaged = self.model.topics[topic].partitions.iter().any(|it| !it.damages.is_empty());
        if reading.output.stderr.contains("trimmed unread")
            && records.any(|it| !it.is_required())
            && !is_damaged
        {
            reading.output.code = 0;
        }
        if self.model.is_served {
            self.add_broker_log("broker", &self.model.topics[topic], &mut reading);
        }
        let known = self.model.topics.get_mut(topic).unwrap();
        let starts: Vec<i64> =
            known.partitions.iter().map(|it| it.groups.get(&group).copied().unwrap_or(0)).collect();
        let is_cut_short = count == Some(reading.count());
        let end = |number| if is_cut_short { reading.last(number).unwrap_or(-1) } else { i64::MAX };
        reading.check(known, |number, record| record.is_in(&(starts[number]..end(number))))?;
        for (number, partition) in known.partitions.iter_mut().enumerate() {
            if reading.first(number).is_some_and(|first| first < starts[number]) {
                return Err(reading.violation("a group gets a record again"));
            }
            partition
                .groups
                .insert(group.clone(), reading.last(number).map_or(starts[number], |last| last + 1));
        }
        // Where a group stands after it has met damage is not specified.
        if reading.output.code != 0 {
            self.group = format!("g{}", self.take_numbers(1));
        }
        Ok(())
    }
}
