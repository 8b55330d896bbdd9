//! Translates the commands and flags of other tools (Kafka's scripts, kcat, rpk) into klamm's. If there is no
//! equivalent, the error names the closest alternative.
//!
//! It is applied only to a command line that failed to parse, so it cannot change the meaning of klamm's own flags.

mod table;
mod tail;

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::{Arg, Args as _, Command};
use klamm_cli_base::args::Connection;
use klamm_types::Order as _;
use table::Alias::{Flag, Hint, Ignored, Positional, Prefixed, Subcommand, Suffix, Trailing, ValueMap};
use table::{FILE, look_up};
pub(crate) use tail::with_tail_habits;

/// Returns the translated command line, or `None` if there is nothing to translate. Fails
/// if a flag has no equivalent.
pub fn translate(tree: &Command, line: &[OsString]) -> Result<Option<Vec<OsString>>, clap::Error> {
    let mut rest: VecDeque<OsString> = line.iter().cloned().collect();
    let mut translated: Vec<OsString> = rest.pop_front().into_iter().collect();
    let mut translator = Translator { command: tree, path: Vec::new(), early: Vec::new(), rest };
    translator.find_command()?;
    translated.extend(translator.path.iter().map(OsString::from));
    translated.extend(translator.arguments()?);
    Ok((translated != line).then_some(translated))
}

