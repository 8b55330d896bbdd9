//! Decides which names belong at the cursor, and finds them. An argument's value name tells, so a new command needs no
//! code here.

use std::ffi::OsString;
use std::sync::mpsc;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args as _, Command, FromArgMatches as _};
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::groups::requests;
use klamm_cli_base::named_clusters;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{ClientOptions, Topics};
use klamm_config::{ConfigKey, Scope, table};
use klamm_directory::groups::StoredGroups;
use klamm_types::{Clock as _, Order as _, Period, SystemClock};

use super::line::{CURSOR, Line};
use super::tree;
use crate::{flag_aliases, manual};

/// How long the user waits for a cluster or a directory, unless the line has `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A connection that fails after a longer time was slow rather than refused.
const REJECTION_TIME: Duration = Duration::from_millis(200);
/// The ids and flags of the arguments that select what is asked.
const CONNECTION_FLAGS: [(&str, &str); 5] =
    [("bootstrap", "-b"), ("dir", "-d"), ("dirs", "-d"), ("command_config", "-F"), ("x", "-X")];
/// The ids of the arguments whose KEY is a configuration key, and not that of a record or a client property.
const KEY_ARGUMENTS: [&str; 4] = ["keys", "changes", "config", "settings"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Topic,
    Group,
    Cluster,
    /// A configuration key.
    Key,
    /// The usual values of a flag that also takes others.
    Choice(&'static [&'static str]),
    /// A page of the manual.
    Page,
}

impl Kind {
    /// The kind of names that `arg` takes when `typed` is its start, and the text before each name.
    pub(super) fn of(arg: &Arg, typed: &str) -> Option<(Self, &'static str)> {
        if arg.get_id() == "bootstrap" {
            return Some((Self::Cluster, "@"));
        }
        forms(arg).find_map(|form| match form {
            "TOPIC" | "TOPICS" | "SRC" | "DST" => Some((Self::Topic, "")),
            "KEY" if KEY_ARGUMENTS.contains(&arg.get_id().as_str()) => Some((Self::Key, "")),
            "CODEC" => Some((Self::Choice(&["gzip", "lz4", "none", "snappy", "zstd"]), "")),
            "FORMAT" if arg.get_id() == "parse" => {
                Some((Self::Choice(&["combined", "json", "logfmt", "syslog"]), ""))
            }
            "COMMAND" if arg.get_id() == "names" => Some((Self::Page, "")),
            "GROUP" | "GROUPS" => Some((Self::Group, "")),
            "ENTITY" | "RESOURCE" => [(Self::Topic, "topic:"), (Self::Group, "group:")]
                .into_iter()
                .find(|(_, prefix)| typed.starts_with(prefix)),
            _ => None,
        })
    }
}

/// The first word of each alternative in a value name: `FILE` and `TOPIC` for `FILE|TOPIC[:PARTITIONS]`.
fn forms(arg: &Arg) -> impl Iterator<Item = &str> {
    let alternatives = arg.get_value_names().into_iter().flatten().flat_map(|name| name.split('|'));
    alternatives.filter_map(|form| form.split(|character: char| !character.is_ascii_uppercase()).next())
}

pub(super) struct Question {
    kind: Kind,
    prefix: &'static str,
    /// The start of the value.
    pub(super) typed: String,
    /// What precedes the value in its word, such as `--group=`.
    pub(super) option: String,
    /// Whether the shell should offer files if no name matches.
    pub(super) may_be_path: bool,
    /// The flags on the line that select the cluster or directory.
    connection: Vec<String>,
    timeout: Duration,
    /// The candidates, if they need no lookup.
    known: Option<Vec<String>>,
}

impl Question {
    /// `None` if no name belongs at the cursor.
    pub(super) fn of(line: &Line) -> Option<Self> {
        let tree = tree::lenient();
        let words = line.words.iter().skip_while(|word| word.contains('=') && !word.contains(CURSOR));
        let all = tree
            .clone()
            .try_get_matches_from(with_command_first(words.map(OsString::from).collect()))
            .ok()?;
        let mut command = &tree;
        let mut matches = &all;
        while let Some((name, below)) = matches.subcommand() {
            command = command.find_subcommand(name)?;
            matches = below;
        }
        let (arg, value) = command.get_arguments().find_map(|arg| {
            Some((arg, values(matches, arg.get_id().as_str()).find(|value| value.ends_with(CURSOR))?))
        })?;
        let option = line.words.iter().find(|word| word.ends_with(CURSOR))?.strip_suffix(value)?;
        let typed = value.trim_end_matches(CURSOR);
        let (kind, prefix) = Kind::of(arg, typed).filter(|_| option.is_empty() || option.ends_with('='))?;
        let flagged = CONNECTION_FLAGS
            .iter()
            .flat_map(|(id, flag)| values(matches, id).map(move |value| format!("{flag}={value}")));
        let connection: Vec<String> = flagged.collect();
        let may_be_path = forms(arg).any(|form| matches!(form, "PATH" | "FILE"));
        let is_path = kind == Kind::Topic && (typed.contains('/') || typed.starts_with(['.', '~']));
        if is_path || (may_be_path && connection.is_empty()) {
            return None;
        }
        let timeout = values(matches, "timeout")
            .last()
            .filter(|_| matches.value_source("timeout") == Some(ValueSource::CommandLine))
            .and_then(|text| Some(text.parse::<Period>().ok()?.length));
        Some(Self {
            timeout: timeout.unwrap_or(TIMEOUT),
            kind,
            prefix,
            typed: typed.to_owned(),
            option: option.to_owned(),
            may_be_path,
            connection,
            known: match kind {
                Kind::Key => Some(keys(&all, matches, arg)?),
                Kind::Choice(choices) => Some(choices.iter().map(ToString::to_string).collect()),
                Kind::Page => {
                    Some(manual::names_after(values(matches, "names").take_while(|name| *name != value)))
                }
                _ => None,
            },
        })
    }

