//! The words of other tools: Kafka's scripts, kcat, rpk. What means the same here is taken; else the error names
//! klamm's word.
//!
//! This is asked only about a line that did not parse: what klamm's own words mean, nothing here can change.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};

use Ours::{Always, Behind, Flag, Instead, Last, Named, Place, Says, Sub};
use clap::error::ErrorKind;
use clap::{Arg, Args as _, Command};
use klamm_cli_base::args::Connection;

/// What a word of another tool is here.
#[derive(Debug, Clone, Copy)]
enum Ours {
    /// It asks for this command, wherever it stands.
    Sub(&'static str),
    /// This flag means the same.
    Flag(&'static str),
    /// Its value is an argument without a flag, in this place.
    Place(usize),
    /// Its value is an argument in this place, behind this word.
    Named(usize, &'static str),
    /// Its value stands behind the argument in this place, with this sign before it.
    Behind(usize, &'static str),
    /// Its value stands for these flags (`*`: any value), or it is like [`Ours::Instead`].
    Says(&'static [(&'static str, &'static str)], &'static str),
    /// It asks for what is always so.
    Always,
    /// It asks this flag of the command that follows.
    Last(&'static str),
    /// Nothing means the same. This leads to what was wanted.
    Instead(&'static str),
}

/// A word that is no flag, where a command takes none.
const FILE: &str = "FILE";

/// For a command and all below it (`""`: in front of any, `"*"`: everywhere): words of other tools, and what they are
/// here. Of several rows the one for the nearest command counts.
const TABLE: &[(&str, &str, Ours)] = &[
    ("*", "help", Last("--help")),
    ("", "version", Last("--version")),
    ("", "-C", Sub("consume")),
    ("", "-P", Sub("produce")),
    ("", "-L", Sub("topics describe")),
    ("", "-Q", Instead("'klamm offsets get TOPIC --at TIME' finds offsets by time")),
    ("", "-G", Instead("'klamm consume TOPIC -g GROUP' reads in a group")),
    ("", "-t --topic", Instead("'klamm consume TOPIC' reads a topic, 'klamm produce TOPIC' writes to it")),
    ("", "start", Instead("'klamm serve' starts a broker")),
    ("", "format storage", Instead("'klamm serve -d DIR' formats a new directory")),
    ("", "list ls", Instead("'klamm topics list' lists topics, 'klamm groups list' groups")),
    ("*", "--bootstrap-server --bootstrap-servers --broker-list --brokers", Flag("--bootstrap")),
    ("*", "--consumer.config --producer.config", Flag("--command-config")),
    ("*", "--command-property --consumer-property --producer-property", Flag("-X")),
    ("*", "-m", Flag("--timeout")),
    ("*", "-f --format", Instead("'--json' prints JSON")),
    ("*", "-J", Flag("--json")),
    ("consume", "-t --topic", Place(0)),
    ("consume", "-C -q --from-beginning --follow", Always),
    ("consume", "-n --num --max-messages", Flag("--count")),
    ("consume", "--partition", Flag("--partitions")),
    ("consume", "-G", Flag("--group")),
    (
        "consume",
        "--include --whitelist",
        Instead("'klamm consume PATTERN -g GROUP' reads topics by a pattern"),
    ),
    ("consume", "--timeout-ms", Instead("'--idle 10s' stops after 10 seconds without a record")),
    ("consume", "--isolation-level", Instead("klamm shows committed records, and all with '--uncommitted'")),
    ("consume", "--output", Instead("use '--json' or '-f FORMAT'")),
    ("consume", "--read-committed", Always),
    (
        "consume",
        "--key-deserializer --value-deserializer",
        Instead("'-f FORMAT' prints numbers: '%v{big32}\\n'"),
    ),
    (
        "consume",
        "-O -s --property --formatter --formatter-property",
        Instead("'-K DELIMITER' also prints keys, and '-f FORMAT' prints any field: '%p %o %T %h %k: %s\\n'"),
    ),
    ("produce", "-t --topic", Place(0)),
    ("produce", "-P -l -q", Always),
    ("produce", "--compression-codec", Flag("--compression")),
    ("produce", "--request-required-acks", Flag("--acks")),
    ("produce", "--batch-size", Instead("use '-X batch.size=BYTES'")),
    ("produce", "--sync", Always),
    ("produce", "--message-send-max-retries", Instead("'--timeout TIME' sets how long klamm retries")),
    (
        "produce",
        "--property --reader-property --line-reader",
        Instead("'-K DELIMITER' separates keys from values, and '-f FORMAT' reads any field: '%k:%v\\n'"),
    ),
    ("work", "-t --topic", Place(0)),
    ("work", "--max-messages", Flag("--count")),
    ("work", "-P --max-procs", Flag("--jobs")),
    ("work", "--timeout-ms", Instead("'-e' stops when all existing records are processed")),
    ("work", "--property --formatter --formatter-property", Instead("use '-K DELIMITER' or '-f FORMAT'")),
    ("topics", "--list ls", Sub("list")),
    ("topics", "--create", Sub("create")),
    ("topics", "--describe", Sub("describe")),
    ("topics", "--alter", Sub("alter")),
    ("topics", "--delete", Sub("delete")),
    ("topics", "-t --topic", Place(0)),
    ("topics", "--exclude-internal", Always),
    ("topics", "-c --topic-config", Flag("--config")),
    ("topics", "--under-replicated-partitions", Flag("--under-replicated")),
    ("topics", "--unavailable-partitions", Flag("--offline")),
    ("topics", "--under-min-isr-partitions", Flag("--under-min-isr")),
    ("topics", "--at-min-isr-partitions", Flag("--at-min-isr")),
    ("topics", "--topics-with-overrides", Instead("'klamm configs get topic:NAME' shows a topic's settings")),
    ("topics", "add-partitions", Instead("use 'klamm topics alter TOPIC --partitions COUNT'")),
    ("topics", "alter-config", Instead("use 'klamm configs set topic:NAME KEY=VALUE'")),
    ("topics describe", "-p --print-partitions -a --print-all", Always),
    ("topics alter", "--config --delete-config", Instead("use 'klamm configs set' or 'klamm configs unset'")),
    ("groups", "--list ls", Sub("list")),
    ("groups", "--describe", Sub("describe")),
    ("groups", "--delete", Sub("delete")),
    ("groups", "--reset-offsets", Sub("reset")),
    ("groups", "seek", Sub("reset")),
    ("groups", "--delete-offsets", Sub("delete-offsets")),
    ("groups", "-g -G --group", Place(0)),
    ("groups", "--dry-run", Always),
    ("groups describe", "--all-groups", Flag("--all")),
    ("groups describe", "--offsets --state", Always),
    ("groups describe", "--members", Instead("'klamm groups members GROUP' shows them")),
    ("groups reset", "--export", Flag("--csv")),
    ("groups reset", "-t --topic", Place(1)),
    ("groups delete-offsets", "-t --topic", Place(1)),
    ("configs", "--describe", Sub("get")),
    ("configs", "--alter", Instead("use 'klamm configs set topic:NAME KEY=VALUE' or 'klamm configs unset'")),
    (
        "configs",
        "--entity-type --entity-name --topic --entity-default",
        Instead(
            "specify the entity first: topic:NAME, broker:ID, broker, group:NAME, client:NAME, user:NAME, ip:ADDRESS",
        ),
    ),
    ("cluster", "info metadata", Sub("nodes")),
    ("cluster", "--describe", Sub("quorum")),
    ("cluster quorum", "--status --replication --human-readable", Always),
    ("cluster nodes", "--include-fenced-brokers", Always),
    ("cluster unregister", "-i --id", Place(0)),
    (
        "cluster add-voter",
        "--dry-run",
        Instead("'klamm cluster quorum' shows the observers that can become voters"),
    ),
    ("cluster remove-voter", "-i --controller-id", Place(0)),
    ("cluster remove-voter", "--controller-directory-id", Flag("--directory")),
    ("cluster remove-voter", "--dry-run", Always),
    ("cluster features", "--node-id", Instead("'--json' shows what each broker supports")),
    (
        "cluster",
        "version-mapping feature-dependencies",
        Instead("'klamm cluster features' shows the levels that the brokers support"),
    ),
    ("cluster", "disable", Instead("'klamm cluster set-feature FEATURE=0 --downgrade' turns a feature off")),
    ("cluster set-feature", "--feature", Place(0)),
    ("cluster set-feature", "--unsafe", Flag("--unsafe-downgrade")),
    ("cluster set-feature", "--dry-run", Always),
    (
        "cluster set-feature",
        "--metadata --release-version",
        Instead("specify each feature as FEATURE=LEVEL; 'klamm cluster features' lists them"),
    ),
    ("cluster elect-leaders", "--topic", Place(0)),
    ("cluster elect-leaders", "--partition", Behind(0, ":")),
    ("cluster elect-leaders", "--all-topic-partitions", Always),
    (
        "cluster elect-leaders",
        "--election-type",
        Says(&[("preferred", ""), ("unclean", "--unclean")], "'--unclean' elects out-of-sync replicas"),
    ),
    (
        "cluster elect-leaders",
        "--path-to-json-file",
        Instead("specify the partitions: 'klamm cluster elect-leaders orders:0,2-4 returns'"),
    ),
    ("cluster elect-leaders", "--admin.config", Flag("--command-config")),
    ("offsets", "-t --topic", Place(0)),
    ("offsets", "--time", Instead("use 'klamm offsets get TOPIC --at TIME'")),
    ("offsets", "--partitions", Instead("write them after the topic: orders:0,2-4")),
    (
        "offsets get",
        "--time",
        Instead("'--at latest' is Kafka's -1, '--at earliest' -2, '--at max-timestamp' -3"),
    ),
    ("offsets trim", "--offset-json-file", Instead("use 'klamm offsets trim TOPIC:PARTITIONS=OFFSET'")),
    ("reassign", "--generate", Sub("plan")),
    ("reassign", "--execute", Sub("run")),
    ("reassign", "--verify --list", Sub("status")),
    ("reassign", "--cancel", Sub("cancel")),
    ("reassign", "--reassignment-json-file", Instead("specify the topics: 'TOPIC[:PARTITIONS]…'")),
    ("reassign run", "--reassignment-json-file", Place(0)),
    ("reassign plan", "--broker-list", Flag("--brokers")),
    ("reassign plan", "--topics-to-move-json-file", Instead("specify the topics: 'TOPIC[:PARTITIONS]…'")),
    ("serve", "--override", Flag("--set")),
    ("serve", FILE, Flag("--config")),
    ("verify", "-t --topic", Place(0)),
    ("bench", "--topic", Place(0)),
    ("bench", "--num-records --messages", Flag("--records")),
    ("bench", "--print-metrics --show-detailed-stats --hide-header", Always),
    ("bench", "--reporting-interval --date-format --socket-buffer-size", Says(&[("*", "")], "")),
    (
        "bench produce",
        "--throughput",
        Says(&[("-1", "")], "'klamm bench latency TOPIC --rate N' sends N records per second"),
    ),
    (
        "bench produce",
        "--payload-file --payload-delimiter --payload-monotonic",
        Instead("'--record-size SIZE' generates records of a fixed size"),
    ),
    (
        "bench produce",
        "--transactional-id --transaction-duration-ms",
        Instead("'klamm bench transactions TOPIC' measures transactions"),
    ),
    ("bench consume", "--fetch-size", Flag("--max-bytes")),
    ("bench consume", "--group", Says(&[("*", "")], "")),
    ("bench consume", "--include", Instead("specify the topics by name")),
    (
        "bench consume",
        "--from-latest",
        Instead("the benchmark always reads existing records from the beginning"),
    ),
    ("bench share", "--threads", Flag("--connections")),
    ("bench share", "--group", Says(&[("*", "")], "")),
    (
        "bench share",
        "--num-records --messages",
        Instead("the benchmark reads all existing records, or stops after '--duration'"),
    ),
    ("transactions", "--list ls", Sub("list")),
    ("transactions", "--transactional-id", Place(0)),
    ("transactions", "describe-producers", Sub("producers")),
    ("transactions", "forceTerminateTransaction fence", Sub("terminate")),
    ("transactions", "--topic", Place(0)),
    ("transactions", "--partition", Behind(0, ":")),
    ("transactions", "--broker-id", Flag("--broker")),
    ("transactions list", "--transactional-id-pattern", Flag("--pattern")),
    ("transactions list", "--duration-filter", Instead("use '--longer-than 10s'")),
    ("transactions find-hanging", "--max-transaction-timeout", Instead("use '--longer-than 15m'")),
    ("transactions abort", "--start-offset", Behind(0, "=")),
    (
        "transactions abort",
        "--producer-id --producer-epoch --coordinator-epoch",
        Instead(
            "identify the transaction by its start offset: 'klamm transactions abort TOPIC:PARTITION=OFFSET'",
        ),
    ),
    ("acls", "--list ls", Sub("list")),
    ("acls", "--add create", Sub("allow")),
    ("acls", "--remove delete", Sub("revoke")),
    ("acls", "--allow-principal --principal", Place(0)),
    ("acls", "--deny-principal", Instead("use 'klamm acls deny PRINCIPAL OPERATION RESOURCE'")),
    ("acls", "--operation", Place(1)),
    ("acls", "--topic", Named(2, "topic:")),
    ("acls", "--group", Named(2, "group:")),
    ("acls", "--transactional-id", Named(2, "transactional-id:")),
    ("acls", "--delegation-token", Named(2, "delegation-token:")),
    ("acls", "--user-principal", Named(2, "user:")),
    ("acls", "--cluster", Instead("write it without dashes: 'klamm acls allow PRINCIPAL alter cluster'")),
    ("acls", "--allow-host --deny-host", Flag("--host")),
    ("acls", "--producer", Instead("use 'klamm acls allow PRINCIPAL produce topic:NAME'")),
    ("acls", "--consumer", Instead("use 'klamm acls allow PRINCIPAL consume topic:NAME group:NAME'")),
    ("acls", "--idempotent", Instead("use 'klamm acls allow PRINCIPAL idempotent-write cluster'")),
    (
        "acls",
        "--resource-pattern-type",
        Instead("'topic:orders-*' matches every topic with that prefix, and 'topic:*' every topic"),
    ),
    ("acls allow", "--force", Always),
    ("acls revoke", "--force", Flag("--execute")),
    ("metrics", "--kafka.server", Flag("--bootstrap")),
    ("metrics", "--web.listen-address", Flag("--listen")),
    ("metrics", "--web.telemetry-path", Instead("the metrics are always at /metrics")),
    ("metrics", "--topic.filter", Flag("--topics")),
    ("metrics", "--topic.exclude", Flag("--exclude-topics")),
    ("metrics", "--topic.config", Flag("--topic-config")),
    ("metrics", "--group.filter", Flag("--groups")),
    ("metrics", "--group.exclude", Flag("--exclude-groups")),
    ("metrics", "--offset.show-all", Always),
    ("metrics", "--kafka.version --refresh.metadata", Instead("klamm determines this automatically")),
    ("metrics", "--kafka.labels", Instead("add labels in Prometheus, with 'labels' in 'static_configs'")),
    (
        "metrics",
        "--sasl.enabled --sasl.mechanism --sasl.username --sasl.password",
        Instead(
            "'-F FILE' takes Kafka's client properties: security.protocol, sasl.mechanism, sasl.jaas.config",
        ),
    ),
    (
        "metrics",
        "--tls.enabled --tls.ca-file --tls.cert-file --tls.key-file",
        Instead("'-F FILE' takes Kafka's client properties: security.protocol, ssl.truststore.location"),
    ),
    ("log-dirs", "--topic --topic-list", Place(0)),
    ("log-dirs", "--broker-list", Flag("--broker")),
    ("log-dirs", "--describe", Always),
];

/// The row for `word` that is nearest to the command at `path`.
fn look_up(path: &str, word: &str) -> Option<Ours> {
    let holds = |at: &str| match path.strip_prefix(at) {
        Some(rest) => rest.is_empty() || (!at.is_empty() && rest.starts_with(' ')),
        None => at == "*",
    };
    let rows = TABLE.iter().filter(|(at, words, _)| holds(at) && words.split(' ').any(|known| known == word));
    rows.max_by_key(|(at, ..)| at.len()).map(|(.., ours)| *ours)
}

/// `line`, the program's name first, in klamm's words; `None` where it is already.
///
/// # Errors
/// Where klamm has another way to what a word asks for.
pub fn in_our_words(tree: &Command, line: &[OsString]) -> Result<Option<Vec<OsString>>, clap::Error> {
    let mut tree = tree.clone();
    tree.build();
    let mut rest: VecDeque<OsString> = line.iter().cloned().collect();
    let mut said: Vec<OsString> = rest.pop_front().into_iter().collect();
    let mut reading = Reading { command: &tree, path: Vec::new(), early: Vec::new(), rest };
    reading.find_command()?;
    said.extend(reading.path.iter().map(OsString::from));
    said.extend(reading.arguments()?);
    Ok((said != line).then_some(said))
}

/// A line, as far as it was read.
struct Reading<'a> {
    command: &'a Command,
    /// The names that led to it.
    path: Vec<String>,
    /// Flags that stood before the command's name.
    early: Vec<OsString>,
    rest: VecDeque<OsString>,
}

impl Reading<'_> {
    /// Goes down to the command that is meant.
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

    /// Brings the command's name to the front; false where there is none.
    fn translate_command(&mut self) -> Result<bool, clap::Error> {
        // As kubectl and git take it: where to first, then what.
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
        // A flag that stands for a command may stand anywhere among flags, a name only in front.
        let has_flags = self.rest.front().is_some_and(|word| split(word).is_some());
        for at in (0..self.rest.len()).take_while(|&at| at == 0 || has_flags) {
            if at > 0 && split(&self.rest[at]).is_none() {
                continue;
            }
            match self.rest[at].to_str().and_then(|word| look_up(&path, word)) {
                Some(Sub(names)) => {
                    self.rest.remove(at);
                    names.rsplit(' ').for_each(|name| self.rest.push_front(name.into()));
                    return Ok(true);
                }
                Some(Last(flag)) => {
                    self.rest.remove(at);
                    let names_a_command = !self.rest.is_empty();
                    self.rest.push_back(flag.into());
                    return Ok(names_a_command);
                }
                _ => {}
            }
        }
        // Whatever flags say where to, the first word behind them tells what was wanted.
        let wanted = self.rest.get(early).and_then(|word| word.to_str()).unwrap_or_default();
        match look_up(&path, split(OsStr::new(wanted)).map_or(wanted, |(flag, _)| flag)) {
            Some(Instead(advice)) => Err(self.advise(wanted, advice)),
            _ => Ok(false),
        }
    }

    /// How many words at the front are flags that say where to, with their values.
    fn leading_flags(&self) -> usize {
        let mut shared = Connection::augment_args(Command::new("klamm"));
        shared.build();
        let mut count = 0;
        while let Some((flag, value)) = self.rest.get(count).and_then(|word| split(word)) {
            let flag = match look_up("", flag) {
                Some(Flag(ours)) => ours,
                _ => flag,
            };
            let Some(argument) = find_argument(&shared, flag) else { break };
            count += if takes_value(argument) && value.is_none() { 2 } else { 1 };
        }
        count
    }

    /// What follows the command, flag by flag; first what had a flag elsewhere and has none here.
    fn arguments(mut self) -> Result<Vec<OsString>, clap::Error> {
        let path = self.path.join(" ");
        let mut placed = Vec::new();
        let mut said = Vec::new();
        self.rest = self.early.drain(..).chain(self.rest.drain(..)).collect();
        while let Some(word) = self.rest.pop_front() {
            if word == "--" {
                said.push(word);
                break;
            }
            let Some((flag, value)) = split(&word) else {
                if let Some(Flag(ours)) = look_up(&path, FILE) {
                    said.push(ours.into());
                }
                said.push(word);
                continue;
            };
            if let Some(argument) = find_argument(self.command, flag) {
                match value {
                    // Further flags of one letter.
                    Some(more) if !takes_value(argument) && !flag.starts_with("--") => {
                        said.push(flag.into());
                        self.rest.push_front(format!("-{more}").into());
                    }
                    None if takes_value(argument) => {
                        said.push(word);
                        said.extend(self.rest.pop_front());
                    }
                    _ => said.push(word),
                }
                continue;
            }
            match look_up(&path, flag) {
                Some(Flag(ours)) if find_argument(self.command, ours).is_some() => {
                    let equals = if ours.starts_with("--") { "=" } else { "" };
                    let word = value.map_or(ours.to_owned(), |value| format!("{ours}{equals}{value}"));
                    self.rest.push_front(word.into());
                }
                Some(Place(place)) => placed.extend(self.value(value).map(|value| (place, "", value))),
                Some(Named(place, before)) => {
                    placed.extend(self.value(value).map(|value| {
                        let mut word = OsString::from(before);
                        word.push(value);
                        (place, "", word)
                    }));
                }
                Some(Behind(place, sign)) => {
                    placed.extend(self.value(value).map(|value| (place, sign, value)));
                }
                Some(Says(meanings, advice)) => {
                    let value = self.value(value).unwrap_or_default().to_string_lossy().into_owned();
                    let is_it = |said: &str| said == "*" || said.eq_ignore_ascii_case(&value);
                    let Some((_, flags)) = meanings.iter().find(|(said, _)| is_it(said)) else {
                        return Err(self.advise(&format!("{flag} {value}"), advice));
                    };
                    said.extend(flags.split_whitespace().map(OsString::from));
                }
                Some(Always) => {
                    if let Some(more) = value.filter(|_| !flag.starts_with("--")) {
                        self.rest.push_front(format!("-{more}").into());
                    }
                }
                Some(Instead(advice)) => return Err(self.advise(flag, advice)),
                _ => said.push(word),
            }
        }
        said.extend(self.rest);
        Ok(in_place(placed).into_iter().chain(said).collect())
    }

    /// The value of a flag: the one attached to it, or else the next argument.
    fn value(&mut self, attached: Option<&str>) -> Option<OsString> {
        attached.map(OsString::from).or_else(|| self.rest.pop_front())
    }

    fn advise(&self, word: &str, advice: &str) -> clap::Error {
        self.command.clone().error(ErrorKind::UnknownArgument, format!("'{word}' is not supported: {advice}"))
    }
}

/// Arguments in their places, each with what stands behind it: `:` before `=`.
fn in_place(mut placed: Vec<(usize, &str, OsString)>) -> Vec<OsString> {
    placed.sort_by_key(|(place, sign, _)| (*place, *sign));
    let mut words: Vec<OsString> = Vec::new();
    for (_, sign, value) in placed {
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

/// A flag and what is attached to it; `None` for a word that is no flag.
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

/// Whether the word behind it belongs to it.
fn takes_value(argument: &Arg) -> bool {
    argument.get_num_args().is_some_and(|count| count.min_values() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ours(line: &str) -> Result<String, String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let said = in_our_words(&crate::command(), &words).map_err(|error| error.to_string())?;
        let said = said.unwrap_or(words);
        Ok(said.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn what_means_the_same_is_taken() {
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
            assert_eq!(ours(theirs).as_deref(), Ok(expected), "{theirs}");
        }
    }

    #[test]
    fn klamms_own_words_and_what_nobody_knows_stay() {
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
            assert_eq!(ours(line).as_deref(), Ok(line));
        }
    }

    #[test]
    fn help_is_a_command_of_every_level() {
        for (typed, meant) in [("klamm help", "klamm --help"), ("klamm topics help", "klamm topics --help")] {
            assert_eq!(ours(typed).as_deref(), Ok(meant));
        }
    }

    #[test]
    fn what_means_nothing_the_same_leads_to_klamms_word() {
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
            let error = ours(theirs).unwrap_err();
            assert!(error.contains(named) && error.contains("Usage: klamm"), "{theirs}: {error}");
        }
    }

    #[test]
    fn every_word_of_ours_in_the_table_exists() {
        let mut tree = crate::command();
        tree.build();
        let find = |path: &str| {
            path.split([' ', '*'])
                .filter(|name| !name.is_empty())
                .try_fold(&tree, |command, name| command.find_subcommand(name))
        };
        for (at, words, ours) in TABLE {
            let command = find(at).unwrap_or_else(|| panic!("there is no command {at:?}"));
            let has = |flag: &str| {
                let below =
                    command.get_subcommands().flat_map(|below| below.get_subcommands().chain([below]));
                below.chain([command]).any(|command| find_argument(command, flag).is_some())
            };
            match ours {
                Flag(flag) => assert!(has(flag), "{words}: {flag}"),
                Sub(names) => assert!(find(&format!("{at} {names}")).is_some(), "{words}: {names}"),
                Says(meanings, _) => {
                    let mut flags = meanings.iter().flat_map(|(_, flags)| flags.split_whitespace());
                    assert!(flags.all(has), "{words}: {meanings:?}");
                }
                Place(_) | Named(..) | Behind(..) | Always | Last(_) | Instead(_) => {}
            }
        }
    }
}
