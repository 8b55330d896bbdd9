//! Explains why a condition has selected nothing: a field is missing, has another type, or has a dot in its name.

mod fields;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use fields::{Constant, Field, Kind, path};
use jaq_core::load;
use jaq_json::{Val, read};
use klamm_json::scan;
use klamm_record::RecordRef;
use memchr::memmem::Finder;

use crate::limits::{SMALL_DEPTH_MAX, on_large_stack};
use crate::{BUFFER, LineFormat, Origin, Query, SHORT_QUERY_BYTES, raise};

/// Each costs a scan of the record.
const FIELDS_MAX: usize = 8;
/// A similar name is sought among this many members of the first records.
const SAMPLED_MEMBERS_MAX: usize = 2_000;

/// What the fields of a condition were in the records that it has rejected. Threads share it.
pub struct Diagnosis {
    text: String,
    lines: Option<LineFormat>,
    probes: Vec<Probe>,
    has_records: AtomicBool,
}

pub struct Explanation {
    pub causes: Vec<String>,
    /// The condition without those mistakes, if each has a correction.
    pub corrected: Option<String>,
}

struct Probe {
    field: Field,
    /// The types that the field has had, by [`Kind`].
    kinds: [AtomicBool; 5],
    /// Finds the constant with its quotes added or removed, and notes whether the field was that.
    requoted: Option<Finder<'static>>,
    was_requoted: AtomicBool,
    /// The keys under which it was found, if one of them has a dot.
    dotted: OnceLock<Vec<String>>,
    /// Find two adjacent keys with a dot between them.
    joined: Vec<Finder<'static>>,
    /// The names that records have in place of a key, by the key's index.
    others: Mutex<BTreeSet<(usize, String)>>,
    sampled: AtomicUsize,
}

/// A part of the condition, and its replacement.
type Edit = (Range<usize>, String);
/// Chooses the name that a misspelled one was meant to be.
type Suggest<'a> = &'a dyn Fn(&str, &[&str]) -> Option<String>;

#[inline]
fn is_set(flag: &AtomicBool) -> bool {
    flag.load(Ordering::Relaxed)
}

impl Diagnosis {
    pub fn of(Query { text, lines, .. }: &Query) -> Self {
        let find = || load::parse(text, |parser| parser.term()).map(|mut term| fields::find(&mut term, text));
        let fields =
            if text.len() <= SHORT_QUERY_BYTES { find() } else { on_large_stack(find).ok().flatten() };
        let probes = fields.into_iter().flatten().take(FIELDS_MAX).map(Probe::new).collect();
        Self { text: text.clone(), lines: lines.clone(), probes, has_records: AtomicBool::new(false) }
    }

    /// Costs little once each field has had the type that the condition expects.
    pub fn observe(&self, record: &RecordRef<'_>, origin: &Origin<'_>) {
        let Some(value) = record.value else { return };
        let mut open = self.probes.iter().filter(|probe| probe.may_learn_from(value)).peekable();
        if open.peek().is_none() {
            return;
        }
        BUFFER.with_borrow_mut(|buffer| {
            buffer.clear();
            let json = match self.lines.as_ref().or(origin.lines) {
                None => value,
                Some(format) if format.write_json(value, record.timestamp_ms.into(), None, buffer) => buffer,
                Some(_) => return,
            };
            if open.all(|probe| probe.search(json, 0, &[]).is_some()) {
                raise(&self.has_records);
            }
        });
    }

    /// Whether each field has had the type that the condition expects.
    #[inline]
    pub fn has_seen_types(&self) -> bool {
        self.probes.iter().all(Probe::has_had_expected_type)
    }

    /// `None` if the condition shows no mistake.
    pub fn explain(&self, suggest: Suggest<'_>) -> Option<Explanation> {
        let mut causes = Vec::new();
        let mut edits = Vec::new();
        for (cause, edit) in self.probes.iter().flat_map(|probe| probe.mistakes(suggest)) {
            causes.extend(Some(cause).filter(|cause| !causes.contains(cause)));
            edits.push(edit);
        }
        let corrected = edits.into_iter().collect::<Option<_>>().map(|edits| edited(&self.text, edits));
        (is_set(&self.has_records) && !causes.is_empty()).then_some(Explanation { causes, corrected })
    }
}

/// Of two edits in one place, the later one counts.
fn edited(text: &str, edits: Vec<Edit>) -> String {
    let by_start: BTreeMap<usize, Edit> = edits.into_iter().map(|edit| (edit.0.start, edit)).collect();
    let mut text = text.to_owned();
    by_start.into_values().rev().for_each(|(span, replacement)| text.replace_range(span, &replacement));
    text
}

/// `5` for `"5"`, and the reverse.
fn requoted(Constant { kind, text, .. }: &Constant) -> Option<String> {
    if *kind != Kind::String {
        return Some(format!("\"{text}\""));
    }
    let is_number = scan::number(text.as_bytes()).is_ok_and(<[u8]>::is_empty);
    (is_number || text == "true" || text == "false").then(|| text.clone())
}

fn name_of<'a>(key: &scan::Key<'a>) -> Cow<'a, str> {
    match key.has_escapes.then(|| read::parse_single(&[b"\"", key.text, b"\""].concat())) {
        Some(Ok(Val::TStr(name))) => String::from_utf8_lossy(&name).into_owned().into(),
        _ => String::from_utf8_lossy(key.text),
    }
}

