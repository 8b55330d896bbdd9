//! Parses and validates replica assignments: Kafka's reassignment JSON, and `TOPIC[:PARTITIONS]=BROKERS`.
//!
//! ```text
//! {"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3],"log_dirs":["any","any","any"]}]}
//! ```

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;

use klamm_cli_base::exit::{bad_file, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, expand, no_such_topic};
use klamm_cli_base::text_file;
use klamm_client::ClusterMetadata;
use klamm_types::{Collect as _, Order as _, TopicName, TopicPartition};
use serde::{Deserialize, Serialize};

use super::Targets;
use super::log_dirs::Directories;

/// The only version of the JSON format.
const VERSION: i32 = 1;
/// The `log_dirs` entry that lets the broker choose.
const ANY_DIRECTORY: &str = "any";

/// One command-line argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Source {
    Stdin,
    /// A file of Kafka's reassignment JSON.
    File(String),
    /// `TOPIC[:PARTITIONS]=BROKERS`.
    Inline(InlineAssignment),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InlineAssignment {
    partitions: Partitions,
    replicas: Vec<i32>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Document {
    #[serde(default = "newest")]
    version: i32,
    partitions: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    log_dirs: Vec<String>,
}

fn newest() -> i32 {
    VERSION
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some(_) if text.contains('/') => Ok(Self::File(text.to_owned())),
            Some((partitions, replicas)) => {
                let ids = replicas.split(',').map(|id| id.trim().parse::<i32>().ok().filter(|id| *id >= 0));
                let replicas: Option<Vec<i32>> = ids.collect();
                let replicas = replicas.ok_or("broker ids are expected after '=', as in orders:0=1,2,3")?;
                check_replicas(&replicas)?;
                Ok(Self::Inline(InlineAssignment { partitions: partitions.parse()?, replicas }))
            }
            None if text == "-" => Ok(Self::Stdin),
            None => Ok(Self::File(text.to_owned())),
        }
    }
}

/// The assignments from all sources, not yet checked against the cluster's metadata.
#[derive(Debug, Default)]
pub(super) struct RequestedAssignments {
    targets: Targets,
    inline: Vec<InlineAssignment>,
    pub(super) directories: Directories,
}

impl RequestedAssignments {
    /// Reads the files and standard input.
    pub(super) fn read(sources: &[Source]) -> anyhow::Result<Self> {
        let mut requested = Self::default();
        for source in sources {
            let (name, path) = match source {
                Source::Inline(assignment) => {
                    requested.inline.push(assignment.clone());
                    continue;
                }
                Source::Stdin => ("standard input", "-"),
                Source::File(path) => (path.as_str(), path.as_str()),
            };
            let text = text_file::read(Path::new(path))?;
            let read = parse_with(&text, &mut requested.directories)
                .map_err(|why| bad_file(format!("{name}: {why}")))?;
            for (partition, replicas) in read {
                requested.add(partition, replicas).map_err(|why| bad_file(format!("{name}: {why}")))?;
            }
        }
        Ok(requested)
    }

    pub(super) fn topics(&self) -> Vec<String> {
        let inline_topics = self.inline.iter().map(|assignment| assignment.partitions.topic.to_string());
        let mut topics: Vec<String> =
            self.targets.keys().map(|partition| partition.topic.to_string()).chain(inline_topics).collect();
        topics.order();
        topics.dedup();
        topics
    }

    pub(super) fn partitions_in_files(&self) -> BTreeSet<TopicPartition> {
        self.targets.keys().cloned().collect_set()
    }

