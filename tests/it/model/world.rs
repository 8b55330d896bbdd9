//! Runs each step with the real binary, and tells the model what the commands answered.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use super::check::Violation;
use super::damage::SavedFiles;
use super::segments::{Segment, lacks_marker, segments};
use super::shell::{Output, Shell};
use super::shippers::LogFile;
use super::state::{Model, Outcome, Settings};
use super::steps::{Name, Route, SETTINGS, Step};
use super::writers::Writer;
use crate::support::PATIENCE;

/// The default of five seconds would make a loaded machine fail commands.
pub const TIMEOUT: &str = "--timeout 1m";

/// Settings of every broker: groups start at once, and so do retention and compaction.
pub const SHORT_PERIODS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=50",
    "log.cleaner.backoff.ms=50",
];

pub struct World {
    pub shell: Shell,
    pub model: Model,
    pub directory: String,
    /// Directories that took an earlier name of `directory`. Each has one record.
    pub successors: Vec<String>,
    pub writers: Vec<Writer>,
    pub log_files: BTreeMap<Name, LogFile>,
    pub saved: Vec<SavedFiles>,
    pub group: String,
    /// If set, only these readers run, beside the one that the model learns from. Commas separate the names.
    pub readers: Option<String>,
    next_number: usize,
}

impl World {
    pub fn new(binary: &Path, readers: Option<&str>) -> Self {
        Self {
            shell: Shell::start(binary),
            model: Model::default(),
            directory: "d".to_owned(),
            successors: Vec::new(),
            writers: Vec::new(),
            log_files: BTreeMap::new(),
            saved: Vec::new(),
            group: "g".to_owned(),
            readers: readers.map(str::to_owned),
            next_number: 1,
        }
    }

    /// Runs a step, and then every reader.
    pub fn step(&mut self, step: &Step) -> Result<(), Violation> {
        let length = self.shell.script_length();
        self.shell.take_messages();
        self.apply(step)?;
        if self.shell.script_length() == length {
            return Ok(());
        }
        self.note_messages();

        if !self.is_idle() {
            self.model.allow_housekeeping();
            self.await_markers()?;
        }
        if self.model.is_served {
            self.shell.note("sleep 0.5");
        }
        self.check()
    }

    fn apply(&mut self, step: &Step) -> Result<(), Violation> {
        match step {
            Step::Produce(produce) => self.produce(produce),
            Step::Ship { options, rotation, is_killed } => self.ship(options, *rotation, *is_killed),
            Step::Feed { writer, lines } => self.feed(*writer, *lines),
            Step::EndWriter { writer, ending } => self.end_writer(*writer, *ending),
            Step::Suspend { writer, signal } => self.suspend(*writer, signal),
            Step::Terminate { id } => self.terminate(id),
            Step::Consume { topic, has_cursor, count, route } => {
                self.resume_consuming(topic, *has_cursor, *count, *route)
            }
            Step::ResetGroup { topic, route } => self.reset_group(topic, *route),
            Step::CreateTopic { topic, partitions, settings, route } => {
                self.create_topic(topic, *partitions, settings, *route)
            }
            Step::AlterTopic { topic, settings, route } => self.alter_topic(topic, settings, *route),
            Step::AlterDefaults { settings, route } => self.alter_defaults(settings, *route),
            Step::Trim { topic, partition, record, route } => self.trim(topic, *partition, *record, *route),
            Step::Erase { topic, partition, record, by } => self.erase(topic, *partition, *record, *by),
            Step::DeleteTopic { topic, route } => self.delete_topic(topic, *route),
            Step::Serve { settings, has_file, syncs } => self.serve(settings, *has_file, *syncs),
            Step::FailPower { topic } => self.fail_power(topic),
            Step::StopServing { signal } => self.stop_serving(signal),
            Step::Damage { topic, partition, harm, location } => {
                self.damage(topic, *partition, *harm, *location)
            }
            Step::FillMetadata => self.fill_metadata(),
            Step::CompareWithFullStart => self.compare_with_full_start(),
            Step::PutBack => self.put_back(),
            Step::Repair => self.repair(),
            Step::Move { has_successor } => self.rename(*has_successor),
            Step::Copy { command } => self.copy(command),
        }
    }

    /// The first of `count` numbers that no value or file of this history has had.
    pub fn take_numbers(&mut self, count: usize) -> usize {
        self.next_number += count;
        self.next_number - count
    }

    pub fn is_idle(&self) -> bool {
        self.writers.is_empty() && !self.model.is_served
    }

    pub fn has_directory(&self) -> bool {
        self.shell.path(&self.directory).exists()
    }

