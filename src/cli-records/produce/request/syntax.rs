//! The flags that say how input is divided into records.

use std::collections::BTreeSet;

use klamm_cli_base::csv;
use klamm_cli_base::exit::usage;
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::format::input::{Delimited, InputFormat, Joined, Splitter};
use klamm_cli_base::format::{JSON, has_no_verb};
use regex::bytes::Regex;

use crate::produce::Args;
use crate::write::decompress::IfCompressed;
use crate::write::parser::{CsvOptions, Structure, Syntax, Types};

pub(super) fn syntax(args: &Args) -> anyhow::Result<Syntax> {
    args.check_conflicts()?;
    let csv = csv_options(args)?;
    let has_json_fields =
        (args.key_field.is_some() || args.timestamp_field.is_some()) && !args.keeps_lines()?;
    let splitter = splitter(args)?;
    let reads_lines = splitter.reads_text() && matches!(splitter.terminator(), Some(b"\n" | b"\r\n" | b"\r"));
    Ok(Syntax {
        splitter,
        expects_plain_lines: reads_lines && !args.no_decompress,
        structure: args
            .csv
            .then_some(Structure::Csv(csv))
            .or(args.json_array.then_some(Structure::JsonArray)),
        needs_json: has_json_fields || args.has_schema(),
        is_confidential: args.jq.is_some(),
    })
}

fn csv_options(args: &Args) -> anyhow::Result<CsvOptions> {
    let names = args.names.as_deref().map(csv::list);
    let is_unfit = |names: &&Vec<String>| {
        names.is_empty()
            || names.iter().any(String::is_empty)
            || BTreeSet::from_iter(*names).len() < names.len()
    };
    if names.as_ref().filter(is_unfit).is_some() {
        return Err(usage("'--names' has an empty name, or one twice: write them as in id,name"));
    }
    let types: Vec<String> = args.types.iter().flat_map(|list| csv::list(list)).collect();
    Ok(CsvOptions {
        separator: args.separator,
        has_decimal_commas: args.decimal_comma,
        is_unquoted: args.no_quotes,
        is_confidential: args.jq.is_some(),
        skipped_lines: args.skip_lines.unwrap_or(0),
        names,
        types: Types::parse(&types).map_err(|why| usage(format!("'--types': {why}")))?,
    })
}

fn splitter(args: &Args) -> anyhow::Result<Splitter> {
    if args.reads_json() {
        let key = args.key_schema.is_some();
        let value = args.schema.is_some();
        return Ok(if key || value { Splitter::JsonValues { key, value } } else { Splitter::Json });
    }
    if let Some(format) = &args.format {
        if has_no_verb(format) {
            return Err(usage(format!(
                "'--format {format}': the format has no % directive to read; use '{JSON}' or a format string such as \
                 '%k: %v\\n'"
            )));
        }
        let format = InputFormat::compile(format, args.null);
        return Ok(Splitter::Format(format.map_err(|error| usage(format!("'--format': {error}")))?));
    }
    let delimiter = unescape(&args.delimiter).map_err(|error| usage(format!("'--delimiter': {error}")))?;
    let key_delimiter = match args.key_delimiter.as_deref().map(unescape) {
        Some(Ok(empty)) if empty.is_empty() => return Err(usage("'--key-delimiter' is empty")),
        Some(Ok(delimiter)) => Some(delimiter),
        Some(Err(error)) => return Err(usage(format!("'--key-delimiter': {error}"))),
        None => None,
    };
    let lines = || Delimited::new(&delimiter, key_delimiter.as_deref(), args.null);
    match &args.record_start {
        None if delimiter.is_empty() => Ok(Splitter::Whole { key_delimiter, empty_is_null: args.null }),
        None => Ok(Splitter::Delimited(Box::new(lines()))),
        Some(_) if delimiter.is_empty() => {
            Err(usage("'--record-start' joins lines, but '--delimiter' is empty"))
        }
        Some(pattern) => {
            let start = Regex::new(pattern).map_err(|error| usage(format!("'--record-start': {error}")))?;
            Ok(Splitter::Joined(Box::new(Joined { lines: lines(), start })))
        }
    }
}

pub(super) fn if_compressed(args: &Args, syntax: &Syntax) -> IfCompressed {
    if args.no_decompress {
        IfCompressed::Keep
    } else if args.decompress || syntax.expects_plain_lines {
        IfCompressed::Decompress
    } else {
        IfCompressed::KeepWhole
    }
}
