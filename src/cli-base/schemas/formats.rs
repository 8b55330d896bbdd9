//! Which format a topic has, by the properties of `-F`, of a named cluster and of a log directory.
//!
//! A format's regular expression or schema file is first touched when a topic needs it, so other topics do not pay for it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use klamm_bucket::is_bucket;
use klamm_directory::paths::split;
use klamm_query::LineFormat;
use klamm_schemas::number::Number;
use klamm_storage::checkpoint::FORMATS_FILE;
use klamm_types::Order as _;

use super::decoded::Decoded;
use super::directory::log_directory_of;
use super::files::{SchemaFile, is_number};
use super::side::Side;
use super::source::{FormatSource, settings_of};
use crate::args::{Connection, Target};
use crate::exit::{bad_file, in_one_line};
use crate::format_properties::{FormatProperty, Setting, only_formats};
use crate::selector::TopicSelector;
use crate::{text_file, zones};

#[derive(Default)]
pub struct Formats {
    /// In order of precedence.
    rules: Vec<Rule>,
}

/// What one file says about one name or pattern.
#[derive(Clone)]
struct Rule {
    topics: TopicSelector,
    /// By [`Setting`].
    properties: [Option<FormatProperty>; Setting::ALL.len()],
    lines: OnceLock<Result<Arc<LineFormat>, String>>,
}

/// The rules that apply to a topic, by their indexes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct TopicFormat {
    pub(super) lines: Option<usize>,
    /// By [`Side`].
    pub(super) schemas: [Option<SchemaRules>; 2],
}

/// A topic can name its message in the files of a pattern, so these may differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct SchemaRules {
    /// `None` is a mistake, which is reported when the topic is read.
    file: Option<usize>,
    message: Option<usize>,
}

impl TopicFormat {
    pub(super) const NONE: Self = Self { lines: None, schemas: [None, None] };

    /// The first rule that says anything about a side decides it. An empty value says that it has no format.
    fn of_rules(rules: &[(usize, &Rule)]) -> Self {
        let mut format = Self::NONE;
        for side in Side::BOTH {
            let (file_setting, message_setting) = settings_of(side);
            let mut schema = SchemaRules { file: None, message: None };
            for &(index, rule) in rules {
                if rule.get(message_setting).is_some() {
                    schema.message.get_or_insert(index);
                }
                let parse = if side == Side::Value { rule.get(Setting::Parse) } else { None };
                if rule.is_set(file_setting) {
                    schema.file = Some(index);
                } else if parse.is_some_and(|parse| !parse.value.is_empty()) {
                    format.lines = Some(index);
                }
                if parse.is_some() || rule.get(file_setting).is_some() {
                    break;
                }
            }
            if schema.file.or(schema.message).is_some() {
                format.schemas[side as usize] = Some(schema);
            }
        }
        format
    }
}

fn side_of(setting: Setting) -> Side {
    match setting {
        Setting::KeySchema | Setting::KeyMessage => Side::Key,
        Setting::Parse | Setting::Schema | Setting::Message => Side::Value,
    }
}

impl Formats {
    /// The formats of these `sides` of the records that `connection` reads.
    pub fn read(connection: &Connection, sides: &[Side]) -> anyhow::Result<Self> {
        let mut formats = Self::default();
        if sides.is_empty() {
            return Ok(formats);
        }
        let mut files = connection.properties.formats(connection.named_cluster()?)?;
        if let Target::Dir(dir) = connection.target()?
            && !is_bucket(&dir)
        {
            for dir in split(&dir) {
                files.push(of_directory(&log_directory_of(&dir)).map_err(bad_file)?);
            }
        }
        for mut properties in files {
            properties.retain(|property| sides.contains(&side_of(property.setting)));
            formats.rules.extend(rules_of(properties).map_err(bad_file)?);
        }
        Ok(formats)
    }

    /// What is wrong in the file of the log directory `dir`, for whichever topic. Each begins with the file's path.
    pub fn mistakes_in(dir: &Path) -> Vec<String> {
        let formats = match of_directory(dir).and_then(rules_of) {
            Ok(rules) => Self { rules },
            Err(why) => return vec![why],
        };
        let mut errors = Vec::new();
        for (index, rule) in formats.rules.iter().enumerate() {
            let format = match rule.topics.named() {
                Some(named) => formats.of(named.topic.as_str()),
                None => rule.own_format(index),
            };
            errors.extend(formats.lines(format).err());
            errors.extend(Side::BOTH.into_iter().filter_map(|side| formats.load(format, side, None).err()));
        }
        let mut mistakes = Vec::from_iter(errors.iter().map(in_one_line));
        mistakes.order();
        mistakes.dedup();
        mistakes
    }

