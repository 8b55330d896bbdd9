//! Translates the commands and flags of other tools (Kafka's scripts, kcat, rpk) into klamm's. If there is no
//! equivalent, the error names the closest alternative.
//!
//! It is applied only to a command line that failed to parse, so it cannot change the meaning of klamm's own flags.

mod kafka;
mod synonyms;
mod table;
mod tail;
mod target;
#[cfg(test)]
mod tests;
mod tips;

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::{Arg, Args as _, Command};
use klamm_cli_base::args::Connection;
use klamm_observe::printable;
use klamm_types::Order as _;
use synonyms::{READING, SUBCOMMANDS, targets};
use table::Alias::{
    Collected, CollectedSwitch, Flag, Hint, Ignored, OtherCommand, OutputFormat, Positional, Prefixed,
    Subcommand, Suffix, Template, Trailing, ValueMap,
};
use table::{FILE, look_up};
pub(crate) use tail::with_tail_habits;
use target::with_target;
pub(crate) use tips::with_tips;

/// Returns the translated command line, or `None` if there is nothing to translate. Fails
/// if a flag has no equivalent.
pub fn translate(tree: &Command, line: &[OsString]) -> Result<Option<Vec<OsString>>, clap::Error> {
    let mut rest: VecDeque<OsString> = line.iter().cloned().collect();
    let mut translated: Vec<OsString> = rest.pop_front().into_iter().collect();
    let mut translator = Translator { tree, line, command: tree, path: Vec::new(), early: Vec::new(), rest };
    translator.find_command()?;
    let arguments = translator.arguments()?;
    translated.extend(translator.path.iter().map(OsString::from));
    translated.extend(arguments);
    Ok((translated != line).then_some(translated))
}

/// The arguments after the subcommand, as far as they are translated.
#[derive(Default)]
struct Arguments {
    /// Values that have become positional, each with its position and, if it is a suffix, its separator.
    positionals: Vec<(usize, &'static str, OsString)>,
    words: Vec<OsString>,
    /// The indexes of the `words` that were positional already.
    typed: Vec<usize>,
    collected: Vec<kafka::Given>,
}

impl Arguments {
    /// Gives the positions before a translated flag's to the arguments that were typed without a flag, as in `get TOPIC --key KEY`.
    fn fill_earlier_positions(&mut self) {
        let is_taken = |position: &usize| {
            self.positionals.iter().any(|(own, sign, _)| own == position && sign.is_empty())
        };
        let end = self.positionals.iter().map(|(position, ..)| position + 1).max().unwrap_or(0);
        let free = Vec::from_iter((0..end).filter(|position| !is_taken(position)));
        for (removed, (position, index)) in free.into_iter().zip(&self.typed).enumerate() {
            self.positionals.push((position, "", self.words.remove(index - removed)));
        }
    }
}

struct Translator<'a> {
    tree: &'a Command,
    line: &'a [OsString],
    command: &'a Command,
    /// The subcommand names consumed so far.
    path: Vec<String>,
    /// Flags that preceded the subcommand.
    early: Vec<OsString>,
    rest: VecDeque<OsString>,
}