struct Translator<'a> {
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
        // The first argument after the connection flags determines the hint.
        let expected = self.rest.get(early).and_then(|word| word.to_str()).unwrap_or_default();
        match look_up(&path, split(OsStr::new(expected)).map_or(expected, |(flag, _)| flag)) {
            Some(Hint(advice)) => Err(self.hint_error(expected, advice)),
            _ => Ok(false),
        }
    }

    /// The number of leading arguments that are connection flags or their values.
    fn leading_flags(&self) -> usize {
        let mut shared = Connection::augment_args(Command::new("klamm"));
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
    fn arguments(mut self) -> Result<Vec<OsString>, clap::Error> {
        let path = self.path.join(" ");
        let mut positionals = Vec::new();
        let mut translated = Vec::new();
        self.rest = self.early.drain(..).chain(self.rest.drain(..)).collect();
        while let Some(word) = self.rest.pop_front() {
            if word == "--" {
                translated.push(word);
                break;
            }
            let Some((flag, value)) = split(&word) else {
                if let Some(Flag(alias)) = look_up(&path, FILE) {
                    translated.push(alias.into());
                }
                translated.push(word);
                continue;
            };
            if let Some(argument) = find_argument(self.command, flag) {
                match value {
                    // Combined short flags.
                    Some(more) if !takes_value(argument) && !flag.starts_with("--") => {
                        translated.push(flag.into());
                        self.rest.push_front(format!("-{more}").into());
                    }
                    None if takes_value(argument) => {
                        translated.push(word);
                        translated.extend(self.value_of(argument));
                    }
                    _ => translated.push(word),
                }
                continue;
            }
            match look_up(&path, flag) {
                Some(Flag(alias)) if find_argument(self.command, alias).is_some() => {
                    let equals = if alias.starts_with("--") { "=" } else { "" };
                    let word = value.map_or(alias.to_owned(), |value| format!("{alias}{equals}{value}"));
                    self.rest.push_front(word.into());
                }
                Some(Positional(position)) => {
                    positionals.extend(self.value(value).map(|value| (position, "", value)));
                }
                Some(Prefixed(position, before)) => {
                    positionals.extend(self.value(value).map(|value| {
                        let mut word = OsString::from(before);
                        word.push(value);
                        (position, "", word)
                    }));
                }
                Some(Suffix(position, sign)) => {
                    positionals.extend(self.value(value).map(|value| (position, sign, value)));
                }
                Some(ValueMap(meanings, advice)) => {
                    let value = self.value(value).unwrap_or_default().to_string_lossy().into_owned();
                    let flags = flags_for(meanings, &value);
                    let flags = flags.ok_or_else(|| self.hint_error(&format!("{flag} {value}"), advice))?;
                    translated.extend(flags.split_whitespace().map(OsString::from));
                }
                Some(Ignored) => {
                    if let Some(more) = value.filter(|_| !flag.starts_with("--")) {
                        self.rest.push_front(format!("-{more}").into());
                    }
                }
                Some(Hint(advice)) => return Err(self.hint_error(flag, advice)),
                _ => translated.push(word),
            }
        }
        translated.extend(self.rest);
        Ok(join_positionals(positionals).into_iter().chain(translated).collect())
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
        self.command.clone().error(ErrorKind::UnknownArgument, format!("'{word}' is not supported: {advice}"))
    }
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

#[cfg(test)]
mod tests {
    use super::table::TABLE;
    use super::*;

    fn alias(line: &str) -> Result<String, String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let translated = translate(&crate::command(), &words).map_err(|error| error.to_string())?;
        let translated = translated.unwrap_or(words);
        Ok(translated.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn equivalent_flags_are_translated() {
        for (theirs, expected) in [
            // Kafka's scripts.
            (
                "klamm consume --bootstrap-server h:1 --topic t --from-beginning --max-messages 3",
                "klamm consume t --bootstrap h:1 --count 3",
            ),
            (
                "klamm topics --bootstrap-server=h:1 --create --topic t --partitions 3",
                "klamm topics create t --bootstrap=h:1 --partitions 3",
            ),
            (
                "klamm groups --reset-offsets --topic t --group g --to-earliest --execute",
                "klamm groups reset g t --to-earliest --execute",
            ),
            ("klamm reassign --execute --reassignment-json-file p.json", "klamm reassign run p.json"),
            ("klamm serve a.properties --override a=b", "klamm serve --config a.properties --set a=b"),
            ("klamm produce --topic t --producer-property acks=1", "klamm produce t -X acks=1"),
            (
                "klamm transactions --bootstrap-server h:1 abort --topic t --partition 2 --start-offset 5",
                "klamm transactions abort t:2=5 --bootstrap h:1",
            ),
            (
                "klamm transactions describe-producers --partition 2 --topic t",
                "klamm transactions producers t:2",
            ),
            (
                "klamm acls --bootstrap-server h:1 --add --allow-principal User:a --operation Read --topic t --group g",
                "klamm acls allow User:a Read topic:t group:g --bootstrap h:1",
            ),
            ("klamm acls --list --topic t", "klamm acls list topic:t"),
            (
                "klamm cluster elect-leaders --election-type UNCLEAN --topic t --partition 1",
                "klamm cluster elect-leaders t:1 --unclean",
            ),
            (
                "klamm cluster set-feature --feature a=1 --feature b=2 --dry-run",
                "klamm cluster set-feature a=1 b=2",
            ),
            (
                "klamm bench produce --topic t --num-records 9 --throughput -1 --record-size 1",
                "klamm bench produce t --records 9 --record-size 1",
            ),
            ("klamm bench consume --group g --topic t --messages 9", "klamm bench consume t --records 9"),
            // kafka_exporter's.
            (
                "klamm metrics --kafka.server=h:1 --topic.filter ^a --web.listen-address=:9308",
                "klamm metrics --bootstrap=h:1 --topics ^a --listen=:9308",
            ),
            // kcat's.
            ("klamm -b h:1 -t t -C -o -5 -eq", "klamm consume t -b h:1 -o -5 -e"),
            ("klamm -P -tt -K: -l f.txt", "klamm produce t -K: f.txt"),
            ("klamm consume -ett -p0", "klamm consume t -e -p0"),
            ("klamm -L -J -b h:1 -t t", "klamm topics describe t --json -b h:1"),
            // rpk's, kubectl's, everybody's.
            ("klamm consume t -n10 --brokers h:1", "klamm consume t --count=10 --bootstrap h:1"),
            ("klamm -b h:1 --timeout 1s topics list", "klamm topics list -b h:1 --timeout 1s"),
            ("klamm topics -d data list --json", "klamm topics list -d data --json"),
            ("klamm --bootstrap-server h:1 topics list", "klamm topics list --bootstrap h:1"),
            ("klamm help topics create", "klamm topics create --help"),
            ("klamm version", "klamm --version"),
        ] {
            assert_eq!(alias(theirs).as_deref(), Ok(expected), "{theirs}");
        }
    }

    #[test]
    fn native_and_unknown_flags_are_unchanged() {
        for line in [
            "klamm consume t -g g -o -5 --grep -t",
            "klamm produce t -- --topic",
            "klamm groups lag --topic t:0 --watch",
            "klamm dump-segment f --key-decoder-class --summary",
            "klamm log-dirs -p move",
            "klamm topics frobnicate --create",
            "klamm consume --frobnicate t",
            "klamm",
        ] {
            assert_eq!(alias(line).as_deref(), Ok(line));
        }
    }

    #[test]
    fn help_is_a_command_of_every_level() {
        for (typed, selected) in
            [("klamm help", "klamm --help"), ("klamm topics help", "klamm topics --help")]
        {
            assert_eq!(alias(typed).as_deref(), Ok(selected));
        }
    }

    #[test]
    fn flags_without_an_equivalent_produce_a_hint() {
        for (theirs, named) in [
            ("klamm -t orders", "klamm consume TOPIC"),
            ("klamm list", "klamm topics list"),
            ("klamm topics list -f json", "--json"),
            ("klamm topics add-partitions t -n 2", "klamm topics alter"),
            ("klamm consume t --property print.key=true", "-K DELIMITER"),
            ("klamm configs --alter --entity-type topics", "klamm configs set"),
            ("klamm configs --describe --entity-type topics", "topic:NAME"),
            ("klamm offsets get t --time -1", "--at latest"),
            (
                "klamm acls --add --allow-principal User:a --consumer --topic t",
                "acls allow PRINCIPAL consume",
            ),
            ("klamm acls --add --deny-principal User:a --topic t", "klamm acls deny PRINCIPAL"),
            ("klamm cluster --bootstrap-server h:1 version-mapping", "klamm cluster features"),
            ("klamm cluster disable --feature a", "klamm cluster set-feature FEATURE=0"),
            ("klamm bench produce --topic t --throughput 9", "klamm bench latency"),
        ] {
            let error = alias(theirs).unwrap_err();
            assert!(error.contains(named) && error.contains("Usage: klamm"), "{theirs}: {error}");
        }
    }

    #[test]
    fn every_alias_target_exists() {
        let tree = crate::command();
        let find = |path: &str| {
            path.split([' ', '*'])
                .filter(|name| !name.is_empty())
                .try_fold(&tree, |command, name| command.find_subcommand(name))
        };
        for (at, words, alias) in TABLE {
            let command = find(at).unwrap_or_else(|| panic!("there is no command {at:?}"));
            let has = |flag: &str| {
                let below =
                    command.get_subcommands().flat_map(|below| below.get_subcommands().chain([below]));
                below.chain([command]).any(|command| find_argument(command, flag).is_some())
            };
            match alias {
                Flag(flag) => assert!(has(flag), "{words}: {flag}"),
                Subcommand(names) => assert!(find(&format!("{at} {names}")).is_some(), "{words}: {names}"),
                ValueMap(meanings, _) => {
                    let mut flags = meanings.iter().flat_map(|(_, flags)| flags.split_whitespace());
                    assert!(flags.all(has), "{words}: {meanings:?}");
                }
                Positional(_) | Prefixed(..) | Suffix(..) | Ignored | Trailing(_) | Hint(_) => {}
            }
        }
    }
}