    /// For another thread. Threads that share a regular expression contend for its cache.
    pub(super) fn copy(&self) -> Self {
        let mut rules = self.rules.clone();
        for rule in &mut rules {
            if let Some(Ok(lines)) = rule.lines.get_mut() {
                *lines = Arc::new(LineFormat::clone(lines));
            }
        }
        Self { rules }
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Whether any topic has a schema for that side.
    pub(super) fn has_any_schema(&self, side: Side) -> bool {
        self.rules.iter().any(|rule| rule.is_set(settings_of(side).0))
    }

    pub fn has_schema(&self, topic: &str, side: Side) -> bool {
        self.schema_property(self.of(topic), side).is_some()
    }

    /// What a query needs to know of each record of `topic`. `None` if that takes a decoder.
    pub(super) fn without_decoder(&self, topic: &str) -> Option<Decoded> {
        let format = self.of(topic);
        if format.schemas != [None, None] {
            return None;
        }
        Some(Decoded { lines: self.lines(format).ok()?.cloned(), ..Decoded::default() })
    }

    pub(super) fn of(&self, topic: &str) -> TopicFormat {
        let matching = self.rules.iter().enumerate().filter(|(_, rule)| rule.topics.has_topic(topic));
        TopicFormat::of_rules(&Vec::from_iter(matching))
    }

    /// How the topic's values are read, if they are lines of text.
    pub(super) fn lines(&self, format: TopicFormat) -> anyhow::Result<Option<&Arc<LineFormat>>> {
        let Some((index, property)) = format.lines.zip(self.parse_property(format)) else { return Ok(None) };
        let compile = || LineFormat::parse(&property.value, zones::local).map(Arc::new);
        match self.rules[index].lines.get_or_init(compile) {
            Ok(lines) => Ok(Some(lines)),
            Err(why) => Err(bad_file(of_expression(property, why))),
        }
    }

    pub(super) fn parse_property(&self, format: TopicFormat) -> Option<&FormatProperty> {
        self.property(format.lines, Setting::Parse)
    }

    pub(super) fn schema_property(&self, format: TopicFormat, side: Side) -> Option<&FormatProperty> {
        self.property(format.schemas[side as usize]?.file, settings_of(side).0)
    }

    fn property(&self, rule: Option<usize>, setting: Setting) -> Option<&FormatProperty> {
        self.rules[rule?].get(setting)
    }

    /// `None` if the format has no schema for that side. `flag` is the name of a message, which wins over a property.
    pub(super) fn load(
        &self,
        format: TopicFormat,
        side: Side,
        flag: Option<&str>,
    ) -> anyhow::Result<Option<SchemaFile>> {
        let Some(rules) = format.schemas[side as usize] else { return Ok(None) };
        let (file_setting, message_setting) = settings_of(side);
        let message = self.property(rules.message, message_setting).filter(|it| !it.value.is_empty());
        match (self.property(rules.file, file_setting), message) {
            (Some(file), _) => {
                let name = flag.or(message.map(|message| message.value.as_str()));
                let message = flag.is_none().then(|| message.unwrap_or(file).clone());
                load(&FormatSource { side, file: file.clone(), message }, name).map(Some)
            }
            (None, Some(message)) => {
                Err(bad_file(format!("{message} has no schema: add {}=FILE", message.key_of(file_setting))))
            }
            (None, None) => Ok(None),
        }
    }
}

impl Rule {
    fn get(&self, setting: Setting) -> Option<&FormatProperty> {
        self.properties[setting as usize].as_ref()
    }

    fn is_set(&self, setting: Setting) -> bool {
        self.get(setting).is_some_and(|property| !property.value.is_empty())
    }

    /// As far as it does not depend on other rules, which can have the file or the message that it lacks.
    fn own_format(&self, index: usize) -> TopicFormat {
        let mut format = TopicFormat::of_rules(&[(index, self)]);
        for schema in &mut format.schemas {
            schema.take_if(|rules| rules.file.is_none());
        }
        format
    }
}

/// Nothing if the directory has no such file, or cannot be read, which its reader reports.
fn of_directory(dir: &Path) -> Result<Vec<FormatProperty>, String> {
    let path = dir.join(FORMATS_FILE);
    if path.symlink_metadata().is_err() {
        return Ok(Vec::new());
    }
    // Opening a named pipe would wait for a writer.
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(format!("{}: not a regular file", path.display()));
    }
    only_formats(&text_file::read(&path).map_err(|error| in_one_line(&error))?, &path)
}

