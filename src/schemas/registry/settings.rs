//! Configuration and modes. A subject inherits them from its context, and that from the global ones.

use serde_json::{Map, Value, json};

use super::requests::{Decision, Request};
use super::{ApiError, Key, Record, State, Subject};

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
    #[must_use]
    pub fn of_name(name: &str) -> Option<Self> {
        LEVELS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, level)| *level)
    }

    /// All names, for help and messages.
    pub fn names() -> impl Iterator<Item = &'static str> {
        LEVELS.iter().map(|(name, _)| *name)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    ReadWrite,
    ReadOnly,
    /// Overrides the modes of subjects.
    ReadOnlyOverride,
    /// Schemas come with their ids, from another registry.
    Import,
    /// Like `Import`; clients forward requests for missing schemas.
    Forward,
}

const MODES: [(&str, Mode); 5] = [
    ("READWRITE", Mode::ReadWrite),
    ("READONLY", Mode::ReadOnly),
    ("READONLY_OVERRIDE", Mode::ReadOnlyOverride),
    ("IMPORT", Mode::Import),
    ("FORWARD", Mode::Forward),
];

impl Mode {
    pub(super) fn of_name(name: &str) -> Option<Self> {
        MODES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, mode)| *mode)
    }

    fn name(self) -> &'static str {
        MODES.iter().find(|(_, mode)| *mode == self).map_or("", |(name, _)| name)
    }

    pub(super) fn is_read_only(self) -> bool {
        matches!(self, Self::ReadOnly | Self::ReadOnlyOverride)
    }

    pub(super) fn is_import(self) -> bool {
        matches!(self, Self::Import | Self::Forward)
    }
}

/// Explicit settings, by their names in the API.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Settings(Map<String, Value>);

impl Settings {
    /// As they stand in a record.
    pub(super) fn of_record(value: &Map<String, Value>) -> Self {
        Self(
            value
                .iter()
                .filter(|(key, _)| *key != "subject")
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
        )
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).and_then(Value::as_str)
    }

    pub(super) fn level_name(&self) -> &str {
        self.text("compatibilityLevel").unwrap_or(DEFAULT_LEVEL)
    }

    pub(super) fn level(&self) -> Level {
        Level::of_name(self.level_name()).unwrap_or(LEVELS[1].1)
    }

    pub(super) fn is_normalizing(&self) -> bool {
        self.0.get("normalize") == Some(&Value::Bool(true))
    }

    pub(super) fn compatibility_group(&self) -> Option<&str> {
        self.text("compatibilityGroup")
    }

    pub(super) fn part(&self, key: &str) -> Option<&Value> {
        self.0.get(key)
    }

    /// These settings, with `wider` as defaults.
    fn over(&self, wider: &Self) -> Self {
        let mut all = wider.0.clone();
        all.extend(self.0.iter().map(|(key, value)| (key.clone(), value.clone())));
        Self(all)
    }

    fn answer(&self) -> Value {
        self.0.clone().into()
    }
}

impl State {
    fn scopes(subject: &Subject) -> [Option<String>; 3] {
        let context = Some(subject.context()).filter(|context| !context.is_empty());
        [None, context.map(str::to_owned), Some(subject.full().to_owned())]
    }

    /// The effective settings of a subject.
    pub(super) fn settings_of(&self, subject: &Subject) -> Settings {
        let default =
            Settings([("compatibilityLevel".to_owned(), json!(DEFAULT_LEVEL))].into_iter().collect());
        let said = Self::scopes(subject).into_iter().filter_map(|scope| self.settings.get(&scope));
        said.fold(default, |wider, settings| settings.over(&wider))
    }

    /// The target of `subject`, if it is an alias.
    pub(super) fn alias_of(&self, subject: &Subject) -> Option<Subject> {
        let alias = self.settings.get(&Some(subject.full().to_owned()))?.text("alias")?;
        (!alias.is_empty() && !subject.short().is_empty())
            .then(|| Subject::seen_from(subject.context(), alias))
    }

    pub(super) fn mode_of(&self, subject: &Subject) -> Mode {
        match self.modes.get(&None) {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            _ => {
                let said = Self::scopes(subject).into_iter().rev().find_map(|scope| self.modes.get(&scope));
                said.copied().unwrap_or(Mode::ReadWrite)
            }
        }
    }

    /// `GET`, `PUT` and `DELETE` of `/config` and `/config/SUBJECT`.
    pub(super) fn config(&self, subject: Option<&str>, request: &Request<'_>) -> Result<Decision, ApiError> {
        let scope = subject.map(|subject| Subject::new(subject).full().to_owned());
        let of_all = || self.settings_of(&Subject::new(""));
        let own = self.settings.get(&scope);
        match request.method.name() {
            "GET" => match (&scope, own) {
                (None, _) => Ok(of_all().answer().into()),
                (Some(subject), None) if request.is_set("defaultToGlobal") => {
                    Ok(self.settings_of(&Subject::new(subject)).answer().into())
                }
                (Some(_), Some(own)) => Ok(own.answer().into()),
                (Some(subject), None) => Err(ApiError::new(
                    40408,
                    format!("Subject '{subject}' does not have subject-level compatibility configured"),
                )),
            },
            "PUT" => {
                subject.map(Subject::valid).transpose()?;
                self.set_config(scope, request)
            }
            "DELETE" => {
                let before = match (&scope, own) {
                    (Some(subject), None) => return Err(ApiError::no_subject(subject)),
                    (Some(_), Some(own)) => own.answer(),
                    (None, _) => of_all().answer(),
                };
                self.check_writable(scope.as_deref())?;
                Ok(Decision {
                    records: vec![Record { key: Key::Config(scope), value: None }],
                    answer: before,
                })
            }
            _ => Err(ApiError::new(405, "HTTP 405 Method Not Allowed")),
        }
    }

