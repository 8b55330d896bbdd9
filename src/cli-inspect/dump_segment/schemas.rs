//! Decodes the records of a dump: by the user's files, by a named registry, or by the schemas of each log's own directory.
//!
//! Without a flag or a condition that needs it, a dump shows the stored bytes, as Kafka's does.

use std::path::{Path, PathBuf};

use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{
    Decoded, Decoder, DecodingArgs, Queries, RegistryArgs, Undecodable, log_directory_of,
};
use klamm_client::ClientConfig;
use klamm_directory::paths::split;
use klamm_log_reader::inspect::Content;
use klamm_record::{BatchHeader, RecordRef};
use klamm_types::METADATA_TOPIC;

use crate::dump_segment::lines::Target;
use crate::verify::paths::directory_of_environment;

pub(super) struct Schemas {
    decoder: Decoder,
    /// Set if each log is decoded by the schemas of its directory.
    directories: Option<Directories>,
    /// Whether the current log can have schemas.
    is_on: bool,
    /// The decoder's requests run on it.
    _runtime: Runtime,
}

struct Directories {
    registry: RegistryArgs,
    /// `-d`, which may list several directories of one node.
    named: Option<PathBuf>,
    /// The log directory whose schemas the decoder has.
    current: Option<PathBuf>,
}

impl Schemas {
    /// `None` if nothing is to be decoded.
    pub(super) fn new(
        registry: RegistryArgs,
        decoding: &DecodingArgs,
        has_conditions: bool,
        dir: Option<&Path>,
        config: impl FnOnce() -> anyhow::Result<ClientConfig>,
    ) -> anyhow::Result<Option<Self>> {
        let url = registry.named();
        let uses_ids = !decoding.no_schemas && (url.is_some() || has_conditions);
        if !uses_ids && !decoding.has_files() {
            return Ok(None);
        }
        let runtime = Runtime::new(1)?;
        let mut decoder =
            Decoder::new(decoding.load_files()?, runtime.handle().clone(), decoding, has_conditions);
        let mut directories = None;
        if uses_ids && url.is_some_and(|url| url != "auto") {
            decoder.set_registry(Some(registry.registry(&config()?)?));
        } else if uses_ids {
            let named = dir.map(Path::to_owned).or_else(directory_of_environment);
            directories = Some(Directories { registry, named, current: None });
        }
        Ok(Some(Self { decoder, directories, is_on: false, _runtime: runtime }))
    }

    pub(super) fn prepare_for(&mut self, queries: Queries) -> anyhow::Result<()> {
        self.decoder.prepare_for(queries)
    }

    pub(super) fn has_files(&self) -> bool {
        !self.decoder.files().is_empty()
    }

    /// Must precede the records of each file.
    pub(super) fn begin(&mut self, target: &Target) -> anyhow::Result<()> {
        let topic = target.partition.as_ref().map(|partition| &partition.topic);
        let is_internal = topic.is_some_and(|it| it.is_internal() || it.as_str() == METADATA_TOPIC);
        self.is_on = matches!(target.content, Content::Log(_)) && !is_internal;
        let (true, Some(directories)) = (self.is_on, &mut self.directories) else { return Ok(()) };
        let has_target = |named: &&PathBuf| {
            target.partition.is_none() || split(named).iter().any(|dir| target.path.starts_with(dir))
        };
        let named = directories.named.as_ref().filter(has_target);
        let place = named.map_or_else(|| log_directory_of(&target.path), PathBuf::clone);
        if directories.current.as_ref() != Some(&place) {
            let registry = directories.registry.for_directory(&place, &ClientConfig::default())?;
            self.decoder.set_registry(Some(registry));
            directories.current = Some(place);
        }
        Ok(())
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
        self.decoder.decode(topic, record)
    }
}
