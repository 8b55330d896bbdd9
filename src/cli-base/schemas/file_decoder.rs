//! Decodes the keys or the values of records by the user's file, and says once what is doubtful about them.

use std::collections::{BTreeMap, HashSet};

use klamm_record::RecordRef;
use klamm_schemas::prefix::{self, Claim, Position};

use super::files::{Content, SchemaFile};
use super::from_file::{Attempt, FromFile, Hints, Unsupported};
use super::payload::{Part, PayloadDecoder};
use super::prefixes::Prefixes;
use super::side::Side;
use super::undecodable::{Cause, Undecodable};
use crate::changes::Changes;
use crate::exit::{BadFile, Usage, in_one_line};
use crate::output::{note_directly, warn_directly};

#[derive(Clone)]
pub(super) struct FileDecoder {
    file: SchemaFile,
    side: Side,
    has_warned_of_lack: bool,
    has_warned_of_defaults: bool,
    /// The prefixes whose choice of a message has been reported.
    reported: HashSet<Claim>,
    /// By topic.
    prefixes: BTreeMap<String, Prefixes>,
}

impl FileDecoder {
    pub(super) fn new(file: SchemaFile, side: Side) -> Self {
        Self {
            file,
            side,
            has_warned_of_lack: false,
            has_warned_of_defaults: false,
            reported: HashSet::new(),
            prefixes: BTreeMap::new(),
        }
    }

    /// `bytes` are its side of `record`.
    pub(super) fn decode(
        &mut self,
        decoder: &PayloadDecoder,
        topic: &str,
        record: &RecordRef<'_>,
        bytes: &[u8],
    ) -> Result<Part, Undecodable> {
        self.read(decoder, topic, record, bytes).map_err(|Undecodable { why, cause }| {
            // Nobody has asked for a format by a flag, so a person is shown the record's bytes.
            let cause = if cause == Cause::File && self.is_of_format() { Cause::Record } else { cause };
            Undecodable { why: self.file.worded(why), cause }
        })
    }

    pub(super) fn detach(&mut self) {
        self.file = self.file.copy();
    }

    pub(super) fn is_of_format(&self) -> bool {
        self.file.source.is_some()
    }

    /// The flag or the property that names the file.
    pub(super) fn origin(&self) -> String {
        self.file.worded(format!("'{}'", self.side.schema_flag()))
    }

    fn read(
        &mut self,
        decoder: &PayloadDecoder,
        topic: &str,
        record: &RecordRef<'_>,
        bytes: &[u8],
    ) -> Result<Part, Undecodable> {
        let (file, side, changes) = (&self.file, self.side, &decoder.changes);
        let header = self.claim_in_header(record);
        let prefixes = match self.prefixes.get_mut(topic) {
            Some(known) => known,
            None if changes.admit() => self.prefixes.entry(topic.to_owned()).or_default(),
            None => return Err(Undecodable::refused()),
        };
        let hints = Hints { header, last_choice: prefixes.last_choice };
        let read = match (Attempt { decoder, file, side, hints }).decode(bytes) {
            Ok(read) => read,
            Err(error) => return Err(undecodable(&error, side, prefixes)),
        };
        let place = || place_of(topic, record);
        prefixes.check(&read.claim, file, side, place, changes).map_err(|why| misfit(&why, side))?;
        if prefixes.last_choice != read.choice && changes.admit() {
            prefixes.last_choice = read.choice;
        }
        self.report_choice(&read, place, changes);
        self.warn_of_differences(&read, place, changes);
        Ok(read.part)
    }

    fn claim_in_header(&self, record: &RecordRef<'_>) -> Claim {
        let header = record.headers.iter().find(|it| it.key == self.side.header());
        let Some((id, rest)) = header.and_then(|header| prefix::split(header.value?)) else {
            return Claim::Nothing;
        };
        if matches!(self.file.content, Content::Avro(_)) {
            return Claim::AvroId(id);
        }
        prefix::split_indexes(rest)
            .map_or(Claim::Nothing, |(indexes, _)| Claim::Position(Position::Indexes(indexes)))
    }

    fn report_choice(&mut self, read: &FromFile, place: impl Fn() -> String, changes: &Changes) {
        if !matches!(self.file.content, Content::Messages(_))
            || self.reported.contains(&read.claim)
            || !changes.admit()
        {
            return;
        }
        let is_first = self.reported.is_empty();
        self.reported.insert(read.claim.clone());
        let (side, name) = (self.side.name(), read.part.type_name.as_deref().unwrap_or_default());
        match &read.claim {
            Claim::Position(position) => {
                let doubt = if is_first {
                    "; that is right if the registered file has the same messages in the same order"
                } else {
                    ""
                };
                note_directly(format_args!(
                    "{side}s with {position} are read as {name}, from {} on{doubt}",
                    place()
                ));
            }
            _ => note_directly(format_args!(
                "{side}s whose prefix names it are read as {name}, from {} on",
                place()
            )),
        }
    }

    /// Most bytes are a valid message of some other type.
    fn warn_of_differences(
        &mut self,
        FromFile { part, first_lacking, .. }: &FromFile,
        place: impl Fn() -> String,
        changes: &Changes,
    ) {
        let name = part.type_name.as_deref().unwrap_or_default();
        if let Some(field) = first_lacking
            && changes.raise(&mut self.has_warned_of_defaults)
        {
            warn_directly(format_args!(
                "{} ends before the field {field} of {name}; such records get the defaults of the fields that they lack, which \
                 is right if the schema has only grown at its end",
                place()
            ));
        }
        if self.has_warned_of_lack {
            return;
        }
        let lack = if part.has_unknown_fields {
            format!(
                "fields that {name} does not declare; check '{}', or update the file",
                self.side.message_flag()
            )
        } else if let Some(url) = &part.unknown_type {
            let flag = self.side.schema_flag();
            format!("an Any of the undefined type {url:?}; give '{flag}' a folder that has its file too")
        } else {
            return;
        };
        if changes.raise(&mut self.has_warned_of_lack) {
            warn_directly(self.file.worded(format!("{} has {lack}", place())));
        }
    }
}

pub(super) fn place_of(topic: &str, record: &RecordRef<'_>) -> String {
    let of_topic = if topic.is_empty() { String::new() } else { format!("{topic}: ") };
    format!("{of_topic}offset {}", record.offset)
}

fn misfit(why: &str, side: Side) -> Undecodable {
    Undecodable {
        why: format!("the {}: {why}; check '{}'", side.name(), side.schema_flag()),
        cause: Cause::File,
    }
}

fn undecodable(error: &anyhow::Error, side: Side, prefixes: &Prefixes) -> Undecodable {
    // If no prefix has chosen a message yet, probably none will, and a group must not pass the whole topic.
    let is_hopeless = error.is::<Usage>() && prefixes.last_choice.is_none();
    let cause = if is_hopeless || error.is::<BadFile>() {
        Cause::Usage
    } else if error.is::<Usage>() || error.is::<Unsupported>() {
        Cause::File
    } else {
        return misfit(&in_one_line(error), side);
    };
    Undecodable { why: format!("the {}: {}", side.name(), in_one_line(error)), cause }
}
