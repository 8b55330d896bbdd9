//! Adds tips from the command tree to the error about an unknown flag or subcommand.
//!
//! They replace clap's, which take any name with a few letters in common for a similar one.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};
use klamm_observe::printable;

use super::synonyms::{FALSE_FRIENDS, FLAGS, POSITIONALS, SUBCOMMANDS, targets};
use super::table::translated_flags;
use super::target::with_target;
use super::{descend, find_argument, path_of, split};
use crate::help::{examples, first_sentence, wrap};

/// More candidates than these are no answer.
const CANDIDATES_MAX: usize = 3;
/// The width of clap's `  tip: `.
const INDENT: &str = "       ";

/// `error` is what clap made of `line`, in which the subcommands come first.
pub(crate) fn with_tips(tree: &Command, line: &[OsString], mut error: clap::Error) -> clap::Error {
    let (command, rest) = descend(tree, line.get(1..).unwrap_or_default());
    let word = error.get(ContextKind::InvalidArg).or_else(|| error.get(ContextKind::InvalidSubcommand));
    let word = word.map(ToString::to_string).unwrap_or_default();
    let tips = match error.kind() {
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand => {
            // clap's usage line includes the flag that it suggests.
            error.insert(ContextKind::Usage, ContextValue::StyledStr(command.clone().render_usage()));
            if command.is_subcommand_required_set() {
                for_subcommand(tree, command, &word)
            } else if word.starts_with('-') {
                for_flags(tree, command, &word, rest)
            } else {
                for_extra_argument(command, &word)
            }
        }
        _ => for_false_friend(command, line, &error.to_string()),
    };
    for kind in [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand, ContextKind::Suggested] {
        error.remove(kind);
    }
    if !tips.is_empty() {
        let completed = tips.iter().map(|tip| {
            // The further lines are quoted from the help.
            let (first, further) = tip.split_at(tip.find('\n').unwrap_or(tip.len()));
            format!("{}{further}", printable(&with_target(tree, line, first))).into()
        });
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(completed.collect()));
    }
    error
}

/// clap stops at the `first` unknown flag. The tips cover the later ones too.
fn for_flags(tree: &Command, command: &Command, first: &str, rest: &[OsString]) -> Vec<String> {
    let mut tips = for_flag(command, first);
    if tips.is_empty() {
        tips.extend(for_mistyped_alias(command, first));
    }
    if tips.is_empty() {
        tips.extend(elsewhere(tree, command, first));
        if tips.is_empty() {
            tips.extend(for_parts(command, first));
        }
        let flags = flags_of(command).filter_map(Arg::get_long).map(|long| format!("--{long}"));
        tips.push(listing("the flags of this command are", flags));
    }
    let flags = rest.iter().take_while(|word| *word != "--").filter_map(|word| Some(split(word)?.0));
    for flag in flags.skip_while(|flag| *flag != first) {
        if flag != first && find_argument(command, flag).is_none() {
            tips.extend(for_flag(command, flag));
        }
    }
    tips
}

/// The arguments of `command` that `flag` may stand for.
fn for_flag(command: &Command, flag: &str) -> Vec<String> {
    let name = flag.trim_start_matches('-');
    let is_named = |part: &str| {
        !part.is_empty() && part.eq_ignore_ascii_case(name) || targets(POSITIONALS, flag).any(|it| it == part)
    };
    let takes_it = |arg: &&Arg| arg.to_string().split(|c: char| !c.is_alphabetic()).any(is_named);
    if let Some(arg) = command.get_positionals().find(takes_it) {
        return vec![format!("give the value of '{flag}' without a flag, in '{arg}':\n{}", about(arg))];
    }
    let mut meant: Vec<&Arg> = Vec::new();
    for arg in targets(FLAGS, flag).filter_map(|target| find_argument(command, target)) {
        // Elsewhere it selects records by their time, which is what its synonyms mean.
        let is_delay = path_of(command) == "produce" && arg.get_long() == Some("at");
        if !arg.is_hide_set() && !is_delay && !meant.contains(&arg) {
            meant.push(arg);
        }
    }
    if meant.is_empty() {
        let mistyped = flags_of(command).filter(|arg| arg.get_long().is_some_and(|it| is_mistyped(name, it)));
        let tip = |arg| format!("a similar argument exists: '{arg}':\n{}", about(arg));
        return mistyped.take(CANDIDATES_MAX).map(tip).collect();
    }
    let tip = |arg| format!("instead of '{flag}', try '{arg}':\n{}", about(arg));
    meant.into_iter().take(CANDIDATES_MAX).map(tip).collect()
}

