//! The formatter of `kafka-console-consumer` and the reader of `kafka-console-producer`, with their properties.

use std::collections::BTreeMap;

use klamm_cli_base::schemas::{Number, Side};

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
            if flag == "--formatter" {
                continue;
            }
            let (key, value) = property(flag, text);
            if key.ends_with("serializer") {
                continue;
            }
            if known().any(|known| known == key) {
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

/// A flag for a class counts as a property of its own name.
fn property<'a>(flag: &'a str, text: &'a str) -> (&'a str, &'a str) {
    if flag.ends_with("serializer") { (flag, text) } else { text.split_once('=').unwrap_or((text, "")) }
}

/// The flags for the classes of keys and values. `role` is "Serializer" or "Deserializer".
fn classes(given: &[Given], role: &str) -> Result<Vec<String>, String> {
    let mut numbers = [None; 2];
    for (key, class) in given.iter().map(|(flag, text)| property(flag, text)) {
        // Each tool ignores the classes of the other.
        let Some(name) = key.strip_suffix(&role.to_lowercase()).filter(|name| name.ends_with(['-', '.']))
        else {
            continue;
        };
        let Some(side) = Side::BOTH.into_iter().find(|side| side.name() == name.trim_matches(['-', '.']))
        else {
            if class_name(class).starts_with("String") {
                continue;
            }
            return Err(format!("'{key}' supports only String{role}: '-f FORMAT' can encode any field"));
        };
        let number = Number::named(class);
        if number.is_none() && class_name(class).strip_suffix(role) != Some("String") {
            return Err(format!(
                "'{key}' supports only String{role}, and those of Short, Integer, Long, Float and Double: '-f %v{{hex}}' \
                 is for bytes, and '{}' and '--schemas URL' are for Avro, Protobuf and JSON Schema",
                side.schema_flag()
            ));
        }
        numbers[side as usize] = number;
    }
    let flag = |side: Side| Some(format!("{}={}", side.schema_flag(), numbers[side as usize]?.name()));
    Ok(Side::BOTH.into_iter().filter_map(flag).collect())
}

/// The flags of `klamm consume` and the other commands that read.
pub(super) fn formatter(given: &[Given]) -> Result<Vec<String>, String> {
    Ok([classes(given, "Deserializer")?, format(given)?].concat())
}

fn format(given: &[Given]) -> Result<Vec<String>, String> {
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
    let mut flags = classes(given, "Serializer")?;
    flags.extend(properties.is_true("parse.key").then(delimiter));
    Ok(flags)
}

/// Without its package and outer class, which differ between releases.
fn class_name(class: &str) -> &str {
    class.rsplit(['.', '$']).next().unwrap_or(class)
}
