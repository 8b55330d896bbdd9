//! The flags that select and format records, which the reading commands share, and the sink that they set up.

use clap::ArgGroup;
use klamm_cli_base::args::Connection;
use klamm_cli_base::csv::parse_separator;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::format::output::OutputFormat;
use klamm_cli_base::lines::LineFlags;
use klamm_cli_base::output::{Output, warn_directly};
use klamm_cli_base::render::{
    Conditions, CsvTable, Filter, PatternFlags, Renderer, Selection, TableStyle, View,
};
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{
    DecoderOptions, DecodingArgs, Formats, PrintedBy, Queries, RegistryArgs, SchemaFiles, Side, TopicDecoders,
};
use klamm_client::{ClientConfig, IsolationLevel};
use klamm_query::{LineFormat, Query, is_empty_pattern, is_variable};

use super::decoding::Decoder;
use super::sink::Sink;
use super::stored_search::StoredSearch;

pub(crate) const SELECTION_HEADING: &str = "Selection";
pub(crate) const OUTPUT_HEADING: &str = "Output";

const OTHER_FORMATS: [&str; 6] = ["format", "delimiter", "key_delimiter", "null", "json", "json_values"];

#[derive(Debug, Default, clap::Args)]
#[command(group(ArgGroup::new("tabular").multiple(true)))]
pub(crate) struct FormatFlags {
    /// Print records using a format string. 'json' is the same as --json
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json", help_heading = OUTPUT_HEADING)]
    format: Option<String>,

    /// The delimiter to print after each record. It may be empty. Escapes: \n \t \r \0 \xNN
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"],
          help_heading = OUTPUT_HEADING)]
    delimiter: String,

    /// Print the key first, followed by this delimiter
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"],
          help_heading = OUTPUT_HEADING)]
    key_delimiter: Option<String>,

    /// Print NULL for a null key or value
    #[arg(short = 'Z', long, hide_short_help = true, help_heading = OUTPUT_HEADING)]
    null: bool,

    /// Print one JSON object per line. Bytes that are not UTF-8 are base64-encoded
    #[arg(long, short_alias = 'J', help_heading = OUTPUT_HEADING)]
    json: bool,

    /// Like --json, with JSON values as JSON. That applies to objects, arrays, numbers and booleans, which --json prints
    /// as strings. 'klamm produce --json' reads it back
    #[arg(long, conflicts_with_all = ["format", "delimiter", "key_delimiter"], help_heading = OUTPUT_HEADING)]
    json_values: bool,

    /// Print the results of a jq program for each value. Each is one line: a string without its quotes, anything else as
    /// compact JSON. The variables are those of --where
    #[arg(long, value_name = "PROGRAM", allow_hyphen_values = true, conflicts_with_all = OTHER_FORMATS,
          conflicts_with_all = ["csv", "columns", "align"], help_heading = OUTPUT_HEADING)]
    jq: Option<String>,

    /// Print JSON objects as CSV, with a header row. The columns are the fields of all records, or of the first ones if
    /// the command follows or stores its position. Text that a spreadsheet would run as a formula gets an apostrophe,
    /// which 'klamm produce --csv' removes
    #[arg(long, group = "tabular", conflicts_with_all = OTHER_FORMATS, help_heading = OUTPUT_HEADING)]
    csv: bool,

    /// Like --csv, with these columns: id,user.name. A column that begins with . or $ is a jq expression: .tags[0],$key
    #[arg(long, value_name = "LIST", group = "tabular", conflicts_with_all = OTHER_FORMATS, help_heading = OUTPUT_HEADING)]
    columns: Option<String>,

    /// Like --csv, in aligned columns for a terminal. --columns chooses them
    #[arg(long, group = "tabular", conflicts_with_all = OTHER_FORMATS, conflicts_with_all = ["separator", "bom"],
          help_heading = OUTPUT_HEADING)]
    align: bool,

    /// With --csv, the character between cells, such as ';' or '\t' [default: ,]
    #[arg(long, value_name = "CHAR", requires = "tabular", value_parser = parse_separator, hide_short_help = true,
          help_heading = OUTPUT_HEADING)]
    separator: Option<u8>,

    /// With --csv, print 2.5 as 2,5
    #[arg(long, requires = "tabular", hide_short_help = true, help_heading = OUTPUT_HEADING)]
    decimal_comma: bool,

    /// With --csv, begin with a byte-order mark. Excel needs it to read the file as UTF-8
    #[arg(long, requires = "tabular", hide_short_help = true, help_heading = OUTPUT_HEADING)]
    bom: bool,

    /// Do not escape control characters on a terminal. Nor is invalid UTF-8 escaped then. Pipes and files always receive
    /// the exact bytes
    #[arg(long, hide_short_help = true, help_heading = OUTPUT_HEADING)]
    raw: bool,

    #[command(flatten)]
    pub(crate) decoding: DecodingArgs,
}

