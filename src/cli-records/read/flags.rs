//! The flags that select and format records, which `consume`, `tail` and `get` share, and the sink that they set up.

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::format::output::OutputFormat;
use klamm_cli_base::output::Output;
use klamm_cli_base::render::{Conditions, Filter, Renderer, Selection};
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{self, DecodingArgs, RegistryArgs};
use klamm_client::{ClientConfig, IsolationLevel};

use super::decoding::Decoder;
use super::sink::Sink;

#[derive(Debug, clap::Args)]
pub(crate) struct FormatFlags {
    /// Print records using a format string; 'json' is the same as --json
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json")]
    format: Option<String>,

    /// The delimiter to print after each record; may be empty. Escapes: \n \t \r \0 \xNN
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"])]
    delimiter: String,

    /// Print the key first, followed by this delimiter
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"])]
    key_delimiter: Option<String>,

    /// Print NULL for a null key or value
    #[arg(short = 'Z', long)]
    null: bool,

    /// Print one JSON object per line; bytes that are not UTF-8 are base64-encoded
    #[arg(long, short_alias = 'J')]
    json: bool,

    /// Like --json, but print a value that is a JSON object, array, number or boolean as JSON instead of as a string.
    /// 'klamm produce --json' reads it back
    #[arg(long, conflicts_with_all = ["format", "delimiter", "key_delimiter"])]
    json_values: bool,

    /// Do not escape control characters and invalid UTF-8 on a terminal. Pipes and files always receive the exact bytes
    #[arg(long)]
    raw: bool,

    #[command(flatten)]
    decoding: DecodingArgs,
}

#[derive(Debug, Default, clap::Args)]
pub(crate) struct FilterFlags {
    /// Print only records that match [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN; the value is matched by default. If
    /// repeated, all patterns must match
    #[arg(long, value_name = "PATTERN")]
    grep: Vec<String>,

    /// Print only records that satisfy this jq condition, such as .amount > 100 and .country == "DE". Its input is the
    /// value, which must be JSON or decoded by --schemas; $key, $topic, $offset, $timestamp and $headers are also
    /// available. If repeated, all conditions must be true
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
}

impl FormatFlags {
    /// Whether the user has left the format to the command.
    pub(crate) fn is_default(&self) -> bool {
        let is_delimited = self.delimiter != "\\n" || self.key_delimiter.is_some();
        !(self.format.is_some() || self.json || self.json_values || is_delimited || self.null || self.raw)
    }

    fn compile(&self) -> anyhow::Result<RecordFormat> {
        if self.json || self.json_values {
            return Ok(RecordFormat::Json { has_json_values: self.json_values, is_for_terminal: false });
        }
        if let Some(format) = &self.format {
            return RecordFormat::compile(format, "format", self.null);
        }
        let bytes =
            |flag: &str, text: &str| unescape(text).map_err(|error| usage(format!("'--{flag}': {error}")));
        let delimiter = bytes("delimiter", &self.delimiter)?;
        let key = self.key_delimiter.as_deref().map(|text| bytes("key-delimiter", text)).transpose()?;
        Ok(RecordFormat::Format(OutputFormat::delimited(&delimiter, key.as_deref(), self.null)))
    }
}

impl FilterFlags {
    fn compile(&self) -> anyhow::Result<Selection> {
        let filters = self.grep.iter().map(|text| Filter::parse(text)).collect::<Result<_, _>>();
        let filters = filters.map_err(|error| usage(format!("'--grep': {error}")))?;
        Ok(Selection { key: None, filters, conditions: Conditions::compile(&self.conditions)? })
    }
}

/// What a command's flags say about reading and printing.
pub(crate) struct Setup<'a> {
    pub(crate) format: &'a FormatFlags,
    pub(crate) filters: &'a FilterFlags,
    pub(crate) registry: &'a RegistryArgs,
    pub(crate) connection: &'a Connection,
    pub(crate) count: Option<u64>,
    pub(crate) is_uncommitted: bool,
    /// A person reads the output, so records are decoded if possible, and shown as they are otherwise.
    pub(crate) is_for_people: bool,
}

impl Setup<'_> {
    /// Compiles the format and the filters, which needs no cluster.
    pub(crate) fn sink(&self, is_terminal: bool) -> anyhow::Result<Sink> {
        let format = self.format.compile()?;
        let format = if is_terminal && !self.format.raw { format.for_terminal() } else { format };
        let mut sink =
            Sink::new(Renderer::new(format, self.filters.compile()?), self.count.unwrap_or(u64::MAX));
        sink.is_lenient = self.is_for_people;
        Ok(sink)
    }

    /// Gives `sink` its decoder, runs `work`, and adds the records that were skipped to its messages and exit code.
    pub(crate) fn run(
        &self,
        mut sink: Sink,
        output: &mut Output,
        work: impl FnOnce(ClientConfig, &mut Sink, &mut Output) -> anyhow::Result<Exit>,
    ) -> anyhow::Result<Exit> {
        let mut config = self.connection.client_config(output)?;
        if self.is_uncommitted {
            config.consumer.isolation = IsolationLevel::ReadUncommitted;
        }
        // The printing thread fetches schemas between records, on this runtime.
        let registry_runtime = Runtime::new(1)?;
        sink.decoder = self.decoder(&config, &registry_runtime, output)?;
        let outcome = work(config, &mut sink, output);
        sink.renderer.selection.conditions.report(output);
        outcome.map(|exit| if exit == Exit::Done { Exit::failed_if(sink.has_skipped) } else { exit })
    }

    /// A decoder for the registry that the user names or the brokers advertise, if the output has a use for one.
    fn decoder(
        &self,
        config: &ClientConfig,
        runtime: &Runtime,
        output: &mut Output,
    ) -> anyhow::Result<Option<Decoder>> {
        let has_conditions = !self.filters.conditions.is_empty();
        let is_useful = self.is_for_people || has_conditions || self.registry.is_specified(self.connection);
        if !is_useful || self.format.decoding.no_schemas {
            return Ok(None);
        }
        let found = runtime.block_on(self.registry.resolved_or_advertised(self.connection, output))?;
        if found.named().is_none() {
            return Ok(None);
        }
        let registry = found.registry(config)?;
        let schemas =
            schemas::Decoder::new(registry, runtime.handle().clone(), self.format.decoding, has_conditions);
        Ok(Some(Decoder::of_schemas(schemas)))
    }
}
