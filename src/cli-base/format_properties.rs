//! The properties that say how a topic is read, such as `topic.orders.schema=order.proto`, as they stand in a file.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::properties::{self, Written, shortened};

const PREFIX: &str = "topic.";

/// Each has the name of the flag that it stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    Parse,
    Schema,
    Message,
    KeySchema,
    KeyMessage,
}

impl Setting {
    pub(crate) const ALL: [Self; 5] =
        [Self::Parse, Self::Schema, Self::Message, Self::KeySchema, Self::KeyMessage];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Parse => "parse",
            Self::Schema => "schema",
            Self::Message => "message",
            Self::KeySchema => "key-schema",
            Self::KeyMessage => "key-message",
        }
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|setting| setting.name() == name)
    }
}

/// It is displayed as its place and its key.
#[derive(Debug, Clone)]
pub(crate) struct FormatProperty {
    /// A topic's name or a pattern.
    pub(crate) topics: String,
    pub(crate) setting: Setting,
    pub(crate) value: String,
    file: Arc<Path>,
    line: usize,
}

impl FormatProperty {
    /// The key of another setting for the same topics.
    pub(crate) fn key_of(&self, setting: Setting) -> String {
        format!("{PREFIX}{}.{}", self.topics, setting.name())
    }

    pub(crate) fn place(&self) -> String {
        format!("{}: line {}", self.file.display(), self.line)
    }

    /// The value as a path. A relative one begins beside the file, unless that is a pipe.
    pub(crate) fn path(&self) -> PathBuf {
        if let Some(rest) = self.value.strip_prefix("~/")
            && let Some(home) = std::env::home_dir()
        {
            return home.join(rest);
        }
        if !self.file.is_file() {
            return Path::new(".").join(&self.value);
        }
        let folder = self.file.parent().filter(|folder| !folder.as_os_str().is_empty());
        folder.unwrap_or(Path::new(".")).join(self.value.trim_start_matches("./"))
    }
}

impl fmt::Display for FormatProperty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place(), self.key_of(self.setting))
    }
}

/// The lines of a properties file.
#[derive(Default)]
pub(crate) struct Sorted {
    pub(crate) formats: Vec<FormatProperty>,
    pub(crate) others: Vec<Written>,
}

/// Separates the formats in the `text` of `file` from its other properties. Fails at a key that was meant to be a format's.
pub(crate) fn sort(text: &str, file: &Path) -> Result<Sorted, String> {
    let shared: Arc<Path> = file.into();
    let mut sorted = Sorted::default();
    for written in properties::parse_written(text) {
        let line = written.line;
        let mistake = |why| format!("{}: line {line}: {why}", file.display());
        let key = unescaped(&written.key);
        let Some((topics, setting)) = split_key(&key).map_err(mistake)? else {
            if is_cut_short(&written) {
                return Err(mistake(format!(
                    "the key ends after {:?}, since a colon, an equals sign or a space ends a key; write a backslash before \
                     it, or (A|B) in place of (?:A|B)",
                    shortened(&written.key)
                )));
            }
            sorted.others.push(written);
            continue;
        };
        let value = unescaped(&written.value).trim().to_owned();
        let file = Arc::clone(&shared);
        sorted.formats.push(FormatProperty { topics: topics.to_owned(), setting, value, file, line });
    }
    Ok(sorted)
}

/// Whether the end of a format's key has become the beginning of its value.
fn is_cut_short(Written { key, value, .. }: &Written) -> bool {
    let has_setting = |setting: Setting| {
        let ending = format!(".{}", setting.name());
        value.split(&ending).skip(1).any(|rest| rest.trim_start().starts_with(['=', ':']))
    };
    key.starts_with(PREFIX) && Setting::ALL.into_iter().any(has_setting)
}

/// Like [`sort`], for a file that may have nothing else.
pub(crate) fn only_formats(text: &str, file: &Path) -> Result<Vec<FormatProperty>, String> {
    let Sorted { formats, others } = sort(text, file)?;
    let Some(Written { line, key, .. }) = others.first() else { return Ok(formats) };
    let keys = Setting::ALL.map(|setting| format!("{PREFIX}NAME.{}", setting.name())).join(", ");
    Err(format!(
        "{}: line {line}: {:?} is no format; this file can set only {keys}",
        file.display(),
        shortened(key)
    ))
}

/// The topics and the setting. `None` for a key that has nothing to do with formats.
fn split_key(key: &str) -> Result<Option<(&str, Setting)>, String> {
    let Some((topics, name)) = key.strip_prefix(PREFIX).and_then(|rest| rest.rsplit_once('.')) else {
        return Ok(None);
    };
    // librdkafka has topic.metadata.refresh.sparse.
    if topics == "metadata.refresh" {
        return Ok(None);
    }
    let Some(setting) = Setting::named(name) else {
        return match klamm_config::suggest(name, Setting::ALL.into_iter().map(Setting::name)) {
            Some(meant) => Err(format!("unknown property {key}; did you mean {PREFIX}{topics}.{meant}?")),
            None => Ok(None),
        };
    };
    let (topic, meant) = match topics.rsplit_once('.') {
        Some((topic, "key")) if !topic.ends_with('\\') => (topic, Setting::named(&format!("key-{name}"))),
        Some((topic, "value")) if !topic.ends_with('\\') => (topic, Some(setting)),
        _ => (topics, None),
    };
    let Some(meant) = meant else { return Ok(Some((topics, setting))) };
    Err(format!(
        "{key}: write {PREFIX}{topic}.{}, or for a topic of the whole name, {PREFIX}^{}$.{name}",
        meant.name(),
        topics.replace('.', r"\.")
    ))
}

/// Java drops a backslash that begins none of its escapes, which turns `\d` into `d`. Text with such a backslash was evidently not
/// escaped for Java, and stays as it is written.
fn unescaped(written: &str) -> String {
    let mut characters = written.chars();
    while characters.any(|it| it == '\\') {
        if !characters.next().is_some_and(|next| r"\tnrfu=:#! ".contains(next)) {
            return written.to_owned();
        }
    }
    properties::parse_value(written).unwrap_or_else(|_| written.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_regular_expression_is_the_same_with_single_and_with_doubled_backslashes() {
        for (line, topics, value) in [
            (r"topic.a.parse=^(?<t>\S+)\t\[(?<n>\d+)\\", "a", r"^(?<t>\S+)\t\[(?<n>\d+)\\"),
            (r"topic.a.parse = ^(?<t>\\S+) \\[(?<n>\\d+)\\\\ ", "a", r"^(?<t>\S+) \[(?<n>\d+)\\"),
            (r"topic.a.parse=(?<e>\u{e9})", "a", r"(?<e>\u{e9})"),
            (r"topic.^a\.\d+.schema:x\=y", r"^a\.\d+", "x=y"),
            (r"topic.^(?\:a|b)\\.key.schema long", r"^(?:a|b)\.key", "long"),
            ("topic.a.b.message=\\\n  Order\r\n", "a.b", "Order"),
        ] {
            let formats = only_formats(line, Path::new("f")).unwrap();
            assert_eq!((formats[0].topics.as_str(), formats[0].value.as_str()), (topics, value), "{line}");
        }
    }

    #[test]
    fn the_client_properties_that_begin_alike_are_no_formats() {
        for key in ["topic.blacklist", "topic.metadata.refresh.sparse", "topic.metadata.refresh.interval.ms"]
        {
            assert_eq!(split_key(key), Ok(None), "{key}");
        }
    }
}