#[derive(Debug, Default, clap::Args)]
pub(crate) struct FilterFlags {
    /// Only records that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN; the value is
    /// matched by default, and ! selects the records that do not match. If repeated, all patterns must match
    #[arg(long, value_name = "PATTERN", help_heading = SELECTION_HEADING)]
    pub(crate) grep: Vec<String>,

    /// Only records that satisfy a jq condition. An example is .amount > 100 and .country == "DE". Its input is the
    /// value, which must be JSON, be decoded by --schema or --schemas, or be read with -R or --parse; $key, $topic, $partition,
    /// $offset, $timestamp, $headers, $size (the bytes of key, value and headers), $producer (its ID) and $type (the decoded
    /// message's name) are also available. If repeated, all conditions must be true
    #[arg(long = "where", value_name = "CONDITION", help_heading = SELECTION_HEADING)]
    pub(crate) conditions: Vec<String>,

    #[command(flatten, next_help_heading = SELECTION_HEADING)]
    pub(crate) lines: LineFlags,
}

/// Compiles the jq expression of a flag that names a field.
pub(crate) fn compile_query(flag: &str, text: &str, lines: Option<&LineFormat>) -> anyhow::Result<Query> {
    let is_made_of = |others: &str| text.chars().all(|c| c.is_alphanumeric() || others.contains(c));
    let hint = match text.strip_prefix('.').unwrap_or(text) {
        _ if is_variable(text) => {
            format!("; the record's own is '${text}', and a field begins with a dot: .{text}")
        }
        "-r" | "-c" | "-rc" | "-cr" | "--raw-output" if flag == "--jq" => {
            "; omit jq's options: '--jq PROGRAM' prints as 'jq -rc PROGRAM' does".to_owned()
        }
        _ if text.starts_with(char::is_alphabetic) && text.is_ascii() && is_made_of("_.") => {
            format!("; a field begins with a dot: .{text}")
        }
        name if name.starts_with(char::is_alphabetic)
            && is_made_of("_.- ")
            && Query::compile(text).is_err() =>
        {
            format!("; such a field is written with a dot and quotes: '.\"{name}\"'")
        }
        _ => String::new(),
    };
    Query::compile_for(text, lines).map_err(|why| usage(format!("'{flag} {text}': {why}{hint}")))
}

impl FormatFlags {
    /// For a command that prints no records.
    pub(crate) fn of_decoding(decoding: &DecodingArgs) -> Self {
        Self { decoding: decoding.clone(), ..Self::default() }
    }

    /// Whether the user has left the format to the command.
    pub(crate) fn is_default(&self) -> bool {
        let is_delimited = self.delimiter != "\\n" || self.key_delimiter.is_some();
        let is_json = self.json || self.json_values;
        !(self.format.is_some() || is_json || is_delimited || self.null || self.raw || self.reads_json())
    }

    /// Whether each record is printed whole, as a JSON object.
    pub(crate) fn prints_json(&self) -> bool {
        self.json || self.json_values || self.format.as_deref() == Some("json")
    }

    pub(crate) fn has_program(&self) -> bool {
        self.jq.is_some()
    }

    fn reads_json(&self) -> bool {
        self.jq.is_some() || self.csv || self.columns.is_some() || self.align
    }