/// For a slip in a hidden flag, or in one of another tool.
fn for_mistyped_alias(command: &Command, flag: &str) -> Option<String> {
    let typed = flag.strip_prefix("--")?;
    let own = command
        .get_arguments()
        .flat_map(|arg| arg.get_all_aliases().into_iter().flatten().chain(arg.get_long()));
    let mut known = own.chain(translated_flags(path_of(command)).map(|flag| &flag[2..]));
    let meant = known.find(|known| *known != typed && is_mistyped(typed, known))?;
    Some(format!("a similar argument exists: '--{meant}'"))
}

/// The flags that are named by one word of `flag`, as `--exit` is by `--exit-at-end`.
fn for_parts(command: &Command, flag: &str) -> Vec<String> {
    let parts = Vec::from_iter(flag.split('-').filter(|part| !part.is_empty()));
    // These ask for the opposite of a flag, or for a field in the output.
    if parts.iter().any(|part| ["no", "without", "skip", "show", "print"].contains(part)) {
        return Vec::new();
    }
    let is_part =
        |long: &str| parts.iter().any(|part| part.trim_end_matches('s') == long.trim_end_matches('s'));
    let named = flags_of(command).filter(|arg| arg.get_long().is_some_and(is_part));
    named.map(|arg| format!("there is '{arg}':\n{}", about(arg))).collect()
}

/// The commands that have `flag` or its name. One with a parent is compared only with those beside it.
fn elsewhere(tree: &Command, command: &Command, flag: &str) -> Vec<String> {
    let Some(name) = flag.strip_prefix("--") else { return Vec::new() };
    let mut found = leaves(tree);
    let has_flag = |other: &Command| flags_of(other).any(|arg| arg.get_long() == Some(name));
    found.retain(|it| path_of(it) != path_of(command) && (it.get_name() == name || has_flag(it)));
    if let Some((parent, _)) = path_of(command).split_once(' ') {
        found.retain(|it| path_of(it).split(' ').next() == Some(parent));
    }
    let (owners, named): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| has_flag(it));
    let mut tips: Vec<String> = named.into_iter().take(CANDIDATES_MAX).map(try_command).collect();
    if (1..=CANDIDATES_MAX).contains(&owners.len()) {
        let names = Vec::from_iter(owners.into_iter().map(path_of));
        tips.push(format!("'{flag}' is a flag of other commands: {}", names.join(", ")));
    }
    tips
}

fn for_subcommand(tree: &Command, command: &Command, word: &str) -> Vec<String> {
    if let Some(tip) = for_mistyped_alias(command, word) {
        return vec![tip, subcommands(tree, command)];
    }
    if word.starts_with('-') {
        return vec!["a subcommand has to come before this flag".to_owned(), subcommands(tree, command)];
    }
    let is_top = std::ptr::eq(tree, command);
    let synonym = targets(SUBCOMMANDS, word).find_map(|name| command.find_subcommand(name));
    if !is_top && let Some(meant) = synonym {
        return vec![try_command(meant)];
    }
    let mistyped = command.get_subcommands().map(Command::get_name).filter(|name| is_mistyped(word, name));
    let mut tips = Vec::from_iter(mistyped.map(|name| format!("a similar subcommand exists: '{name}'")));
    if tips.is_empty() {
        let mut named = leaves(tree);
        named.retain(|it| it.get_name() == word);
        if is_top || named.len() == 1 {
            tips.extend(named.into_iter().map(try_command));
        }
        tips.push(subcommands(tree, command));
    }
    tips
}

