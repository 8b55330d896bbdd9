//! The configuration. A subject inherits each setting from its context, and that from the global configuration.

use serde_json::{Map, Value, json};

use super::names::scopes;
use super::requests::{Decision, Method, Request};
use super::{ApiError, Key, Record, State, Subject, metadata, rules};
use crate::json::changes::Policy;

/// A compatibility level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Level {
    /// Backward: the new schema can read old data.
    pub reads: bool,
    /// Forward: old schemas can read new data.
    pub is_read: bool,
    /// Applies to all earlier versions, not only the latest.
    pub is_transitive: bool,
}

const LEVELS: [(&str, Level); 7] = {
    const fn level(reads: bool, is_read: bool, is_transitive: bool) -> Level {
        Level { reads, is_read, is_transitive }
    }
    [
        ("NONE", level(false, false, false)),
        ("BACKWARD", level(true, false, false)),
        ("BACKWARD_TRANSITIVE", level(true, false, true)),
        ("FORWARD", level(false, true, false)),
        ("FORWARD_TRANSITIVE", level(false, true, true)),
        ("FULL", level(true, true, false)),
        ("FULL_TRANSITIVE", level(true, true, true)),
    ]
};

const DEFAULT_LEVEL: &str = "BACKWARD";

impl Level {
    /// Case-insensitive.
    pub fn of_name(name: &str) -> Option<Self> {
        LEVELS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, level)| *level)
    }

    /// All names, for help and messages.
    pub fn names() -> impl Iterator<Item = &'static str> {
        LEVELS.iter().map(|(name, _)| *name)
    }
}

/// The name of the level in records and in the responses to GET and DELETE.
const LEVEL: &str = "compatibilityLevel";
/// The name of the level in PUT and its response.
const REQUESTED_LEVEL: &str = "compatibility";

/// What a setting holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holds {
    Level,
    Policy,
    Flag,
    Text,
    Metadata,
    Rules,
}

const SETTINGS: [(&str, Holds); 13] = [
    (LEVEL, Holds::Level),
    ("compatibilityPolicy", Holds::Policy),
    ("compatibilityGroup", Holds::Text),
    ("alias", Holds::Text),
    ("aliasForDeks", Holds::Text),
    ("normalize", Holds::Flag),
    ("validateFields", Holds::Flag),
    ("validateNewSchemas", Holds::Flag),
    ("validateRules", Holds::Flag),
    ("defaultMetadata", Holds::Metadata),
    ("overrideMetadata", Holds::Metadata),
    ("defaultRuleSet", Holds::Rules),
    ("overrideRuleSet", Holds::Rules),
];

/// Why a setting that is stored for `subject` has no effect.
fn ineffective(name: &str, subject: &Subject) -> Option<&'static str> {
    match name {
        "aliasForDeks" => Some("this registry has no encryption keys"),
        "validateRules" => Some("this registry checks only the names, types and modes of rules"),
        "alias" if subject.short().is_empty() => Some("only a subject can be an alias"),
        _ => None,
    }
}

/// The value to store, or why the setting is ignored.
fn accepted(name: &str, value: &Value) -> Result<Result<Value, &'static str>, ApiError> {
    let Some((_, holds)) = SETTINGS.iter().find(|(known, _)| *known == name) else {
        return Ok(Err("there is no such setting"));
    };
    let text = metadata::as_text(value);
    let upper = text.as_str().unwrap_or_default().to_uppercase();
    Ok(match (holds, upper.as_str()) {
        (Holds::Level, level) if Level::of_name(level).is_none() => {
            let names: Vec<_> = Level::names().collect();
            let what = format!("Invalid compatibility level. Valid values are {}", names.join(", "));
            return Err(ApiError::new(42203, what));
        }
        (Holds::Level, _) | (Holds::Policy, "STRICT" | "LENIENT") => Ok(upper.into()),
        (Holds::Policy, _) => Err("it must be STRICT or LENIENT"),
        (Holds::Flag, "TRUE" | "FALSE") => Ok((upper == "TRUE").into()),
        (Holds::Flag, _) => Err("it must be true or false"),
        (Holds::Text, _) if text.is_string() => Ok(text),
        (Holds::Text, _) => Err("it must be a string"),
        _ if !value.is_object() => Err("it must be an object"),
        (Holds::Metadata, _) => {
            metadata::check(value)?;
            Ok(metadata::canonical(value))
        }
        (Holds::Rules, _) => {
            rules::check(value)?;
            Ok(rules::canonical(value))
        }
    })
}

/// Explicit settings, by their names in the API.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Settings(Map<String, Value>);

