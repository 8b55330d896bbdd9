//! Prints the first difference of each partition, what was not compared, and a row for each topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::output::{Output, Table};
use klamm_types::{ByteSize, TopicName, TopicPartition, plural};
use serde_json::json;

use crate::verify::against::fields::Mismatch;
use crate::verify::against::partition::{Outcome, Stop};
use crate::verify::against::side::Side;
use crate::verify::comparison::read::{Finding, Kind};

/// The totals of a topic.
#[derive(Debug, Default)]
struct Row {
    partitions: usize,
    batches: u64,
    bytes: u64,
    /// `None` unless the topic is compared by its records.
    records: Option<u64>,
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
    /// Whether batches or offsets differ, which `--records` ignores.
    has_other_batches: bool,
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
            has_other_batches: false,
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

    pub(super) fn incomparable_partitions(
        &mut self,
        topic: &TopicName,
        counts: [i32; 2],
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let counts = self.values_text(counts.map(|count| Some(count.to_string())));
        let what = format!(
            "partition counts differ {counts}, so its records were not compared; '--records' compares each partition with that of \
             the same number"
        );
        self.setting_difference(topic, &what, output)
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
        self.print_findings(outcome, output)?;
        if self.json && !self.quiet {
            let surplus = outcome.surplus.iter().map(|(side, offsets)| {
                json!({"side": &*self.names[*side], "from": offsets.start, "to": offsets.end})
            });
            let mut summary = json!({
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "from": outcome.common.start,
                "to": outcome.common.end,
                "batches": outcome.batches,
                "bytes": outcome.bytes,
                "equal": outcome.verdict.is_ok() && outcome.other_timestamps.is_none(),
                "only_in": surplus.collect::<Vec<_>>(),
            });
            if let Some(records) = outcome.records {
                summary["records"] = records.into();
            }
            output.json(&summary)?;
        }
        let row = self.row(&partition.topic);
        row.partitions += 1;
        row.has_common |= !outcome.common.is_empty();
        row.batches += outcome.batches;
        row.bytes += outcome.bytes;
        if let Some(records) = outcome.records {
            *row.records.get_or_insert(0) += records;
        }
        for (side, offsets) in &outcome.surplus {
            row.surplus[*side] += offsets.end.abs_diff(offsets.start);
        }
        Ok(output.flush_all()?)
    }

    fn print_findings(&mut self, outcome: &Outcome, output: &mut Output) -> anyhow::Result<()> {
        let partition = &outcome.partition;
        for warning in &outcome.warnings {
            output.warn(format_args!("{partition}: {warning}"));
        }
        for erasure in &outcome.erasures {
            self.print(partition, erasure, output)?;
        }
        if let Some((first, count)) = &outcome.other_timestamps {
            let mut first = first.clone();
            first.finding.what = format!("only the timestamp differs in {}", plural(*count, "record"));
            self.mismatch(partition, &first, output)?;
        }
        let finding = match &outcome.verdict {
            Ok(()) => return Ok(()),
            Err(Stop::Mismatch(mismatch)) => return self.mismatch(partition, mismatch, output),
            Err(Stop::NotCompared(why)) => return self.not_compared(partition, why, output),
            Err(Stop::Found(finding)) => finding,
            Err(Stop::OneSided(finding)) => {
                self.is_one_sided = true;
                finding
            }
        };
        self.has_other_batches |= outcome.records.is_none() && finding.kind == Kind::Difference;
        self.found(partition, finding, output)
    }

    fn mismatch(
        &mut self,
        partition: &TopicPartition,
        mismatch: &Mismatch,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        if !self.json {
            return self.found(partition, &mismatch.finding, output);
        }
        self.row(&partition.topic).differences += 1;
        let mut object = mismatch.finding.to_json(partition, "sides", |ids| json!(self.names_of(ids)));
        object["field"] = mismatch.field.name().into();
        object["offsets"] = json!(mismatch.offsets);
        Ok(output.json(&object)?)
    }

    fn names_of(&self, ids: &[i32]) -> Vec<&str> {
        ids.iter().map(|id| &*self.names[usize::from(*id != 0)]).collect()
    }

    /// Advises `--records` if batches or offsets have differed.
    pub(super) fn advise_records(&self, output: &mut Output) {
        if self.has_other_batches && !self.quiet {
            output.info("a copy that a client has made has other batches and offsets; '--records' compares only the records");
        }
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
        if self.json {
            output.json(&finding.to_json(partition, "sides", |ids| json!(self.names_of(ids))))?;
        } else {
            output.sentence(finding.describe(partition, |ids| self.names_of(ids).join(" and ")))?;
        }
        Ok(())
    }

    /// Prints the summary and returns the exit code.
    pub(super) fn conclude(self, is_overlap: bool, output: &mut Output) -> anyhow::Result<Exit> {
        let mut headings = vec!["TOPIC", ">PARTITIONS", ">BATCHES", ">SIZE", ">DIFFERENCES", ">NOT COMPARED"];
        let has_records = self.rows.values().any(|row| row.records.is_some());
        if has_records {
            headings.push(">RECORDS");
        }
        let mut table = Table::new(headings);
        for (topic, row) in self.rows.iter().filter(|_| !self.quiet) {
            for (name, count) in self.names.iter().zip(row.surplus).filter(|(_, count)| *count > 0) {
                output.info(format_args!(
                    "topic {topic}: {count} offsets were not compared: they are only in {name}"
                ));
            }
            let mut cells = vec![
                topic.to_string(),
                row.partitions.to_string(),
                row.batches.to_string(),
                ByteSize(row.bytes).to_string(),
                row.differences.to_string(),
                row.not_compared.to_string(),
            ];
            if has_records {
                cells.push(row.records.map_or_else(|| "-".to_owned(), |records| records.to_string()));
            }
            table.row(cells);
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