    /// Expands the assignments to single partitions. Reports partitions that do not exist; the flag is false if there
    /// were any. A partition that is given twice is a usage error.
    pub(super) fn resolve(
        mut self,
        metadata: &ClusterMetadata,
        output: &mut Output,
    ) -> anyhow::Result<(Targets, bool)> {
        let of_topic = |topic: &str| {
            let topic = metadata.topics.get(topic)?;
            let partitions: Vec<i32> = topic.partitions.iter().map(|one| one.partition).collect();
            (!partitions.is_empty()).then_some(partitions)
        };
        let mut complete = true;
        for InlineAssignment { partitions, replicas } in std::mem::take(&mut self.inline) {
            let (found, all) = expand([&partitions], of_topic, output);
            complete &= all;
            for partition in found {
                self.add(partition, replicas.clone())?;
            }
        }
        self.targets.retain(|partition, _| {
            let name = partition.topic.as_str();
            match of_topic(name) {
                Some(existing) if existing.contains(&partition.partition) => return true,
                Some(existing) => output.error(format_args!(
                    "topic {name} has no partition {}: it has {}",
                    partition.partition,
                    existing.len()
                )),
                None => output.error(no_such_topic(name)),
            }
            complete = false;
            false
        });
        Ok((self.targets, complete))
    }

    fn add(&mut self, partition: TopicPartition, replicas: Vec<i32>) -> anyhow::Result<()> {
        if self.targets.contains_key(&partition) {
            return Err(usage(format!("{partition} is given twice")));
        }
        self.targets.insert(partition, replicas);
        Ok(())
    }
}

/// Also accepts the whole output of kafka-reassign-partitions: `--generate` prints the current and then the proposed
/// assignment, and `--execute` prints the current one followed by more text.
fn document(text: &str) -> serde_json::Result<Document> {
    let behind = |heading| text.split_once(heading).map(|(_, json)| json);
    let printed = behind("Proposed partition reassignment configuration")
        .or_else(|| behind("Current partition replica assignment"));
    match printed {
        Some(json) => Document::deserialize(&mut serde_json::Deserializer::from_str(json)),
        None => serde_json::from_str(text),
    }
}

/// Parses Kafka's reassignment JSON.
pub fn parse(text: &str) -> Result<Vec<(TopicPartition, Vec<i32>)>, String> {
    parse_with(text, &mut Directories::default())
}

/// Also adds the paths in `log_dirs` to `paths`.
fn parse_with(text: &str, paths: &mut Directories) -> Result<Vec<(TopicPartition, Vec<i32>)>, String> {
    let document = document(text).map_err(|error| {
        format!(
            "{error}: {{\"version\":1,\"partitions\":[{{\"topic\":T,\"partition\":P,\"replicas\":[1,2,3]}},…]}} is expected"
        )
    })?;
    if document.version != VERSION {
        return Err(format!("unsupported version {}, expected {VERSION}", document.version));
    }
    let read = |entry: Entry| {
        let name = TopicName::new(&entry.topic).map_err(|error| error.to_string())?;
        let partition = TopicPartition::new(name, entry.partition);
        if entry.partition < 0 {
            return Err(format!("{}: partition {} is negative", entry.topic, entry.partition));
        }
        check_replicas(&entry.replicas).map_err(|why| format!("{partition}: {why}"))?;
        let replicas = entry.replicas.len();
        let directories = entry.log_dirs.len();
        if directories > 0 && directories != replicas {
            return Err(format!(
                "{partition}: {replicas} replicas but {directories} log_dirs; each replica needs one"
            ));
        }
        for (&broker, path) in entry.replicas.iter().zip(entry.log_dirs).filter(|(_, it)| it != ANY_DIRECTORY)
        {
            paths.insert(broker, partition.clone(), path);
        }
        Ok((partition, entry.replicas))
    };
    document.partitions.into_iter().map(read).collect()
}

fn check_replicas(replicas: &[i32]) -> Result<(), String> {
    if replicas.is_empty() {
        return Err("the replica list is empty".to_owned());
    }
    for (index, id) in replicas.iter().enumerate() {
        if *id < 0 {
            return Err(format!("{id} is not a broker id"));
        }
        if replicas[..index].contains(id) {
            return Err(format!("broker {id} is given twice"));
        }
    }
    Ok(())
}