impl Settings {
    /// As they stand in a record.
    pub(super) fn of_record(value: &Map<String, Value>) -> Self {
        let is_setting = |key: &str| !["subject", "offset", "ts"].contains(&key);
        let set = value.iter().filter(|(key, value)| is_setting(key) && !value.is_null());
        Self(set.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.get(name)?.as_bool()
    }

    pub(super) fn level_name(&self) -> &str {
        self.text(LEVEL).unwrap_or(DEFAULT_LEVEL)
    }

    pub(super) fn level(&self) -> Level {
        Level::of_name(self.level_name()).unwrap_or(LEVELS[1].1)
    }

    pub(super) fn policy(&self) -> Policy {
        let is_lenient =
            self.text("compatibilityPolicy").is_some_and(|it| it.eq_ignore_ascii_case("LENIENT"));
        if is_lenient { Policy::Lenient } else { Policy::Strict }
    }

    pub(super) fn normalizes(&self, request: &Request<'_>) -> bool {
        request.is_set("normalize") || self.flag("normalize") == Some(true)
    }

    pub(super) fn has_defaults_or_overrides(&self) -> bool {
        let is_such = |holds: &Holds| matches!(holds, Holds::Metadata | Holds::Rules);
        SETTINGS.iter().any(|(name, holds)| is_such(holds) && self.0.contains_key(*name))
    }

    /// Clients expect a level in every response.
    fn response(&self, level: &str) -> Value {
        let mut all = self.0.clone();
        all.entry(LEVEL).or_insert_with(|| json!(level));
        all.into()
    }
}

impl State {
    /// The effective settings of a subject.
    pub(super) fn settings_of(&self, subject: &Subject) -> Settings {
        let set = scopes(subject).filter_map(|scope| self.settings.get(&scope));
        Settings(set.flat_map(|settings| settings.0.clone()).collect())
    }

    /// The target of `subject`, if it is an alias.
    pub(super) fn alias_of(&self, subject: &Subject) -> Option<Subject> {
        let alias = self.settings.get(&subject.scope())?.text("alias")?;
        (!alias.is_empty() && !subject.short().is_empty())
            .then(|| Subject::seen_from(subject.context(), alias))
    }

    /// `GET`, `PUT` and `DELETE` of `/config` and `/config/SUBJECT`.
    pub(super) fn config(&self, name: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::new(name);
        let effective = self.settings_of(&subject);
        let own = match self.settings.get(&subject.scope()) {
            Some(own) => Some(own.response(effective.level_name())),
            None => subject.covers_all().then(|| Settings::default().response(DEFAULT_LEVEL)),
        };
        match request.method {
            Method::Get if request.is_set("defaultToGlobal") => Ok(effective.response(DEFAULT_LEVEL).into()),
            Method::Get => own.map(Decision::from).ok_or_else(|| {
                let what = format!("Subject '{name}' does not have subject-level compatibility configured");
                ApiError::new(40408, what)
            }),
            Method::Put => self.set_config(&Subject::valid(name)?, request),
            Method::Delete => {
                let response = own.ok_or_else(|| ApiError::no_subject(name))?;
                self.check_writable(&subject)?;
                Ok(Decision {
                    records: vec![Record { key: Key::Config(subject.scope()), value: None }],
                    response,
                })
            }
            Method::Post => Err(ApiError::wrong_method()),
        }
    }

    /// Changes the settings that the request names; null clears one.
    fn set_config(&self, subject: &Subject, request: &Request<'_>) -> Result<Decision, ApiError> {
        let body = request.object()?;
        let Settings(mut settings) = self.settings.get(&subject.scope()).cloned().unwrap_or_default();
        let mut warnings = Vec::new();
        let mut response = Map::new();
        // A value wins over null where a client sends both names of the level.
        let (cleared, set): (Vec<_>, Vec<_>) = body.iter().partition(|(_, value)| value.is_null());
        for (key, value) in cleared.into_iter().chain(set) {
            let name = if key == REQUESTED_LEVEL { LEVEL } else { key };
            if value.is_null() {
                settings.remove(name);
                continue;
            }
            let why = match accepted(name, value)? {
                Ok(value) => {
                    response.insert(key.clone(), value.clone());
                    settings.insert(name.to_owned(), value);
                    ineffective(name, subject)
                }
                Err(why) => Some(why),
            };
            warnings.extend(why.map(|why| format!("{:?} has no effect: {why}", crate::beginning(key, 100))));
        }
        self.check_writable(subject)?;
        for (name, value) in &settings {
            response.insert(if name == LEVEL { REQUESTED_LEVEL } else { name }.to_owned(), value.clone());
        }
        let mut value: Map<_, _> =
            subject.scope().map(|name| ("subject".into(), json!(name))).into_iter().collect();
        value.extend(settings);
        let record = Record { key: Key::Config(subject.scope()), value: Some(value.into()) };
        Ok(Decision { records: vec![record], response: response.into() }.with_warnings(warnings))
    }
}