/// The rules of one file, in order of precedence: names, then longer patterns, then later ones.
fn rules_of(properties: Vec<FormatProperty>) -> Result<Vec<Rule>, String> {
    let mut rules = Vec::new();
    let mut indexes = HashMap::new();
    for property in properties {
        let index = *indexes.entry(property.topics.clone()).or_insert(rules.len());
        if index == rules.len() {
            let topics = TopicSelector::of_whole_topics(&property.topics, "a format is a whole topic's")
                .map_err(|why| of_expression(&property, &why))?;
            rules.push(Rule { topics, properties: Default::default(), lines: OnceLock::new() });
        }
        let setting = property.setting;
        rules[index].properties[setting as usize] = Some(property);
    }
    for rule in rules.iter().filter(|rule| rule.is_set(Setting::Parse) && rule.is_set(Setting::Schema)) {
        if let Some(parse) = rule.get(Setting::Parse) {
            return Err(format!(
                "{parse} is for lines of text, and {} for binary values: remove one",
                parse.key_of(Setting::Schema)
            ));
        }
    }
    rules.reverse();
    rules.order_by_key(|rule| (rule.topics.named().is_none(), Reverse(rule.topics.to_string().len())));
    Ok(rules)
}

/// The report of a regular expression repeats it on several lines before the reason.
fn of_expression(property: &FormatProperty, why: &str) -> String {
    match why.rsplit_once("\nerror: ") {
        Some((_, reason)) => format!("{property}: not a regular expression: {reason}"),
        None => format!("{property}: {why}"),
    }
}

fn load(source: &FormatSource, message: Option<&str>) -> anyhow::Result<SchemaFile> {
    let file = &source.file;
    let path = if is_number(&file.value) {
        file.value.clone().into()
    } else {
        let path = file.path();
        check_path(&path).map_err(|why| bad_file(format!("{file}: {}: {why}", path.display())))?;
        path
    };
    SchemaFile::of_format(source, &path, message).map_err(|error| {
        let why = in_one_line(&error);
        let cause = source.cause_of(&why);
        let why = source.reword(&why);
        let names_property = why.contains(&cause.key_of(cause.setting));
        bad_file(if names_property { format!("{}: {why}", cause.place()) } else { format!("{cause}: {why}") })
    })
}

fn check_path(path: &Path) -> Result<(), String> {
    let found = path.metadata().map_err(|error| {
        let numbers = Number::names();
        format!("{error}; expected a .proto or .avsc file, a folder, a descriptor set, or one of {numbers}")
    })?;
    if found.is_file() || found.is_dir() { Ok(()) } else { Err("not a regular file".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of the properties that apply to `topic`.
    fn applied(files: &[&str], topic: &str) -> String {
        let rules =
            files.iter().flat_map(|text| rules_of(only_formats(text, Path::new("f")).unwrap()).unwrap());
        let formats = Formats { rules: rules.collect() };
        let format = formats.of(topic);
        let message = formats.property(format.schemas[1].and_then(|rules| rules.message), Setting::Message);
        let [key, value] = Side::BOTH.map(|side| formats.schema_property(format, side));
        let properties = [key, value, message, formats.parse_property(format)].into_iter().flatten();
        Vec::from_iter(properties.map(|property| property.value.as_str())).join(" ")
    }

    #[test]
    fn a_name_comes_before_patterns_and_a_longer_pattern_before_a_shorter_one() {
        let lines = [
            "topic.*.parse=logfmt",
            "topic.*.key-schema=long",
            "topic.prod-*.schema=protos",
            "topic.prod-*.message=Event",
            "topic.prod-orders.message=Order",
            "topic.prod-users.schema=user.avsc",
            "topic.^prod-(web|cdn).parse=combined",
            "topic.prod-raw.schema=",
            "topic.prod-raw.key-schema=",
        ];
        for text in [lines.join("\n"), Vec::from_iter(lines.into_iter().rev()).join("\n")] {
            for (topic, expected) in [
                ("api", "long logfmt"),
                ("prod-events", "long protos Event"),
                ("prod-orders", "long protos Order"),
                ("prod-users", "long user.avsc"),
                ("prod-web", "long combined"),
                ("prod-raw", ""),
                ("__consumer_offsets", ""),
            ] {
                assert_eq!(applied(&[&text], topic), expected, "{topic}");
            }
        }
    }

    #[test]
    fn an_earlier_file_and_a_later_line_win() {
        assert_eq!(applied(&["topic.*.parse=json", "topic.a.schema=x\ntopic.a.key-schema=k"], "a"), "k json");
        assert_eq!(applied(&["topic.a.parse=json\ntopic.a.parse=syslog"], "a"), "syslog");
        assert_eq!(applied(&["topic.a*.parse=json\ntopic.*a.parse=syslog"], "a"), "syslog");
    }
}
