//! The power fails under a busy broker: its segments lose the acknowledged bytes that its journal has.

use std::collections::BTreeMap;

use serde_json::Value;

use super::check::Violation;
use super::steps::{Ending, Form, Lines, Name, Produce, Route};
use super::world::World;

/// Enough for a broker to begin a journal, if they are quick.
const WRITES: usize = 14;

impl World {
    pub fn fail_power(&mut self, topic: Name) -> Result<(), Violation> {
        // A running writer would take the directory over, and write the journal back.
        if !self.model.is_served || !self.writers.is_empty() {
            return Ok(());
        }
        for _ in 0..WRITES {
            self.produce(&Produce {
                topic,
                partition: None,
                lines: Lines { count: 1, key: None, is_tombstone: false },
                form: Form::Lines,
                age_days: 0,
                compression: None,
                transactional_id: None,
                has_commit_every: false,
                route: Route::Broker,
                ending: Some(Ending::EndOfInput),
            })?;
        }
        self.stop_serving("KILL")?;
        for (partition, position) in self.unsynced_tails(topic)? {
            let name = &self.segments(topic, partition).pop().unwrap().stem;
            self.must(&format!("truncate -s {position} {}/{topic}-{partition}/{name}.log", self.directory))?;
        }
        Ok(())
    }

    /// For each partition, where the entries begin that end its last segment and that no checkpoint covers.
    fn unsynced_tails(&mut self, topic: Name) -> Result<BTreeMap<usize, u64>, Violation> {
        let dir = self.directory.clone();
        let dump = format!("find {dir} -name '*.journal' -exec klamm dump-segment --json {{}} +");
        let dumped = self.must(&dump)?;
        let entries: Vec<Value> =
            dumped.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let points = self.shell.read(&format!("{dir}/recovery-point-offset-checkpoint"));
        let mut tails = BTreeMap::new();
        for partition in 0..self.model.topics[topic].partitions.len() {
            let own: Vec<&Value> =
                entries.iter().filter(|it| it["topic"] == topic && it["partition"] == partition).collect();
            let point = points.lines().find_map(|line| line.strip_prefix(&format!("{topic} {partition} ")));
            let point: u64 = point.map_or(0, |point| point.parse().unwrap());
            let Some(last) = self.segments(topic, partition).pop() else { continue };
            let mut end = last.batches.last().map_or(0, |batch| batch.bytes.end as u64);
            let number = |entry: &Value, name: &str| entry[name].as_u64().unwrap();
            if own.iter().any(|entry| entry["entry"] == "void") {
                continue;
            }
            while let Some(entry) = own.iter().find(|entry| {
                number(entry, "segment") == last.stem.parse::<u64>().unwrap()
                    && number(entry, "segment_position") + number(entry, "size") == end
                    && number(entry, "base_offset") >= point
            }) {
                end = number(entry, "segment_position");
                tails.insert(partition, end);
            }
        }
        Ok(tails)
    }
}
