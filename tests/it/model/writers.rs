//! The steps that run `produce`: to the end of its input, until a signal, or in the background while other steps run.

use std::collections::BTreeMap;

use super::check::Violation;
use super::damage::accept_torn_tails;
use super::shell::{BACKGROUND, Output};
use super::state::{Deletion, Outcome, Record, Settings};
use super::steps::{Ending, Form, KEYS, Lines, Name, Produce, Route};
use super::world::World;

/// On these, `produce` sends what it has read.
const HANDLED_SIGNALS: [Name; 3] = ["INT", "TERM", "HUP"];
/// The shell's descriptors for the input of running writers. The last is for one that ends within its step.
const DESCRIPTORS: [usize; 3] = [3, 4, 5];
const ONE_LINE: Lines = Lines { count: 1, key: None, is_tombstone: false };

pub struct Writer {
    /// Of its shell variable and its files.
    pub name: String,
    descriptor: usize,
    options: Produce,
    pub partitions: Vec<usize>,
    /// Whether its lines have a key delimiter.
    has_keys: bool,
    lines_written: usize,
    reports_taken: usize,
    /// The partitions and the indexes in the model of the records that are not acknowledged yet.
    pending: Vec<(usize, usize)>,
    /// Its transactional ID was taken, or its topic deleted.
    may_fail: bool,
    /// The records of its transaction were deleted with their topic.
    is_orphaned: bool,
}

impl Writer {
    pub fn command(&self, target: &str) -> String {
        let options = &self.options;
        let mut command = format!("klamm produce {} --report {target}", options.topic);
        match self.partitions[..] {
            [partition] if self.has_keys => command += &format!(" -p {partition} -K : -Z"),
            [partition] => command += &format!(" -p {partition}"),
            _ => command += r" -f '%p:%k:%s\n' --keep-partition -Z",
        }
        if options.form != Form::Lines {
            command += &format!(" -k {}", KEYS[0]);
        }
        command += match options.form {
            Form::Lines | Form::File => "",
            Form::Csv => " --csv",
            Form::JsonArray => " --json-array",
            Form::RecordStart => " --record-start ^r",
        };
        if options.age_days > 0 {
            command += &format!(" --timestamp -{}d", options.age_days);
        }
        if let Some(codec) = options.compression {
            command += &format!(" -z {codec}");
        }
        if let Some(id) = options.transactional_id {
            command += &format!(" --transactional-id {id}");
            if options.has_commit_every {
                // A writer that gets a signal has all of its records in one transaction.
                let is_short = options.ending == Some(Ending::EndOfInput) && options.lines.count < 10;
                command += if is_short { " --commit-every 1" } else { " --commit-every 100000" };
            }
        }
        command
    }

    fn transaction_outcome(&self, ending: Ending, code: i32) -> Outcome {
        match ending {
            Ending::EndOfInput if code == 0 => Outcome::Committed,
            Ending::EndOfInput => Outcome::Unknown,
            Ending::Signal { name: "TERM" | "HUP", .. } if self.options.has_commit_every => {
                Outcome::Committed
            }
            Ending::Signal { name, .. } if HANDLED_SIGNALS.contains(&name) => Outcome::Aborted,
            Ending::Signal { .. } => Outcome::Open,
        }
    }
}

impl World {
    pub fn produce(&mut self, options: &Produce) -> Result<(), Violation> {
        if options.ending.is_none() && self.writers.len() == DESCRIPTORS.len() - 1 {
            return Ok(());
        }
        if options.ending != Some(Ending::EndOfInput) && !self.can_observe(options) {
            return Ok(());
        }
        let mut writer = self.new_writer(options);
        let input = self.input(&mut writer, options.lines);
        // A writer that stays has to outlive the broker.
        let target = self.target(if options.ending.is_some() { options.route } else { Route::Directory });
        if options.ending == Some(Ending::EndOfInput) {
            let line = format!("{input} | {}", writer.command(&target));
            let output = self.shell.run(&line)?;
            return self.conclude(writer, Ending::EndOfInput, &output);
        }
        let Writer { name, descriptor, .. } = &writer;
        let command = writer.command(&target);
        let start = format!("{BACKGROUND} {command} < {name}.in > {name}.out 2> {name}.err & {name}=$!");
        self.must(&format!("mkfifo {name}.in; {start}; exec {descriptor}<> {name}.in"))?;
        self.send(&mut writer, &input)?;
        match options.ending {
            Some(ending) => self.end(writer, ending),
            None => {
                self.writers.push(writer);
                Ok(())
            }
        }
    }