    fn set_config(&self, scope: Option<String>, request: &Request<'_>) -> Result<Decision, ApiError> {
        let body = request.object()?;
        ["defaultRuleSet", "overrideRuleSet"]
            .iter()
            .filter_map(|key| body.get(*key))
            .try_for_each(super::contracts::check_rules)?;
        let mut asked = Map::new();
        for (key, value) in body.iter().filter(|(_, value)| !value.is_null()) {
            // Requests and records use different names for the level.
            let key = if key == "compatibility" { "compatibilityLevel" } else { key };
            if key == "compatibilityLevel" && value.as_str().and_then(Level::of_name).is_none() {
                let names: Vec<_> = Level::names().collect();
                let what = format!("Invalid compatibility level. Valid values are {}", names.join(", "));
                return Err(ApiError::new(42203, what));
            }
            let value = match value.as_str() {
                Some(level) if key == "compatibilityLevel" => json!(level.to_uppercase()),
                _ => value.clone(),
            };
            asked.insert(key.to_owned(), value);
        }
        self.check_writable(scope.as_deref())?;
        let before = self.settings.get(&scope).cloned().unwrap_or_default();
        let Settings(settings) = Settings(asked).over(&before);
        let mut value = Map::new();
        if let Some(subject) = &scope {
            value.insert("subject".into(), json!(subject));
        }
        value.extend(settings);
        let record = Record { key: Key::Config(scope), value: Some(value.into()) };
        Ok(Decision { records: vec![record], answer: body.into() })
    }

    fn check_writable(&self, subject: Option<&str>) -> Result<(), ApiError> {
        if self.mode_of(&Subject::new(subject.unwrap_or_default())).is_read_only() {
            let what = format!("Subject {} is in read-only mode", subject.unwrap_or("null"));
            return Err(ApiError::not_permitted(what));
        }
        Ok(())
    }

    /// `GET`, `PUT` and `DELETE` of `/mode` and `/mode/SUBJECT`.
    pub(super) fn mode(&self, subject: Option<&str>, request: &Request<'_>) -> Result<Decision, ApiError> {
        let scope = subject.map(|subject| Subject::new(subject).full().to_owned());
        let own = self.modes.get(&scope).copied();
        let said = |mode: Mode| json!({ "mode": mode.name() });
        match (request.method.name(), &scope) {
            ("GET", None) => Ok(said(own.unwrap_or(Mode::ReadWrite)).into()),
            ("GET", Some(subject)) => match own {
                Some(mode) => Ok(said(mode).into()),
                None if request.is_set("defaultToGlobal") => {
                    Ok(said(self.mode_of(&Subject::new(subject))).into())
                }
                None => {
                    let what = format!("Subject '{subject}' does not have subject-level mode configured");
                    Err(ApiError::new(40409, what))
                }
            },
            ("PUT", _) => self.set_mode(scope, request),
            ("DELETE", _) => {
                let before = match (&scope, own) {
                    (Some(subject), None) => return Err(ApiError::no_subject(subject)),
                    _ => said(own.unwrap_or(Mode::ReadWrite)),
                };
                Ok(Decision { records: vec![Record { key: Key::Mode(scope), value: None }], answer: before })
            }
            _ => Err(ApiError::new(405, "HTTP 405 Method Not Allowed")),
        }
    }

    fn set_mode(&self, scope: Option<String>, request: &Request<'_>) -> Result<Decision, ApiError> {
        let body = request.object()?;
        let mode = body.get("mode").and_then(Value::as_str).and_then(Mode::of_name).ok_or_else(|| {
            let names = MODES.map(|(name, _)| name).join(", ");
            ApiError::new(42204, format!("Invalid mode. Valid values are {names}"))
        })?;
        let subject = Subject::new(scope.as_deref().unwrap_or_default());
        let mut records = Vec::new();
        if mode.is_import() && !self.mode_of(&subject).is_import() && !request.is_set("force") {
            let is_within = |name: &String| match &scope {
                None => true,
                Some(scope) if subject.short().is_empty() => name.starts_with(scope.as_str()),
                Some(scope) => name == scope,
            };
            let mut versions =
                self.subjects.iter().filter(|(name, _)| is_within(name)).flat_map(|(_, all)| all.values());
            if versions.any(|version| !version.is_deleted) {
                return Err(ApiError::not_permitted("Cannot import since found existing subjects"));
            }
            let key = Key::ClearSubject(scope.clone().unwrap_or_default());
            records.push(Record { key, value: Some(json!({ "subject": scope })) });
        }
        let value = json!({ "subject": scope, "mode": mode.name() });
        records.push(Record { key: Key::Mode(scope), value: Some(value) });
        Ok(Decision { records, answer: json!({ "mode": mode.name() }) })
    }
}
