//! The commands that read or write a directory, and what the rule asks of each.

use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::fixture::{files_of, on};
use crate::support::{CommandOutput, Process, Server, klamm};

/// What a command does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Prints records, and changes nothing.
    Records,
    /// Prints facts, and changes nothing.
    Facts,
    /// Fails wherever `consume` does.
    Check,
    /// Prints records through a broker of its own.
    Group,
    /// Writes the record `new` to `t`.
    Produce,
    /// Serves a producer of `new`, and a consumer.
    Serve,
    /// Changes something else.
    Change,
}

#[derive(Debug, Clone, Copy)]
pub struct Command {
    pub kind: Kind,
    pub line: &'static str,
}

const fn command(kind: Kind, line: &'static str) -> Command {
    Command { kind, line }
}

pub const CONSUME: Command = command(Kind::Records, "consume t -e");
pub const PRODUCE: Command = command(Kind::Produce, "produce t");

/// The others. In the middle of the second segment it is 1700000035000.
pub const READERS: [Command; 11] = [
    command(Kind::Records, "consume t -e -o @1700000035000"),
    command(Kind::Records, "consume t -e -o 33:75 --uncommitted"),
    command(Kind::Records, "dump-segment DIR/t-0 --print-data-log --skip-record-metadata --json"),
    command(Kind::Facts, "offsets get t --json"),
    command(Kind::Facts, "topics describe t --json"),
    command(Kind::Facts, "topics list"),
    command(Kind::Facts, "groups lag g w --json"),
    command(Kind::Facts, "groups export g"),
    command(Kind::Facts, "log-dirs --json"),
    command(Kind::Facts, "configs get topic:t retention.ms"),
    command(Kind::Check, "verify DIR"),
];

pub const WRITERS: [Command; 6] = [
    command(Kind::Group, "consume t -e -g g"),
    command(Kind::Group, "pipe t out -e -g g -d DIR -- cat"),
    command(Kind::Group, "work t -e -g w --batch 100 -d DIR -- cat"),
    command(Kind::Serve, "serve"),
    command(Kind::Change, "topics create other"),
    command(Kind::Change, "groups reset h t --to latest --execute"),
];

impl Command {
    pub fn writes(self) -> bool {
        !matches!(self.kind, Kind::Records | Kind::Facts | Kind::Check)
    }

    /// Runs it. What `pipe` copies counts as its output; what may differ between copies of a directory does not.
    pub fn run(self, dir: &Path) -> CommandOutput {
        let mut output = match self.kind {
            Kind::Serve => serve(&[dir]),
            _ => on(dir, self.line, "new\n"),
        };
        if self.line.starts_with("pipe") {
            output.out = on(dir, "consume out -e", "").out;
        } else if self.line.starts_with("work") {
            let is_count = |line: &&str| line.ends_with(" 0 rejected, 0 archived");
            output.err = output.err.lines().filter(|line| !is_count(line)).collect();
        } else if self.line.contains("--json") {
            output.out = output
                .out
                .lines()
                .map(|line| stable(serde_json::from_str(line).unwrap()).to_string() + "\n")
                .collect();
        }
        output
    }
}

/// Without sizes, which are those of the files whatever they hold, and without whose and where they are, times and leader epochs.
fn stable(value: Value) -> Value {
    const UNSTABLE: [&str; 8] = [
        "size_bytes",
        "usable_bytes",
        "total_bytes",
        "broker",
        "directory",
        "file",
        "lag_seconds",
        "leader_epoch",
    ];
    match value {
        Value::Array(all) => all.into_iter().map(stable).collect(),
        Value::Object(all) => all
            .into_iter()
            .filter(|(key, _)| !UNSTABLE.contains(&key.as_str()))
            .map(|(key, it)| (key, stable(it)))
            .collect(),
        other => other,
    }
}

