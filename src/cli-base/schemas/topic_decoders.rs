//! Decodes each topic by its own format: as if the flags that its properties stand for had been given for it alone.

use std::cell::RefCell;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use klamm_record::RecordRef;
use tokio::runtime::Handle;

use super::client::Registry;
use super::decoded::{Decoded, DecodedBy};
use super::decoder::Decoder;
use super::decoding_args::{DecodingArgs, SchemaFiles, SoughtKey};
use super::formats::{Formats, TopicFormat};
use super::queries::Queries;
use super::side::Side;
use super::undecodable::{Cause, Undecodable};
use crate::changes::Changes;
use crate::exit::{in_one_line, usage};

#[derive(Clone)]
pub struct TopicDecoders {
    /// For the topics without a format.
    plain: Decoder,
    formats: Arc<Formats>,
    by_format: HashMap<TopicFormat, Decoder>,
    topics: RefCell<KnownTopics>,
    options: DecoderOptions,
    /// Otherwise no value is decoded, and so none can cause an error.
    needs_values: bool,
    /// Those of all decoders.
    changes: Changes,
}

/// What decodes the keys and values that are printed whole. Queries and filters see all that is decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PrintedBy {
    /// The files and messages that flags name.
    Flags,
    FlagsAndIds,
    /// Also the formats of topics.
    All,
}

/// What all decoders of a command have in common.
#[derive(Clone)]
pub struct DecoderOptions {
    pub flags: DecodingArgs,
    /// Those of the flags.
    pub files: SchemaFiles,
    pub queries: Queries,
    pub printed_by: PrintedBy,
    /// Whether records will be tested with `--where`.
    pub has_conditions: bool,
    /// Whether `--schemas URL` is given, which wins over a format for the records that have a schema ID.
    pub prefers_ids: bool,
    /// Registry requests run on it.
    pub runtime: Handle,
}

#[derive(Clone, Default)]
struct KnownTopics {
    all: HashMap<String, TopicFormat>,
    /// Most records have the topic of the one before.
    last: (String, TopicFormat),
}

impl DecoderOptions {
    fn needs_values(&self) -> bool {
        if self.flags.name_type(Side::Value) {
            return self.queries.needs_flag(Side::Value);
        }
        self.queries.reads(Side::Value)
            || (self.queries.prints(Side::Value) && self.printed_by != PrintedBy::Flags)
    }

    fn stays_stored(&self, side: Side, by: &DecodedBy) -> bool {
        match by {
            DecodedBy::Id(_) => self.printed_by == PrintedBy::Flags,
            DecodedBy::File(_) => self.printed_by != PrintedBy::All && !self.flags.name_type(side),
        }
    }

    fn decoder(&self, files: SchemaFiles, changes: &Changes) -> anyhow::Result<Decoder> {
        let mut decoder = Decoder::new(files, self.runtime.clone(), &self.flags, self.has_conditions);
        decoder.share_changes(changes);
        decoder.prepare_for(self.queries.clone())?;
        Ok(decoder)
    }
}

impl TopicDecoders {
    /// Fails with a usage error if the queries do not fit the files of the flags.
    pub fn new(options: DecoderOptions) -> anyhow::Result<Self> {
        let changes = Changes::default();
        Ok(Self {
            plain: options.decoder(options.files.clone(), &changes)?,
            formats: Arc::default(),
            by_format: HashMap::new(),
            topics: RefCell::default(),
            needs_values: options.needs_values(),
            options,
            changes,
        })
    }

    /// For a thread that decodes ahead. It fails for each record that would change it, print a message or send a request.
    #[must_use]
    pub fn copy(&self) -> Self {
        let mut copy =
            Self { formats: Arc::new(self.formats.copy()), changes: Changes::of_copy(), ..self.clone() };
        for decoder in copy.by_format.values_mut().chain([&mut copy.plain]) {
            decoder.detach(&copy.changes);
        }
        copy
    }

    /// What a [copy](Self::copy) has decoded is valid until this grows.
    #[inline]
    pub fn version(&self) -> u64 {
        self.changes.count()
    }

    /// Whether it has a file, or has looked up an ID. Until then, a copy decodes nothing.
    pub fn has_schemas(&self) -> bool {
        self.by_format.values().chain([&self.plain]).any(Decoder::has_schemas)
    }

    /// What the records of `topic` are decoded to, unless the [plain decoder](Self::plain) applies to them. `None` if the topic's
    /// format has a schema.
    pub fn without_schema(&self, topic: &str) -> Option<Decoded> {
        self.formats.without_decoder(topic)
    }

    /// `formats` must have nothing for a side that a flag decides.
    pub fn set_sources(&mut self, formats: Formats, registry: Option<Registry>) {
        self.plain.set_registry(registry);
        self.formats = Arc::new(formats);
        self.by_format.clear();
        self.topics.take();
    }

    /// Says that a group or a cursor stores the position, also after a record that is skipped.
    pub fn store_positions(&mut self) {
        for decoder in self.by_format.values_mut().chain([&mut self.plain]) {
            decoder.stores_positions = true;
        }
    }

    /// The decoder of the topics without a format.
    pub fn plain(&self) -> &Decoder {
        &self.plain
    }

    #[inline]
    fn format_of(&self, topic: &str) -> TopicFormat {
        if self.formats.is_empty() { TopicFormat::NONE } else { self.look_up(topic) }
    }

