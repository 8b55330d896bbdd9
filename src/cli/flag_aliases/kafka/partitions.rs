//! The JSON files and lists in which Kafka's scripts take topics and partitions.

use std::path::Path;

use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::text_file;
use klamm_types::TopicName;
use serde_json::Value;

use super::{Equivalent, Given};

pub(super) fn translate(given: &[Given]) -> Result<Equivalent, String> {
    let mut equivalent = Equivalent::default();
    for (flag, value) in given {
        let words = match flag.as_str() {
            "--topic-list" => Ok(value.split(',').map(str::to_owned).collect()),
            "--topic-partitions" => value.split(',').map(with_inclusive_range).collect(),
            "--topics-to-move-json-file" => {
                // Kafka spreads the topics over all listed brokers, even if they could stay. The `=` keeps a topic
                // named `bytes` from becoming the value.
                equivalent.flags = vec!["--balance=".to_owned()];
                read(value, "topics", topic)
            }
            "--reassignment-json-file" => {
                // A part of the plan that is canceled may be complete.
                equivalent.flags = vec!["--if-moving".to_owned()];
                read(value, "partitions", partition)
            }
            "--offset-json-file" => read(value, "partitions", offset),
            _ => read(value, "partitions", partition),
        };
        equivalent.positionals.extend(words.map_err(|why| format!("'{flag}': {why}"))?);
    }
    Ok(equivalent)
}

/// One argument for each entry of `list`. An empty list is an error, because no argument can mean all topics.
fn read(
    path: &str,
    list: &str,
    argument: fn(&Value) -> Result<String, String>,
) -> Result<Vec<String>, String> {
    let text = text_file::read(Path::new(path)).map_err(|error| in_one_line(&error))?;
    let document: Value = serde_json::from_str(&text).map_err(|error| format!("{path}: {error}"))?;
    if document.get("version").is_some_and(|version| version != 1) {
        return Err(format!("{path}: \"version\" must be 1"));
    }
    let entries = document[list].as_array().filter(|entries| !entries.is_empty());
    let entries =
        entries.ok_or_else(|| format!("{path}: \"{list}\" must be a list with at least one entry"))?;
    let numbered = entries.iter().zip(1..);
    numbered
        .map(|(entry, number)| argument(entry).map_err(|why| format!("{path}: entry {number}: {why}")))
        .collect()
}

fn topic(entry: &Value) -> Result<String, String> {
    let name = entry["topic"].as_str().ok_or("\"topic\" must be a string")?;
    TopicName::new(name).map(|name| name.to_string()).map_err(|error| error.to_string())
}

fn partition(entry: &Value) -> Result<String, String> {
    let partition = entry["partition"].as_u64().ok_or("\"partition\" must be a number from 0")?;
    Ok(format!("{}:{partition}", topic(entry)?))
}

fn offset(entry: &Value) -> Result<String, String> {
    match entry["offset"].as_i64() {
        Some(-1) => Ok(format!("{}=end", partition(entry)?)),
        Some(offset @ 0..) => Ok(format!("{}={offset}", partition(entry)?)),
        _ => Err("\"offset\" must be an offset, or -1 for the end".to_owned()),
    }
}

/// Kafka's `orders:0-3` excludes partition 3.
fn with_inclusive_range(text: &str) -> Result<String, String> {
    let range = text.split_once(':').and_then(|(topic, range)| Some((topic, range.split_once('-')?)));
    let Some((topic, (first, end))) = range else { return Ok(text.to_owned()) };
    let last = end.parse::<u32>().ok().and_then(|end| end.checked_sub(1));
    let last = last.ok_or_else(|| format!("{text}: the range needs an end above 0, as in {topic}:0-3"))?;
    Ok(format!("{topic}:{}-{last}", if first.is_empty() { "0" } else { first }))
}