/// Serves directories to a consumer of `t` and then to a producer. The output is the consumer's, the exit code the
/// broker's or else the producer's, and stderr has the consumer's failure and the broker's warnings.
pub fn serve(dirs: &[&Path]) -> CommandOutput {
    let mut command = klamm();
    command.args(["serve", "--listen", "127.0.0.1:0", "--set", "log.retention.ms=-1"]);
    dirs.iter().for_each(|dir| _ = command.arg("-d").arg(dir));
    let mut broker = Server::launch(&mut command);
    if !broker.becomes_ready() {
        return broker.wait();
    }
    let invoke = |line: &str| {
        Process::with_input(klamm().args(line.split(' ')).args(["-b", broker.address()]), "new\n").finish()
    };
    let read = invoke("consume t -e");
    let written = invoke("produce t -X delivery.timeout.ms=3000 -X request.timeout.ms=2000");
    let served = broker.stop_with(Signal::SIGTERM);
    let warnings = served.err.lines().filter(|line| line.contains("WARN") || line.contains("ERROR"));
    let err = warnings.chain(read.err.lines()).chain(written.err.lines()).collect::<Vec<_>>().join("\n");
    CommandOutput { code: read.code.and(served.code).and(written.code), err, ..read }
}

/// What a command is held against.
pub struct Expected<'a> {
    /// What it prints of the sound directory.
    pub out: &'a str,
    /// What `consume` prints of the sound directory, and what it did with the damaged one.
    pub records: &'a str,
    pub consumed: &'a CommandOutput,
    /// A crash may have done this: a warning is enough.
    pub is_crash: bool,
}

/// Runs a command on a damaged directory; says how it breaks the rule, if it does.
pub fn judge(command: Command, dir: &Path, expected: &Expected<'_>) -> Result<(), String> {
    let before = files_of(dir);
    let output = command.run(dir);
    let is_unchanged = || files_of(dir) == before;
    let require = |holds: bool, rule: &str| if holds { Ok(()) } else { Err(format!("{rule}: {output:?}")) };
    require(matches!(output.code, Some(0 | 1 | 3)), "it crashes or hangs")?;
    require(command.writes() || is_unchanged(), "a reader changes files")?;
    let is_done = output.code == Some(0);
    let has_reported = !output.err.is_empty();
    if command.kind == Kind::Check {
        let has_found = !is_done || (expected.is_crash && output.out.contains("note: "));
        return require(
            has_found || expected.consumed.code == Some(0),
            "it finds nothing where consume fails",
        );
    }
    require(is_done || has_reported, "it fails without a word")?;
    if matches!(command.kind, Kind::Records | Kind::Facts | Kind::Group) && output.out != expected.out {
        require(has_reported, "the result is silently incomplete or wrong")?;
        require(!is_done || expected.is_crash, "damage ends with exit 0")?;
    }
    if command.kind == Kind::Serve && output.out != expected.out {
        require(has_reported, "records are silently left out")?;
    }
    if !command.writes() || (!is_done && is_unchanged()) {
        return Ok(());
    }
    // A command that reads a topic, or a group's offsets, meets damage only after its broker has started.
    let has_met_damage = command.kind == Kind::Group
        || (command.line.starts_with("groups") && output.err.contains("klamm verify"));
    require(is_done || has_met_damage, "a refusal changes files")?;
    let (after, is_whole) = rescue(dir);
    let is_acknowledged = matches!(command.kind, Kind::Produce | Kind::Serve);
    require(!is_acknowledged || after.ends_with("new\n"), "the acknowledged record cannot be read")?;
    let after = after.trim_end_matches("new\n");
    let keeps = |line: &str| after.lines().any(|kept| kept == line);
    require(
        has_reported || expected.consumed.out.lines().all(keeps),
        "readable records are silently dropped",
    )?;
    require(
        has_reported || !is_whole || after == expected.records,
        "it silently hides the damage from later readers",
    )
}

/// All that `consume` reads, following its advice for damaged batches; and whether it has nothing to say.
pub fn rescue(dir: &Path) -> (String, bool) {
    let mut output = on(dir, CONSUME.line, "");
    let is_whole = output.code == Some(0) && output.err.is_empty();
    let mut records = output.out;
    while let Some((_, advice)) = output.err.split_once(", and 'klamm consume t ") {
        output = on(dir, &format!("{} {}", CONSUME.line, advice.split(" -d ").next().unwrap()), "");
        records += &output.out;
    }
    (records, is_whole)
}
