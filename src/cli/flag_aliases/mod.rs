//! Translates the commands and flags of other tools (Kafka's scripts, kcat, rpk) into klamm's. If there is no
//! equivalent, the error names the closest alternative.
//!
//! It is applied only to a command line that failed to parse, so it cannot change the meaning of klamm's own flags.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};

use Alias::{Flag, Hint, Ignored, Positional, Prefixed, Subcommand, Suffix, Trailing, ValueMap};
use clap::error::ErrorKind;
use clap::{Arg, Args as _, Command};
use klamm_cli_base::args::Connection;

/// How another tool's flag or command is translated.
#[derive(Debug, Clone, Copy)]
enum Alias {
    /// Selects this subcommand, wherever it appears.
    Subcommand(&'static str),
    /// Equivalent to this flag.
    Flag(&'static str),
    /// Its value becomes the positional argument at this index.
    Positional(usize),
    /// Like `Positional`, with this prefix.
    Prefixed(usize, &'static str),
    /// Its value is appended to the positional argument at this index, after this separator.
    Suffix(usize, &'static str),
    /// Maps each value (`*` for any) to flags. Other values produce the hint.
    ValueMap(&'static [(&'static str, &'static str)], &'static str),
    /// Requests behavior that is already the default.
    Ignored,
    /// Becomes this flag at the end of the command line.
    Trailing(&'static str),
    /// Has no equivalent; the error includes this hint.
    Hint(&'static str),
}

/// Matches a positional argument of a command that takes none.
const FILE: &str = "FILE";

/// Rows of command path, foreign names and translation. A row also applies to subcommands; `""` is the top level and
/// `"*"` is every command. The row with the longest path takes precedence.
const TABLE: &[(&str, &str, Alias)] = &[
    ("*", "help", Trailing("--help")),
    ("", "version", Trailing("--version")),
    ("", "-C", Subcommand("consume")),
    ("", "-P", Subcommand("produce")),
    ("", "-L", Subcommand("topics describe")),
    ("", "-Q", Hint("'klamm offsets get TOPIC --at TIME' finds offsets by time")),
    ("", "-G", Hint("'klamm consume TOPIC -g GROUP' reads in a group")),
    ("", "-t --topic", Hint("'klamm consume TOPIC' reads a topic, 'klamm produce TOPIC' writes to it")),
    ("", "start", Hint("'klamm serve' starts a broker")),
    ("", "format storage", Hint("'klamm serve -d DIR' formats a new directory")),
    ("", "list ls", Hint("'klamm topics list' lists topics, 'klamm groups list' groups")),
    ("*", "--bootstrap-server --bootstrap-servers --broker-list --brokers", Flag("--bootstrap")),
    ("*", "--consumer.config --producer.config", Flag("--command-config")),
    ("*", "--command-property --consumer-property --producer-property", Flag("-X")),
    ("*", "-m", Flag("--timeout")),
    ("*", "-f --format", Hint("'--json' prints JSON")),
    ("*", "-J", Flag("--json")),
    ("consume", "-t --topic", Positional(0)),
    ("consume", "-C -q --from-beginning --follow", Ignored),
    ("consume", "-n --num --max-messages", Flag("--count")),
    ("consume", "--partition", Flag("--partitions")),
    ("consume", "-G", Flag("--group")),
    ("consume", "--include --whitelist", Hint("'klamm consume PATTERN -g GROUP' reads topics by a pattern")),
    ("consume", "--timeout-ms", Hint("'--idle 10s' stops after 10 seconds without a record")),
    ("consume", "--isolation-level", Hint("klamm shows committed records, and all with '--uncommitted'")),
    ("consume", "--output", Hint("use '--json' or '-f FORMAT'")),
    ("consume", "--read-committed", Ignored),
    (
        "consume",
        "--key-deserializer --value-deserializer",
        Hint("'-f FORMAT' prints numbers: '%v{big32}\\n'"),
    ),
    (
        "consume",
        "-O -s --property --formatter --formatter-property",
        Hint("'-K DELIMITER' also prints keys, and '-f FORMAT' prints any field: '%p %o %T %h %k: %s\\n'"),
    ),
    ("produce", "-t --topic", Positional(0)),
    ("produce", "-P -l -q", Ignored),
    ("produce", "--compression-codec", Flag("--compression")),
    ("produce", "--request-required-acks", Flag("--acks")),
    ("produce", "--batch-size", Hint("use '-X batch.size=BYTES'")),
    ("produce", "--sync", Ignored),
    ("produce", "--message-send-max-retries", Hint("'--timeout TIME' sets how long klamm retries")),
    (
        "produce",
        "--property --reader-property --line-reader",
        Hint("'-K DELIMITER' separates keys from values, and '-f FORMAT' reads any field: '%k:%v\\n'"),
    ),
    ("work", "-t --topic", Positional(0)),
    ("work", "--max-messages", Flag("--count")),
    ("work", "-P --max-procs", Flag("--jobs")),
    ("work", "--timeout-ms", Hint("'-e' stops when all existing records are processed")),
    ("work", "--property --formatter --formatter-property", Hint("use '-K DELIMITER' or '-f FORMAT'")),
    ("topics", "--list ls", Subcommand("list")),
    ("topics", "--create", Subcommand("create")),
    ("topics", "--describe", Subcommand("describe")),
    ("topics", "--alter", Subcommand("alter")),
    ("topics", "--delete", Subcommand("delete")),
    ("topics", "-t --topic", Positional(0)),
    ("topics", "--exclude-internal", Ignored),
    ("topics", "-c --topic-config", Flag("--config")),
    ("topics", "--under-replicated-partitions", Flag("--under-replicated")),
    ("topics", "--unavailable-partitions", Flag("--offline")),
    ("topics", "--under-min-isr-partitions", Flag("--under-min-isr")),
    ("topics", "--at-min-isr-partitions", Flag("--at-min-isr")),
    ("topics", "--topics-with-overrides", Hint("'klamm configs get topic:NAME' shows a topic's settings")),
    ("topics", "add-partitions", Hint("use 'klamm topics alter TOPIC --partitions COUNT'")),
    ("topics", "alter-config", Hint("use 'klamm configs set topic:NAME KEY=VALUE'")),
    ("topics describe", "-p --print-partitions -a --print-all", Ignored),
    ("topics alter", "--config --delete-config", Hint("use 'klamm configs set' or 'klamm configs unset'")),
    ("groups", "--list ls", Subcommand("list")),
    ("groups", "--describe", Subcommand("describe")),
    ("groups", "--delete", Subcommand("delete")),
    ("groups", "--reset-offsets", Subcommand("reset")),
    ("groups", "seek", Subcommand("reset")),
    ("groups", "--delete-offsets", Subcommand("delete-offsets")),
    ("groups", "-g -G --group", Positional(0)),
    ("groups", "--dry-run", Ignored),
    ("groups describe", "--all-groups", Flag("--all")),
    ("groups describe", "--offsets --state", Ignored),
    ("groups describe", "--members", Hint("'klamm groups members GROUP' shows them")),
    ("groups reset", "--export", Flag("--csv")),
    ("groups reset", "-t --topic", Positional(1)),
    ("groups delete-offsets", "-t --topic", Positional(1)),
    ("configs", "--describe", Subcommand("get")),
    ("configs", "--alter", Hint("use 'klamm configs set topic:NAME KEY=VALUE' or 'klamm configs unset'")),
    (
        "configs",
        "--entity-type --entity-name --topic --entity-default",
        Hint(
            "specify the entity first: topic:NAME, broker:ID, broker, group:NAME, client:NAME, user:NAME, ip:ADDRESS",
        ),
    ),
    ("cluster", "info metadata", Subcommand("nodes")),
    ("cluster", "--describe", Subcommand("quorum")),
    ("cluster quorum", "--status --replication --human-readable", Ignored),
    ("cluster nodes", "--include-fenced-brokers", Ignored),
    ("cluster unregister", "-i --id", Positional(0)),
    (
        "cluster add-voter",
        "--dry-run",
        Hint("'klamm cluster quorum' shows the observers that can become voters"),
    ),
    ("cluster remove-voter", "-i --controller-id", Positional(0)),
    ("cluster remove-voter", "--controller-directory-id", Flag("--directory")),
    ("cluster remove-voter", "--dry-run", Ignored),
    ("cluster features", "--node-id", Hint("'--json' shows what each broker supports")),
    (
        "cluster",
        "version-mapping feature-dependencies",
        Hint("'klamm cluster features' shows the levels that the brokers support"),
    ),
    ("cluster", "disable", Hint("'klamm cluster set-feature FEATURE=0 --downgrade' turns a feature off")),
    ("cluster set-feature", "--feature", Positional(0)),
    ("cluster set-feature", "--unsafe", Flag("--unsafe-downgrade")),
    ("cluster set-feature", "--dry-run", Ignored),
    (
        "cluster set-feature",
        "--metadata --release-version",
        Hint("specify each feature as FEATURE=LEVEL; 'klamm cluster features' lists them"),
    ),
    ("cluster elect-leaders", "--topic", Positional(0)),
    ("cluster elect-leaders", "--partition", Suffix(0, ":")),
    ("cluster elect-leaders", "--all-topic-partitions", Ignored),
    (
        "cluster elect-leaders",
        "--election-type",
        ValueMap(&[("preferred", ""), ("unclean", "--unclean")], "'--unclean' elects out-of-sync replicas"),
    ),
    (
        "cluster elect-leaders",
        "--path-to-json-file",
        Hint("specify the partitions: 'klamm cluster elect-leaders orders:0,2-4 returns'"),
    ),
    ("cluster elect-leaders", "--admin.config", Flag("--command-config")),
    ("offsets", "-t --topic", Positional(0)),
    ("offsets", "--time", Hint("use 'klamm offsets get TOPIC --at TIME'")),
    ("offsets", "--partitions", Hint("write them after the topic: orders:0,2-4")),
    (
        "offsets get",
        "--time",
        Hint("'--at latest' is Kafka's -1, '--at earliest' -2, '--at max-timestamp' -3"),
    ),
    ("offsets trim", "--offset-json-file", Hint("use 'klamm offsets trim TOPIC:PARTITIONS=OFFSET'")),
    ("reassign", "--generate", Subcommand("plan")),
    ("reassign", "--execute", Subcommand("run")),
    ("reassign", "--verify --list", Subcommand("status")),
    ("reassign", "--cancel", Subcommand("cancel")),
    ("reassign", "--reassignment-json-file", Hint("specify the topics: 'TOPIC[:PARTITIONS]…'")),
    ("reassign run", "--reassignment-json-file", Positional(0)),
    ("reassign plan", "--broker-list", Flag("--brokers")),
    ("reassign plan", "--topics-to-move-json-file", Hint("specify the topics: 'TOPIC[:PARTITIONS]…'")),
    ("serve", "--override", Flag("--set")),
    ("serve", FILE, Flag("--config")),
    ("verify", "-t --topic", Positional(0)),
    ("bench", "--topic", Positional(0)),
    ("bench", "--num-records --messages", Flag("--records")),
    ("bench", "--print-metrics --show-detailed-stats --hide-header", Ignored),
    ("bench", "--reporting-interval --date-format --socket-buffer-size", ValueMap(&[("*", "")], "")),
    (
        "bench produce",
        "--throughput",
        ValueMap(&[("-1", "")], "'klamm bench latency TOPIC --rate N' sends N records per second"),
    ),
    (
        "bench produce",
        "--payload-file --payload-delimiter --payload-monotonic",
        Hint("'--record-size SIZE' generates records of a fixed size"),
    ),
    (
        "bench produce",
        "--transactional-id --transaction-duration-ms",
        Hint("'klamm bench transactions TOPIC' measures transactions"),
    ),
    ("bench consume", "--fetch-size", Flag("--max-bytes")),
    ("bench consume", "--group", ValueMap(&[("*", "")], "")),
    ("bench consume", "--include", Hint("specify the topics by name")),
    (
        "bench consume",
        "--from-latest",
        Hint("the benchmark always reads existing records from the beginning"),
    ),
    ("bench share", "--threads", Flag("--connections")),
    ("bench share", "--group", ValueMap(&[("*", "")], "")),
    (
        "bench share",
        "--num-records --messages",
        Hint("the benchmark reads all existing records, or stops after '--duration'"),
    ),
    ("transactions", "--list ls", Subcommand("list")),
    ("transactions", "--transactional-id", Positional(0)),
    ("transactions", "describe-producers", Subcommand("producers")),
    ("transactions", "forceTerminateTransaction fence", Subcommand("terminate")),
    ("transactions", "--topic", Positional(0)),
    ("transactions", "--partition", Suffix(0, ":")),
    ("transactions", "--broker-id", Flag("--broker")),
    ("transactions list", "--transactional-id-pattern", Flag("--pattern")),
    ("transactions list", "--duration-filter", Hint("use '--longer-than 10s'")),
    ("transactions find-hanging", "--max-transaction-timeout", Hint("use '--longer-than 15m'")),
    ("transactions abort", "--start-offset", Suffix(0, "=")),
    (
        "transactions abort",
        "--producer-id --producer-epoch --coordinator-epoch",
        Hint(
            "identify the transaction by its start offset: 'klamm transactions abort TOPIC:PARTITION=OFFSET'",
        ),
    ),
    ("acls", "--list ls", Subcommand("list")),
    ("acls", "--add create", Subcommand("allow")),
    ("acls", "--remove delete", Subcommand("revoke")),
    ("acls", "--allow-principal --principal", Positional(0)),
    ("acls", "--deny-principal", Hint("use 'klamm acls deny PRINCIPAL OPERATION RESOURCE'")),
    ("acls", "--operation", Positional(1)),
    ("acls", "--topic", Prefixed(2, "topic:")),
    ("acls", "--group", Prefixed(2, "group:")),
    ("acls", "--transactional-id", Prefixed(2, "transactional-id:")),
    ("acls", "--delegation-token", Prefixed(2, "delegation-token:")),
    ("acls", "--user-principal", Prefixed(2, "user:")),
    ("acls", "--cluster", Hint("write it without dashes: 'klamm acls allow PRINCIPAL alter cluster'")),
    ("acls", "--allow-host --deny-host", Flag("--host")),
    ("acls", "--producer", Hint("use 'klamm acls allow PRINCIPAL produce topic:NAME'")),
    ("acls", "--consumer", Hint("use 'klamm acls allow PRINCIPAL consume topic:NAME group:NAME'")),
    ("acls", "--idempotent", Hint("use 'klamm acls allow PRINCIPAL idempotent-write cluster'")),
    (
        "acls",
        "--resource-pattern-type",
        Hint("'topic:orders-*' matches every topic with that prefix, and 'topic:*' every topic"),
    ),
    ("acls allow", "--force", Ignored),
    ("acls revoke", "--force", Flag("--execute")),
    ("metrics", "--kafka.server", Flag("--bootstrap")),
    ("metrics", "--web.listen-address", Flag("--listen")),
    ("metrics", "--web.telemetry-path", Hint("the metrics are always at /metrics")),
    ("metrics", "--topic.filter", Flag("--topics")),
    ("metrics", "--topic.exclude", Flag("--exclude-topics")),
    ("metrics", "--topic.config", Flag("--topic-config")),
    ("metrics", "--group.filter", Flag("--groups")),
    ("metrics", "--group.exclude", Flag("--exclude-groups")),
    ("metrics", "--offset.show-all", Ignored),
    ("metrics", "--kafka.version --refresh.metadata", Hint("klamm determines this automatically")),
    ("metrics", "--kafka.labels", Hint("add labels in Prometheus, with 'labels' in 'static_configs'")),
    (
        "metrics",
        "--sasl.enabled --sasl.mechanism --sasl.username --sasl.password",
        Hint(
            "'-F FILE' takes Kafka's client properties: security.protocol, sasl.mechanism, sasl.jaas.config",
        ),
    ),
    (
        "metrics",
        "--tls.enabled --tls.ca-file --tls.cert-file --tls.key-file",
        Hint("'-F FILE' takes Kafka's client properties: security.protocol, ssl.truststore.location"),
    ),
    ("log-dirs", "--topic --topic-list", Positional(0)),
    ("log-dirs", "--broker-list", Flag("--broker")),
    ("log-dirs", "--describe", Ignored),
];

/// The most specific row for `word` under the command at `path`.
fn look_up(path: &str, word: &str) -> Option<Alias> {
    let applies = |at: &str| match path.strip_prefix(at) {
        Some(rest) => rest.is_empty() || (!at.is_empty() && rest.starts_with(' ')),
        None => at == "*",
    };
    let rows =
        TABLE.iter().filter(|(at, words, _)| applies(at) && words.split(' ').any(|known| known == word));
    rows.max_by_key(|(at, ..)| at.len()).map(|(.., alias)| *alias)
}

/// Translates `line`, which starts with the program name. Returns `None` if nothing changed, and an error with a hint
/// if a flag has no equivalent.
pub fn translate(tree: &Command, line: &[OsString]) -> Result<Option<Vec<OsString>>, clap::Error> {
    let mut tree = tree.clone();
    tree.build();
    let mut rest: VecDeque<OsString> = line.iter().cloned().collect();
    let mut translated: Vec<OsString> = rest.pop_front().into_iter().collect();
    let mut translator = Translator { command: &tree, path: Vec::new(), early: Vec::new(), rest };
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
        let wanted = self.rest.get(early).and_then(|word| word.to_str()).unwrap_or_default();
        match look_up(&path, split(OsStr::new(wanted)).map_or(wanted, |(flag, _)| flag)) {
            Some(Hint(advice)) => Err(self.hint_error(wanted, advice)),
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
                        translated.extend(self.rest.pop_front());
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
                Some(Positional(place)) => {
                    positionals.extend(self.value(value).map(|value| (place, "", value)));
                }
                Some(Prefixed(place, before)) => {
                    positionals.extend(self.value(value).map(|value| {
                        let mut word = OsString::from(before);
                        word.push(value);
                        (place, "", word)
                    }));
                }
                Some(Suffix(place, sign)) => {
                    positionals.extend(self.value(value).map(|value| (place, sign, value)));
                }
                Some(ValueMap(meanings, advice)) => {
                    let value = self.value(value).unwrap_or_default().to_string_lossy().into_owned();
                    let is_it =
                        |translated: &str| translated == "*" || translated.eq_ignore_ascii_case(&value);
                    let Some((_, flags)) = meanings.iter().find(|(translated, _)| is_it(translated)) else {
                        return Err(self.hint_error(&format!("{flag} {value}"), advice));
                    };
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

    fn hint_error(&self, word: &str, advice: &str) -> clap::Error {
        self.command.clone().error(ErrorKind::UnknownArgument, format!("'{word}' is not supported: {advice}"))
    }
}

/// Sorts the positional arguments and appends their suffixes, `:` before `=`.
fn join_positionals(mut positionals: Vec<(usize, &str, OsString)>) -> Vec<OsString> {
    positionals.sort_by_key(|(place, sign, _)| (*place, *sign));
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

fn takes_value(argument: &Arg) -> bool {
    argument.get_num_args().is_some_and(|count| count.min_values() > 0)
}

#[cfg(test)]
mod tests {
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
        let mut tree = crate::command();
        tree.build();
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