    pub fn is_shut_down_cleanly(&self) -> bool {
        self.is_idle() && self.shell.path(&self.directory).join(".kafka_cleanshutdown").exists()
    }

    pub fn segments(&self, topic: &str, partition: usize) -> Vec<Segment> {
        segments(&self.shell.path(&format!("{}/{topic}-{partition}", self.directory)))
    }

    /// The flags by which a command finds the records.
    pub fn target(&self, route: Route) -> String {
        if route == Route::Broker && self.model.is_served {
            format!("-b $broker_address {TIMEOUT}")
        } else {
            format!("-d {} {TIMEOUT}", self.directory)
        }
    }

    pub fn must(&mut self, line: &str) -> Result<Output, Violation> {
        self.shell.must(line)
    }

    /// Runs a command that writes, and lets `change` tell the model.
    fn write(
        &mut self,
        command: &str,
        route: Route,
        change: impl FnOnce(&mut Model),
    ) -> Result<(), Violation> {
        self.must(&format!("klamm {command} {}", self.target(route)))?;
        change(&mut self.model);
        self.model.allow_housekeeping();
        Ok(())
    }

    /// A broker answers the end of a transaction before it has written the markers.
    fn await_markers(&mut self) -> Result<(), Violation> {
        let deadline = Instant::now() + PATIENCE;
        while self.is_marker_due() {
            if Instant::now() > deadline {
                let output =
                    self.shell.run(&format!("klamm dump-segment --batches {}/?-?", self.directory))?;
                return Err(Violation::new("a transaction that has ended gets no marker", &output));
            }
            thread::sleep(Duration::from_millis(10));
        }
        let has_transactions =
            self.model.partitions().flat_map(|it| &it.records).any(|it| it.ended_after.is_some());
        if self.model.is_served && has_transactions {
            let list = format!("klamm transactions list {}", self.target(Route::Broker));
            self.shell.query(&format!("await $broker '! {list} | grep -qi prepare'"))?;
        }
        Ok(())
    }

    fn is_marker_due(&self) -> bool {
        self.model.topics.iter().any(|(name, topic)| {
            topic.partitions.iter().enumerate().filter(|(_, it)| it.damages.is_empty()).any(
                |(index, partition)| {
                    let segments = self.segments(name, index);
                    let ended = partition.records.iter().filter(|record| record.ended_after.is_some());
                    ended.filter_map(|record| record.offset).any(|offset| lacks_marker(&segments, offset))
                },
            )
        })
    }

    fn terminate(&mut self, id: Name) -> Result<(), Violation> {
        let mut records = self.model.partitions().flat_map(|partition| &partition.records);
        if !records.any(|record| record.transactional_id == Some(id) && record.outcome == Outcome::Open) {
            return Ok(());
        }
        drop(records);
        self.write(&format!("transactions terminate {id} --execute"), Route::Directory, |_| {})?;
        self.fence(id);
        Ok(())
    }

    fn reset_group(&mut self, topic: Name, route: Route) -> Result<(), Violation> {
        let group = self.group.clone();
        if self.model.topics.get(topic).is_none_or(|it| !it.partitions[0].groups.contains_key(&group)) {
            return Ok(());
        }
        self.write(&format!("groups reset {group} {topic} --to earliest --execute"), route, |model| {
            model
                .topics
                .get_mut(topic)
                .unwrap()
                .partitions
                .iter_mut()
                .for_each(|partition| _ = partition.groups.remove(&group));
        })
    }

    fn create_topic(
        &mut self,
        topic: Name,
        partitions: usize,
        settings: &Settings,
        route: Route,
    ) -> Result<(), Violation> {
        if self.model.topics.contains_key(topic) {
            return Ok(());
        }
        let flags: String = settings.iter().map(|(key, value)| format!(" --config {key}={value}")).collect();
        self.write(&format!("topics create {topic} -p {partitions}{flags}"), route, |model| {
            model.create_topic(topic, partitions, settings.clone());
        })
    }

    fn alter_topic(&mut self, topic: Name, settings: &Settings, route: Route) -> Result<(), Violation> {
        if settings.is_empty() || !self.model.topics.contains_key(topic) {
            return Ok(());
        }
        let pairs: String = settings.iter().map(|(key, value)| format!(" {key}={value}")).collect();
        self.write(&format!("configs set --execute topic:{topic}{pairs}"), route, |model| {
            model.topics.get_mut(topic).unwrap().settings.extend(settings);
        })
    }

    fn alter_defaults(&mut self, settings: &Settings, route: Route) -> Result<(), Violation> {
        if settings.is_empty() || !self.has_directory() {
            return Ok(());
        }
        let pairs = broker_settings(settings).join(" ");
        self.write(&format!("configs set --execute broker {pairs}"), route, |model| {
            model.dynamic_defaults.extend(settings);
        })
    }