/// How many of `keys` give `name` if they are joined by dots.
fn keys_in(mut name: &str, keys: &[String]) -> Option<usize> {
    for (index, key) in keys.iter().enumerate() {
        match name.strip_prefix(key.as_str())? {
            "" => return Some(index + 1),
            rest => name = rest.strip_prefix('.')?,
        }
    }
    None
}

impl Probe {
    fn new(field: Field) -> Self {
        let requoted = field.constant.as_ref().filter(|constant| !constant.is_ordered).and_then(requoted);
        Self {
            joined: field.keys.windows(2).map(|pair| Finder::new(&pair.join(".")).into_owned()).collect(),
            field,
            kinds: Default::default(),
            requoted: requoted.map(|text| Finder::new(&text).into_owned()),
            was_requoted: AtomicBool::new(false),
            dotted: OnceLock::new(),
            others: Mutex::default(),
            sampled: AtomicUsize::new(0),
        }
    }

    #[inline]
    fn has_had_expected_type(&self) -> bool {
        match &self.field.constant {
            Some(constant) => self.has_had(constant.kind),
            None => self.kinds.iter().any(is_set),
        }
    }

    #[inline]
    fn has_had(&self, kind: Kind) -> bool {
        is_set(&self.kinds[kind as usize])
    }

    fn may_learn_from(&self, value: &[u8]) -> bool {
        if self.dotted.get().is_none() && self.joined.iter().any(|finder| finder.find(value).is_some()) {
            return true;
        }
        let may_be_requoted = || self.requoted.as_ref().is_some_and(|finder| finder.find(value).is_some());
        !is_set(&self.was_requoted) && (!self.has_had_expected_type() || may_be_requoted())
    }

    /// Looks for the keys from `index` on in `object`, which the members `names` lead to. `None` if it is no object.
    fn search(&self, object: &[u8], index: usize, names: &[&str]) -> Option<()> {
        let keys = &self.field.keys[index..];
        scan::members(object, SMALL_DEPTH_MAX, |key, value| {
            let name = name_of(&key);
            let Some(count) = keys_in(&name, keys) else { return self.sample(index, &name) };
            let names = [names, &[&*name]].concat();
            if count < keys.len() {
                self.search(value, index + count, &names);
            } else if let Some(kind) = Kind::of(value) {
                raise(&self.kinds[kind as usize]);
                if self.requoted.as_ref().is_some_and(|finder| finder.needle() == value) {
                    raise(&self.was_requoted);
                }
                if names.len() < self.field.keys.len() {
                    self.dotted.get_or_init(|| names.into_iter().map(str::to_owned).collect());
                }
            }
        })
    }

    fn sample(&self, index: usize, name: &str) {
        if self.sampled.load(Ordering::Relaxed) < SAMPLED_MEMBERS_MAX {
            self.sampled.fetch_add(1, Ordering::Relaxed);
            self.others.lock().unwrap_or_else(PoisonError::into_inner).insert((index, name.to_owned()));
        }
    }

    fn mistakes(&self, suggest: Suggest<'_>) -> Vec<(String, Option<Edit>)> {
        let Field { keys, span, constant } = &self.field;
        let written = path(keys);
        if !self.kinds.iter().any(is_set) {
            let cause = format!("{written} was missing or null in every record that it has tested");
            return vec![(cause, span.clone().zip(self.similar(suggest)))];
        }
        let actual = path(self.dotted.get().unwrap_or(keys));
        let dot = (actual != written).then(|| {
            (
                format!("the field has a dot in its name, and is written {actual}"),
                span.clone().zip(Some(actual.clone())),
            )
        });
        dot.into_iter()
            .chain(constant.as_ref().and_then(|constant| self.wrong_type(constant, &actual)))
            .collect()
    }

    /// The path with the nearest name in place of the key at which the searches have ended.
    fn similar(&self, suggest: Suggest<'_>) -> Option<String> {
        let others = self.others.lock().unwrap_or_else(PoisonError::into_inner);
        let deepest = others.last()?.0;
        let names = Vec::from_iter(
            others.iter().filter(|(index, _)| *index == deepest).map(|(_, name)| name.as_str()),
        );
        let mut keys = self.field.keys.clone();
        keys[deepest] = suggest(&keys[deepest], &names)?;
        Some(path(&keys))
    }

    fn wrong_type(&self, constant: &Constant, field: &str) -> Option<(String, Option<Edit>)> {
        if self.has_had(constant.kind) && !is_set(&self.was_requoted) {
            return None;
        }
        let other_form = requoted(constant);
        let other_kind = other_form.as_ref().and_then(|text| Kind::of(text.as_bytes()));
        let kind = other_kind.into_iter().chain(Kind::ALL).find(|kind| self.has_had(*kind))?;
        let edit = match kind {
            Kind::String if constant.is_ordered => {
                self.field.span.clone().zip(Some(format!("({field} | tonumber?)")))
            }
            Kind::Array => self.field.span.clone().zip(Some(format!("{field}[]?"))),
            _ => constant.span.clone().zip(other_form.filter(|_| other_kind == Some(kind))),
        };
        Some((
            format!(
                "{field} has another type: it is {}, and is compared with {}",
                kind.name(),
                constant.kind.name()
            ),
            edit,
        ))
    }
}