    fn renderer(
        &self,
        is_terminal: bool,
        lines: Option<&LineFormat>,
        selection: Selection,
    ) -> anyhow::Result<Renderer> {
        let escapes = is_terminal && !self.raw;
        if let Some(program) = &self.jq {
            return Ok(Renderer::of_program(compile_query("--jq", program, lines)?, escapes, selection));
        }
        if self.reads_json() {
            let style = TableStyle {
                separator: self.separator.map_or(',', char::from),
                has_decimal_commas: self.decimal_comma,
                has_byte_order_mark: self.bom,
                is_aligned: self.align,
            };
            return Ok(Renderer::of_table(
                CsvTable::new(self.columns.as_deref(), lines, style)?,
                escapes,
                selection,
            ));
        }
        let format = self.compile()?;
        Ok(Renderer::new(if escapes { format.for_terminal() } else { format }, selection))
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
    /// For a command that has no filters.
    pub(crate) fn of_lines(lines: LineFlags) -> Self {
        Self { lines, ..Self::default() }
    }

    pub(crate) fn is_given(&self) -> bool {
        !(self.grep.is_empty() && self.conditions.is_empty())
    }

    /// Whether a condition may read the times of syslog lines, which depend on the local zone.
    pub(crate) fn reads_local_times(&self) -> bool {
        matches!(self.lines.format(), Ok(Some(LineFormat::Syslog(_))))
            && self.conditions.iter().any(|text| text.contains(".time"))
    }

    /// The flag that searches for an empty text, which every text has.
    pub(crate) fn empty_search(&self, patterns: PatternFlags) -> Option<&'static str> {
        let is_empty = |text: &String| match Filter::parse_with(text, patterns) {
            Ok(Filter::Matches { is_negated: false, pattern, .. }) => is_empty_pattern(pattern.as_str()),
            _ => false,
        };
        let has_call = |text: &String| Query::compile(text).is_ok_and(|query| query.has_empty_search());
        let in_grep = self.grep.iter().any(is_empty).then_some("--grep");
        in_grep.or(self.conditions.iter().any(has_call).then_some("--where"))
    }

    /// Whether a condition seems to call jq's `now`.
    pub(crate) fn reads_clock(&self) -> bool {
        let outside_strings = self.conditions.iter().flat_map(|text| text.split('"').step_by(2));
        let is_in_name = |c: char| c.is_alphanumeric() || "_.$".contains(c);
        outside_strings.flat_map(|code| code.split(|c| !is_in_name(c))).any(|name| name == "now")
    }

    pub(crate) fn compile(
        &self,
        patterns: PatternFlags,
        lines: Option<&LineFormat>,
    ) -> anyhow::Result<Selection> {
        let filters =
            self.grep.iter().map(|text| Filter::parse_with(text, patterns)).collect::<Result<_, _>>();
        let filters = filters.map_err(|error| usage(format!("'--grep': {error}")))?;
        Ok(Selection {
            filters,
            conditions: Conditions::compile(&self.conditions, lines)?,
            ..Selection::default()
        })
    }
}

/// What a command's flags say about reading and printing.
pub(crate) struct Setup<'a> {
    pub(crate) format: &'a FormatFlags,
    pub(crate) filters: &'a FilterFlags,
    pub(crate) patterns: PatternFlags,
    pub(crate) registry: &'a RegistryArgs,
    pub(crate) connection: &'a Connection,
    pub(crate) count: Option<u64>,
    pub(crate) is_uncommitted: bool,
    /// A person reads the output, so records are decoded if possible, and shown as they are otherwise.
    pub(crate) is_for_people: bool,
    /// The command itself runs a query on the values.
    pub(crate) reads_json: bool,
}

