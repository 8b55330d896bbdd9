//! Prints the first difference of each partition, what was not compared, and a row for each topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::output::{Output, Table};
use klamm_types::{ByteSize, TopicName, TopicPartition};
use serde_json::json;

use crate::verify::against::partition::{Outcome, Stop};
use crate::verify::against::side::Side;
use crate::verify::comparison::read::Finding;

/// The totals of a topic.
#[derive(Debug, Default)]
struct Row {
    partitions: usize,
    batches: u64,
    bytes: u64,
    /// Whether both sides have some offset.
    has_common: bool,
    differences: usize,
    not_compared: usize,
    /// For each side, the number of offsets that only it has, without that being a difference.
    surplus: [u64; 2],
}

pub(super) struct Report {
    names: [Arc<str>; 2],
    json: bool,
    quiet: bool,
    rows: BTreeMap<TopicName, Row>,
    /// Whether a difference is one that `--overlap` ignores.
    is_one_sided: bool,
    /// Those in groups, ACLs and quotas, and how many of these could not be compared.
    other_differences: usize,
    others_not_compared: usize,
}

impl Report {
    pub(super) fn new(sides: &[Side; 2], json: bool, quiet: bool) -> Self {
        Self {
            names: sides.clone().map(|side| side.name),
            json,
            quiet,
            rows: BTreeMap::new(),
            is_one_sided: false,
            other_differences: 0,
            others_not_compared: 0,
        }
    }

    fn row(&mut self, topic: &TopicName) -> &mut Row {
        self.rows.entry(topic.clone()).or_default()
    }

    pub(super) fn topic_only_in(
        &mut self,
        side: usize,
        topic: &TopicName,
        is_difference: bool,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let what = format!("it is only in {}", self.names[side]);
        if is_difference {
            return self.topic_difference(topic, &what, output);
        }
        if !self.quiet {
            output.info(format_args!("topic {topic} was not compared: {what}"));
        }
        Ok(())
    }

    pub(super) fn partition_counts(
        &mut self,
        topic: &TopicName,
        counts: [i32; 2],
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let [one, other] = &self.names;
        let what = format!("partition counts differ ({one}: {} | {other}: {})", counts[0], counts[1]);
        self.topic_difference(topic, &what, output)
    }

    /// `values` are those of each side, if it has one.
    pub(super) fn values_text(&self, values: [Option<String>; 2]) -> String {
        let [one, other] = values.map(|value| value.unwrap_or_else(|| "none".to_owned()));
        format!("({}: {one} | {}: {other})", self.names[0], self.names[1])
    }

    /// A difference that belongs to no topic. `kind` is `group`, `acl` or `quota`.
    pub(super) fn other_difference(
        &mut self,
        kind: &str,
        name: &str,
        what: &str,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.other_differences += 1;
        if self.json {
            output.json(&json!({"severity": "difference", kind: name, "what": what}))?;
        } else {
            output.sentence(format_args!(
                "difference: {kind} {}: {what}",
                String::from_utf8_lossy(&escape_text(name.as_bytes()))
            ))?;
        }
        Ok(())
    }

    pub(super) fn other_not_compared(
        &mut self,
        side: usize,
        why: &str,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.others_not_compared += 1;
        let what = format!("{}: {why}", self.names[side]);
        if self.json {
            output.json(&json!({"severity": "not compared", "what": what}))?;
        } else {
            output.sentence(format_args!("not compared: {what}"))?;
        }
        Ok(())
    }

    fn topic_difference(&mut self, topic: &TopicName, what: &str, output: &mut Output) -> anyhow::Result<()> {
        self.is_one_sided = true;
        self.setting_difference(topic, what, output)
    }

    pub(super) fn setting_difference(
        &mut self,
        topic: &TopicName,
        what: &str,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.row(topic).differences += 1;
        if self.json {
            output.json(&json!({"severity": "difference", "topic": topic.as_str(), "what": what}))?;
        } else {
            output.sentence(format_args!("difference: topic {topic}: {what}"))?;
        }
        Ok(())
    }

    pub(super) fn not_compared(
        &mut self,
        partition: &TopicPartition,
        why: &str,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.row(&partition.topic).not_compared += 1;
        if self.json {
            output.json(&json!({
                "severity": "not compared",
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "what": why,
            }))?;
        } else {
            output.sentence(format_args!("not compared: {partition}: {why}"))?;
        }
        Ok(())
    }

