//! From the words of a command line to its arguments, or to clap's error or help.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory};
use klamm_cli_base::UNOPTIMIZED;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, print_usage};
use klamm_directory::paths::split;
use klamm_observe::printable;
use klamm_storage::rescue;

use crate::{Cli, command, flag_aliases, help, scripts};

/// Parses a command line of klamm, of one of Kafka's scripts, or of kcat.
pub(crate) fn parse(args: Vec<OsString>, output: &mut Output) -> Result<ArgMatches, clap::Error> {
    let typed = args.clone();
    let matches = parse_with_aliases(&scripts::expand_script_name(args))?;
    scripts::differences::report(&typed, &matches, output);
    Ok(matches)
}

/// Parses a command line; if that fails, tries again with the flag aliases of other tools translated.
fn parse_with_aliases(line: &[OsString]) -> Result<ArgMatches, clap::Error> {
    let error = match attempt(Cli::command(), line) {
        Ok(matches) => return Ok(matches),
        Err(error) => error,
    };
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand) {
        return Err(help_for(line).unwrap_or(error));
    }
    if !error.use_stderr() {
        return Err(error);
    }
    if error.kind() == ErrorKind::ArgumentConflict
        && let Some(joined) = with_joined_dirs(line)
    {
        return parse_with_aliases(&joined);
    }
    // Aliases and the text of an error need the whole tree.
    let tree = command();
    let translated = flag_aliases::translate(&tree, line)?;
    let line = translated.as_deref().unwrap_or(line);
    attempt(tree, line).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            help_for(line).unwrap_or(error)
        }
        _ => flag_aliases::with_tips(&command(), line, error),
    })
}

/// `line` with `-d FIRST,SECOND` in place of `-d FIRST -d SECOND`; `None` unless it names several log directories.
fn with_joined_dirs(line: &[OsString]) -> Option<Vec<OsString>> {
    let (mut rest, mut dirs, mut position) = (Vec::new(), Vec::new(), 0);
    let mut words = line.iter();
    while let Some(word) = words.next() {
        let dir = match word.to_str().unwrap_or_default() {
            "-d" | "--dir" => words.next().map(Path::new),
            text => text.strip_prefix("--dir=").map(Path::new),
        };
        if let Some(dir) = dir {
            dirs.push(dir);
            position = rest.len();
        } else {
            rest.push(word.clone());
        }
    }
    let joined = rescue::joined(&dirs);
    if dirs.len() < 2 || split(&joined).len() < 2 {
        return None;
    }
    rest.splice(position..position, ["--dir".into(), joined.into()]);
    Some(rest)
}

fn attempt(tree: clap::Command, line: &[OsString]) -> Result<ArgMatches, clap::Error> {
    let line = flag_aliases::with_tail_habits(&tree, line);
    tree.try_get_matches_from(line)
}

/// The help that `line` asks for. Other command lines are spared the work of laying it out.
fn help_for(line: &[OsString]) -> Option<clap::Error> {
    let is_short = line.iter().any(|word| word == "-h");
    let tree = help::with_overview(command(), is_short);
    let tree = if is_short { help::with_summaries(tree) } else { help::with_whole_examples(tree, line) };
    attempt(tree, line).err()
}

/// Prints clap's error with control characters escaped.
pub(crate) fn print_clap(mut error: clap::Error) -> ExitCode {
    let context: Vec<_> = error.context().map(|(kind, value)| (kind, value.clone())).collect();
    for (kind, value) in context {
        if let ContextValue::String(text) = value {
            error.insert(kind, ContextValue::String(printable(&text).into_owned()));
        }
    }
    // If printing fails, there is nowhere to report that.
    let _ = print_usage(&error);
    if let Some(note) = UNOPTIMIZED.filter(|_| error.kind() == ErrorKind::DisplayVersion) {
        Output::new().info(note);
    }
    if error.use_stderr() { Exit::Usage.into() } else { Exit::Done.into() }
}
