//! Stops every reader at each of its operations in turn, and meanwhile runs a whole writer that appends, rolls or compacts. With
//! exit code 0, the reader has every key, and it never reports damage. An operation is an access to the directory, or with `-b` a
//! request. Without `KLAMM_WHOLE`, the operations are a sample.
//!
//! Add a new reader to the table. `KLAMM_MODEL_READERS` selects those whose lines begin so.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use serde_json::json;
use tempfile::TempDir;

use crate::support::in_process::now_ms;
use crate::support::random::{Random, is_whole};
use crate::support::{
    Process, Server, eventually_blocking, klamm, preload, run, run_with_input, send_signal,
};

/// Notes each operation in the file `operations`, and stops the process before the one that `STOP_AT` names.
const STOPPER: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
static void note(int fd, const char *path) {
    static int count;
    char link[64], base[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, base, sizeof base - 1) < 0) base[0] = 0;
    if (!strstr(base, getenv("WATCHED")) && !(path && strstr(path, getenv("WATCHED")))) return;
    int notes = syscall(SYS_openat, AT_FDCWD, "operations", O_WRONLY | O_CREAT | O_APPEND, 0644);
    syscall(SYS_write, notes, ".", 1);
    close(notes);
    if (__sync_add_and_fetch(&count, 1) == atoi(getenv("STOP_AT"))) raise(SIGSTOP);
}
#define WATCH(name, fd, path) \
    long watched_##name(long a, long b, long c, long d, long e) __asm__(#name); \
    long watched_##name(long a, long b, long c, long d, long e) { \
        note(fd, (const char *)path); \
        return ((long (*)(long, long, long, long, long))dlsym(RTLD_NEXT, #name))(a, b, c, d, e); \
    }
WATCH(open64, -1, a) WATCH(opendir, -1, a) WATCH(stat64, -1, a) WATCH(openat, a, b) WATCH(statx, a, b) WATCH(fstatat, a, b)
WATCH(pread64, a, 0) WATCH(fcntl, a, 0) WATCH(writev, a, 0) WATCH(send, a, 0)
"#;

const KEYS: usize = 30;
const HOUR_MS: i64 = 3_600_000;
/// A record of a later hour rolls the segment.
const TOPIC: &str =
    "--config cleanup.policy=compact --config segment.ms=1800000 --config min.cleanable.dirty.ratio=0.01";
const PATIENT: &str = "--timeout=2m";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Promise {
    /// It prints every key.
    AllKeys,
    /// The same, or it exits with 1 because the cleaner may have overtaken it.
    AllKeysOrFailure,
    FirstKey,
    /// This command prints every key from its copy.
    InCopy(&'static str),
    InCopyOrFailure(&'static str),
    Success,
    /// It exits with 1 if the cleaner has replaced a file that it was to show.
    SuccessOrFailure,
}

use Promise::{AllKeys, AllKeysOrFailure, FirstKey, InCopy, InCopyOrFailure, Success, SuccessOrFailure};

const OF_COPY: &str = "consume TOPIC -e -d copy";

const READERS: &[(&str, Promise)] = &[
    ("consume TOPIC -e SOURCE", AllKeys),
    ("consume TOPIC -e --cursor cursor SOURCE", AllKeys),
    ("consume TOPIC --reverse SOURCE", AllKeysOrFailure),
    ("consume TOPIC --until 2020-01-01T03:30:00Z SOURCE", AllKeysOrFailure),
    ("consume TOPIC -o 0:31 SOURCE", AllKeysOrFailure),
    ("tail TOPIC -n +1 -e SOURCE", AllKeys),
    ("tail TOPIC -n 1000 -e SOURCE", AllKeys),
    ("count TOPIC --by .key SOURCE", AllKeys),
    ("get TOPIC k00 SOURCE", FirstKey),
    ("get TOPIC k00 --all SOURCE", FirstKey),
    ("get TOPIC --table SOURCE", AllKeysOrFailure),
    ("backup copy TOPIC SOURCE", InCopy(OF_COPY)),
];

const FILE_READERS: &[(&str, Promise)] = &[
    ("consume DIR/TOPIC-0", AllKeys),
    ("consume TOPIC --skip-damaged SOURCE", AllKeys),
    ("restore DIR --execute -d copy", InCopy(OF_COPY)),
    ("restore DIR --execute --produce -d copy", InCopyOrFailure(OF_COPY)),
    ("verify DIR", Success),
    ("dump-segment DIR/TOPIC-0", SuccessOrFailure),
    ("topics list -l SOURCE", Success),
];

const MIRROR: (&str, Promise) =
    ("mirror run TOPIC --once --from ADDRESS -b STANDBY", InCopy("consume TOPIC -e -b STANDBY"));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writer {
    Appends,
    Rolls,
    Compacts,
}

/// Records of the numbered keys, at this hour of 2020.
fn records(keys: impl IntoIterator<Item = usize>, hour: i64) -> String {
    let record = |number| {
        let key = format!("k{number:02}");
        let value = json!({ "key": key }).to_string();
        format!("{}\n", json!({"key": key, "value": value, "timestamp": 1_577_836_800_000 + hour * HOUR_MS}))
    };
    keys.into_iter().map(record).collect()
}

/// A topic in a directory, or on the first of two brokers.
struct Scene<'a> {
    root: TempDir,
    brokers: Option<&'a [Server; 2]>,
    topic: String,
}

impl<'a> Scene<'a> {
    /// The keys are in three segments, of which compaction has already removed an offset.
    fn new(brokers: Option<&'a [Server; 2]>, topic: String) -> Self {
        let scene = Self { root: tempfile::tempdir().unwrap(), brokers, topic };
        run(&mut scene.command(&format!("topics create TOPIC {TOPIC} SOURCE"))).succeeded();
        scene.produce(&[records(0..10, 0), records(9..20, 1), records(20..KEYS, 3)]);
        scene.await_compaction(KEYS);
        scene
    }

    fn copied(&self) -> Self {
        let root = tempfile::tempdir().unwrap();
        run(Command::new("cp").arg("-a").arg(self.dir()).arg(root.path())).succeeded();
        Self { root, brokers: None, topic: self.topic.clone() }
    }

    fn dir(&self) -> PathBuf {
        self.root.path().join("watched")
    }

    fn command(&self, line: &str) -> Command {
        let line = match self.brokers {
            Some([source, standby]) => format!("{line} {PATIENT}")
                .replace("SOURCE", "-b ADDRESS")
                .replace("ADDRESS", source.address())
                .replace("STANDBY", standby.address()),
            None => line.replace("SOURCE", "-d DIR"),
        };
        let line = line.replace("TOPIC", &self.topic).replace("DIR", self.dir().to_str().unwrap());
        let mut command = klamm();
        command.args(line.split(' ')).current_dir(&self.root);
        command
    }

    fn produce(&self, parts: &[String]) {
        for part in parts {
            run_with_input(&mut self.command("produce TOPIC --json SOURCE"), part).succeeded();
        }
    }

    fn await_compaction(&self, count: usize) {
        eventually_blocking("compaction", || {
            run(&mut self.command("count TOPIC SOURCE")).succeeded() == format!("{count}\n")
        });
    }

    fn write(&self, writer: Writer) {
        match writer {
            Writer::Appends => self.produce(&[records(0..KEYS, 3)]),
            Writer::Rolls => self.produce(&[records([KEYS], 4)]),
            Writer::Compacts => {
                self.produce(&[records(0..KEYS, 4), records([KEYS], 5)]);
                self.await_compaction(KEYS + 1);
            }
        }
    }
}

struct Walk {
    library: PathBuf,
    random: Random,
    failures: Vec<String>,
}

impl Walk {
    fn run<'a>(readers: &[(&str, Promise)], writers: &[Writer], mut scene: impl FnMut() -> Scene<'a>) {
        let dir = tempfile::tempdir().unwrap();
        let mut walk = Self {
            library: preload::library(dir.path(), STOPPER),
            random: Random::new(),
            failures: Vec::new(),
        };
        let only = std::env::var("KLAMM_MODEL_READERS").unwrap_or_default();
        for &(line, promise) in
            readers.iter().filter(|(line, _)| only.split(',').any(|it| line.starts_with(it)))
        {
            let count = walk.trial(&scene(), line, promise, Writer::Appends, 0);
            assert!(count > 1, "{line}: no operation is seen");
            for &writer in writers {
                let stops =
                    if is_whole() { Vec::from_iter(1..=count) } else { vec![1 + walk.random.below(count)] };
                for stop in stops {
                    walk.trial(&scene(), line, promise, writer, stop);
                }
            }
        }
        assert!(walk.failures.is_empty(), "{}", walk.failures.join("\n"));
    }

    /// Returns the number of the reader's operations.
    fn trial(
        &mut self,
        scene: &Scene<'_>,
        line: &str,
        promise: Promise,
        writer: Writer,
        stop: usize,
    ) -> usize {
        let file = |name: &str| scene.root.path().join(name);
        let mut command = scene.command(line);
        command.env("LD_PRELOAD", &self.library).env("STOP_AT", stop.to_string());
        command.env("WATCHED", if scene.brokers.is_some() { "socket:" } else { "/watched" });
        command.stdout(File::create(file("out")).unwrap()).stderr(File::create(file("err")).unwrap());
        let mut child = command.spawn().unwrap();
        let events = WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
        let event = waitid(Id::Pid(Pid::from_raw(child.id().cast_signed())), events).unwrap();
        if matches!(event, WaitStatus::Stopped(..)) {
            scene.write(writer);
            send_signal(child.id(), Signal::SIGCONT);
        }
        let code = child.wait().unwrap().code();
        let [out, err, operations] =
            ["out", "err", "operations"].map(|name| fs::read_to_string(file(name)).unwrap());
        // A broker does not show whether it has rolled a segment.
        let may_fail = stop > 0 && (writer != Writer::Appends || scene.brokers.is_some());
        let has_keys =
            |text: &str, count: usize| (0..count).all(|number| text.contains(&format!("k{number:02}")));
        let is_kept = match (promise, code) {
            (AllKeys | AllKeysOrFailure, Some(0)) => {
                has_keys(&out, KEYS) || writer == Writer::Compacts && is_late(line, &out)
            }
            (FirstKey, Some(0)) => has_keys(&out, 1),
            (InCopy(reader) | InCopyOrFailure(reader), Some(0)) => {
                has_keys(&run(&mut scene.command(reader)).out, KEYS)
            }
            (Success | SuccessOrFailure, Some(0)) => true,
            (SuccessOrFailure, Some(1)) => may_fail,
            (AllKeysOrFailure | InCopyOrFailure(_), Some(1)) => may_fail && err.contains("compaction"),
            _ => false,
        };
        if !is_kept {
            self.failures
                .push(format!("{line}, with a writer that {writer:?} at operation {stop}: {code:?}: {err}"));
        }
        operations.len()
    }
}

/// Whether a reader of a fixed range has found it empty, as it is once the cleaner has finished before the reader's start.
fn is_late(line: &str, out: &str) -> bool {
    (line.contains("--until") || line.contains("-o ")) && out.is_empty()
}

#[test]
fn no_writer_makes_a_reader_of_files_miss_a_key_or_report_damage() {
    let original = Scene::new(None, "t".to_owned());
    let writers = [Writer::Appends, Writer::Rolls, Writer::Compacts];
    Walk::run(&[READERS, FILE_READERS].concat(), &writers, || original.copied());
}

#[test]
fn no_cleaner_makes_a_reader_of_a_broker_miss_a_key() {
    let brokers = [Server::start(&["--set=log.cleaner.backoff.ms=10"]), Server::start(&[])];
    let mut topics = (0..).map(|number| format!("t{number}"));
    Walk::run(&[READERS, &[MIRROR]].concat(), &[Writer::Compacts], || {
        Scene::new(Some(&brokers), topics.next().unwrap())
    });
}

#[test]
fn an_open_transaction_that_has_rolled_a_segment_overtakes_no_reader() {
    let dir = tempfile::tempdir().unwrap();
    let command = |line: &str| {
        let mut command = klamm();
        command.args(line.split(' ')).arg("-d").arg(dir.path());
        command
    };
    let printed = |flags: &str| run(&mut command(&format!("consume t -e{flags}"))).out;
    run(&mut command(&format!("topics create t {TOPIC}"))).succeeded();
    for hours in [9, 8, 7] {
        run_with_input(&mut command(&format!("produce t -k key --timestamp=-{hours}h")), "old\n").succeeded();
    }
    assert_eq!(printed(""), "old\nold\n", "the first record is compacted away");
    let mut writer = Process::with_input(&mut command("produce t --json --transactional-id x"), "");
    for (hours, expected) in [(3, 1), (1, 2)] {
        let timestamp = now_ms() - hours * HOUR_MS;
        writer.write(&format!(
            "{}\n",
            json!({"key": hours.to_string(), "value": "open", "timestamp": timestamp})
        ));
        eventually_blocking("it is written", || {
            printed(" --uncommitted").matches("open").count() == expected
        });
    }
    writer.stop_with(Signal::SIGKILL);
    for reader in ["tail t -e", "consume t -r"] {
        assert!(run(&mut command(reader)).succeeded().ends_with("old\n"), "{reader}");
    }
}