    /// Prints the result for one partition and adds it to the totals.
    pub(super) fn take(&mut self, outcome: &Outcome, output: &mut Output) -> anyhow::Result<()> {
        let partition = &outcome.partition;
        for erasure in &outcome.erasures {
            self.print(partition, erasure, output)?;
        }
        match &outcome.verdict {
            Ok(()) => {}
            Err(Stop::Found(finding)) => self.found(partition, finding, output)?,
            Err(Stop::OneSided(finding)) => {
                self.is_one_sided = true;
                self.found(partition, finding, output)?;
            }
            Err(Stop::NotCompared(why)) => self.not_compared(partition, why, output)?,
        }
        if self.json && !self.quiet {
            let surplus = outcome.surplus.iter().map(|(side, offsets)| {
                json!({"side": &*self.names[*side], "from": offsets.start, "to": offsets.end})
            });
            output.json(&json!({
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "from": outcome.common.start,
                "to": outcome.common.end,
                "batches": outcome.batches,
                "bytes": outcome.bytes,
                "equal": outcome.verdict.is_ok(),
                "only_in": surplus.collect::<Vec<_>>(),
            }))?;
        }
        let row = self.row(&partition.topic);
        row.partitions += 1;
        row.has_common |= !outcome.common.is_empty();
        row.batches += outcome.batches;
        row.bytes += outcome.bytes;
        for (side, offsets) in &outcome.surplus {
            row.surplus[*side] += offsets.end.abs_diff(offsets.start);
        }
        Ok(output.flush_all()?)
    }

    fn found(
        &mut self,
        partition: &TopicPartition,
        finding: &Finding,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        self.row(&partition.topic).differences += 1;
        self.print(partition, finding, output)
    }

    fn print(
        &self,
        partition: &TopicPartition,
        finding: &Finding,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let names =
            |ids: &[i32]| ids.iter().map(|id| &*self.names[usize::from(*id != 0)]).collect::<Vec<_>>();
        if self.json {
            output.json(&finding.to_json(partition, "sides", |ids| json!(names(ids))))?;
        } else {
            output.sentence(finding.describe(partition, |ids| names(ids).join(" and ")))?;
        }
        Ok(())
    }

    /// Prints the summary and returns the exit code.
    pub(super) fn conclude(self, is_overlap: bool, output: &mut Output) -> anyhow::Result<Exit> {
        let mut table =
            Table::new(["TOPIC", ">PARTITIONS", ">BATCHES", ">SIZE", ">DIFFERENCES", ">NOT COMPARED"]);
        for (topic, row) in self.rows.iter().filter(|_| !self.quiet) {
            for (name, count) in self.names.iter().zip(row.surplus).filter(|(_, count)| *count > 0) {
                output.info(format_args!(
                    "topic {topic}: {count} offsets were not compared: they are only in {name}"
                ));
            }
            table.row([
                topic.to_string(),
                row.partitions.to_string(),
                row.batches.to_string(),
                ByteSize(row.bytes).to_string(),
                row.differences.to_string(),
                row.not_compared.to_string(),
            ]);
        }
        if !self.json {
            output.table(&table)?;
        }
        let is_part = self.others_not_compared > 0 || self.rows.values().any(|row| row.not_compared > 0);
        if self.other_differences > 0 || self.rows.values().any(|row| row.differences > 0) {
            if self.is_one_sided && !self.quiet {
                output.info(
                    "one side has topics or records that the other lacks: copy them before you delete that side. To compare \
                     only what both have, name the topics or add '--overlap'",
                );
            }
            return Ok(if is_part { Exit::Failed } else { Exit::Damage });
        }
        let [one, other] = &self.names;
        anyhow::ensure!(
            !self.rows.is_empty(),
            "nothing was compared: {one} and {other} have no topic in common"
        );
        let has_only_surplus = self.rows.values().all(|row| !row.has_common)
            && self.rows.values().any(|row| row.surplus != [0, 0]);
        anyhow::ensure!(
            !(is_overlap && has_only_surplus),
            "nothing was compared: {one} and {other} have no offsets in common"
        );
        Ok(Exit::failed_if(is_part))
    }
}