    fn look_up(&self, topic: &str) -> TopicFormat {
        let KnownTopics { all, last: (last_topic, format) } = &mut *self.topics.borrow_mut();
        if last_topic != topic {
            topic.clone_into(last_topic);
            *format = match all.get(topic) {
                Some(known) => *known,
                None => *all.entry(topic.to_owned()).or_insert(self.formats.of(topic)),
            };
        }
        *format
    }

    /// Whether a flag or the topic's format decodes every key, or every value.
    pub fn has_file(&self, topic: &str, side: Side) -> bool {
        self.options.files.of(side).is_some() || self.format_of(topic).schemas[side as usize].is_some()
    }

    /// Loads the formats of the `topics` that a command is about to read, so that a mistake ends it before any record is printed.
    pub fn prepare<'t>(&mut self, topics: impl IntoIterator<Item = &'t str>) -> anyhow::Result<()> {
        let topics = Vec::from_iter(topics);
        if !topics.is_empty() {
            self.options
                .flags
                .check_messages_by(|side| topics.iter().any(|topic| self.has_file(topic, side)))?;
        }
        let mut lacks = Vec::new();
        for topic in topics {
            let format = self.format_of(topic);
            self.decoder_of(format)?;
            lacks.push(self.lacking_field(format)?);
        }
        // A query may be meant for only some of the topics.
        match lacks.into_iter().collect::<Option<Vec<_>>>().as_deref() {
            Some([first, ..]) => Err(usage(first)),
            _ => Ok(()),
        }
    }

    /// Says so if a query names a field that no line of this format has.
    fn lacking_field(&self, format: TopicFormat) -> anyhow::Result<Option<String>> {
        let Some((lines, property)) = self.formats.lines(format)?.zip(self.formats.parse_property(format))
        else {
            return Ok(None);
        };
        Ok(self.options.queries.lack_in(lines).map(|lack| format!("{property} {lack}")))
    }

    /// [`DecodingArgs::sought_key`], by the file of the flag or of the topic's format.
    pub fn sought_key(&mut self, topic: &str, text: &[u8]) -> anyhow::Result<Option<SoughtKey>> {
        let format = self.format_of(topic);
        let files = self.decoder_of(format)?.files().clone();
        self.options.flags.sought_key(&files, text).map_err(|error| {
            let Some(source) = files.of(Side::Key).and_then(|file| file.source.as_ref()) else {
                return error;
            };
            usage(format!("{} ({})", source.reword(&in_one_line(&error)), source.file))
        })
    }

    fn decoder_of(&mut self, format: TopicFormat) -> anyhow::Result<&mut Decoder> {
        if format == TopicFormat::NONE {
            return Ok(&mut self.plain);
        }
        let vacant = match self.by_format.entry(format) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        if !self.changes.admit() {
            return Err(Undecodable::refused().into());
        }
        let file = |side| match self.options.files.of(side) {
            Some(of_flag) => Ok(Some(of_flag.clone())),
            None => self.formats.load(format, side, self.options.flags.message(side)),
        };
        let files = SchemaFiles::new(file(Side::Key)?, file(Side::Value)?);
        let mut decoder = self.options.decoder(files, &self.changes)?;
        decoder.stores_positions = self.plain.stores_positions;
        // Like `--parse`, such a format says that the values are text.
        let is_text = format.lines.is_some();
        decoder.set_registry(self.plain.registry().filter(|it| !(is_text && it.is_unrequested())).cloned());
        Ok(vacant.insert(decoder))
    }

    /// Whether [`Self::decode`] can say anything about this record.
    #[inline]
    pub fn applies_to(&self, topic: &str, record: &RecordRef<'_>) -> bool {
        self.plain.applies_to(record) || self.format_of(topic) != TopicFormat::NONE
    }

    /// Decodes what the command needs. Fails if a schema cannot be loaded or fetched, or the data does not match it.
    pub fn decode(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let value = record.value.filter(|_| self.needs_values);
        let mut decoded = self.decode_whole(topic, &RecordRef { value, ..*record })?;
        decoded.stays_stored = Side::BOTH.map(|side| {
            decoded.schemas[side as usize].as_ref().is_some_and(|by| self.options.stays_stored(side, by))
        });
        Ok(decoded)
    }

    /// Like [`Self::decode`], whatever the command needs.
    pub fn decode_whole(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let decoded = self.decode_by_format(topic, record);
        if self.changes.take_refusal() { Err(Undecodable::refused()) } else { decoded }
    }

    #[inline]
    fn decode_by_format(&mut self, topic: &str, record: &RecordRef<'_>) -> Result<Decoded, Undecodable> {
        let mut format = self.format_of(topic);
        if self.options.prefers_ids {
            for side in Side::BOTH {
                format.schemas[side as usize].take_if(|_| side.probably_has_id_in(record));
            }
        }
        if format == TopicFormat::NONE {
            return self.plain.decode(topic, record);
        }
        // Later records would fail too.
        let unusable = |error| Undecodable { why: in_one_line(&error), cause: Cause::Usage };
        let mut decoded = self.decoder_of(format).map_err(unusable)?.decode(topic, record)?;
        if decoded.value.is_none() {
            decoded.lines = self.formats.lines(format).map_err(unusable)?.cloned();
        }
        Ok(decoded)
    }
}