impl Setup<'_> {
    /// Compiles the format and the filters and loads the schema files, which needs no cluster.
    pub(crate) fn sink(&self, is_terminal: bool) -> anyhow::Result<Sink> {
        let lines = self.filters.lines.format()?;
        if let Some(lines) = &lines
            && !self.runs_query()
            && !(self.is_for_people && View::may_use(lines))
        {
            warn_directly(format_args!(
                "'{lines}' has no effect without a flag that reads fields, such as '--where' or '--jq'"
            ));
        }
        let mut renderer = self.format.renderer(
            is_terminal,
            lines.as_ref(),
            self.filters.compile(self.patterns, lines.as_ref())?,
        )?;
        renderer.lines = lines;
        let mut sink = Sink::new(renderer, self.count.unwrap_or(u64::MAX));
        sink.is_for_people = self.is_for_people;
        sink.files = self.format.decoding.load_files()?;
        Ok(sink)
    }

    /// Lets `sink` select only `key`. With `--key-schema`, a key that `is_text` is JSON.
    pub(crate) fn select_key(&self, sink: &mut Sink, key: Vec<u8>, is_text: bool) -> anyhow::Result<()> {
        let sought = if is_text { self.format.decoding.sought_key(&sink.files, &key)? } else { None };
        sink.key_text = is_text.then(|| key.clone());
        let (stored, json) = sought.map_or_else(|| (key.clone(), key), |it| (it.encoded, it.json));
        sink.renderer.selection.key = Some(stored);
        sink.key_json = json;
        Ok(())
    }

    fn runs_query(&self) -> bool {
        !self.filters.conditions.is_empty() || self.reads_json || self.format.reads_json()
    }

    /// Gives `sink` its decoder, runs `work`, and [finishes](Sink::finish).
    pub(crate) fn run(
        &self,
        mut sink: Sink,
        output: &mut Output,
        work: impl FnOnce(ClientConfig, &mut Sink, &mut Output) -> anyhow::Result<Exit>,
    ) -> anyhow::Result<Exit> {
        let config = self.client_config(output)?;
        self.add_decoder(&mut sink, &config, output)?;
        let outcome = work(config, &mut sink, output);
        sink.finish(outcome, output)
    }

    pub(crate) fn client_config(&self, output: &mut Output) -> anyhow::Result<ClientConfig> {
        let mut config = self.connection.client_config(output)?;
        if self.is_uncommitted {
            config.consumer.isolation = IsolationLevel::ReadUncommitted;
        }
        Ok(config)
    }

    /// Finds the schemas and formats that the output and the queries of `sink` need. It may ask the brokers for their registry.
    pub(crate) fn add_decoder(
        &self,
        sink: &mut Sink,
        config: &ClientConfig,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let mut queries = sink.renderer.queries();
        if self.is_for_people {
            queries.add_printed_record();
        }
        // A usage error comes before any connection.
        sink.files.check(&queries)?;
        let formats = self.formats(sink, &queries)?;
        sink.stored_search = self.stored_search(sink, &queries);
        let files = std::mem::take(&mut sink.files);
        let runtime = sink.registry_runtime.insert(Runtime::new(1)?);
        sink.decoder = self.decoder(files, formats, queries, config, runtime, output)?;
        Ok(())
    }

    fn printed_by(&self) -> PrintedBy {
        if self.is_for_people || self.runs_query() || self.registry.asks_for_formats() {
            PrintedBy::All
        } else if self.registry.is_specified(self.connection) {
            PrintedBy::FlagsAndIds
        } else {
            PrintedBy::Flags
        }
    }

    /// The formats of topics, for the sides that no flag decides, if the command has a use for them.
    fn formats(&self, sink: &Sink, queries: &Queries) -> anyhow::Result<Formats> {
        let decoding = &self.format.decoding;
        let mut sides = decoding.open_sides(&self.filters.lines);
        sides.retain(|side| self.uses_format(*side, sink, queries));
        let formats = Formats::read(self.connection, &sides)?;
        decoding.check_messages(&formats)?;
        Ok(formats)
    }

    fn uses_format(&self, side: Side, sink: &Sink, queries: &Queries) -> bool {
        // A key must be found in a script as it is on a terminal.
        let is_sought = side == Side::Key && sink.key_text.is_some();
        let is_queried = queries.has_any_output() && queries.reads(side);
        is_sought
            || is_queried
            || self.format.decoding.choose_in_format(side)
            || self.printed_by() == PrintedBy::All
    }

    fn stored_search(&self, sink: &Sink, queries: &Queries) -> StoredSearch {
        let mut sides = self.format.decoding.open_sides(&self.filters.lines);
        sides.retain(|side| {
            sink.renderer.selection.searches(*side) && !self.uses_format(*side, sink, queries)
        });
        if sides.is_empty() {
            return StoredSearch::default();
        }
        // A mistake stops only the commands that use the formats.
        let formats = Formats::read(self.connection, &sides).unwrap_or_default();
        StoredSearch::new(sides, formats, self.printed_by() == PrintedBy::Flags)
    }

    /// A decoder for the `files` and `formats`, and for the registry of the user, the brokers or the directory if the output has a use for one.
    fn decoder(
        &self,
        files: SchemaFiles,
        formats: Formats,
        queries: Queries,
        config: &ClientConfig,
        runtime: &Runtime,
        output: &mut Output,
    ) -> anyhow::Result<Option<Decoder>> {
        let decoding = &self.format.decoding;
        let printed_by = self.printed_by();
        let is_useful = printed_by != PrintedBy::Flags || queries.has_any_output();
        let registry = if is_useful && !decoding.no_schemas && !files.has_both() {
            self.registry.beside(&formats).for_decoding(self.connection, config, runtime, output)?
        } else {
            None
        };
        // `--parse` says that the values are text.
        let reads_lines = self.filters.lines.format()?.is_some();
        let registry = registry.filter(|registry| !(reads_lines && registry.is_unrequested()));
        if registry.is_none() && files.is_empty() && formats.is_empty() {
            return Ok(None);
        }
        let mut schemas = TopicDecoders::new(DecoderOptions {
            flags: decoding.clone(),
            files,
            queries,
            printed_by,
            has_conditions: !self.filters.conditions.is_empty(),
            prefers_ids: self.registry.has_url_flag(),
            runtime: runtime.handle().clone(),
        })?;
        schemas.set_sources(formats, registry);
        Ok(Some(Decoder::of_schemas(schemas)))
    }
}