    /// `--report` prints nothing before the commit, so the records of an open transaction have to be found in the log.
    pub fn can_observe(&self, options: &Produce) -> bool {
        options.transactional_id.is_none() || !self.model.is_expired(options.topic, options.age_days)
    }

    pub fn new_writer(&mut self, options: &Produce) -> Writer {
        self.model.create_topic(options.topic, 1, Settings::new());
        if let Some(id) = options.transactional_id {
            self.fence(id);
        }
        self.abort_killed_shippers(options.route);
        let count = self.model.topics[options.topic].partitions.len();
        let is_free = |descriptor: &usize| self.writers.iter().all(|writer| writer.descriptor != *descriptor);
        let descriptor = DESCRIPTORS.into_iter().find(is_free).unwrap();
        Writer {
            name: format!("w{}", self.shell.script_length()),
            descriptor,
            options: options.clone(),
            partitions: options.partition.map_or((0..count).collect(), |partition| vec![partition % count]),
            // The topic of a writer that stays may become compacted, and then needs keys.
            has_keys: options.ending.is_none(),
            lines_written: 0,
            reports_taken: 0,
            pending: Vec::new(),
            may_fail: false,
            is_orphaned: false,
        }
    }

    /// The ID's open transaction has been aborted, and its writer can write no more.
    pub fn fence(&mut self, id: Name) {
        self.model.end_transaction(id, Outcome::Aborted);
        for writer in self.writers.iter_mut().filter(|writer| writer.options.transactional_id == Some(id)) {
            writer.may_fail = true;
            writer.options.transactional_id = None;
        }
    }

    /// Adds records to the model as not acknowledged, and returns the command that prints their lines.
    fn input(&mut self, writer: &mut Writer, lines: Lines) -> String {
        let Produce { topic, transactional_id, form, .. } = writer.options;
        // An open transaction's records are found by their values.
        let stays_open = transactional_id.is_some() && writer.options.ending != Some(Ending::EndOfInput);
        let lines = Lines { is_tombstone: lines.is_tombstone && !stays_open, ..lines };
        let needs_key = lines.is_tombstone || self.model.has_policy(topic, "compact");
        let key = lines.key.or(needs_key.then_some(KEYS[0])).unwrap_or_default();
        writer.has_keys |= !key.is_empty() && form == Form::Lines;
        let mut command = r"printf '%s\n'".to_owned();
        for partition in writer.partitions.clone() {
            let count = if lines.is_tombstone { 1 } else { lines.count };
            let first = self.take_numbers(count);
            for number in first..first + count {
                self.add_record(writer, partition, key, (!lines.is_tombstone).then_some(number));
            }
            command += &match writer.partitions.len() {
                1 if !writer.has_keys => " ".to_owned(),
                1 => format!(" {key}:"),
                _ => format!(" {partition}:{key}:"),
            };
            command += &match count {
                _ if lines.is_tombstone => String::new(),
                1 => format!("r{first}"),
                _ => format!("r{{{first}..{}}}", first + count - 1),
            };
        }
        command
            + match form {
                Form::Csv => " | sed '1i v'",
                Form::JsonArray => r#" | sed 's/.*/"&",/; 1s/^/[/; $s/,$/]/'"#,
                Form::Lines | Form::RecordStart | Form::File => "",
            }
    }