fn for_extra_argument(command: &Command, word: &str) -> Vec<String> {
    if let Some(arg) = flags_of(command).find(|arg| arg.get_long() == Some(word)) {
        return vec![format!("try '{arg}':\n{}", about(arg))];
    }
    let examples = examples(command);
    let lines = examples.lines().take(CANDIDATES_MAX).map(|line| format!("\n{INDENT}{}", line.trim()));
    vec![format!("examples of this command:{}", String::from_iter(lines))]
}

fn for_false_friend(command: &Command, line: &[OsString], message: &str) -> Vec<String> {
    let is_typed = |word: &str| line.iter().any(|typed| typed == word);
    let rows = FALSE_FRIENDS.iter().filter(|(path, words, part, _)| {
        *path == path_of(command) && words.split(' ').any(is_typed) && message.contains(part)
    });
    rows.map(|(.., tip)| (*tip).to_owned()).collect()
}

/// Whether `typed` is one slip away from `known`, or two in a long name, or is `known` cut short.
fn is_mistyped(typed: &str, known: &str) -> bool {
    let edits_max = match typed.len() {
        ..3 => return false,
        3..9 => 1,
        _ => 2,
    };
    let typed = typed.to_lowercase();
    // With another first letter, a short name is another word: fail and tail.
    let may_be_slip = typed.len() > 5 || typed.chars().next() == known.chars().next();
    let edits = klamm_config::nearest(&typed, std::iter::once(known));
    let is_cut_short = known.strip_prefix(&typed).is_some_and(|rest| !rest.contains('-'));
    is_cut_short || may_be_slip && edits.is_some_and(|(_, edits)| edits <= edits_max)
}

fn subcommands(tree: &Command, command: &Command) -> String {
    let names = || command.get_subcommands().map(Command::get_name);
    if std::ptr::eq(tree, command) {
        return listing("the subcommands are", names().map(str::to_owned));
    }
    let width = names().map(str::len).max().unwrap_or_default();
    let lines = command.get_subcommands().map(|below| {
        let start = format!("{INDENT}{:width$}  ", below.get_name());
        wrap(&start, &summary(below), start.len())
    });
    format!("the subcommands are:\n{}", String::from_iter(lines).trim_end())
}

fn try_command(command: &Command) -> String {
    let mut line = format!("klamm {}", path_of(command));
    for arg in command.get_positionals().chain(flags_of(command)) {
        let is_needed = (arg.is_required_set() || arg.get_index() == Some(1)) && !arg.is_last_set();
        let value = arg.get_value_names().and_then(|names| names.first()?.split(['[', '|']).next());
        if is_needed && let Some(value) = value {
            let flag = arg.get_long().map(|long| format!(" --{long}")).unwrap_or_default();
            line = format!("{line}{flag} {value}");
        }
    }
    format!("try '{line}':\n{}", indented(&summary(command)))
}

fn listing(heading: &str, names: impl Iterator<Item = String>) -> String {
    format!("{heading}:\n{}", indented(&Vec::from_iter(names).join(" ")))
}

fn about(arg: &Arg) -> String {
    indented(&arg.get_help().map(ToString::to_string).unwrap_or_default())
}

fn summary(command: &Command) -> String {
    first_sentence(&command.get_about().map(ToString::to_string).unwrap_or_default()).to_owned()
}

fn indented(text: &str) -> String {
    wrap(INDENT, text, INDENT.len()).trim_end().to_owned()
}

fn flags_of(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !arg.is_positional() && !arg.is_hide_set())
}

/// The commands at and below `command` that can be run.
pub(super) fn leaves(command: &Command) -> Vec<&Command> {
    let own = (!command.is_subcommand_required_set()).then_some(command);
    own.into_iter().chain(command.get_subcommands().flat_map(leaves)).collect()
}
