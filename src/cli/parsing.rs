//! From the words of a command line to its arguments, or to clap's error or help.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory};
use klamm_cli_base::UNOPTIMIZED;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, print_usage};
use klamm_cli_base::selector::is_like_a_pattern;
use klamm_directory::paths::split;
use klamm_observe::printable;
use klamm_storage::rescue;

use crate::{Cli, command, flag_aliases, help, scripts};

/// The commands whose subcommand `list` may be left out.
const LISTING: [&str; 7] = ["acls", "groups", "quotas", "schemas", "topics", "transactions", "users"];

/// Parses a command line of klamm, of one of Kafka's scripts, or of kcat.
pub(crate) fn parse(args: Vec<OsString>, output: &mut Output) -> Result<ArgMatches, clap::Error> {
    let typed = args.clone();
    let line = scripts::expand_script_name(args);
    let matches = parse_with_aliases(&line).or_else(|error| parse_as_list(&line, error))?;
    scripts::differences::report(&typed, &matches, output);
    Ok(matches)
}

/// Parses `line`, which has failed with `error`, as the `list` of a command that it names without a subcommand.
fn parse_as_list(line: &[OsString], mut error: clap::Error) -> Result<ArgMatches, clap::Error> {
    if error.kind() == ErrorKind::DisplayHelp {
        return Err(error);
    }
    for (at, word) in line.iter().enumerate().skip(1) {
        let Some(noun) = LISTING.into_iter().find(|noun| word == noun) else { continue };
        match parse_with_aliases(&[&line[..=at], &["list".into()], &line[at + 1..]].concat()) {
            Ok(matches) if is_plain_list(&matches, noun) => return Ok(matches),
            // A flag of `list` has a wrong value.
            Err(own) if own.kind() == ErrorKind::ValueValidation && is_flag(line.get(at + 1)) => error = own,
            _ => {}
        }
    }
    Err(error)
}

fn is_flag(word: Option<&OsString>) -> bool {
    word.is_some_and(|word| word.as_encoded_bytes().starts_with(b"-"))
}

/// Whether it is the `list` of `noun`, and its first argument, if any, is a pattern. A name may be a mistyped subcommand.
fn is_plain_list(matches: &ArgMatches, noun: &str) -> bool {
    let tree = command();
    let list = tree.find_subcommand(noun).and_then(|it| it.find_subcommand("list"));
    let given = matches.subcommand_matches(noun).and_then(|it| it.subcommand_matches("list"));
    let (Some(list), Some(given)) = (list, given) else { return false };
    let mut words = list.get_positionals().filter_map(|it| given.get_raw(it.get_id().as_str())).flatten();
    words.next().is_none_or(|word| is_like_a_pattern(&word.to_string_lossy()))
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
