//! Modes, which say who may change a subject. They are inherited like the configuration.

use serde_json::{Value, json};

use super::names::scopes;
use super::requests::{Decision, Method, Request};
use super::{ApiError, Key, Record, State, Subject};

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

    pub(super) fn is_import(self) -> bool {
        matches!(self, Self::Import | Self::Forward)
    }
}

fn response(mode: Option<Mode>) -> Value {
    mode.map_or_else(|| json!({}), |mode| json!({ "mode": mode.name() }))
}

fn tombstone(scope: Option<String>) -> Record {
    Record { key: Key::Mode(scope), value: None }
}

impl State {
    /// The effective mode of a subject.
    pub(super) fn mode_of(&self, subject: &Subject) -> Mode {
        let set = scopes(subject).filter_map(|scope| self.modes.get(&scope).copied());
        set.fold(Mode::ReadWrite, |wider, mode| if wider == Mode::ReadOnlyOverride { wider } else { mode })
    }

    pub(super) fn check_writable(&self, subject: &Subject) -> Result<(), ApiError> {
        if matches!(self.mode_of(subject), Mode::ReadOnly | Mode::ReadOnlyOverride) {
            let name = subject.scope().unwrap_or_else(|| "null".to_owned());
            return Err(ApiError::not_permitted(format!("Subject {name} is in read-only mode")));
        }
        Ok(())
    }

    /// `GET`, `PUT` and `DELETE` of `/mode` and `/mode/SUBJECT`.
    pub(super) fn mode(&self, name: &str, request: &Request<'_>) -> Result<Decision, ApiError> {
        let subject = Subject::new(name);
        let own = self.modes.get(&subject.scope()).copied();
        let own = own.or_else(|| subject.covers_all().then_some(Mode::ReadWrite));
        match request.method {
            Method::Get if request.is_set("defaultToGlobal") => {
                Ok(response(Some(self.mode_of(&subject))).into())
            }
            Method::Get if own.is_some() => Ok(response(own).into()),
            Method::Get => {
                let what = format!("Subject '{name}' does not have subject-level mode configured");
                Err(ApiError::new(40409, what))
            }
            Method::Put => self.set_mode(&Subject::valid(name)?, request),
            Method::Delete if own.is_none() && !request.is_set("recursive") => {
                Err(ApiError::no_subject(name))
            }
            Method::Delete => {
                let mut records = vec![tombstone(subject.scope())];
                if request.is_set("recursive") {
                    let others = self.modes.keys().flatten().filter(|other| *other != name);
                    let within = others.filter(|it| subject.covers(it) && !Subject::new(it).covers_all());
                    records.extend(within.map(|other| tombstone(Some(other.clone()))));
                }
                Ok(Decision { records, response: response(own) })
            }
            Method::Post => Err(ApiError::wrong_method()),
        }
    }

    fn set_mode(&self, subject: &Subject, request: &Request<'_>) -> Result<Decision, ApiError> {
        let body = request.object()?;
        if body.get("mode") == Some(&Value::Null) {
            return Ok(Decision {
                records: vec![tombstone(subject.scope())],
                response: json!({ "mode": null }),
            });
        }
        let mode = body.get("mode").and_then(Value::as_str).and_then(Mode::of_name).ok_or_else(|| {
            let names = MODES.map(|(name, _)| name).join(", ");
            ApiError::new(42204, format!("Invalid mode. Valid values are {names}"))
        })?;
        let is_clearing = mode.is_import() && !self.mode_of(subject).is_import() && !request.is_set("force");
        let mut records = if is_clearing { self.clear_for_import(subject)? } else { Vec::new() };
        let value = json!({ "subject": subject.scope(), "mode": mode.name() });
        records.push(Record { key: Key::Mode(subject.scope()), value: Some(value) });
        Ok(Decision { records, response: response(Some(mode)) })
    }

    /// Frees the ids and numbers of deleted versions. There must be no others.
    fn clear_for_import(&self, scope: &Subject) -> Result<Vec<Record>, ApiError> {
        let mut records = Vec::new();
        for (name, versions) in self.subjects.iter().filter(|(name, _)| scope.covers(name)) {
            if versions.values().any(|version| !version.is_deleted) {
                return Err(ApiError::not_permitted("Cannot import since found existing subjects"));
            }
            records.extend(versions.keys().map(|number| Record::version_tombstone(name, *number)));
        }
        self.check_unreferenced(true, |name, _| scope.covers(name))?;
        let key = Key::ClearSubject(scope.full().to_owned());
        records.push(Record { key, value: Some(json!({ "subject": scope.scope() })) });
        Ok(records)
    }
}
