//! Runs the command for a job: checks that it is executable, builds its input and environment, and limits its time.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_cli_base::output::Destination;
use klamm_client::OffsetRange;
use klamm_record::RecordRef;
use klamm_types::Clock;
use nix::unistd::{AccessFlags, access};
use tokio::sync::watch;

use super::Args;
use crate::program::{CommandEvent, Running, command};

/// The environment space for key and headers. Linux cannot execute a program with a variable larger than 128 KiB.
const ENVIRONMENT_BYTES_MAX: usize = 64 << 10;
const KEY: &str = "KLAMM_KEY";
const HEADER: &str = "KLAMM_HEADER_";
const OMITTED: &str = "KLAMM_OMITTED";
/// The number of bytes that the kernel reads to find a script's interpreter.
const HEAD_BYTES: usize = 256;

/// A record that this worker has acquired.
pub(super) struct Delivery {
    pub(super) span: OffsetRange,
    pub(super) count: i16,
    pub(super) timestamp_ms: i64,
    /// The record, formatted as the command's input.
    pub(super) input: Vec<u8>,
    pub(super) key_and_headers: BTreeMap<String, String>,
}

/// How a run of the command has ended.
pub(super) enum Outcome {
    Exited(io::Result<ExitStatus>),
    /// It was terminated after this long. Its exit code then says nothing about the job.
    TimedOut(Duration),
    /// It was terminated because the worker is stopping, or its output was not delivered.
    Stopped,
}

/// Waits for the command, and if it succeeds, for the delivery of what it has printed.
pub(super) async fn outcome(
    command: Running,
    limit: Option<Duration>,
    stop: watch::Receiver<()>,
    stdout: Option<Destination>,
    clock: Arc<dyn Clock>,
) -> Outcome {
    let outcome = await_exit(command, limit, stop, &clock).await;
    let (Outcome::Exited(Ok(status)), Some(stdout)) = (&outcome, stdout) else { return outcome };
    if !status.success() {
        return outcome;
    }
    match stdout.await_delivery(&*clock).await {
        Ok(true) => outcome,
        Ok(false) => Outcome::Stopped,
        Err(error) => Outcome::Exited(Err(error)),
    }
}

/// Terminates the command after `limit`, or when `stop` changes.
async fn await_exit(
    mut command: Running,
    limit: Option<Duration>,
    mut stop: watch::Receiver<()>,
    clock: &Arc<dyn Clock>,
) -> Outcome {
    let outcome = tokio::select! {
        biased;
        CommandEvent::Ended(status) = command.next() => return Outcome::Exited(status),
        _ = stop.changed() => Outcome::Stopped,
        () = clock.wait(limit.unwrap_or_default()), if limit.is_some() => Outcome::TimedOut(limit.unwrap_or_default()),
    };
    command.stop(clock).await;
    outcome
}

/// Starts the command with `records` as its input.
pub(super) fn start(args: &Args, records: &[Delivery]) -> io::Result<Running> {
    let mut command = command(&args.command)?;
    // A worker started by a job must not pass on that job's variables.
    for (name, _) in std::env::vars_os() {
        let own = name.to_string_lossy();
        if own.starts_with(HEADER) || [KEY, OMITTED].contains(&own.trim_end_matches("_BASE64")) {
            command.env_remove(name);
        }
    }
    if let Some(first) = records.first() {
        command.envs([
            ("KLAMM_GROUP", args.group.clone()),
            ("KLAMM_TOPIC", args.topic.clone()),
            ("KLAMM_PARTITION", first.span.partition.1.to_string()),
            ("KLAMM_OFFSET", first.span.first.to_string()),
            ("KLAMM_TIMESTAMP", first.timestamp_ms.to_string()),
            ("KLAMM_DELIVERY_COUNT", first.count.to_string()),
            ("KLAMM_RECORDS", records.len().to_string()),
        ]);
        command.envs(&first.key_and_headers);
    }
    let inputs: Vec<&[u8]> = records.iter().map(|record| record.input.as_slice()).collect();
    Running::spawn(&mut command, inputs.concat())
}

/// Converts a record's key and headers to environment variables, such that no record can prevent the command from
/// starting. If several headers map to the same variable, the last one wins, as with Kafka's `lastHeader`, and the
/// others are counted as omitted.
pub(super) fn key_and_headers(record: &RecordRef<'_>) -> BTreeMap<String, String> {
    let letter =
        |byte: &u8| if byte.is_ascii_alphanumeric() { char::from(byte.to_ascii_uppercase()) } else { '_' };
    let name = |key: &[u8]| HEADER.chars().chain(key.iter().map(letter)).collect::<String>();
    let headers = record.headers.iter().map(|header| (name(header.key), header.value));
    let mut variables = BTreeMap::new();
    let mut room = ENVIRONMENT_BYTES_MAX;
    let mut omitted = 0;
    for (name, value) in std::iter::once((KEY.to_owned(), record.key)).chain(headers) {
        let Some(value) = value else { continue };
        let (name, value) = match str::from_utf8(value) {
            Ok(text) if !text.contains('\0') => (name, text.to_owned()),
            _ => (name + "_BASE64", STANDARD.encode(value)),
        };
        match room.checked_sub(name.len() + value.len()) {
            Some(left) => {
                room = left;
                omitted += usize::from(variables.insert(name, value).is_some());
            }
            None => omitted += 1,
        }
    }
    if omitted > 0 {
        variables.insert(OMITTED.to_owned(), omitted.to_string());
    }
    variables
}

/// Checks that the program can be started. Finding out only after acquiring a record would cost that record a delivery
/// each time a supervisor restarts the worker.
pub(super) fn check_program(words: &[OsString]) -> anyhow::Result<()> {
    let Some(program) = words.first() else { return Ok(()) };
    let name = program.display();
    let is_path = program.as_bytes().contains(&b'/');
    let candidates: Vec<PathBuf> = match std::env::var_os("PATH") {
        _ if is_path => vec![program.into()],
        Some(path) => std::env::split_paths(&path).map(|dir| dir.join(program)).collect(),
        None => return Ok(()),
    };
    let Some(found) = candidates.iter().find(|path| is_executable(path)) else {
        match candidates.iter().find(|path| path.is_file()) {
            Some(file) => {
                bail!("{name} cannot be started: it is not executable; run 'chmod +x {}'", file.display())
            }
            None => {
                bail!("{name} cannot be started: no such program; use sh -c '…' to run a shell command")
            }
        }
    };
    let mut head = [0; HEAD_BYTES];
    // An executable need not be readable.
    let Ok(length) = File::open(found).and_then(|mut file| file.read(&mut head)) else { return Ok(()) };
    let head = &head[..length];
    if let Some(line) = head.strip_prefix(b"#!") {
        let word = line.split(|byte| b" \t\n".contains(byte)).find(|word| !word.is_empty());
        let interpreter = Path::new(OsStr::from_bytes(word.unwrap_or_default()));
        if !is_executable(interpreter) {
            bail!("{name} cannot be started: its interpreter {interpreter:?} is missing or not executable");
        }
    } else if !head.contains(&0) {
        bail!("{name} cannot be started: a script needs a first line such as #!/bin/sh");
    }
    Ok(())
}

fn is_executable(path: &Path) -> bool {
    path.is_file() && access(path, AccessFlags::X_OK).is_ok()
}
