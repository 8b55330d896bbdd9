//! A long read shows progress on a terminal, and leaves none of it behind.

use std::fs::File;
use std::io::Read as _;
use std::process::{Child, Command, Stdio};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::pty::{OpenptyResult, openpty};
use nix::sys::signal::Signal;

use super::{Broker, Target};
use crate::support::bucket::{Bucket, Fault};
use crate::support::{eventually_blocking, run, send_signal};

const ERASE_ROW: &str = "\r\x1b[2K";

/// Commands whose stderr is a terminal. They are killed when it is dropped.
struct Terminal {
    master: File,
    received: Vec<u8>,
    klamm: Child,
    /// It reads klamm's stdout, and is suspended at first.
    cat: Option<Child>,
}

enum Stdout {
    Terminal,
    CatToNull,
    CatToTerminal,
}

impl Terminal {
    fn start(mut command: Command, stdout: &Stdout) -> Self {
        let OpenptyResult { master, slave } = openpty(None, None).unwrap();
        fcntl(&master, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
        let screen = || Stdio::from(slave.try_clone().unwrap());
        let start_cat = |stdout| Command::new("cat").stdin(Stdio::piped()).stdout(stdout).spawn().unwrap();
        let mut cat = match stdout {
            Stdout::Terminal => None,
            Stdout::CatToNull => Some(start_cat(Stdio::null())),
            Stdout::CatToTerminal => Some(start_cat(screen())),
        };
        command.env("TERM", "xterm").env("NO_COLOR", "1").stdout(screen()).stderr(screen());
        if let Some(cat) = &mut cat {
            send_signal(cat.id(), Signal::SIGSTOP);
            command.stdout(cat.stdin.take().unwrap());
        }
        Self { master: master.into(), received: Vec::new(), klamm: command.spawn().unwrap(), cat }
    }

    fn received(&mut self) -> String {
        // It fails once nothing is left.
        let _ = self.master.read_to_end(&mut self.received);
        String::from_utf8_lossy(&self.received).into_owned()
    }

    fn wait_for(&mut self, text: &str) {
        eventually_blocking(text, || self.received().contains(text));
    }

    fn resume_cat(&self) {
        send_signal(self.cat.as_ref().unwrap().id(), Signal::SIGCONT);
    }

    /// The text that has not been erased.
    fn screen(&mut self) -> String {
        let received = self.received();
        Vec::from_iter(received.split("\r\n").map(|row| row.rsplit(ERASE_ROW).next().unwrap())).join("\n")
    }

    fn last_screen(&mut self) -> String {
        eventually_blocking("the exit", || {
            self.received();
            self.klamm.try_wait().unwrap()
        });
        self.screen()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        for child in self.cat.iter_mut().chain([&mut self.klamm]) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[test]
fn a_slow_bucket_shows_progress_that_gives_way_to_results_and_messages() {
    let dir = tempfile::tempdir().unwrap();
    Target::dir(dir.path()).produce(&["t", "-k", "k"], "one\n");
    let bucket = Bucket::start();
    run(bucket.command("backup s3://b/p -d").arg(dir.path())).succeeded();
    bucket.fail(|_| Some(Fault::Trickle));
    let mut cases = [
        ("count t -d", "1\n"),
        ("tail t -e -d", " k one\n"),
        ("get t other -d", "key other is not in topic t\n"),
        ("topics list -d", "\n"),
        ("dump-segment --summary", "\n"),
    ]
    .map(|(line, end)| {
        (Terminal::start(bucket.command(&format!("{line} s3://b/p")), &Stdout::Terminal), end)
    });
    cases.iter_mut().for_each(|(terminal, _)| terminal.wait_for(ERASE_ROW));
    bucket.recover();
    for (mut terminal, end) in cases {
        let screen = terminal.last_screen();
        assert!(screen.ends_with(end) && !screen.contains("reading "), "{screen}");
    }
}

#[test]
fn a_bar_lasts_until_the_end_of_the_topic_unless_the_pipeline_prints() {
    let broker = Broker::new();
    broker.target.produce(&["t"], format!("{}\n", "x".repeat(10_000)).repeat(300));
    let start = |line: &str, stdout| {
        let mut command = broker.target.command(&Vec::from_iter(line.split(' ')));
        // A follower must still be behind when it has filled the pipe.
        command.args(["-u", "-Xmax.partition.fetch.bytes=100000"]);
        Terminal::start(command, &stdout)
    };
    let mut printing = start("consume t -e", Stdout::CatToTerminal);
    let [mut ending, mut following] =
        [["consume t -e", "consume t -e -g a"], ["consume t", "consume t -g b"]]
            .map(|lines| lines.map(|line| start(line, Stdout::CatToNull)));
    for terminal in ending.iter_mut().chain(&mut following) {
        terminal.wait_for("% ");
        terminal.resume_cat();
    }
    for mut terminal in ending {
        assert_eq!(terminal.last_screen(), "");
    }
    for mut terminal in following {
        terminal.wait_for("(-e exits)\r\n");
        assert_eq!(terminal.screen(), "note: at the end; waiting (-e exits)\n");
    }
    eventually_blocking("no bar", || printing.screen().is_empty());
}
