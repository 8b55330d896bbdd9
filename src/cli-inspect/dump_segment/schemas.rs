//! Decodes the records of a dump: by the user's files, by a named registry, or by the schemas and formats of each log's own directory.
//!
//! Without a flag or a query that needs it, a dump shows the stored bytes, as Kafka's does.

use std::path::{Path, PathBuf};
use std::time::Duration;

use klamm_cli_base::args::{ClientProperties, Connection};
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{
    Decoded, DecoderOptions, DecodingArgs, Formats, PrintedBy, Queries, Registry, RegistryArgs, Side,
    TopicDecoders, Undecodable, log_directory_of,
};
use klamm_client::ClientConfig;
use klamm_directory::paths::split;
use klamm_log_reader::inspect::Content;
use klamm_record::{BatchHeader, RecordRef};
use klamm_types::METADATA_TOPIC;

use crate::dump_segment::lines::Target;
use crate::verify::paths::directory_of_environment;

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);

/// What the flags of a dump say about decoding.
pub(super) struct SchemaFlags<'a> {
    pub(super) registry: &'a RegistryArgs,
    pub(super) decoding: &'a DecodingArgs,
    pub(super) properties: &'a ClientProperties,
    pub(super) dir: Option<&'a Path>,
    pub(super) has_conditions: bool,
    /// The sides that no flag decides.
    pub(super) open_sides: Vec<Side>,
}

pub(super) struct Schemas {
    decoders: TopicDecoders,
    /// `None` if only the files of the flags decode.
    directories: Option<Directories>,
    /// Whether the current log can have schemas.
    is_on: bool,
    /// The decoder's requests run on it.
    _runtime: Runtime,
}

struct Directories {
    registry: RegistryArgs,
    /// The registry of a URL, which replaces the schemas of every directory.
    server: Option<Registry>,
    /// For its properties.
    connection: Connection,
    /// The sides that a topic's format decodes.
    sides: Vec<Side>,
    decoding: DecodingArgs,
    /// `-d`, which may list several directories of one node.
    named: Option<PathBuf>,
    /// The log directory whose schemas and formats the decoders have.
    current: Option<PathBuf>,
}

impl SchemaFlags<'_> {
    fn printed_by(&self) -> PrintedBy {
        if self.has_conditions || self.registry.asks_for_formats() {
            PrintedBy::All
        } else if self.registry.named().is_some() {
            PrintedBy::FlagsAndIds
        } else {
            PrintedBy::Flags
        }
    }
}

impl Directories {
    fn new(flags: SchemaFlags<'_>, queries: &Queries, output: &mut Output) -> anyhow::Result<Self> {
        let SchemaFlags { registry, decoding, .. } = flags;
        let is_all = flags.printed_by() == PrintedBy::All;
        let mut sides = flags.open_sides;
        sides.retain(|side| is_all || queries.reads(*side) || decoding.choose_in_format(*side));
        let connection = Connection::to_cluster("", REGISTRY_TIMEOUT, flags.properties);
        let mut server = None;
        if registry.named().is_some_and(|url| url != "auto") {
            server = Some(registry.registry(&connection.client_config(output)?)?);
        }
        Ok(Self {
            registry: registry.clone(),
            server,
            connection,
            sides,
            decoding: decoding.clone(),
            named: flags.dir.map(Path::to_owned).or_else(directory_of_environment),
            current: None,
        })
    }

    /// Gives `decoders` the schemas and formats of the directory that `target` is in.
    fn enter(&mut self, target: &Target, decoders: &mut TopicDecoders) -> anyhow::Result<()> {
        let has_target = |named: &&PathBuf| {
            target.partition.is_none() || split(named).iter().any(|dir| target.path.starts_with(dir))
        };
        let named = self.named.as_ref().filter(has_target);
        let place = named.map_or_else(|| log_directory_of(&target.path), PathBuf::clone);
        if self.current.as_ref() == Some(&place) {
            return Ok(());
        }
        let connection = Connection { bootstrap: None, dir: Some(place.clone()), ..self.connection.clone() };
        let formats = Formats::read(&connection, &self.sides)?;
        self.decoding.check_messages(&formats)?;
        let registry = match &self.server {
            Some(server) => server.clone(),
            None => self.registry.beside(&formats).for_directory(&place, &ClientConfig::default())?,
        };
        decoders.set_sources(formats, Some(registry));
        self.current = Some(place);
        Ok(())
    }
}

impl Schemas {
    /// `None` if nothing is to be decoded.
    pub(super) fn new(
        flags: SchemaFlags<'_>,
        queries: &Queries,
        output: &mut Output,
    ) -> anyhow::Result<Option<Self>> {
        let SchemaFlags { registry, decoding, has_conditions, .. } = flags;
        let printed_by = flags.printed_by();
        let chooses_in_format = Side::BOTH.into_iter().any(|side| decoding.choose_in_format(side));
        let uses_directories = !decoding.no_schemas
            && (printed_by != PrintedBy::Flags || queries.has_any_output() || chooses_in_format);
        if !uses_directories && !decoding.name_any_type() {
            return Ok(None);
        }
        let runtime = Runtime::new(1)?;
        let decoders = TopicDecoders::new(DecoderOptions {
            flags: decoding.clone(),
            files: decoding.load_files()?,
            queries: queries.clone(),
            printed_by,
            has_conditions,
            prefers_ids: registry.has_url_flag(),
            runtime: runtime.handle().clone(),
        })?;
        let directories =
            if uses_directories { Some(Directories::new(flags, queries, output)?) } else { None };
        Ok(Some(Self { decoders, directories, is_on: false, _runtime: runtime }))
    }

    /// Whether a file decodes all keys or all values of `topic`.
    pub(super) fn has_file_for(&self, topic: &str) -> bool {
        Side::BOTH.into_iter().any(|side| self.decoders.has_file(topic, side))
    }

    /// Must precede the records of each file.
    pub(super) fn begin(&mut self, target: &Target) -> anyhow::Result<()> {
        let topic = target.partition.as_ref().map(|partition| &partition.topic);
        let is_internal = topic.is_some_and(|it| it.is_internal() || it.as_str() == METADATA_TOPIC);
        self.is_on = matches!(target.content, Content::Log(_)) && !is_internal;
        let (true, Some(directories)) = (self.is_on, &mut self.directories) else { return Ok(()) };
        directories.enter(target, &mut self.decoders)
    }

    pub(super) fn decode(
        &mut self,
        topic: &str,
        batch: &BatchHeader,
        record: &RecordRef<'_>,
    ) -> Result<Decoded, Undecodable> {
        if !self.is_on || batch.is_control() {
            return Ok(Decoded::default());
        }
        self.decoders.decode(topic, record)
    }
}
