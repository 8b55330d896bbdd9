//! Finds the commands that a message suggests, and parses them. The output of every command of a test passes through here.

use std::sync::LazyLock;

use clap::error::{ContextKind, ErrorKind};
use parking_lot::Mutex;

use super::tree::TREE;

/// The command lines in single quotes, and those that have a line of their own.
pub fn suggested(text: &str) -> Vec<&str> {
    let quoted = text.match_indices("'klamm ").filter_map(|(at, _)| up_to_quote(&text[at + 1..]));
    let messages = text.split("Examples:").next().unwrap();
    let whole_lines = messages.lines().filter_map(|line| {
        line.strip_prefix("to undo: ").or(line.starts_with("  klamm ").then(|| line.trim()))
    });
    quoted.chain(whole_lines).collect()
}

fn up_to_quote(text: &str) -> Option<&str> {
    let mut open = None;
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match (character, open) {
            ('\n', _) => break,
            ('\\', _) => drop(characters.next()),
            (_, Some(quote)) if character == quote => open = None,
            ('\'', None) if !text[..at].ends_with('$') => return Some(&text[..at]),
            ('\'' | '"', None) => open = Some(character),
            _ => {}
        }
    }
    None
}

/// Parses each klamm command of a pipeline. A word in capitals is a placeholder, and the mere name of a command or a flag needs no
/// arguments.
pub fn parse(line: &str) -> Result<(), String> {
    static PARSER: LazyLock<Mutex<clap::Command>> = LazyLock::new(|| Mutex::new(TREE.clone()));
    let words = shlex::split(line).ok_or_else(|| format!("{line}: a shell cannot read it"))?;
    for words in words.split(|word| word == "|").filter(|words| words[0] == "klamm") {
        let Err(error) = PARSER.lock().try_get_matches_from_mut(words.iter().filter(|word| *word != "…"))
        else {
            continue;
        };
        let value = error.get(ContextKind::InvalidValue).map(ToString::to_string).unwrap_or_default();
        let is_valid = match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
            ErrorKind::InvalidSubcommand => words[1] == "COMMAND",
            ErrorKind::InvalidValue | ErrorKind::ValueValidation if !value.is_empty() => {
                value.contains(char::is_uppercase)
            }
            ErrorKind::InvalidValue
            | ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_only_a_name(words),
            _ => false,
        };
        if !is_valid {
            return Err(format!("{line}: {error}"));
        }
    }
    Ok(())
}

/// The command that `words` begin with, and its arguments.
pub fn split_command(words: &[String]) -> (&'static clap::Command, &[String]) {
    let (mut command, mut rest) = (&*TREE, &words[1..]);
    while let Some(below) = rest.first().and_then(|name| command.find_subcommand(name)) {
        (command, rest) = (below, &rest[1..]);
    }
    (command, rest)
}

fn is_only_a_name(words: &[String]) -> bool {
    split_command(words).1.iter().all(|word| word.starts_with('-'))
}

#[track_caller]
pub fn assert_valid(messages: &str) {
    for line in suggested(messages) {
        if let Err(why) = parse(line) {
            panic!("invalid suggested command: {why}\nin: {messages}");
        }
    }
}