    /// Adds a record that is not acknowledged yet. Without a number it is a tombstone.
    pub fn add_record(&mut self, writer: &mut Writer, partition: usize, key: &str, number: Option<usize>) {
        let Produce { topic, age_days, transactional_id, form, .. } = writer.options;
        let value = number.map(|number| match form {
            Form::Csv => format!(r#"{{"v":"r{number}"}}"#),
            Form::JsonArray => format!(r#""r{number}""#),
            Form::Lines | Form::RecordStart | Form::File => format!("r{number}"),
        });
        let records = &mut self.model.partition(topic, partition).records;
        writer.pending.push((partition, records.len()));
        writer.lines_written += 1;
        records.push(Record {
            key: if form == Form::Lines { key } else { KEYS[0] }.to_owned(),
            value: value.unwrap_or_default(),
            offset: None,
            age_days,
            transactional_id,
            ended_after: None,
            outcome: if transactional_id.is_some() { Outcome::Open } else { Outcome::Unknown },
            deletion: Deletion::Forbidden,
        });
    }

    fn send(&mut self, writer: &mut Writer, input: &str) -> Result<(), Violation> {
        self.await_written(writer, &format!("{input} >&{}; ", writer.descriptor))
    }

    /// Runs `first`, and waits until a running writer's input is acknowledged, or in the log if it is part of a transaction.
    pub fn await_written(&mut self, writer: &mut Writer, first: &str) -> Result<(), Violation> {
        let Writer { name, lines_written, .. } = &*writer;
        let topic = writer.options.topic;
        let uncommitted = format!("klamm consume {topic} --uncommitted --skip-damaged -d {}", self.directory);
        let mut condition = format!("[ $(wc -l < {name}.out) = {lines_written} ]");
        if writer.options.transactional_id.is_some() {
            let last_value = |partition: &usize| {
                &self.model.topics[topic].partitions[*partition].records.last().unwrap().value
            };
            let patterns: String =
                writer.partitions.iter().map(|it| format!(" -e {}", last_value(it))).collect();
            condition = format!("[ $({uncommitted} | grep -cx{patterns}) = {} ]", writer.partitions.len());
        }
        let output = self.run_writer(writer, &format!("{first}await ${name} '{condition}'"))?;
        if output.code != 0 {
            return Err(Violation::new("a writer fails without a reason", &output));
        }
        if writer.options.transactional_id.is_none() {
            return self.acknowledge(writer, &output);
        }
        let offsets = self.shell.query(&format!(r"{uncommitted} -f '%p,%s %o\n'"))?.stdout;
        // A killed shipper's lines are sent again, perhaps to another partition.
        let offsets: BTreeMap<&str, &str> = offsets.lines().filter_map(|line| line.split_once(' ')).collect();
        for (partition, index) in &writer.pending {
            let record = &mut self.model.partition(topic, *partition).records[*index];
            let place = format!("{partition},{}", record.value);
            record.offset = record.offset.or_else(|| offsets.get(&*place)?.parse().ok());
        }
        Ok(())
    }

    /// Runs a line that waits for a writer. The output is the writer's.
    fn run_writer(&mut self, writer: &Writer, line: &str) -> Result<Output, Violation> {
        let output = self.shell.run(line);
        let read = |suffix| self.shell.read(&format!("{}.{suffix}", writer.name));
        let output = output.map_err(|violation| violation.with(&read("err")))?;
        Ok(Output { stdout: read("out"), stderr: read("err"), ..output })
    }

    /// Takes the new lines of `--report`. Those of a partition are in the order of the input.
    fn acknowledge(&mut self, writer: &mut Writer, output: &Output) -> Result<(), Violation> {
        // A killed writer may have printed part of a line.
        let lines = output.stdout.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        for line in lines.skip(writer.reports_taken) {
            writer.reports_taken += 1;
            let numbers: Vec<i64> =
                line.split_whitespace().skip(1).filter_map(|word| word.parse().ok()).collect();
            let is_for = |pending: &(usize, usize)| numbers.len() == 2 && numbers[0] == pending.0 as i64;
            let Some(position) = writer.pending.iter().position(is_for) else {
                return Err(Violation::new("a writer acknowledges a record that it was not given", output));
            };
            let (partition, index) = writer.pending.remove(position);
            let partition = self.model.partition(writer.options.topic, partition);
            let is_right = match partition.records[index].offset {
                Some(found) => found == numbers[1],
                None => partition.last_offset() < Some(numbers[1]),
            };
            if !is_right {
                return Err(Violation::new("an offset is reported wrongly, or used again", output));
            }
            let record = &mut partition.records[index];
            record.offset = Some(numbers[1]);
            if record.transactional_id.is_none() {
                record.outcome = Outcome::Committed;
            }
        }
        Ok(())
    }

    pub fn feed(&mut self, writer: usize, lines: Lines) -> Result<(), Violation> {
        let Some(index) = writer.checked_rem(self.writers.len()) else { return Ok(()) };
        if self.writers[index].may_fail || !self.can_observe(&self.writers[index].options) {
            return Ok(());
        }
        let mut writer = self.writers.remove(index);
        let input = self.input(&mut writer, lines);
        self.send(&mut writer, &input)?;
        self.writers.insert(index, writer);
        Ok(())
    }

    pub fn end_writer(&mut self, writer: usize, ending: Ending) -> Result<(), Violation> {
        let Some(index) = writer.checked_rem(self.writers.len()) else { return Ok(()) };
        let writer = self.writers.remove(index);
        self.end(writer, ending)
    }

    pub fn end(&mut self, mut writer: Writer, ending: Ending) -> Result<(), Violation> {
        let name = writer.name.clone();
        let descriptor = writer.descriptor;
        let line = match ending {
            Ending::EndOfInput => format!("exec {descriptor}>&-; wait ${name}"),
            Ending::Signal { name: signal, after_lines } => {
                let mut line = format!("kill -{signal} ${name}; wait ${name}");
                if after_lines > 0 && !writer.may_fail {
                    let input = self.input(&mut writer, Lines { count: after_lines, ..ONE_LINE });
                    line = format!(
                        "{input} >&{descriptor}; while read -t 0 -u {descriptor}; do :; done; {line}"
                    );
                }
                line
            }
        };
        let output = self.run_writer(&writer, &line)?;
        self.conclude(writer, ending, &output)
    }

    /// Tells the model how a writer has ended.
    pub fn conclude(&mut self, mut writer: Writer, ending: Ending, output: &Output) -> Result<(), Violation> {
        accept_torn_tails(&mut self.model, &output.stderr);
        let own: Vec<(usize, usize)> = writer.pending.clone();
        if !writer.is_orphaned {
            self.acknowledge(&mut writer, output)?;
        }
        let is_complete = writer.pending.is_empty();
        let is_as_expected = match ending {
            Ending::EndOfInput => output.code == 0 && is_complete,
            Ending::Signal { .. } => {
                output.code == 0 || output.code > 128 || writer.options.transactional_id.is_some()
            }
        };
        if !is_as_expected && !writer.may_fail {
            return Err(Violation::new("a writer fails without a reason", output));
        }
        let outcome = writer.transaction_outcome(ending, output.code);
        let is_handled = matches!(ending, Ending::Signal { name, .. } if HANDLED_SIGNALS.contains(&name));
        let must_send =
            is_handled && (writer.options.transactional_id.is_none() || outcome == Outcome::Committed);
        if must_send && !is_complete && !writer.may_fail {
            return Err(Violation::new("a writer does not send what it has read", output));
        }
        if let Some(id) = writer.options.transactional_id.filter(|_| outcome != Outcome::Open) {
            self.model.end_transaction(id, outcome);
        }
        self.model.allow_housekeeping();
        // The command that imports old records does not delete them for their age.
        let Produce { topic, age_days, .. } = writer.options;
        let is_alone = self.is_idle() && writer.options.ending == Some(Ending::EndOfInput);
        if is_alone && age_days > 0 && !self.model.is_limited_otherwise(topic) {
            for (partition, index) in own {
                self.model.partition(topic, partition).records[index].deletion = Deletion::Forbidden;
            }
        }
        Ok(())
    }

    /// Each writer of a topic that was just deleted gets one more line. It creates the topic again, or fails.
    pub fn end_writers_of_deleted(&mut self, topic: Name) -> Result<(), Violation> {
        while let Some(index) = self.writers.iter().position(|writer| writer.options.topic == topic) {
            let mut writer = self.writers.remove(index);
            writer.is_orphaned = !writer.pending.is_empty();
            self.model.create_topic(topic, 1, Settings::new());
            if writer.partitions == [0] && !writer.may_fail && !writer.is_orphaned {
                let input = self.input(&mut writer, ONE_LINE);
                self.must(&format!("{input} >&{}", writer.descriptor))?;
            }
            writer.may_fail = true;
            self.end(writer, Ending::EndOfInput)?;
            // A writer that failed may have created it all the same.
            self.must(&format!(
                "klamm topics create {topic} --if-not-exists {}",
                self.target(Route::Directory)
            ))?;
        }
        Ok(())
    }

    /// Readers of files need no other process. A command that Ctrl-Z suspends does not stop writers either.
    pub fn suspend(&mut self, writer: usize, signal: Name) -> Result<(), Violation> {
        let writer = self.writers.get(writer).filter(|writer| !writer.may_fail);
        let topic = writer.map(|writer| writer.options.topic);
        let broker = self.model.is_served.then(|| "broker".to_owned());
        let Some(process) = writer.map(|writer| writer.name.clone()).or(broker) else { return Ok(()) };
        self.must(&format!(
            "kill -{signal} ${process}; await ${process} 'grep -q stopped /proc/${process}/status'"
        ))?;
        if let Some(topic) = topic.filter(|_| signal == "TSTP") {
            self.produce(&Produce {
                topic,
                partition: Some(0),
                lines: ONE_LINE,
                form: Form::Lines,
                age_days: 0,
                compression: None,
                transactional_id: None,
                has_commit_every: false,
                route: Route::Directory,
                ending: Some(Ending::EndOfInput),
            })?;
        }
        self.note_messages();
        self.read_files(&mut self.model.clone())?;
        self.must(&format!("kill -CONT ${process}")).map(drop)
    }
}