/// Formats assignments as Kafka's reassignment JSON.
pub(super) fn to_json<'a>(
    assignments: impl IntoIterator<Item = (&'a TopicPartition, &'a [i32])>,
) -> impl Serialize {
    let entry = |(partition, replicas): (&TopicPartition, &[i32])| Entry {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        replicas: replicas.to_vec(),
        log_dirs: vec![ANY_DIRECTORY.to_owned(); replicas.len()],
    };
    Document { version: VERSION, partitions: assignments.into_iter().map(entry).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_json_is_read_and_written() {
        let text = r#"{"version":1,"partitions":[{"topic":"a","partition":1,"replicas":[1,2],"log_dirs":["any","any"]}]}"#;
        let read = parse(text).unwrap();
        assert_eq!((read[0].0.to_string().as_str(), read[0].1.as_slice()), ("a-1", &[1, 2][..]));
        let again = to_json(read.iter().map(|(partition, replicas)| (partition, replicas.as_slice())));
        assert_eq!(serde_json::to_string(&again).unwrap(), text);
        assert!(parse(r#"{"partitions":[{"topic":"a","partition":1,"replicas":[1]}]}"#).is_ok());
    }

    #[test]
    fn the_output_of_kafkas_tool_is_read_with_its_headings() {
        let plan = |broker: i32| {
            format!(
                r#"{{"version":1,"partitions":[{{"topic":"a","partition":0,"replicas":[{broker}],"log_dirs":["any"]}}]}}"#
            )
        };
        let current = plan(1);
        let proposed = plan(2);
        let generated = format!(
            "Current partition replica assignment\n{current}\n\nProposed partition reassignment configuration\n{proposed}\n"
        );
        let executed = format!(
            "Current partition replica assignment\n\n{current}\n\nSave this to use as the --reassignment-json-file option \
             during rollback\nSuccessfully started partition reassignment for a-0\n"
        );
        for (printed, broker) in [(generated, 2), (executed, 1)] {
            assert_eq!(parse(&printed).unwrap()[0].1, [broker], "{printed}");
        }
        assert!(parse(&format!("{current}\n{proposed}")).is_err());
    }

    #[test]
    fn invalid_assignments_are_rejected_with_their_location() {
        let entry = |inner: &str| format!("{{\"version\":1,\"partitions\":[{{\"topic\":\"a\",{inner}}}]}}");
        let cases = [
            ("{".to_owned(), "line 1"),
            ("[]".to_owned(), "is expected"),
            (r#"{"version":2,"partitions":[]}"#.to_owned(), "version 2"),
            (entry(r#""partition":0,"replicas":[1,1]"#), "a-0: broker 1 is given twice"),
            (entry(r#""partition":0,"replicas":[]"#), "a-0: the replica list is empty"),
            (entry(r#""partition":0,"replicas":[-1]"#), "-1 is not a broker"),
            (entry(r#""partition":-1,"replicas":[1]"#), "negative"),
            (entry(r#""partition":0,"replicas":[1],"log_dirs":["any","any"]"#), "1 replicas but 2 log_dirs"),
        ];
        for (text, why) in cases {
            let error = parse(&text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn an_inline_assignment_names_partitions_and_brokers() {
        let assignment = |text: &str| text.parse::<Source>();
        assert!(
            matches!(assignment("a:0,2-3=1,2"), Ok(Source::Inline(InlineAssignment { replicas, .. })) if replicas == [1, 2])
        );
        assert_eq!(assignment("-"), Ok(Source::Stdin));
        assert_eq!(assignment("plan.json"), Ok(Source::File("plan.json".to_owned())));
        assert_eq!(assignment("./a=b.json"), Ok(Source::File("./a=b.json".to_owned())));
        for wrong in ["a:0=", "a:0=x", "a:0=1,1", "a:x=1", "=1", "a=-1"] {
            assert!(assignment(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_partition_is_given_once() {
        let mut requested = RequestedAssignments::default();
        let partition = TopicPartition::from_dir_name("a-0").unwrap();
        requested.add(partition.clone(), vec![1]).unwrap();
        assert!(requested.add(partition, vec![2]).is_err());
        assert_eq!(requested.topics(), ["a"]);
    }
}
