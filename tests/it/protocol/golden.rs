//! Every message in every version against the bytes that Apache Kafka 4.4.0 itself writes.
//!
//! `testdata/golden/messages.tsv`: name, API key or record type, version, body in hex, Kafka's JSON of it.

use bytes::Bytes;
use klamm_protocol::Decoder;
use serde_json::Value;

use crate::support::every_message::{ALL, Entry};

/// A line of the file.
pub struct Vector {
    pub entry: &'static Entry,
    pub version: i16,
    pub body: Bytes,
    pub json: Value,
}

pub fn vectors() -> Vec<Vector> {
    let text = include_str!("../../../testdata/golden/messages.tsv");
    text.lines().filter(|line| !line.starts_with('#')).map(vector).collect()
}

fn vector(line: &str) -> Vector {
    let columns: Vec<&str> = line.split('\t').collect();
    let [name, type_key, version, body, json] = columns[..] else { panic!("five columns: {line}") };
    let name = name.strip_suffix("Data").unwrap_or(name);
    let entry =
        ALL.iter().find(|entry| entry.schema.name == name).unwrap_or_else(|| panic!("no table has {name}"));
    assert_eq!(entry.schema.type_key, type_key.parse::<i16>().unwrap(), "the key of {name}");
    let json = serde_json::from_str(json).unwrap();
    Vector { entry, version: version.parse().unwrap(), body: unhex(body), json }
}

fn unhex(text: &str) -> Bytes {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn every_message_decodes_prints_and_encodes_as_kafka_does() {
    let mut findings = Vec::new();
    for vector in vectors() {
        let context = format!("{} version {}", vector.entry.schema.name, vector.version);
        match (vector.entry.recode)(&vector.body, vector.version) {
            Err(error) => findings.push(format!("{context}: {error:?}")),
            Ok(bytes) => {
                if bytes != vector.body {
                    findings.push(format!("{context}: bytes\n  {:?}\n  {bytes:?}", vector.body));
                }
                let json = vector.entry.schema.json(&mut Decoder::new(bytes), vector.version).unwrap();
                if json != vector.json {
                    findings.push(format!("{context}: JSON\n  {}\n  {json}", vector.json));
                }
            }
        }
    }
    assert!(
        findings.is_empty(),
        "{} finding(s):\n{}",
        findings.len(),
        findings[..findings.len().min(8)].join("\n")
    );
}

#[test]
fn every_version_of_every_message_has_a_vector() {
    let vectors = vectors();
    let own =
        [klamm_protocol::log_ends::FAMILY, klamm_protocol::mirror::FAMILY, klamm_protocol::tier::FAMILY];
    for entry in ALL.iter().filter(|entry| !own.contains(&entry.schema.family)) {
        for version in entry.schema.versions() {
            let found =
                vectors.iter().any(|vector| std::ptr::eq(vector.entry, entry) && vector.version == version);
            assert!(found, "{} version {version} has no golden vector", entry.schema.name);
        }
    }
}
