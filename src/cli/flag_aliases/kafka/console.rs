//! The formatter of `kafka-console-consumer` and the reader of `kafka-console-producer`, with their properties.

use std::collections::BTreeMap;

use super::Given;

/// The properties that select a field, in the order in which Kafka prints the fields.
const FIELDS: [(&str, &str); 6] = [
    ("print.timestamp", "%a{timestamp-type}:%T"),
    ("print.partition", "Partition:%p"),
    ("print.offset", "Offset:%o"),
    ("print.headers", "%L"),
    ("print.key", "%k"),
    ("print.value", "%v"),
];

const OTHER_PROPERTIES: [&str; 5] =
    ["parse.key", "key.separator", "line.separator", "headers.separator", "null.literal"];

/// The formatters of internal topics.
const DECODERS: [&str; 4] = [
    "OffsetsMessageFormatter",
    "GroupMetadataMessageFormatter",
    "TransactionLogMessageFormatter",
    "ShareGroupStateMessageFormatter",
];

/// As in Kafka, each tool ignores the properties of the other.
struct Properties<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Properties<'a> {
    /// `advice` is for a property that has no equivalent.
    fn parse(given: &'a [Given], advice: &str) -> Result<Self, String> {
        let known = || FIELDS.iter().map(|(key, _)| *key).chain(OTHER_PROPERTIES);
        let mut properties = BTreeMap::new();
        for (flag, text) in given {
            let (key, value) = match flag.as_str() {
                "--formatter" => continue,
                "--key-deserializer" | "--value-deserializer" => (flag.as_str(), text.as_str()),
                _ => text.split_once('=').unwrap_or((text, "")),
            };
            if key.ends_with("deserializer") {
                if class_name(value) != "StringDeserializer" {
                    return Err(format!(
                        "'{key}' supports only StringDeserializer: '-f %v{{hex}}' prints bytes, and '--schemas URL' \
                         decodes Avro, Protobuf and JSON Schema"
                    ));
                }
            } else if known().any(|known| known == key) {
                properties.insert(key, value);
            } else if !value.eq_ignore_ascii_case("false") {
                return Err(match klamm_config::nearest(key, known()) {
                    Some((near, ..=2)) => format!("'{flag} {key}' is unknown; did you mean {near}?"),
                    _ => format!("'{flag} {key}' is not supported: {advice}"),
                });
            }
        }
        Ok(Self(properties))
    }

    fn is_true(&self, key: &str) -> bool {
        self.0.get(key).map_or(key == "print.value", |value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// The value as a literal of a format or a delimiter. Kafka's tools know no escapes.
    fn literal(&self, key: &str, default: &str) -> String {
        let escaped = |c: char| match c {
            '\\' | '%' | '{' | '}' | '[' => format!("\\x{:02x}", u32::from(c)),
            _ => c.to_string(),
        };
        self.0.get(key).unwrap_or(&default).chars().map(escaped).collect()
    }
}

/// The flags of `klamm consume`.
pub(super) fn formatter(given: &[Given]) -> Result<Vec<String>, String> {
    const ADVICE: &str = "'-f FORMAT' prints any field, and '--schemas URL' decodes with a schema registry";
    let properties = Properties::parse(given, ADVICE)?;
    match given.iter().rfind(|(flag, _)| flag == "--formatter").map(|(_, class)| class_name(class)) {
        // These ask for what is printed anyway, and so leave the format to other flags.
        None | Some("DefaultMessageFormatter") if properties.0.is_empty() => return Ok(Vec::new()),
        None | Some("DefaultMessageFormatter") => {}
        Some(class) if DECODERS.contains(&class) => {
            return Ok(vec!["--decode".to_owned(), "--key-delimiter=\t".to_owned()]);
        }
        Some(class) => {
            return Err(format!(
                "'--formatter {class}' is not supported: '--decode' prints internal topics, {ADVICE}"
            ));
        }
    }
    let fields = FIELDS.iter().filter(|(key, _)| properties.is_true(key)).map(|(_, verbs)| match *verbs {
        "%L" => format!("%L{{{}}}", properties.literal("headers.separator", ",")),
        verbs => verbs.to_owned(),
    });
    let mut format = Vec::from_iter(fields).join(&properties.literal("key.separator", "\t"));
    if !format.is_empty() {
        format += &properties.literal("line.separator", "\n");
    }
    Ok(vec![format!("--format=%N{{{}}}{format}", properties.literal("null.literal", "null"))])
}

/// The flags of `klamm produce`.
pub(super) fn reader(given: &[Given]) -> Result<Vec<String>, String> {
    const ADVICE: &str = "'-H NAME=VALUE' adds a header, '-Z' sends an empty key or value as null, '--json' reads \
                          whole records, and '-X KEY=VALUE' sets a client property";
    let properties = Properties::parse(given, ADVICE)?;
    let delimiter = || format!("--key-delimiter={}", properties.literal("key.separator", "\t"));
    Ok(Vec::from_iter(properties.is_true("parse.key").then(delimiter)))
}

/// Without its package and outer class, which differ between releases.
fn class_name(class: &str) -> &str {
    class.rsplit(['.', '$']).next().unwrap_or(class)
}
