//! Parses the file of `groups reset --from-file`: JSON lines or CSV.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::Committed;
use klamm_types::{Collect as _, TopicName, TopicPartition};
use serde::Deserialize;

use super::csv::{self, Row};

/// A line of `groups export` or `groups lag --json`.
#[derive(Debug, Deserialize)]
struct Line {
    group: Option<String>,
    topic: String,
    partition: i32,
    #[serde(alias = "current")]
    offset: Option<i64>,
    #[serde(default)]
    leader_epoch: Option<i32>,
    #[serde(default)]
    metadata: Option<String>,
}

impl From<Row> for Line {
    fn from(Row { group, topic, partition, offset }: Row) -> Self {
        Self { group, topic, partition, offset: Some(offset), leader_epoch: None, metadata: None }
    }
}

#[derive(Debug, Default)]
pub struct FileOffsets {
    pub offsets: BTreeMap<TopicPartition, Committed>,
    /// The group named in the file, if it is a different one.
    pub of: Option<String>,
    /// A skipped group whose name differs from the requested one only by quotes or whitespace.
    pub similar: Option<String>,
}

/// Parses the output of `groups export`, or Kafka's CSV: `topic,partition,offset` or `group,topic,partition,offset`. A
/// file with one group is applied to `group` whatever its name; with several, the other groups' lines are skipped.
///
/// The error names the invalid line, or lists the file's groups if `group` is not among them.
pub fn parse_file(text: &str, group: &str) -> Result<FileOffsets, String> {
    let lines = parse_lines(text)?;
    let groups: BTreeSet<&str> = lines.iter().filter_map(|(_, line)| line.group.as_deref()).collect_set();
    let is_one = groups.len() == 1;
    if groups.len() > 1 && !groups.contains(group) && lines.iter().all(|(_, line)| line.group.is_some()) {
        let names: Vec<&str> = groups.into_iter().collect();
        return Err(format!("the file has offsets for groups {}, but none for {group}", names.join(", ")));
    }
    let of = groups.first().filter(|of| is_one && **of != group).map(|of| (*of).to_owned());
    let is_similar = |name: &&&str| **name != group && name.trim().trim_matches('"') == group;
    let similar = groups.iter().find(is_similar).filter(|_| !is_one).map(|name| (*name).to_owned());
    let mut offsets = BTreeMap::new();
    for (number, line) in lines {
        let at = |why: String| format!("line {number}: {why}");
        let Line { group: of, topic, partition, offset, leader_epoch, metadata } = line;
        // No offset was committed, so there is nothing to restore.
        let Some(offset) = offset else { continue };
        if !is_one && of.is_some_and(|of| of != group) {
            continue;
        }
        let topic = TopicName::new(&topic).map_err(|error| at(error.to_string()))?;
        if partition < 0 || offset < 0 {
            return Err(at("partition and offset must not be negative".to_owned()));
        }
        let partition = TopicPartition::new(topic, partition);
        let committed = Committed {
            offset,
            leader_epoch: leader_epoch.unwrap_or(-1),
            metadata: metadata.unwrap_or_default(),
            ..Committed::default()
        };
        if offsets.insert(partition.clone(), committed).is_some() {
            return Err(at(format!("{partition} is given twice")));
        }
    }
    Ok(FileOffsets { offsets, of, similar })
}

/// The data lines with their line numbers.
fn parse_lines(text: &str) -> Result<Vec<(usize, Line)>, String> {
    if !text.trim_start().starts_with('{') {
        return Ok(csv::read(text)?.into_iter().map(|(number, row)| (number, row.into())).collect());
    }
    let parse = |(number, line): (usize, &str)| match serde_json::from_str(line.trim()) {
        Ok(line) => Ok((number, line)),
        Err(error) => Err(format!("line {number}: {error}")),
    };
    (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, number: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic).unwrap(), number)
    }

    #[test]
    fn files_of_kafka_and_ours_are_read() {
        let kafka = "t,0,5\n\"g\",\"u\",1,7\nother,t,1,9\n";
        let read = parse_file(kafka, "g").unwrap().offsets;
        assert_eq!(read.len(), 2);
        assert_eq!((read[&partition("t", 0)].offset, read[&partition("u", 1)].offset), (5, 7));
        let ours = "{\"group\":\"g\",\"topic\":\"t\",\"partition\":0,\"offset\":5,\"leader_epoch\":2,\"metadata\":\"m\"}\n\
                    {\"group\":\"g\",\"topic\":\"t\",\"partition\":1,\"current\":6,\"lag\":3}\n\
                    {\"group\":\"g\",\"topic\":\"t\",\"partition\":2,\"current\":null}\n\n";
        let read = parse_file(ours, "g").unwrap().offsets;
        let first =
            Committed { offset: 5, leader_epoch: 2, metadata: "m".to_owned(), ..Committed::default() };
        assert_eq!((&read[&partition("t", 0)], read[&partition("t", 1)].offset, read.len()), (&first, 6, 2));
    }

    #[test]
    fn only_a_single_group_file_applies_to_another_group() {
        let json = "{\"group\":\"old\",\"topic\":\"t\",\"partition\":0,\"offset\":5}\n";
        for one in [json, "old,t,0,5\n"] {
            let read = parse_file(one, "new").unwrap();
            assert_eq!((read.offsets[&partition("t", 0)].offset, read.of.as_deref()), (5, Some("old")));
            assert_eq!(parse_file(one, "old").unwrap().of, None);
        }
        let several = "old,t,0,5\nother,t,0,6\n";
        assert_eq!(parse_file(several, "other").unwrap().offsets[&partition("t", 0)].offset, 6);
        let error = parse_file(several, "new").unwrap_err();
        assert!(error.contains("old, other") && error.contains("new"), "{error}");
    }

    #[test]
    fn csv_saved_by_spreadsheets_is_read() {
        let clean = parse_file("g,t,0,5\ng,t,1,7\n", "g").unwrap().offsets;
        for saved in [
            "g;t;0;5\r\ng;t;1;7\r\n",
            "g\tt\t0\t5\r\n\"g\"\tt\t1\t7",
            "Group;Topic;Partition;Offset\n;;;\ng;t;0;5;;\ng;t;1;7;;\n",
            "group,topic,partition,offset\n,,,\ng,t,0,5,\ng,t,1,7,\n",
        ] {
            assert_eq!(parse_file(saved, "g").unwrap().offsets, clean, "{saved:?}");
        }
        // A separator of spreadsheets may be part of a name.
        assert_eq!(parse_file("a;b,t,0,5", "a;b").unwrap().of, None);
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        for (text, what) in [
            ("t,0,5\nt,0", "line 2: topic,partition,offset"),
            ("t,x,5", "line 1: \"x\""),
            ("\"t\",\"0\",\"5\"\r\n\"t\",\"1\",\"12", "line 2: \"\\\"12\" is not a number"),
            ("t,0,\"3\"4\n", "line 1: "),
            ("t,0,-1", "line 1: partition and offset"),
            ("a b,0,1", "line 1: "),
            ("{\"topic\":\"t\"}", "line 1: "),
            ("t,0,1\nt,0,2", "line 2: t-0 is given twice"),
        ] {
            let error = parse_file(text, "g").unwrap_err();
            assert!(error.starts_with(what), "{error}");
        }
    }
}