impl Translator<'_> {
    /// Descends to the selected subcommand.
    fn find_command(&mut self) -> Result<(), clap::Error> {
        loop {
            let named = self.rest.front().and_then(|name| self.command.find_subcommand(name));
            if let Some(command) = named {
                self.command = command;
                self.path.push(command.get_name().to_owned());
                self.rest.pop_front();
            } else if !self.command.is_subcommand_required_set() || !self.translate_command()? {
                return Ok(());
            }
        }
    }

    /// Moves the subcommand name to the front. Returns `false` if there is none.
    fn translate_command(&mut self) -> Result<bool, clap::Error> {
        // Accept connection flags before the subcommand, as kubectl and git do.
        let early = self.leading_flags();
        if early > 0 {
            match self.rest.get(early) {
                None => {
                    self.rest.clear();
                    return Ok(false);
                }
                Some(name) if self.command.find_subcommand(name).is_some() => {
                    self.early.extend(self.rest.drain(..early));
                    return Ok(true);
                }
                Some(_) => {}
            }
        }
        let path = self.path.join(" ");
        // A flag that selects a command may appear among other flags, but a name only in first position.
        let has_flags = self.rest.front().is_some_and(|word| split(word).is_some());
        for at in (0..self.rest.len()).take_while(|&at| at == 0 || has_flags) {
            if at > 0 && split(&self.rest[at]).is_none() {
                continue;
            }
            match self.rest[at].to_str().and_then(|word| look_up(&path, word)) {
                Some(Subcommand(names)) => {
                    self.rest.remove(at);
                    names.rsplit(' ').for_each(|name| self.rest.push_front(name.into()));
                    return Ok(true);
                }
                Some(Trailing(flag)) => {
                    self.rest.remove(at);
                    let names_a_command = !self.rest.is_empty();
                    self.rest.push_back(flag.into());
                    return Ok(names_a_command);
                }
                _ => {}
            }
        }
        self.early.extend(self.rest.drain(..early));
        if early > 0 || self.guess_command() {
            return Ok(true);
        }
        let expected = self.rest.front().and_then(|word| word.to_str()).unwrap_or_default();
        let expected = split(OsStr::new(expected)).map_or(expected, |(flag, _)| flag);
        match look_up(&path, expected) {
            Some(Hint(advice)) => Err(self.hint_error(expected, advice)),
            Some(OtherCommand(command)) => {
                self.rest.pop_front();
                self.select(command);
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// Accepts a subcommand that is written as a flag, by a synonym, or before its parent, as in `list topics`.
    fn guess_command(&mut self) -> bool {
        let word = |at: usize| self.rest.get(at).and_then(|word| word.to_str()).unwrap_or_default();
        let name = word(0).strip_prefix("--").unwrap_or(word(0));
        let synonym = |parent: &Command| {
            let mut names = [name].into_iter().chain(targets(SUBCOMMANDS, name));
            names.find(|name| parent.find_subcommand(name).is_some())
        };
        if self.path.is_empty() {
            let parent = if let Some(Subcommand(parent)) = look_up("", word(1)) { parent } else { word(1) };
            let is_reversed = self.command.find_subcommand(parent).and_then(synonym).is_some();
            if is_reversed {
                self.rest.swap(0, 1);
            }
            return is_reversed;
        }
        let meant = synonym(self.command).filter(|meant| *meant == name || READING.contains(meant));
        let Some(meant) = meant.map(OsString::from) else { return false };
        self.rest[0] = meant;
        true
    }

    /// The number of leading arguments that are connection flags or their values.
    fn leading_flags(&self) -> usize {
        let mut shared = Connection::augment_args(Command::new("klamm").disable_help_flag(true));
        shared.build();
        let mut count = 0;
        while let Some((flag, value)) = self.rest.get(count).and_then(|word| split(word)) {
            let flag = match look_up("", flag) {
                Some(Flag(alias)) => alias,
                _ => flag,
            };
            let Some(argument) = find_argument(&shared, flag) else { break };
            count += if takes_value(argument) && value.is_none() { 2 } else { 1 };
        }
        count
    }

    /// Translates the arguments after the subcommand. Values that become positional arguments come first.
    fn arguments(&mut self) -> Result<Vec<OsString>, clap::Error> {
        if self.command.is_subcommand_required_set() {
            // The error is to name the word in the subcommand's place, not a connection flag.
            return Ok(self.rest.drain(..).chain(self.early.drain(..)).collect());
        }
        let path = self.path.join(" ");
        let mut arguments = Arguments::default();
        self.rest = self.early.drain(..).chain(self.rest.drain(..)).collect();
        while let Some(word) = self.rest.pop_front().filter(|word| word != "--") {
            let Some((flag, value)) = split(&word) else {
                if let Some(Flag(alias)) = look_up(&path, FILE) {
                    arguments.words.push(alias.into());
                }
                arguments.typed.push(arguments.words.len());
                arguments.words.push(word);
                continue;
            };
            match (find_argument(self.command, flag), value) {
                // Combined short flags.
                (Some(argument), Some(more)) if !takes_value(argument) && !flag.starts_with("--") => {
                    arguments.words.push(flag.into());
                    self.rest.push_front(format!("-{more}").into());
                }
                (Some(argument), None) if takes_value(argument) => {
                    arguments.words.push(word);
                    arguments.words.extend(self.value_of(argument));
                }
                (None, _) if self.translate_flag(&path, flag, value, &mut arguments)? => {}
                _ => arguments.words.push(word),
            }
        }
        let equivalent = kafka::translate(&path, &arguments.collected).map_err(|why| self.error(&why))?;
        if let Some(command) = equivalent.command {
            self.select(command);
        }
        arguments.fill_earlier_positions();
        let mut words = join_positionals(arguments.positionals);
        words.extend(equivalent.flags.into_iter().map(OsString::from));
        // A name from a file must not be taken for a flag.
        let (last, first): (Vec<_>, Vec<_>) =
            equivalent.positionals.into_iter().partition(|it| it.starts_with('-'));
        words.extend(first.into_iter().map(OsString::from).chain(arguments.words));
        self.rest.extend(last.into_iter().map(OsString::from));
        if !self.rest.is_empty() {
            self.rest.push_front("--".into());
        }
        words.extend(self.rest.drain(..));
        Ok(words)
    }

    /// Translates a flag that the command lacks. Returns `false` if the table has nothing for it.
    fn translate_flag(
        &mut self,
        path: &str,
        flag: &str,
        attached: Option<&str>,
        arguments: &mut Arguments,
    ) -> Result<bool, clap::Error> {
        let Arguments { positionals, words, collected, .. } = arguments;
        match look_up(path, flag) {
            Some(Flag(alias)) if find_argument(self.command, alias).is_some() => {
                let equals = if alias.starts_with("--") { "=" } else { "" };
                let word = attached.map_or(alias.to_owned(), |value| format!("{alias}{equals}{value}"));
                self.rest.push_front(word.into());
            }
            Some(Positional(position)) => {
                positionals.extend(self.value(attached).map(|value| (position, "", value)));
            }
            Some(Prefixed(position, before)) => {
                positionals.extend(self.value(attached).map(|value| {
                    let mut word = OsString::from(before);
                    word.push(value);
                    (position, "", word)
                }));
            }
            Some(Suffix(position, sign)) => {
                positionals.extend(self.value(attached).map(|value| (position, sign, value)));
            }
            Some(Template(template)) => {
                words.push(template.replace("{}", &self.text(flag, attached)?).into());
            }
            Some(ValueMap(meanings, advice)) => {
                let value = self.value(attached).unwrap_or_default().to_string_lossy().into_owned();
                let flags = flags_for(meanings, &value);
                let flags = flags.ok_or_else(|| self.hint_error(&format!("{flag} {value}"), advice))?;
                words.extend(flags.split_whitespace().map(|flag| flag.replace("{}", &value).into()));
            }
            Some(OutputFormat) if find_argument(self.command, "--json").is_some() => {
                if attached.or_else(|| self.rest.front()?.to_str()) != Some("json") {
                    return Ok(false);
                }
                self.value(attached);
                words.push("--json".into());
            }
            Some(Ignored) => {
                if let Some(more) = attached.filter(|_| !flag.starts_with("--")) {
                    self.rest.push_front(format!("-{more}").into());
                }
            }
            Some(Collected) => collected.push((flag.to_owned(), self.text(flag, attached)?)),
            Some(CollectedSwitch) => collected.push((flag.to_owned(), String::new())),
            Some(OtherCommand(command)) => self.select(command),
            Some(Hint(advice)) => return Err(self.hint_error(flag, advice)),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Gives the arguments to another command.
    fn select(&mut self, path: &str) {
        self.path = path.split(' ').map(str::to_owned).collect();
        self.command = descend(self.tree, &self.path).0;
    }

    /// A value that has to be there.
    fn text(&mut self, flag: &str, attached: Option<&str>) -> Result<String, clap::Error> {
        let value = self.value(attached).ok_or_else(|| self.error(&format!("'{flag}' needs a value")))?;
        value.into_string().map_err(|_| self.error(&format!("the value of '{flag}' is not UTF-8")))
    }

    /// The value of a flag: the one attached to it, or else the next argument.
    fn value(&mut self, attached: Option<&str>) -> Option<OsString> {
        attached.map(OsString::from).or_else(|| self.rest.pop_front())
    }

    /// The next argument. `--color` may also stand alone, if what follows is not meant as its value.
    fn value_of(&mut self, argument: &Arg) -> Option<OsString> {
        let is_meant = |word: &str| {
            ["yes", "no", "on", "off", "none", "true", "false"].contains(&word)
                || klamm_config::suggest(word, ["auto", "always", "never"].into_iter()).is_some()
        };
        if argument.get_id() == "color"
            && !self.rest.front().and_then(|next| next.to_str()).is_some_and(is_meant)
        {
            return Some("always".into());
        }
        self.rest.pop_front()
    }

    fn hint_error(&self, word: &str, advice: &str) -> clap::Error {
        self.error(&format!("'{word}' is not supported: {advice}"))
    }

    fn error(&self, message: &str) -> clap::Error {
        let message = with_target(self.tree, self.line, message);
        self.command.clone().error(ErrorKind::UnknownArgument, printable(&message))
    }
}

/// The subcommand that the first of `words` name, and the remaining words.
fn descend<'c, 'w, W: AsRef<OsStr>>(command: &'c Command, words: &'w [W]) -> (&'c Command, &'w [W]) {
    match words.first().and_then(|name| command.find_subcommand(name)) {
        Some(below) => descend(below, &words[1..]),
        None => (command, words),
    }
}

/// The names after `klamm` of a command in a built tree.
fn path_of(command: &Command) -> &str {
    command.get_bin_name().and_then(|name| name.split_once(' ')).map_or("", |(_, path)| path)
}

/// Sorts the positional arguments and appends their suffixes, `:` before `=`.
fn join_positionals(mut positionals: Vec<(usize, &str, OsString)>) -> Vec<OsString> {
    positionals.order_by_key(|(position, sign, _)| (*position, *sign));
    let mut words: Vec<OsString> = Vec::new();
    for (_, sign, value) in positionals {
        match words.last_mut().filter(|_| !sign.is_empty()) {
            Some(word) => {
                word.push(sign);
                word.push(value);
            }
            None => words.push(value),
        }
    }
    words
}

/// Splits a flag from its attached value; `None` if `word` is not a flag.
fn split(word: &OsStr) -> Option<(&str, Option<&str>)> {
    let word = word.to_str()?;
    if word.starts_with("--") {
        return Some(word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value))));
    }
    let letter = word.strip_prefix('-')?.chars().next()?;
    let (flag, value) = word.split_at(1 + letter.len_utf8());
    Some((flag, Some(value).filter(|value| !value.is_empty())))
}

fn find_argument<'a>(command: &'a Command, flag: &str) -> Option<&'a Arg> {
    let is_it = |argument: &&Arg| match flag.strip_prefix("--") {
        Some(long) => {
            argument.get_long() == Some(long)
                || argument.get_all_aliases().is_some_and(|all| all.contains(&long))
        }
        None => {
            let letter = flag.chars().nth(1);
            let aliases = argument.get_all_short_aliases().unwrap_or_default();
            letter.is_some()
                && (argument.get_short() == letter || aliases.into_iter().any(|c| Some(c) == letter))
        }
    };
    command.get_arguments().find(is_it)
}

/// The flags that stand for `value` of a foreign flag; `*` matches any value.
fn flags_for<'a>(meanings: &[(&str, &'a str)], value: &str) -> Option<&'a str> {
    let meaning = meanings.iter().find(|(known, _)| *known == "*" || known.eq_ignore_ascii_case(value));
    meaning.map(|(_, flags)| *flags)
}

fn takes_value(argument: &Arg) -> bool {
    argument.get_num_args().is_some_and(|count| count.min_values() > 0)
}