    fn fill_metadata(&mut self) -> Result<(), Violation> {
        (0..12).try_for_each(|number| {
            let command = format!("configs set client-metrics:m metrics=$(printf m%030000d {number})");
            self.write(&command, Route::Directory, |_| {})
        })
    }

    fn trim(
        &mut self,
        topic: Name,
        partition: usize,
        record: Option<usize>,
        route: Route,
    ) -> Result<(), Violation> {
        // Kafka refuses to trim a topic that is only compacted.
        let Some(known) = self.model.topics.get(topic).filter(|_| self.model.has_policy(topic, "delete"))
        else {
            return Ok(());
        };
        let partition = partition % known.partitions.len();
        let kept = known.partitions[partition].records.iter().filter(|record| record.is_required());
        let offsets: Vec<i64> = kept.filter_map(|record| record.offset).collect();
        let before = record.filter(|_| !offsets.is_empty()).map(|record| offsets[record % offsets.len()]);
        let text = before.map_or("end".to_owned(), |offset| offset.to_string());
        self.write(&format!("offsets trim {topic}:{partition}={text} --execute"), route, |model| {
            model.partition(topic, partition).trim(before.unwrap_or(i64::MAX));
        })
    }

    fn delete_topic(&mut self, topic: Name, route: Route) -> Result<(), Violation> {
        if !self.model.topics.contains_key(topic) {
            return Ok(());
        }
        self.write(&format!("topics delete {topic} --execute"), route, |model| {
            model.topics.remove(topic);
        })?;

        self.end_writers_of_deleted(topic)
    }

    fn serve(&mut self, settings: &Settings, has_file: bool, syncs: bool) -> Result<(), Violation> {
        if self.model.is_served {
            return Ok(());
        }
        let mut pairs = broker_settings(settings);
        pairs.extend(SHORT_PERIODS.iter().map(ToString::to_string));
        let mut flags = format!("--set {}", pairs.join(" --set "));
        if has_file {
            self.must(&format!("printf '%s\\n' {} > server.properties", pairs.join(" ")))?;
            flags = "--config server.properties".to_owned();
        }
        if !syncs {
            flags.push_str(" --no-sync");
        }

        self.model.is_created_by_serve |= !self.has_directory();
        self.model.replace_file_defaults(settings);
        self.model.is_served = true;
        self.shell.start_broker("broker", &self.directory.clone(), &flags)
    }

    pub fn stop_serving(&mut self, signal: Name) -> Result<(), Violation> {
        if !self.model.is_served {
            return Ok(());
        }
        // SIGHUP ends a broker only if it has a terminal.
        let then = if signal == "HUP" { "kill $broker; " } else { "" };
        let output = self.shell.run(&format!("kill -{signal} $broker; {then}wait $broker"))?;
        self.model.is_served = false;
        if output.code != 0 && output.code < 128 {
            let stderr = self.shell.read("broker.log");
            return Err(Violation::new("a broker fails without a reason", &Output { stderr, ..output }));
        }
        Ok(())
    }

    fn rename(&mut self, has_successor: bool) -> Result<(), Violation> {
        if !self.has_directory() {
            return Ok(());
        }
        let new = format!("d{}", self.take_numbers(1));
        let old = std::mem::replace(&mut self.directory, new);
        self.must(&format!("mv {old} {}", self.directory))?;
        if has_successor {
            self.must(&format!("echo successor | klamm produce a -d {old} {TIMEOUT}"))?;
            self.successors.push(old);
        }
        Ok(())
    }

    fn copy(&mut self, command: Name) -> Result<(), Violation> {
        if !self.has_directory() || !self.is_idle() {
            return Ok(());
        }
        let new = format!("d{}", self.take_numbers(1));
        let old = std::mem::replace(&mut self.directory, new);
        self.must(&format!("{command} {old} {} && rm -r {old}", self.directory)).map(drop)
    }
}

/// The settings as `KEY=VALUE`, with the broker's keys.
pub fn broker_settings(settings: &Settings) -> Vec<String> {
    let pair = |(key, broker_key, _): &(Name, Name, _)| {
        let value = settings.get(key)?;
        // A properties file takes no units.
        let days = value.strip_suffix('d').and_then(|days| days.parse::<u64>().ok());
        Some(format!(
            "{broker_key}={}",
            days.map_or(value.to_string(), |days| (days * 86_400_000).to_string())
        ))
    };
    SETTINGS.iter().filter_map(pair).collect()
}
