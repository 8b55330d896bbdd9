//! The flags that select and format records, which `consume`, `tail` and `get` share.

use klamm_cli_base::args::Connection;
use klamm_cli_base::conditions::Conditions;
use klamm_cli_base::exit::usage;
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::format::output::OutputFormat;
use klamm_cli_base::format::{JSON, has_no_verb};
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{Decoder, DecodingArgs, RegistryArgs};
use klamm_client::ClientConfig;

use super::decoding;
use super::filter::Filter;
use super::sink::{Printer, RecordFormat, Selection};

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
}

impl FilterFlags {
    pub(crate) fn has_conditions(&self) -> bool {
        !self.conditions.is_empty()
    }
}

pub(crate) fn printer(
    args: &FormatFlags,
    filters: &FilterFlags,
    count: Option<u64>,
    is_terminal: bool,
) -> anyhow::Result<Printer> {
    let record_format = if args.json_values {
        RecordFormat::JsonValues { is_for_terminal: false }
    } else if args.json || args.format.as_deref() == Some(JSON) {
        RecordFormat::Json
    } else if let Some(format) = &args.format {
        if has_no_verb(format) {
            return Err(usage(format!(
                "'--format {format}': the format has no % directive, so every record would print as {format}; use \
                 '{JSON}' or a format string such as '%k: %s\\n'"
            )));
        }
        let format = OutputFormat::compile(format, args.null);
        RecordFormat::Format(format.map_err(|error| usage(format!("'--format': {error}")))?)
    } else {
        let bytes =
            |flag: &str, text: &str| unescape(text).map_err(|error| usage(format!("'--{flag}': {error}")));
        let delimiter = bytes("delimiter", &args.delimiter)?;
        let key = args.key_delimiter.as_deref().map(|text| bytes("key-delimiter", text)).transpose()?;
        RecordFormat::Format(OutputFormat::delimited(&delimiter, key.as_deref(), args.null))
    };
    let patterns = filters.grep.iter().map(|text| Filter::parse(text)).collect::<Result<_, _>>();
    let patterns = patterns.map_err(|error| usage(format!("'--grep': {error}")))?;
    let conditions = Conditions::compile(&filters.conditions)?;
    let selection = Selection { filters: patterns, conditions, has_skipped: false };
    let record_format = if is_terminal && !args.raw { record_format.for_terminal() } else { record_format };
    Ok(Printer::new(record_format, selection, count.unwrap_or(u64::MAX)))
}

/// A decoder for the registry that the user names or the brokers advertise. Its requests run on `asking`.
pub(crate) fn decoder(
    (format, filters): (&FormatFlags, &FilterFlags),
    registry: &RegistryArgs,
    connection: &Connection,
    config: &ClientConfig,
    asking: &Runtime,
    output: &mut Output,
) -> anyhow::Result<Option<decoding::Decoder>> {
    if format.decoding.no_schemas {
        return Ok(None);
    }
    let found = asking.block_on(registry.resolved_or_advertised(connection, output))?;
    let registry = found.named().map(|_| found.registry(config)).transpose()?;
    Ok(registry
        .map(|registry| {
            Decoder::new(registry, asking.handle().clone(), format.decoding, filters.has_conditions())
        })
        .map(decoding::Decoder::of_schemas))
}