    /// The values, sorted; none if the lookup fails or takes too long.
    pub(super) fn candidates(&self) -> Vec<String> {
        let kind = self.kind;
        if let Some(known) = &self.known {
            return known.clone();
        }
        let flags = self.connection.clone();
        let timeout = self.timeout;
        let (sender, receiver) = mpsc::channel();
        // The thread ends with the process, whatever it is waiting for.
        let _ = std::thread::Builder::new()
            .spawn(move || sender.send(look_up(kind, flags, timeout).unwrap_or_default()));
        let mut names = receiver.recv_timeout(self.timeout).unwrap_or_default();
        let wants_internal = kind != Kind::Topic || self.typed.len() > self.prefix.len();
        names.retain(|name| wants_internal || !name.starts_with("__"));
        names.order();
        names.dedup();
        names.iter().map(|name| format!("{}{name}", self.prefix)).collect()
    }
}

/// Moves flags such as `-d DIR` behind the command that they precede.
fn with_command_first(words: Vec<OsString>) -> Vec<OsString> {
    let has_early_flag = words.iter().take(3).any(|word| word.as_encoded_bytes().starts_with(b"-"));
    has_early_flag
        .then(|| flag_aliases::translate(&crate::command(), &words).ok()?)
        .flatten()
        .unwrap_or(words)
}

fn values<'m>(matches: &'m ArgMatches, id: &str) -> impl Iterator<Item = &'m str> + use<'m> {
    matches.try_get_many::<String>(id).ok().flatten().into_iter().flatten().map(String::as_str)
}

/// The keys of what the command configures; `None` if it configures nothing that has a table of keys.
fn keys(all: &ArgMatches, matches: &ArgMatches, arg: &Arg) -> Option<Vec<String>> {
    let entity = values(matches, "entity").next().and_then(|entity| entity.split(':').next());
    let scope = match (all.subcommand_name()?, entity) {
        ("serve" | "check", _) | ("configs", Some("broker")) => Scope::Broker,
        ("topics", _) | ("configs", Some("topic")) => Scope::Topic,
        ("configs", Some("group")) => Scope::Group,
        ("configs", Some("client-metrics")) => Scope::ClientMetrics,
        _ => return None,
    };
    let takes_value = arg.get_value_names().into_iter().flatten().any(|name| name.contains('='));
    let end = if takes_value { "=" } else { "" };
    let is_offered = |key: &&ConfigKey| entity != Some("broker") || !takes_value || key.is_dynamic();
    Some(table::keys(scope).filter(is_offered).map(|key| format!("{}{end}", key.name)).collect())
}

/// Creates no topic, and neither locks nor writes a directory.
fn look_up(kind: Kind, flags: Vec<String>, timeout: Duration) -> anyhow::Result<Vec<String>> {
    if kind == Kind::Cluster {
        return Ok(named_clusters::names());
    }
    let parser =
        Connection::augment_args(Command::new("klamm").no_binary_name(true).args_override_self(true));
    let connection = Connection::from_arg_matches(&parser.try_get_matches_from(flags)?)?;
    if let Target::Dir(dir) = connection.target()? {
        let directory = open_directory(&dir, &Output::discard())?;
        return Ok(match kind {
            Kind::Group => StoredGroups::read(directory)?.list().into_iter().map(|it| it.group).collect(),
            _ => directory.topics()?.into_iter().map(|it| it.topic).collect(),
        });
    }
    let clock = SystemClock::new();
    Runtime::new(0)?.block_on(async {
        let limit = |options: &mut ClientOptions| options.bootstrap_timeout = timeout;
        // The first attempt is brief, so that the user does not wait while a refused connection is retried.
        let once = |options: &mut ClientOptions| options.bootstrap_timeout = Duration::ZERO;
        let start = clock.elapsed();
        let output = &mut Output::discard();
        let cluster = match connection.cluster_with(output, once).await {
            Err(_) if clock.elapsed() - start > REJECTION_TIME => {
                connection.cluster_with(output, limit).await?
            }
            connected => connected?,
        };
        Ok(match kind {
            Kind::Group => requests::list(&cluster).await.0.into_iter().map(|it| it.group).collect(),
            _ => cluster.metadata(Topics::All).await?.topics.keys().cloned().collect(),
        })
    })
}
