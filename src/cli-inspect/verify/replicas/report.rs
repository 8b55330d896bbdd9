//! Prints the comparison: a line for each difference, the replicas that were not compared, and a row for each topic.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table};
use klamm_storage::advice::{Loss, Place, Role, advice};
use klamm_types::{ByteSize, Order as _, TopicPartition, abbreviated_to};
use serde_json::json;

use crate::verify::comparison::read::Kind;
use crate::verify::replicas::partition::Compared;

/// The maximum number of partitions listed for one reason.
const NAMED_MAX: usize = 5;

/// The totals of a topic.
#[derive(Debug, Default)]
struct Row {
    partitions: usize,
    copies: usize,
    batches: u64,
    bytes: u64,
    differences: u64,
    damage: u64,
    not_compared: usize,
    unjudged: u64,
}

pub(super) struct Report {
    json: bool,
    quiet: bool,
    rows: BTreeMap<String, Row>,
    /// The replicas that were not compared completely, by broker and reason.
    not_compared: BTreeMap<(i32, String), Vec<String>>,
}

impl Report {
    pub(super) fn new(json: bool, quiet: bool) -> Self {
        Self { json, quiet, rows: BTreeMap::new(), not_compared: BTreeMap::new() }
    }

    fn row(&mut self, partition: &TopicPartition) -> &mut Row {
        self.rows.entry(partition.topic.to_string()).or_default()
    }

    /// Records a replica that was not compared completely.
    pub(super) fn not_compared(
        &mut self,
        partition: &TopicPartition,
        broker: i32,
        why: String,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.row(partition).not_compared += 1;
        if self.json {
            output.json(&json!({
                "severity": "not compared",
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "brokers": [broker],
                "what": why,
            }))?;
        } else {
            self.not_compared.entry((broker, why)).or_default().push(partition.to_string());
        }
        Ok(())
    }

    /// Prints the result for one partition and adds it to the totals.
    pub(super) fn take(
        &mut self,
        partition: &TopicPartition,
        compared: Compared,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        for finding in &compared.findings {
            if self.json {
                output.json(&finding.to_json(partition, "brokers", |ids| json!(ids)))?;
            } else {
                output.sentence(finding.describe(partition, brokers))?;
            }
        }
        if (compared.lowest_start + 1..=compared.from).contains(&compared.to) {
            output.error(format_args!(
                "{partition}: nothing was compared, because only some replicas still have offsets {} to {}; check that all \
                 brokers have the same retention",
                compared.lowest_start,
                compared.to - 1
            ));
        }
        if compared.hidden > 0 {
            output.warn(format_args!("{partition}: {} more findings are not listed", compared.hidden));
        }
        if self.json && !self.quiet {
            output.json(&json!({
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "from": compared.from,
                "to": compared.to,
                "copies": compared.copies,
                "batches": compared.batches,
                "bytes": compared.bytes,
                "findings": compared.findings.len() as u64 + compared.hidden,
                "not_judged": compared.unjudged,
            }))?;
        }
        output.flush_all()?;
        let count = |kind| compared.findings.iter().filter(|finding| finding.kind == kind).count() as u64;
        let row = self.row(partition);
        row.partitions += 1;
        row.copies += compared.copies;
        row.batches += compared.batches;
        row.bytes += compared.bytes;
        row.differences += count(Kind::Difference) + count(Kind::Erasure) + compared.hidden;
        row.damage += count(Kind::Damage);
        row.unjudged += compared.unjudged;
        for (broker, why) in compared.not_compared {
            self.not_compared(partition, broker, why, output)?;
        }
        Ok(())
    }

    /// Prints the summary and returns the exit code.
    pub(super) fn conclude(self, output: &mut Output) -> anyhow::Result<Exit> {
        for ((broker, why), mut partitions) in self.not_compared {
            partitions.order();
            let named = abbreviated_to(NAMED_MAX, partitions.iter());
            output.sentence(format_args!("not compared: broker {broker}: {why}: {named}"))?;
        }
        let unjudged: u64 = self.rows.values().map(|row| row.unjudged).sum();
        if unjudged > 0 {
            output.error(format_args!(
                "{unjudged} records of compacted topics are missing from some replicas and were not compared: too \
                 many to track"
            ));
        }
        let is_different = self.rows.values().any(|row| row.differences + row.damage > 0);
        let is_part = self.rows.values().any(|row| row.not_compared > 0);
        if !self.json && !self.quiet {
            output.table(&table(&self.rows))?;
        }
        if is_different {
            let place = Place::of_partition(Path::new("DIR/FOLDER"), Role::Replica { is_tiered: false });
            output.info(format_args!(
                "if a replica has lost records, stop its node. {}",
                advice(Loss::Records, &place)
            ));
        }
        Ok(if is_different && !is_part { Exit::Damage } else { Exit::failed_if(is_part) })
    }
}

fn table(rows: &BTreeMap<String, Row>) -> Table {
    let mut table = Table::new([
        "TOPIC",
        ">PARTITIONS",
        ">COPIES",
        ">BATCHES",
        ">SIZE",
        ">DIFFERENCES",
        ">DAMAGE",
        ">NOT COMPARED",
    ]);
    for (topic, row) in rows {
        table.row([
            topic.clone(),
            row.partitions.to_string(),
            row.copies.to_string(),
            row.batches.to_string(),
            ByteSize(row.bytes).to_string(),
            row.differences.to_string(),
            row.damage.to_string(),
            row.not_compared.to_string(),
        ]);
    }
    table
}

fn brokers(ids: &[i32]) -> String {
    let names: Vec<String> = ids.iter().map(ToString::to_string).collect();
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, names.join(","))
}
