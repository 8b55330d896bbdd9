//! Finds the level and the message in a JSON object.

use std::borrow::Cow;
use std::ops::Range;

use klamm_json::scan;
use klamm_query::{DEPTH_MAX, LineFormat};

use super::loggers::{self, Level, Role, Scale, Wording};

/// What a value is.
pub(super) enum Content<'a> {
    Event(Event<'a>),
    /// Any other object or array. A lone number or word is more likely text.
    Json,
    Text,
}

/// An object with a level and a message. All slices are parts of `json`.
pub(super) struct Event<'a> {
    pub(super) json: &'a [u8],
    pub(super) level: Level<'a>,
    /// Empty if the level is implied.
    pub(super) level_json: &'a [u8],
    pub(super) message_json: &'a [u8],
}

/// A member of the outermost object, by its place in the JSON, so that the object is scanned only once.
#[derive(Clone)]
pub(super) struct Member {
    /// Between its quotes.
    pub(super) name: Range<usize>,
    pub(super) has_escapes: bool,
    /// That of the name as it is written.
    pub(super) role: Role,
    pub(super) value: Range<usize>,
}

impl Event<'_> {
    /// Whether this part of the JSON is the level or the message, and not just equal to it.
    pub(super) fn has_taken(&self, value: &[u8]) -> bool {
        std::ptr::eq(value, self.level_json) || std::ptr::eq(value, self.message_json)
    }

    pub(super) fn message(&self) -> Cow<'_, [u8]> {
        let json = self.message_json;
        string_text(json).or_else(|| bytes_of(json).map(Cow::Owned)).unwrap_or(Cow::Borrowed(json))
    }
}

/// `lines` is the format that `json` was made by. `path` is an empty buffer, and `members` are replaced by those of an event.
pub(super) fn classify<'a>(
    json: &'a [u8],
    lines: Option<&LineFormat>,
    path: &mut Vec<u8>,
    members: &mut Vec<Member>,
) -> Content<'a> {
    let mut found = Found::default();
    match scan::skip_space(json).first() {
        Some(b'{') if found.search(json, path, members).is_some() => {
            found.into_event(json, lines).map_or(Content::Json, Content::Event)
        }
        Some(b'[') if scan::is_valid(json, DEPTH_MAX) => Content::Json,
        _ => Content::Text,
    }
}

/// The candidates, each with its JSON.
#[derive(Default)]
struct Found<'a> {
    named_level: Option<(Level<'a>, &'a [u8])>,
    numbered_level: Option<(Scale, &'static str, &'a [u8])>,
    has_other_level: bool,
    message: Option<(Wording, &'a [u8])>,
    has_time: bool,
}

impl<'a> Found<'a> {
    /// Returns `None` if `object` is not valid.
    fn search(&mut self, object: &'a [u8], path: &mut Vec<u8>, members: &mut Vec<Member>) -> Option<()> {
        let range_of = |part: &[u8]| {
            let start = part.as_ptr().addr() - object.as_ptr().addr();
            start..start + part.len()
        };
        members.clear();
        scan::members(object, DEPTH_MAX, |key, value| {
            let role = loggers::role(key.text);
            members.push(Member {
                name: range_of(key.text),
                has_escapes: key.has_escapes,
                role,
                value: range_of(value),
            });
            self.add(role, key.text, value, path);
        })
    }

    /// `path` has the names of the objects around, each with a dot.
    #[inline]
    fn add(&mut self, role: Role, name: &[u8], value: &'a [u8], path: &mut Vec<u8>) {
        match role {
            Role::Level(scale) => self.add_level(scale, value),
            Role::Message(wording) => self.add_message(wording, value),
            Role::Time => self.has_time = true,
            Role::Group => self.add_group(name, value, path),
            Role::Trace | Role::Routine | Role::Other => {}
        }
    }

    #[inline(never)]
    fn add_group(&mut self, name: &[u8], object: &'a [u8], path: &mut Vec<u8>) {
        let outer_length = path.len();
        path.extend_from_slice(name);
        path.push(b'.');
        let length = path.len();
        scan::members(object, DEPTH_MAX, |key, value| {
            path.extend_from_slice(key.text);
            let role = loggers::role(path);
            path.truncate(length);
            self.add(role, key.text, value, path);
        });
        path.truncate(outer_length);
    }

    fn add_level(&mut self, scale: Scale, json: &'a [u8]) {
        let text = between_quotes(json).unwrap_or(json);
        if let Some(level) = Level::named(text) {
            self.named_level.get_or_insert((level, json));
        } else if let Some(name) = scale.name(text) {
            self.numbered_level.get_or_insert((scale, name, json));
        } else {
            self.has_other_level = true;
        }
    }

    fn add_message(&mut self, wording: Wording, json: &'a [u8]) {
        let is_better = self.message.is_none_or(|(known, _)| wording < known);
        let is_text = match json.first() {
            Some(b'"' | b'-' | b'0'..=b'9') => true,
            Some(b'[') => wording == Wording::Journal && bytes_of(json).is_some(),
            _ => false,
        };
        if is_better && is_text {
            self.message = Some((wording, json));
        }
    }

    fn into_event(self, json: &'a [u8], lines: Option<&LineFormat>) -> Option<Event<'a>> {
        let (wording, message_json) = self.message?;
        let event = |level, level_json| Event { json, level, level_json, message_json };
        if let Some((level, level_json)) = self.named_level {
            return Some(event(level, level_json));
        }
        if let Some((scale, name, level_json)) = self.numbered_level {
            let is_certain = match scale {
                // A game has levels and messages too.
                Scale::Pino => wording == Wording::Msg || self.has_time,
                Scale::Syslog => matches!(lines, Some(LineFormat::Syslog(_))),
                Scale::Names | Scale::Python | Scale::Journal => true,
            };
            if is_certain {
                return Some(event(Level::named(name.as_bytes())?, level_json));
            }
        }
        if matches!(wording, Wording::Compact | Wording::CompactTemplate) && !self.has_other_level {
            return Some(event(Level::named(b"info")?, &[]));
        }
        None
    }
}

fn between_quotes(json: &[u8]) -> Option<&[u8]> {
    json.strip_prefix(b"\"")?.strip_suffix(b"\"")
}

/// The text of a string.
#[inline]
pub(super) fn string_text(json: &[u8]) -> Option<Cow<'_, [u8]>> {
    let text = between_quotes(json)?;
    if text.iter().fold(false, |has, byte| has | (*byte == b'\\')) {
        scan::unescape_lossy(json).map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(text))
    }
}

/// The journal writes a message that has control characters as an array of its bytes.
fn bytes_of(json: &[u8]) -> Option<Vec<u8>> {
    serde_json::from_slice(json).ok()
}
