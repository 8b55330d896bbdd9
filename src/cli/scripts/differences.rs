//! Warns where a command line of Kafka's scripts or of kcat has another result in klamm.
//!
//! The result stays, because callers may rely on it. Each warning names a flag for the original's behavior.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches as _};
use klamm_cli_base::args::ClientProperties;
use klamm_cli_base::output::{Output, hint};

use super::script;

const OFFSET_RESET: &str = "auto.offset.reset";

/// A command line, as it was typed and as it was parsed.
struct Line<'a> {
    typed: &'a [OsString],
    /// Those of the innermost subcommand.
    matches: &'a ArgMatches,
}

impl Line<'_> {
    fn has_word(&self, word: &str) -> bool {
        self.typed.iter().any(|typed| typed == word)
    }

    /// Whether one of these arguments was given, under any name.
    fn has_any(&self, ids: &[&str]) -> bool {
        let mut present = self.matches.ids().map(|id| id.as_str()).filter(|id| ids.contains(id));
        present.any(|id| self.matches.value_source(id) == Some(ValueSource::CommandLine))
    }

    fn has_property(&self, key: &str) -> bool {
        ClientProperties::from_arg_matches(self.matches).is_ok_and(|properties| {
            properties.x.iter().any(|(known, _)| known == key)
                || properties.command_config.iter().flatten().any(|file| file.has(key))
        })
    }

    fn has_group(&self) -> bool {
        self.has_any(&["group"]) || self.has_property("group.id")
    }
}

/// `typed` is the command line before any translation.
pub(crate) fn report(typed: &[OsString], matches: &ArgMatches, output: &mut Output) {
    let levels = std::iter::successors(matches.subcommand(), |(_, below)| below.subcommand());
    let Some((command, matches)) = levels.last() else { return };
    let line = Line { typed, matches };
    let (tool, warnings) = match typed.first().and_then(|program| script(program)) {
        Some(script) => (script.clone(), Vec::from_iter(of_script(&script, command, &line))),
        // Only kcat selects the command by a flag.
        None if line.has_word(command) => return,
        None if command == "produce" => ("kcat".to_owned(), of_kcat_producer(&line)),
        None if command == "consume" => ("kcat".to_owned(), of_kcat_consumer(&line)),
        None => return,
    };
    warnings.into_iter().for_each(|warning| output.warn(warning));
    if let Some(note) = depending_on_data(&tool, command, &line) {
        hint(note);
    }
}

/// Most results are the same in spite of these differences, so only a terminal is told.
fn depending_on_data(tool: &str, command: &str, line: &Line<'_>) -> Option<&'static str> {
    match (tool, command) {
        ("console-consumer", _)
            if !line.has_property("isolation.level") && !line.has_any(&["uncommitted"]) =>
        {
            Some(
                "open and aborted transactions are hidden; '--isolation-level read_uncommitted' prints them, as Kafka's script \
             does. With '--property print.value=true', a null value is printed as null",
            )
        }
        ("topics", "list") if !line.has_any(&["internal"]) && !line.has_word("--exclude-internal") => {
            Some("internal topics are hidden; '--internal' lists them, as Kafka's script does")
        }
        ("kcat", "produce") => {
            Some("an empty line is a record; 'grep .' leaves such lines out, as kcat does")
        }
        _ => None,
    }
}

fn of_kcat_consumer(line: &Line<'_>) -> Vec<&'static str> {
    let mut warnings = Vec::new();
    if line.has_any(&["group"]) && line.has_word("-G") && !line.has_property(OFFSET_RESET) {
        warnings.push(
            "a new group starts at the beginning; with '-X auto.offset.reset=latest' it starts at the end, as in kcat",
        );
    }
    if line.has_word("-J") {
        warnings.push(
            "-J prints value and timestamp; -R --jq '{payload: ., ts: $timestamp}' prints them under kcat's names. \
             '--json' hides this warning",
        );
    }
    warnings
}

fn of_script(script: &str, command: &str, line: &Line<'_>) -> Option<&'static str> {
    match (script, command) {
        ("console-consumer", _) => of_console_consumer(line),
        ("console-producer", _) if line.has_any(&["timeout"]) => Some(
            "'--timeout' limits the wait for a broker here; '--linger DURATION' is the time to fill a batch, as in \
             Kafka's script",
        ),
        ("reassign-partitions", "run") if !line.has_any(&["no_wait"]) => Some(
            "this waits for the reassignment, and then removes its throttle; with '--no-wait' it returns at once, as \
             Kafka's script does",
        ),
        ("transactions", "terminate") if !line.has_any(&["execute", "dry_run"]) => {
            Some("this is only a preview; with '--execute' it ends the transaction, as Kafka's script does")
        }
        _ => None,
    }
}

fn of_console_consumer(line: &Line<'_>) -> Option<&'static str> {
    if line.has_word("--from-beginning") || line.has_any(&["offset", "since", "tail"]) {
        None
    } else if line.has_group() {
        (!line.has_property(OFFSET_RESET)).then_some(
            "a new group starts at the beginning; with '--consumer-property auto.offset.reset=latest' it starts at the \
             end, as in Kafka's script. '--from-beginning' hides this warning",
        )
    } else {
        Some(
            "reading starts at the beginning; with '--offset latest' only new records are printed, as in Kafka's script. \
             '--from-beginning' hides this warning",
        )
    }
}

fn of_kcat_producer(line: &Line<'_>) -> Vec<&'static str> {
    let mut warnings = Vec::new();
    let is_whole = line.matches.get_raw("delimiter").is_some_and(|mut values| values.all(|it| it.is_empty()));
    if line.has_any(&["files"]) && !line.has_word("-l") && !is_whole {
        warnings.push(
            "each line of a file is one record; with -D '' the whole file is, as in kcat. '-l' hides this warning",
        );
    }
    let is_placed = line.has_any(&["partition", "partitioner"]) || line.has_property("partitioner");
    if line.has_any(&["key", "key_delimiter"]) && !is_placed {
        warnings.push(
            "keys are partitioned by murmur2; with '--partitioner crc32' they go where kcat puts them. \
             '--partitioner murmur2' hides this warning",
        );
    }
    warnings
}
